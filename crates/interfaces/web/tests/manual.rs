//! The pages of the manual.

use web::internals::manual::{find, read, render};

#[test]
fn headings_get_anchors_and_only_links_with_a_target_stay() {
    let text = "## A run's `if`\n[a](../README.md#x) [b](../../Cargo.toml) [c](https://example.com/)";
    let expected = "<h2 id=\"a-runs-if\">A run's <code>if</code></h2>\n\
                    <p><a href=\"../README.md#x\">a</a> b <a href=\"https://example.com/\">c</a></p>\n";
    assert_eq!(render("guides/pages.md", text), expected);
    assert_eq!(["../README.md", "/etc/passwd.md", "book.toml"].map(read), [None, None, None]);
}

#[test]
fn search_finds_sections_with_all_words_and_puts_titles_first() {
    assert_eq!(find("BADGES build monitors")[0].address, "guides/pages.md#badges-and-build-monitors");
    assert!(find("cctray.xml").iter().any(|section| section.address.starts_with("guides/pages.md#")));
    assert!(find("badges unheard-of").is_empty() && find(" ").is_empty());
}

#[test]
fn search_takes_questions_and_other_forms_of_a_word() {
    assert_eq!(find("How do I add a secret?")[0].address, "guides/connect-a-repository.md#secrets");
    for search in ["draining", "drain a node", "drained nodes"] {
        assert!(find(search)[0].address.starts_with("operations/cluster.md#"), "{search}");
    }
}
