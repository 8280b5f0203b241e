//! Serving the pages below a path prefix.

use web::internals::path_prefix::move_links;
use web::path_prefix::strip;

#[test]
fn only_local_links_move() {
    let page = r##"<a class="x" href="/">a href="/text"</a><form action="/a?b=/c"><a href="//h/"><a href="#x" src="/s">"##;
    let moved = r##"<a class="x" href="/ci/">a href="/text"</a><form action="/ci/a?b=/c"><a href="//h/"><a href="#x" src="/ci/s">"##;
    assert_eq!(move_links("/ci", page), moved);
    assert_eq!(
        ["/ci", "/ci/runs", "/city", "/runs"].map(|path| strip("/ci", path)),
        ["", "/runs", "/city", "/runs"]
    );
}
