//! Serves the manual from the binary, so that it fits the release and needs no other server.

use api::Problem;
use maud::{PreEscaped, html};
use pulldown_cmark::{Alignment, Event, Options, Parser, Tag, TagEnd};
use url::Url;

use crate::html::Page;
use crate::reply::no_page;

#[derive(rust_embed::Embed)]
#[folder = "../../../docs"]
struct Docs;

pub fn read(path: &str) -> Option<String> {
    let is_page = path.ends_with(".md") && path.split('/').all(|part| !["", ".", ".."].contains(&part));
    let file = is_page.then(|| Docs::get(path))??;
    String::from_utf8(file.data.into_owned()).ok()
}

pub(super) fn page(path: &str) -> Result<Page, Problem> {
    let text = read(path).ok_or_else(no_page)?;
    let title = text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or("Manual");
    let body = html! {
        p.crumbs.muted { a href="/manual/README.md" { "Manual" } " · " a href="/manual/SUMMARY.md" { "Contents" } }
        article.card.markdown.manual tabindex="0" { (PreEscaped(render(path, &text))) }
    };
    Ok(Page::new(None, title, body))
}

/// Returns whether a link on the page `path` leads anywhere. Links to the source code do not.
fn has_target(path: &str, link: &str) -> bool {
    let target = Url::parse(&format!("file:///docs/{path}")).and_then(|page| page.join(link));
    target.is_ok_and(|target| {
        target.scheme() != "file" || target.path().strip_prefix("/docs/").and_then(read).is_some()
    })
}

/// Returns the anchor that forges give the heading with which `events` begin.
fn anchor(events: &[Event<'_>]) -> String {
    let mut text = String::new();
    for event in events.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_)))) {
        if let Event::Text(part) | Event::Code(part) = event {
            text += part;
        }
    }
    text.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

pub fn render(path: &str, text: &str) -> String {
    let events = Vec::from_iter(Parser::new_ext(text, Options::ENABLE_TABLES));
    let mut shown = Vec::new();
    let mut is_in_dropped_link = false;
    for (index, event) in events.iter().enumerate() {
        match event.clone() {
            Event::Start(Tag::Heading { level, classes, attrs, .. }) => {
                shown.push(Event::Start(Tag::Heading {
                    level,
                    id: Some(anchor(&events[index..]).into()),
                    classes,
                    attrs,
                }));
            }
            Event::Start(Tag::Link { dest_url, .. }) if !has_target(path, &dest_url) => {
                is_in_dropped_link = true
            }
            Event::End(TagEnd::Link) if is_in_dropped_link => is_in_dropped_link = false,
            Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image) => {}
            // An alignment becomes an inline style, which the pages forbid.
            Event::Start(Tag::Table(columns)) => {
                shown.push(Event::Start(Tag::Table(vec![Alignment::None; columns.len()])))
            }
            other => shown.push(other),
        }
    }
    let mut page = String::new();
    pulldown_cmark::html::push_html(&mut page, shown.into_iter());
    page
}
