//! Finds the sections of the manual that have all words of a search.

use std::cmp::Reverse;
use std::sync::LazyLock;

use common::text::shorten;
use maud::{Markup, html};
use pulldown_cmark::{Event, Options, Parser, Tag, TagEnd};

use super::{anchor, contents, plain_text, read};
use crate::html::widgets::{empty, omitted_count};

const MAX_WORDS: usize = 10;
const MIN_STEM_BYTES: usize = 4;
const FILLERS: [&str; 16] = [
    "a", "an", "are", "can", "do", "does", "how", "i", "is", "my", "the", "to", "we", "what", "where", "why",
];
const MAX_RESULTS: usize = 30;
const MAX_EXCERPT_CHARS: usize = 200;

pub struct Section {
    /// The page's path and the heading's anchor.
    pub address: String,
    /// Of the page, and then of the section.
    title: String,
    text: String,
    is_generated: bool,
}

static SECTIONS: LazyLock<Vec<Section>> = LazyLock::new(|| {
    let pages = contents::parts().into_iter().flat_map(|part| part.pages);
    pages.flat_map(|(title, path)| split(&title, &path, &read(&path).unwrap_or_default())).collect()
});

fn split(page_title: &str, path: &str, text: &str) -> Vec<Section> {
    let events = Vec::from_iter(Parser::new_ext(text, Options::ENABLE_TABLES));
    let sections = events.chunk_by(|_, next| !matches!(next, Event::Start(Tag::Heading { .. })));
    let is_generated = text.contains("<!-- Generated ");

    let section = |(index, events): (usize, &[Event<'_>])| {
        let end =
            events.iter().position(|event| matches!(event, Event::End(TagEnd::Heading(_)))).unwrap_or(0);
        let heading = plain_text(events[..end].iter());
        Section {
            address: format!("{path}#{}", anchor(events)),
            title: if index == 0 { page_title.to_owned() } else { format!("{page_title}: {heading}") },
            text: plain_text(events[end..].iter()),
            is_generated,
        }
    };
    sections.enumerate().map(section).collect()
}

/// Returns what to look for: the search's words without endings, and without those that only make it a question.
fn lowercase_words(search: &str) -> Vec<String> {
    let search = search.to_lowercase();
    let all = Vec::from_iter(search.split_whitespace().map(|word| word.trim_matches(['?', '!', ',', '"'])));
    let has_others = all.iter().any(|word| !FILLERS.contains(word));

    let words = all.into_iter().filter(|word| !(word.is_empty() || has_others && FILLERS.contains(word)));
    words.take(MAX_WORDS).map(|word| without_ending(word).to_owned()).collect()
}

/// What remains is part of the word and of its other forms, and sections are searched for parts of words.
fn without_ending(word: &str) -> &str {
    let mut stems = ["ing", "ed", "s"].into_iter().filter_map(|ending| word.strip_suffix(ending));
    stems.find(|stem| stem.len() >= MIN_STEM_BYTES).unwrap_or(word)
}

/// Sections with the words in their title come first, and written pages before generated ones. Others keep the order of the
/// contents, which begin with the guides.
#[must_use]
pub fn find(search: &str) -> Vec<&'static Section> {
    let words = lowercase_words(search);
    let mut found = Vec::new();
    for section in SECTIONS.iter().filter(|_| !words.is_empty()) {
        let title = section.title.to_lowercase();
        let text = section.text.to_lowercase();
        if words.iter().all(|word| title.contains(word) || text.contains(word)) {
            found.push((words.iter().filter(|word| title.contains(*word)).count(), section));
        }
    }

    found.sort_by_key(|(in_title, section)| (*in_title == 0, section.is_generated, Reverse(*in_title)));
    found.into_iter().map(|(_, section)| section).collect()
}

/// Returns the sentence with the most of the words.
fn excerpt(text: &str, words: &[String]) -> String {
    let missing =
        |sentence: &&str| words.iter().filter(|word| !sentence.to_lowercase().contains(*word)).count();
    shorten(text.split_inclusive(". ").min_by_key(missing).unwrap_or_default(), MAX_EXCERPT_CHARS)
}

pub(super) fn results(search: &str) -> Markup {
    let words = lowercase_words(search);
    let found = find(search);
    html! {
        div.heading { h1 { "Search the manual" } }
        div.card {
            @if found.is_empty() { (empty("No section has all these words.")) }
            ul.rows {
                @for section in found.iter().take(MAX_RESULTS) {
                    li.row { div.grow {
                        a href={ "/manual/" (section.address) } { (section.title) }
                        div.muted { (excerpt(&section.text, &words)) }
                    } }
                }
            }
            (omitted_count(found.len(), MAX_RESULTS))
        }
    }
}
