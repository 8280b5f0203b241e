//! Which tools a job caches by itself.

use domain::internals::tool_of_action;
use domain::{Action, BuiltinAction};

#[test]
fn cache_of_the_job_is_recognised() {
    let go =
        ["true", "${{ matrix.cache }}", "false", ""].map(|cache| tool_of_action("actions/setup-go", cache));
    assert_eq!(go, [Some("go"), Some("go"), None, None]);
    assert_eq!(tool_of_action("Swatinem/rust-cache", ""), Some("cargo"));
    assert_eq!(tool_of_action("actions/setup-java", "maven"), Some("maven-downloads"));
    let with = vec![("path".to_owned(), "app/target/\n~/.cache/pip\ntargets\n~/.cache/**".to_owned())];
    let action = Action::Native { what: BuiltinAction::Cache, with, version: 4_u16.into() };
    assert_eq!(action.cached_tools(), ["cargo", "go"]);
}
