//! Which requests the git server of a local run answers.

use node::internals::git_server::parse_request;

#[test]
fn only_a_fetch_of_the_very_path_is_answered() {
    let asked = |line: &str| parse_request(line.as_bytes(), "/abc");
    assert_eq!(asked("git-upload-pack /abc\0host=127.0.0.1:1\0\0version=2\0").as_deref(), Some("version=2"));
    assert_eq!(asked("git-upload-pack /abc\0host=x\0").as_deref(), Some(""));
    assert_eq!(asked("git-upload-pack /abc\0host=x\0\0version=9;x\0").as_deref(), Some(""));
    for bad in ["git-upload-pack /abd\0", "git-upload-pack /abc/..\0", "git-receive-pack /abc\0", "", "/abc"]
    {
        assert_eq!(asked(bad), None, "{bad:?}");
    }
}
