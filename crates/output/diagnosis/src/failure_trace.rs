//! Decides whether a failed test points to a file, by its name or by its output (docs/adr/0087).

use std::path::Path;

/// These are in the names of most tests, so they say nothing about a file.
const COMMON_NAMES: [&str; 3] = [" test ", " tests ", " spec "];

/// What a failed test says about the code that it ran.
#[derive(Debug, Clone)]
pub struct FailureTrace {
    name: String,
    paths: Vec<String>,
}

impl FailureTrace {
    /// `texts` are the failure's file, message and output.
    #[must_use]
    pub fn new<'a>(test: &str, texts: impl IntoIterator<Item = &'a str>) -> Self {
        let ends_path = |c: char| c.is_whitespace() || ":;,'\"`()[]<>=".contains(c);
        let paths = texts
            .into_iter()
            .flat_map(|text| text.split(ends_path))
            .map(|word| word.replace('\\', "/").trim_matches(['.', '/']).to_owned())
            .filter(|word| word.contains(['.', '/']));
        Self { name: spaced_words(test), paths: paths.collect() }
    }

    /// `file` is relative to the repository. Runners print longer paths than that, and shorter ones.
    #[must_use]
    pub fn points_to(&self, file: &str) -> bool {
        let file_name = file.rsplit('/').next().unwrap_or(file);
        let stem = spaced_words(file_name.split('.').next().unwrap_or(file_name));
        let is_telling = !stem.trim().is_empty() && !COMMON_NAMES.contains(&stem.as_str());
        let is_same = |path: &String| Path::new(path).ends_with(file) || Path::new(file).ends_with(path);
        (is_telling && self.name.contains(&stem)) || self.paths.iter().any(is_same)
    }
}

/// Turns `MailQueue` and `mail_queue` into the same words, each between spaces.
fn spaced_words(name: &str) -> String {
    let mut words = String::from(" ");
    let mut previous = ' ';
    for c in name.chars().chain([' ']) {
        let ends_word = !c.is_alphanumeric() || (c.is_uppercase() && previous.is_lowercase());
        if ends_word && !words.ends_with(' ') {
            words.push(' ');
        }
        if c.is_alphanumeric() {
            words.extend(c.to_lowercase());
        }
        previous = c;
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failure_points_to_the_files_in_its_output_and_in_its_name() {
        for (test, output, file, expected) in [
            ("pays", "shop/bank.py:4: TimeoutError", "shop/bank.py", true),
            ("pays", "at pay (/home/runner/app/src/bank.js:3:9)", "src/bank.js", true),
            ("pays", "at shop.Bank.pay(Bank.java:12)", "src/main/java/shop/Bank.java", true),
            ("pays", r"panicked at .\src\bank.rs:3:9", "crates/shop/src/bank.rs", true),
            ("shop.MailQueueTest.sends", "", "src/MailQueue.java", true),
            ("TestMailQueue", "", "shop/mail_queue.go", true),
            ("pays", "panicked at src/bank/mod.rs:3:9", "src/cart/mod.rs", false),
            ("test_domain", "piggybank.py:4 ...", "bank.py", false),
            ("test_domain", "", "main.py", false),
            ("test_domain", "", ".gitignore", false),
            ("bank::tests::pays", "", "src/cart/tests.rs", false),
        ] {
            assert_eq!(FailureTrace::new(test, [output]).points_to(file), expected, "{test}, {file}");
        }
    }
}
