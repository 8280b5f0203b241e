//! Rendering Markdown that a job has written.

use web::html::markdown::render;

fn inner(markdown: &str) -> String {
    let whole = render(markdown).0;
    whole.split_once('>').unwrap().1.strip_suffix("</article>").unwrap().replace('\n', "")
}

#[test]
fn markdown_and_the_html_of_the_toolkit_are_rendered() {
    assert_eq!(
        inner("\u{feff}# Tests\r\n- [x] **all**"),
        "<h3>Tests</h3><ul><li>☑ <strong>all</strong></li></ul>"
    );
    assert!(inner("|a|\n|-:|\n|1|").contains(r#"<td class="align-right">1</td>"#));
    assert_eq!(
        inner("<h1>A &amp; B</h1><!-- note --><a\nhref='https://example.com/?a&amp;b'>c</a>"),
        r#"<h3>A &amp; B</h3><a rel="nofollow noreferrer" href="https://example.com/?a&amp;b">c</a>"#
    );
}

#[test]
fn emoji_alerts_images_and_spans_are_rendered_as_on_github() {
    let link = r#"<a rel="nofollow noreferrer" href="https://example.com/:x:/a">"#;
    for (markdown, expected) in [
        (":white_check_mark: `:x:` <code>:x:</code>", "<p>✅ <code>:x:</code> <code>:x:</code></p>"),
        ("    :x:", "<pre><code>:x:</code></pre>"),
        ("<p>:x:</p>", "<p>❌</p>"),
        (
            "> [!WARNING]\n> a",
            r#"<blockquote class="alert held"><strong>Warning</strong><p>a</p></blockquote>"#,
        ),
        ("<th COLSPAN = 2 rowspan='3'>", r#"<th colspan="2" rowspan="3"></th>"#),
        (r#"<img alt="a b" src="https://example.com/:x:/a"/>"#, &format!("{link}a b</a>")),
        ("a https://example.com/:x:/a.", &format!("<p>a {link}https://example.com/:x:/a</a>.</p>")),
    ] {
        assert_eq!(inner(markdown), expected);
    }
}

#[test]
fn wide_table_with_short_rows_stays_small() {
    let markdown = format!("{}\n{}\n{}", "|a".repeat(500), "|-".repeat(500), "b\n".repeat(500));
    assert!(inner(&markdown).len() < 2 * markdown.len());
}

#[test]
fn nothing_runs_loads_or_leaves_its_box() {
    for (markdown, expected) in [
        ("<script>alert(1)</script>", "&lt;script>alert(1)&lt;/script>"),
        ("<img src=x onerror=alert(1)>", "<a>image</a>"),
        ("<td colspan='2 onclick=a' align='\"' title='rowspan=3'>", "<td></td>"),
        ("<p id=main onclick=alert(1)>a", "<p>a</p>"),
        ("[a](javascript:alert(1)) ![b](/sign-out)", "<p><a>a</a> <a>b</a></p>"),
        (
            "</article></details><table><tr><td>",
            "&lt;/article>&lt;/details><table><tr><td></td></tr></table>",
        ),
        ("<!-- open", "&lt;!-- open"),
        ("```a\tpill\nb\n```", "<pre><code>b</code></pre>"),
    ] {
        assert_eq!(inner(markdown), expected);
    }
    assert!(inner("[a](https://example.com/\"onclick=\"b)").contains("/&quot;onclick=&quot;b\">"));
}
