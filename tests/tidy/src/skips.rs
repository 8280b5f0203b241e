//! Finds tests that pass without having checked anything, because they skip themselves.

use crate::patterns::regex;
use crate::source::{code_only, line_of};
use crate::tree::File;
use crate::violation::Violation;

/// The only list of tests that may be left out.
pub const SKIPS: &str = "scripts/lib/skips.sh";

const MESSAGE: &str = r#"\be?print(ln)?!\(\s*"(?i:skip|not run|not looked at)"#;
const TEST: &str = r"(?ms)^#\[(tokio::)?test\b.*?^\}";
/// Only the test's own statements count: deeper ones may belong to closures and loops.
const EARLY_RETURN: &str =
    r"(?m)^    (let [^;]*else|if [^\n]*) \{\s*(e?println![^;]*;\s*)?return( Ok\(\(\)\))?;?\s*\}";

/// Reports messages that announce a skip, and early returns that end a test as passed.
pub fn self_skips(file: &File) -> Vec<Violation> {
    let message = regex(MESSAGE);
    if !file.is_rust() || !(file.text.contains("return") || message.is_match(&file.text)) {
        return Vec::new();
    }
    let code = code_only(&file.text);
    let is_code = |line: usize| code.lines().nth(line - 1).is_some_and(|line| line.contains("print"));

    let messages = message.find_iter(&file.text).map(|found| line_of(&file.text, found.start()));
    let mut lines: Vec<usize> = messages.filter(|line| is_code(*line)).collect();

    for body in regex(TEST).find_iter(&code) {
        lines.extend(
            regex(EARLY_RETURN)
                .find_iter(body.as_str())
                .map(|found| line_of(&code, body.start() + found.start())),
        );
    }
    let advice = format!(
        "a test must fail if it lacks something; install that in scripts/test.sh, or list the test in {SKIPS}"
    );
    lines.into_iter().map(|line| Violation::new(&file.path, line, advice.clone())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(body: &str) -> usize {
        self_skips(&File::sample("actors/tests/a.rs", &format!("#[test]\nfn a() {{\n    {body}\n}}\n"))).len()
    }

    #[test]
    fn messages_and_early_returns_are_reported() {
        for body in [
            "println!(\"skipped: no tool\");",
            "eprintln!(\n\"Skipping a part\");",
            "let Some(tool) = tool() else { return };",
            "if !has_tool() {\n        return Ok(());\n    }",
        ] {
            assert_eq!(found(body), 1, "{body}");
        }
    }

    #[test]
    fn similar_code_is_accepted() {
        for body in [
            "// println!(\"skipped\");",
            "assert_eq!(outcome, \"skipped\");",
            "let Some(tool) = tool() else { return Err(missing) };",
            "let wait = async {\n        if is_done() {\n            return;\n        }\n    };",
        ] {
            assert_eq!(found(body), 0, "{body}");
        }
    }
}
