//! Serves the manual from the binary, so that it fits the release and needs no other server.

mod contents;
pub(crate) mod search;

use api::Answer;
use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{Alignment, Event, Options, Parser, Tag, TagEnd};
use url::Url;

use crate::html::Page;
use crate::reply::{self, no_page};
use crate::visit::Visit;

#[derive(rust_embed::Embed)]
#[folder = "../../../docs"]
struct Docs;

fn read_file(path: &str, extension: &str) -> Option<Vec<u8>> {
    let is_served = path.ends_with(extension) && path.split('/').all(|part| !["", ".", ".."].contains(&part));
    Some(is_served.then(|| Docs::get(path))??.data.into_owned())
}

pub fn read(path: &str) -> Option<String> {
    String::from_utf8(read_file(path, ".md")?).ok()
}

/// Returns the description of a setting of the nodes' files, from the reference page that is generated from their types.
#[must_use]
pub fn describe_setting<'a>(reference: &'a str, name: &str) -> Option<&'a str> {
    let start = format!("- **`{name}`**: ");
    reference.lines().find_map(|line| line.strip_prefix(&start))
}

/// Answers with a page, a picture, or the results of a search.
pub(super) fn answer(visit: &Visit, path: &str) -> Answer {
    if path.is_empty() {
        return Ok(reply::redirect("/manual/README.md"));
    }
    if let Some(picture) = read_file(path, ".png") {
        return Ok(reply::png(picture));
    }

    let words = visit.query("words");
    if path == "search" {
        return Ok(visit.show(&frame("Search the manual", path, words, search::results(words))));
    }

    let text = read(path).ok_or_else(no_page)?;
    let title = text.lines().find_map(|line| line.strip_prefix("# ")).unwrap_or("Manual");
    let article = html! { article.card.markdown.manual tabindex="0" { (PreEscaped(render(path, &text))) } };
    Ok(visit.show(&frame(title, path, words, article)))
}

fn frame(title: &str, path: &str, words: &str, content: Markup) -> Page {
    let body = html! {
        div #manual {
            form role="search" aria-label="Manual" action="/manual/search" {
                input type="search" name="words" value=(words) placeholder="Search the manual" aria-label="Search the manual";
            }
            div.content { (content) }
            (contents::sidebar(path))
        }
    };
    Page::new(None, title, body)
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
    let heading =
        plain_text(events.iter().take_while(|event| !matches!(event, Event::End(TagEnd::Heading(_)))));
    heading.to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

fn plain_text<'a>(events: impl Iterator<Item = &'a Event<'a>>) -> String {
    let mut text = String::new();
    for event in events {
        match event {
            Event::Text(part) | Event::Code(part) => text += part,
            Event::SoftBreak | Event::End(TagEnd::Paragraph | TagEnd::Item | TagEnd::TableCell) => {
                text.push(' ')
            }
            _ => {}
        }
    }
    text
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
