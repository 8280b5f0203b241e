//! Links to commits and files on a forge.

use web::internals::run::SourceLinks;

#[test]
fn links_have_no_credentials_and_stay_in_the_repository() {
    for clone_url in
        ["https://me:secret@example.com/a/b.git", "git@example.com:a/b.git", "ssh://git@example.com:22/a/b"]
    {
        let source = SourceLinks::on_forge("gitlab", clone_url, "c0").unwrap();
        assert_eq!(source.commit, "https://example.com/a/b/-/commit/c0");
        assert_eq!(
            source.line("./src/a #.rs", Some(3)).unwrap(),
            "https://example.com/a/b/-/blob/c0/src/a%20%23.rs#L3"
        );
        assert_eq!(["", "/etc/passwd", "../other"].map(|file| source.line(file, None)), [None, None, None]);
    }
    assert!(SourceLinks::on_forge("github", "/srv/git/b.git", "c0").is_none());
}
