//! Which clone URLs name the same repository.

use domain::is_same_source;

#[test]
fn clone_urls_are_compared_without_protocol_and_user() {
    let one = "https://git.example/Team/App.git";
    for same in [
        "https://git.example/team/app",
        "http://git.example:80/team/app/",
        "ssh://git@git.example/team/app.git",
        "ssh://git@git.example:2222/team/app.git",
    ] {
        assert!(is_same_source(one, same), "{same}");
    }
    for other in [
        "https://git.example/team/app2",
        "https://git.example/evil/app",
        "https://other.example/team/app",
        "https://git.example@other.example/team/app",
    ] {
        assert!(!is_same_source(one, other), "{other}");
    }
    let data_center = "https://git.example/bitbucket/scm/team/app.git";
    assert!(is_same_source(data_center, "ssh://git@git.example:7999/team/app.git"));
    assert!(!is_same_source("https://git.example/scm/app", "https://git.example/app"));
}
