//! Finding a run's variables in the scripts of a set-up.

use shortcuts::setup::run_variables::named_variable;

#[test]
fn only_whole_names_of_a_run_are_found() {
    let named_variable = |text: &'static [u8]| named_variable(text, &["GH_TOKEN".to_owned()]);
    assert_eq!(named_variable(b"_authToken=${GH_TOKEN}"), Some("GH_TOKEN"));
    assert_eq!(named_variable(b"\xff process.env.GITHUB_REF_NAME||'dev'"), Some("GITHUB_REF_NAME"));
    assert_eq!(named_variable(b"echo ${GITHUB_SHA:-dev}"), Some("GITHUB_SHA"));
    assert_eq!(named_variable(b"$GITHUB_WORKSPACE MY_GITHUB_SHA GITHUB_SHARD"), None);
}
