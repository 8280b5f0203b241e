//! The directories that the reaper recognizes.

use std::path::Path;

use actors::internals::parse_directory_name;
use attempt::report;
use domain::AttemptId;

#[test]
fn directory_names_of_attempts_are_parsed_and_others_are_ignored() {
    let attempt = AttemptId { job: domain::JobId { run: domain::RunId(77), index: 3 }, number: 12 };
    let named = report::attempt_directory(Path::new("x"), attempt);
    assert_eq!(named.file_name().and_then(|name| parse_directory_name(name.to_str()?)), Some(attempt));
    for other in ["", "lost+found", ".tmpx", "01J9ZC3V5W6X7Y8Z9A0B1C2D3E.0", "a-1", "-"] {
        assert_eq!(parse_directory_name(other), None, "{other}");
    }
}
