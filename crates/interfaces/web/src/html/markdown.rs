//! Renders the Markdown of step summaries. The input is untrusted, because anyone who can run a job can write
//! it. Raw HTML is therefore never copied: allowed tags are rebuilt, and all other tags are shown as text.

use maud::{Markup, PreEscaped, html};
use pulldown_cmark::{
    BlockQuoteKind, CodeBlockKind, Event, HeadingLevel, Options, Parser, Tag, TagEnd, TextMergeStream,
};

use super::Status;
use super::text::{urls, with_emoji};

/// The allowed HTML tags that need a closing tag: the tags that `core.summary` of GitHub's toolkit writes,
/// and other common ones. None of them can close the `article` around a summary.
const PAIRED_TAGS: [&str; 30] = [
    "a",
    "b",
    "blockquote",
    "code",
    "del",
    "details",
    "em",
    "h1",
    "h2",
    "h3",
    "h4",
    "h5",
    "h6",
    "i",
    "kbd",
    "li",
    "ol",
    "p",
    "pre",
    "strong",
    "sub",
    "summary",
    "sup",
    "table",
    "tbody",
    "td",
    "th",
    "thead",
    "tr",
    "ul",
];
const MAX_DEPTH: usize = 64;

#[must_use]
pub fn render(markdown: &str) -> Markup {
    let mut options = Options::ENABLE_STRIKETHROUGH | Options::ENABLE_TASKLISTS | Options::ENABLE_GFM;
    options.set(Options::ENABLE_TABLES, max_cells(markdown) <= markdown.len());
    let mut out = String::new();
    let mut tags = OpenTags::default();
    let mut block = String::new();
    let parser = Parser::new_ext(markdown.trim_start_matches('\u{feff}'), options);
    let mut is_code = false;
    let mut links = 0;
    let events = TextMergeStream::new(parser).filter_map(|event| {
        match event {
            Event::Start(Tag::CodeBlock(_)) => is_code = true,
            Event::End(TagEnd::CodeBlock) => is_code = false,
            Event::Start(Tag::Link { .. } | Tag::Image { .. }) => links += 1,
            Event::End(TagEnd::Link | TagEnd::Image) => links -= 1,
            _ => {}
        }
        Some(match event {
            Event::Text(text) if !is_code && !tags.has_any(&["code", "pre"]) => {
                Event::InlineHtml(prose(&text, links == 0 && !tags.has_any(&["a"])).into())
            }
            // Collect the whole HTML block first: it arrives line by line, and a tag may span lines.
            Event::Html(line) => {
                block.push_str(&line);
                return None;
            }
            Event::End(TagEnd::HtmlBlock) => Event::Html(tags.rewrite(&std::mem::take(&mut block)).into()),
            Event::InlineHtml(text) => Event::Html(tags.rewrite(&text).into()),
            other => restrict(other),
        })
    });
    pulldown_cmark::html::push_html(&mut out, events);
    // The pages' policy forbids `style`. Only the parser can have written it.
    for cell in ["<td", "<th"] {
        out = out.replace(&format!(r#"{cell} style="text-align: "#), &format!(r#"{cell} class="align-"#));
    }
    html! { article.markdown tabindex="0" { (PreEscaped(out)) (PreEscaped(tags.close_from(0))) } }
}

/// Returns an upper bound for the number of table cells. The parser pads short rows with empty cells, so a
/// few KB of input could become millions of cells.
fn max_cells(markdown: &str) -> usize {
    let mut columns = 0;
    let cells = |line: &str| {
        columns = if line.is_empty() { 0 } else { columns.max(line.matches('|').count()) };
        columns * line.split('\r').count()
    };
    markdown.lines().map(cells).sum()
}

fn restrict(event: Event<'_>) -> Event<'_> {
    match event {
        // An image becomes a link: loading it would tell another server who reads the page.
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
            Event::Html(anchor(&dest_url).into())
        }
        Event::End(TagEnd::Image) => Event::End(TagEnd::Link),
        Event::Start(Tag::BlockQuote(Some(kind))) => Event::Html(alert(kind).into()),
        // Drop the code block's language, which would become a CSS class.
        Event::Start(Tag::CodeBlock(_)) => Event::Start(Tag::CodeBlock(CodeBlockKind::Indented)),
        Event::Start(Tag::Heading { level, .. }) => Event::Html(format!("<{}>", heading(level)).into()),
        Event::End(TagEnd::Heading(level)) => Event::Html(format!("</{}>", heading(level)).into()),
        Event::TaskListMarker(is_done) => Event::Text(if is_done { "☑ " } else { "☐ " }.into()),
        other => other,
    }
}

fn prose(text: &str, makes_links: bool) -> String {
    let mut out = String::new();
    let mut done = 0;
    let escaped = |text: &str| html! { (text) }.0;
    for url in if makes_links { urls(text) } else { Vec::new() } {
        out += &escaped(&with_emoji(&text[done..url.start]));
        done = url.end;
        out += &format!("{}{}</a>", anchor(&text[url.clone()]), escaped(&text[url]));
    }
    out + &escaped(&with_emoji(&text[done..]))
}

fn alert(kind: BlockQuoteKind) -> String {
    let (tone, title) = match kind {
        BlockQuoteKind::Note => (Status::Running, "Note"),
        BlockQuoteKind::Tip => (Status::Succeeded, "Tip"),
        BlockQuoteKind::Important => (Status::Running, "Important"),
        BlockQuoteKind::Warning => (Status::Held, "Warning"),
        BlockQuoteKind::Caution => (Status::Failed, "Caution"),
    };
    format!(r#"<blockquote class="alert {}"><strong>{title}</strong>"#, tone.class())
}

/// Returns the value of an attribute as it is written, given the text between `<` and `>`.
fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let mut rest = tag.split_once(char::is_whitespace)?.1;
    loop {
        let (before, after) = rest.split_once('=')?;
        let after = after.trim_start();
        let (value, later) = match after.chars().next()? {
            quote @ ('"' | '\'') => after[1..].split_once(quote)?,
            _ => after.split_once(char::is_whitespace).unwrap_or((after, "")),
        };
        if before.split_whitespace().next_back()?.eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = later;
    }
}

fn link_to(tag: &str, name: &str) -> String {
    anchor(&attribute(tag, name).unwrap_or_default().replace("&amp;", "&"))
}

fn cell(name: &str, tag: &str) -> String {
    let span = |name| attribute(tag, name)?.parse::<u8>().ok().map(|count| format!(r#" {name}="{count}""#));
    let align = attribute(tag, "align").filter(|side| ["center", "right"].contains(side));
    let all = [span("colspan"), span("rowspan"), align.map(|side| format!(r#" class="align-{side}""#))];
    format!("<{name}{}>", String::from_iter(all.into_iter().flatten()))
}

fn heading(level: HeadingLevel) -> String {
    demote_heading(&level.to_string()).to_owned()
}

/// Lowers a heading's level, because the page itself uses `h1` and `h2`.
fn demote_heading(tag: &str) -> &str {
    match tag {
        "h1" | "h2" => "h3",
        "h3" => "h4",
        other => other,
    }
}

fn anchor(url: &str) -> String {
    if ["https://", "http://", "mailto:"].iter().any(|scheme| url.starts_with(scheme)) {
        format!(r#"<a rel="nofollow noreferrer" href="{}">"#, html! { (url) }.0)
    } else {
        "<a>".to_owned()
    }
}

#[derive(Default)]
struct OpenTags(Vec<&'static str>);

impl OpenTags {
    /// Sanitizes raw HTML: rebuilds allowed tags and escapes all others. Character references are kept,
    /// because outside of tags they can only produce text.
    fn rewrite(&mut self, html: &str) -> String {
        let mut pieces = html.split('<');
        let mut out = self.text(pieces.next().unwrap_or_default());
        for piece in pieces {
            match piece.split_once('>').and_then(|(tag, text)| Some((self.sanitize_tag(tag)?, text))) {
                Some((tag, text)) => out.extend([tag, self.text(text)]),
                None => out.extend(["&lt;", piece]),
            }
        }
        out
    }

    fn has_any(&self, names: &[&str]) -> bool {
        self.0.iter().any(|open| names.contains(open))
    }

    fn text(&self, text: &str) -> String {
        if self.has_any(&["code", "pre"]) { text.to_owned() } else { with_emoji(text) }
    }

    /// Returns the safe replacement for a tag, given the text between `<` and `>`. Returns `None` if the tag
    /// must be shown as text.
    fn sanitize_tag(&mut self, tag: &str) -> Option<String> {
        if tag.starts_with("!--") && tag.ends_with("--") {
            return Some(String::new());
        }
        let name = tag.trim_matches('/').split(char::is_whitespace).next()?.to_ascii_lowercase();
        if name == "br" || name == "hr" {
            return Some(format!("<{name}>"));
        }
        if name == "img" {
            let words = attribute(tag, "alt").filter(|alt| !alt.trim().is_empty()).unwrap_or("image");
            return Some(if self.has_any(&["a"]) {
                words.to_owned()
            } else {
                format!("{}{words}</a>", link_to(tag, "src"))
            });
        }
        let name = demote_heading(PAIRED_TAGS.iter().find(|known| **known == name)?);
        if tag.starts_with('/') {
            return Some(self.close_from(self.0.iter().rposition(|open| *open == name)?));
        }
        if self.0.len() == MAX_DEPTH {
            return None;
        }
        self.0.push(name);
        Some(match name {
            "a" => link_to(tag, "href"),
            "td" | "th" => cell(name, tag),
            "details" if tag.split_whitespace().any(|word| word == "open") => "<details open>".to_owned(),
            _ => format!("<{name}>"),
        })
    }

    fn close_from(&mut self, depth: usize) -> String {
        self.0.drain(depth..).rev().flat_map(|name| ["</", name, ">"]).collect()
    }
}
