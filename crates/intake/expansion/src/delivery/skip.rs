//! Checks whether a commit message asks to skip its runs, by GitHub's rules
//! (<https://docs.github.com/en/actions/how-tos/manage-workflow-runs/skip-workflow-runs>). Pure.

const MARKS: [&str; 5] = ["[skip ci]", "[ci skip]", "[no ci]", "[skip actions]", "[actions skip]"];
const TRAILERS: [&str; 2] = ["skip-checks:true", "skip-checks: true"];

/// Returns the skip marker in a commit message, such as `[skip ci]`, if there is one.
pub(super) fn find_marker(message: &str) -> Option<&'static str> {
    MARKS.into_iter().find(|mark| message.contains(mark)).or_else(|| trailer(message))
}

/// Finds a `skip-checks` trailer. It must be the last line of a trailer block that follows two empty lines.
fn trailer(message: &str) -> Option<&'static str> {
    let message = message.replace("\r\n", "\n");
    let (_, trailers) = message.trim_end().rsplit_once("\n\n\n")?;
    let last = trailers.lines().next_back().filter(|_| !trailers.contains("\n\n"))?;
    TRAILERS.into_iter().find(|trailer| last.trim_end() == *trailer)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn skip_words_match_anywhere_and_the_trailer_only_after_two_empty_lines() {
        for (message, wanted) in [
            ("change", None),
            ("a [skip ci] b", Some("[skip ci]")),
            ("title\n\nbody\n[ci skip]", Some("[ci skip]")),
            ("[no ci]", Some("[no ci]")),
            ("x\n\n[skip actions]\n", Some("[skip actions]")),
            ("[actions skip] y", Some("[actions skip]")),
            ("skip ci", None),
            ("title\n\n\nskip-checks: true\n", Some("skip-checks: true")),
            ("title\r\n\r\n\r\nSigned-off-by: a\r\nskip-checks:true\r\n", Some("skip-checks:true")),
            ("title\n\nskip-checks: true", None),
            ("title\n\n\nskip-checks: true\nSigned-off-by: a", None),
            ("title\n\n\nbody\n\nskip-checks: true", None),
            ("skip-checks: true", None),
        ] {
            assert_eq!(find_marker(message), wanted, "{message:?}");
        }
    }
}
