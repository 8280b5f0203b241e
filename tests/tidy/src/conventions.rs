//! Code patterns that CONTRIBUTING.md forbids and the compiler accepts.

use crate::patterns::regex;
use crate::source::{code_only, line_of};
use crate::tree::File;
use crate::violation::Violation;

const BANNED: &[(&str, &str)] = &[
    (
        r"\bcfg!\s*\(\s*(not\s*\(\s*)?test\b",
        "tests must run the same code as production; take timings from the configuration",
    ),
    (
        r"\b(Other|Unknown|Misc)\s*\(\s*String\s*\)",
        "give this error its own variant, so that callers can recognize it",
    ),
];

/// The files that may read `from_fork`: those that define, fill in or pass on the field, and the one that judges it.
const KNOW_FORKS: [&str; 4] = [
    "crates/events/forge/src/",
    "crates/state/domain/src/model/event.rs",
    "crates/state/state-machine/src/apply/triggers.rs",
    "crates/state/domain/src/trust.rs",
];

/// The places that build HTTP clients: one for all calls of a node, the command line's, and those of tests.
const BUILD_HTTP_CLIENTS: [&str; 3] =
    ["crates/base/egress/src/tls.rs", "crates/interfaces/client/src/api_client/", "tests/"];

/// Reports forbidden patterns.
pub fn habits(file: &File) -> Vec<Violation> {
    if !file.is_rust() {
        return Vec::new();
    }
    let code = code_only(&file.text);
    let mut found = Vec::new();
    for (pattern, why) in BANNED {
        let pattern = regex(pattern);
        for m in pattern.find_iter(&code) {
            found.push(Violation::new(
                &file.path,
                line_of(&code, m.start()),
                format!("`{}`: {why}", m.as_str()),
            ));
        }
    }
    let product = code.split("#[cfg(test)]").next().unwrap_or_default();
    if file.path.contains("/src/") && !KNOW_FORKS.iter().any(|known| file.path.starts_with(known)) {
        let why = "`.from_fork`: ask the run's trust level, or add the question to crates/state/domain/src/trust.rs";
        let reads = product.match_indices(".from_fork");
        found.extend(reads.map(|(at, _)| Violation::new(&file.path, line_of(&code, at), why.to_owned())));
    }
    if file.path.contains("/src/") && !BUILD_HTTP_CLIENTS.iter().any(|known| file.path.starts_with(known)) {
        let why = "`Client::builder`: take the client from `egress::http`";
        let builds = product.match_indices("Client::builder(");
        found.extend(builds.map(|(at, _)| Violation::new(&file.path, line_of(&code, at), why.to_owned())));
    }
    found
}

/// Reports `(a, b) = (x, y);`, with or without `let`. A pattern that can fail, as in `let ... else`, tests its values
/// together, and may stay.
pub fn tuple_bindings(file: &File) -> Vec<Violation> {
    if !file.is_rust() {
        return Vec::new();
    }

    let code = code_only(&file.text);
    let pattern = regex(r"(?m)(\blet\s+\([^=;]+|^ *\([^=;\n]+)\)\s*=\s*\(");
    let bindings = pattern.find_iter(&code).filter(|start| is_whole_value(&code[start.end()..]));

    let why = "sets several values at once: give each its own statement";
    bindings.map(|start| Violation::new(&file.path, line_of(&code, start.start()), why)).collect()
}

/// Returns whether the statement ends with the parenthesis that was opened just before `rest`.
fn is_whole_value(rest: &str) -> bool {
    let mut depth = 1;
    for (at, c) in rest.char_indices() {
        match c {
            '(' => depth += 1,
            ')' if depth == 1 => return rest[at..].starts_with(");"),
            ')' => depth -= 1,
            _ => {}
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forbidden_patterns_are_reported() {
        for code in [
            "let wait = if cfg!(test) { 1 } else { 60 };",
            "cfg!(not(test))",
            "enum E { Other(String) }",
            "event.from_fork",
            "reqwest::Client::builder()",
        ] {
            assert_eq!(habits(&File::sample("actors/src/a.rs", code)).len(), 1, "{code}");
        }
    }

    #[test]
    fn only_tuples_that_pack_bindings_are_reported() {
        let count = |code| tuple_bindings(&File::sample("actors/src/a.rs", code)).len();

        assert_eq!(count("let (a, mut b) = (f(1), [0; 2]);"), 1);
        assert_eq!(count("let (a, b): (u8, u8) =\n    (1, 2);"), 1);
        assert_eq!(count("f();\n    (self.a, *b) = (1, 2);"), 1);
        assert_eq!(count("let (a, b) = channel();"), 0);
        assert_eq!(count("(a, b) = channel();"), 0);
        assert_eq!(count("let (a, b) = (self.split)(text);"), 0);
        assert_eq!(count("let (Some(a), Some(b)) = (x, y) else { return };"), 0);
        assert_eq!(count("if let (Some(a), true) = (x, y) { f(a); }"), 0);
    }

    #[test]
    fn similar_code_is_accepted() {
        let code = "#[cfg(test)]\nmod tests {}\n// Other(String)\nenum Value { Text(String) }";
        assert_eq!(habits(&File::sample("actors/src/a.rs", code)), []);
    }
}
