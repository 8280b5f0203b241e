//! A status badge for a README.

use maud::html;

use crate::html::Status;
use common::text::shorten;

/// Renders a badge as SVG. Without a status, it shows "no runs".
#[must_use]
pub fn draw(name: &str, status: Option<Status>) -> String {
    let (word, colour) = match status {
        Some(Status::Succeeded) => ("passing", "#187536"),
        Some(Status::Partial) => ("passing in part", "#8a6100"),
        Some(_) => ("failing", "#c4232d"),
        None => ("no runs", "#69707a"),
    };
    let name = shorten(&xml_text(name), 40);
    // The reader's font is unknown, so the text is fitted into an estimated width.
    let width =
        |text: &str| text.chars().map(|letter| if letter < '\u{1100}' { 13 } else { 22 }).sum::<usize>() / 2;
    let left = width(&name) + 12;
    let right = width(word) + 12;
    html! {
        svg xmlns="http://www.w3.org/2000/svg" width=(left + right) height="20" role="img" {
            title { (name) ": " (word) }
            rect width=(left + 6) height="20" rx="3" fill="#3d444d" {}
            rect x=(left) width=(right) height="20" rx="3" fill=(colour) {}
            rect x=(left) width="6" height="20" fill=(colour) {}
            g fill="#fff" font-family="Verdana,DejaVu Sans,sans-serif" font-size="11" {
                text x="6" y="14" textLength=(left - 12) { (name) }
                text x=(left + 6) y="14" textLength=(right - 12) { (word) }
            }
        }
    }
    .into_string()
}

/// Replaces the characters that XML forbids even when escaped.
#[must_use]
pub fn xml_text(text: &str) -> String {
    text.replace(|letter: char| letter.is_control() || matches!(letter, '\u{fffe}' | '\u{ffff}'), " ")
}
