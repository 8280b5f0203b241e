//! Small components that several pages use.

use common::text::{relative, rfc3339};
use maud::{Markup, html};

/// Renders a box with a heading.
#[must_use]
pub fn card(title: &str, body: Markup) -> Markup {
    html! { section.card { h2 { (title) } (body) } }
}

/// Folds rare actions behind the button "More". `name` tells it from the page's other menus. Empty without items.
#[must_use]
pub fn menu(name: &str, items: Markup) -> Markup {
    html! { @if !items.0.is_empty() { details.menu { summary.button aria-label=(name) { "More" } div.items { (items) } } } }
}

/// Renders the answer to a page's question, with the facts behind it.
#[must_use]
pub fn answer(status: super::Status, title: &str, details: Markup) -> Markup {
    html! { section #answer.answer.(status.class()) { h2 { (status.icon()) (title) } (details) } }
}

/// Renders the placeholder text for an empty list.
#[must_use]
pub fn empty(words: &str) -> Markup {
    html! { p.empty { (words) } }
}

/// Renders "and N more" if a list shows fewer than `total` entries.
#[must_use]
pub fn omitted_count(total: usize, shown: usize) -> Markup {
    html! { @if total > shown { p.more { "and " (total - shown) " more" } } }
}

/// Renders a table that scrolls sideways on a narrow screen. Shows `if_empty` if there are no rows.
#[must_use]
pub fn table(name: &str, columns: &[&str], if_empty: &str, rows: Markup) -> Markup {
    if rows.0.is_empty() {
        return empty(if_empty);
    }
    html! {
        div.scroll role="region" aria-label=(name) tabindex="0" {
            table {
                thead { tr { @for column in columns { th scope="col" { (column) } } } }
                tbody { (rows) }
            }
        }
    }
}

#[must_use]
pub fn table_card(title: &str, columns: &[&str], if_empty: &str, rows: Markup) -> Markup {
    card(title, table(title, columns, if_empty, rows))
}

/// Renders one name and value pair of a `dl.facts` list.
#[must_use]
pub fn fact(name: &str, value: impl maud::Render) -> Markup {
    html! { div { dt { (name) } dd { (value) } } }
}

/// Renders a message that has `code` between backticks.
#[must_use]
pub fn message(text: &str) -> Markup {
    if text.matches('`').count() % 2 == 1 {
        return html! { (text) };
    }
    html! { @for (index, part) in text.split('`').enumerate() { @if index % 2 == 1 { code { (part) } } @else { (part) } } }
}

#[must_use]
pub fn tags<'a>(all: impl IntoIterator<Item = &'a str>) -> Markup {
    html! { @for tag in all { span.tag { (tag) } " " } }
}

/// Like [`tags`], but says so if there are none.
#[must_use]
pub fn tags_or(all: &[String], if_empty: &str) -> Markup {
    html! { @if all.is_empty() { (if_empty) } (tags(all.iter().map(String::as_str))) }
}

/// Renders a card with list items, and buttons below them.
#[must_use]
pub fn list_card(title: &str, if_empty: &str, rows: Markup, buttons: Markup) -> Markup {
    let body = html! {
        @if rows.0.is_empty() { (empty(if_empty)) } @else { ul.rows { (rows) } }
        @if !buttons.0.is_empty() { div.more.actions { (buttons) } }
    };
    card(title, body)
}

#[must_use]
pub fn warnings(all: &[String]) -> Markup {
    html! { @for warning in all { p.notice.held { (warning) } } }
}

/// Renders a new secret, which one click selects.
#[must_use]
pub fn secret(text: &str) -> Markup {
    html! { pre #secret { (text) } p { "Copy it now. It is never shown again." } }
}

/// Renders the options of a `select` from value and label pairs, with `chosen` selected.
#[must_use]
pub fn options<'a>(all: impl IntoIterator<Item = (&'a str, &'a str)>, chosen: &str) -> Markup {
    html! { @for (value, label) in all { option value=(value) selected[value == chosen] { (label) } } }
}

/// Renders a node's slots as squares. With more than 48 slots, each square represents several.
#[must_use]
pub fn slots(busy: u16, total: u16) -> Markup {
    let each = total.div_ceil(48).max(1);
    html! {
        span.slots role="img" aria-label={ (busy) " of " (total) " slots busy" } {
            @for square in 0..total.div_ceil(each) {
                @if square < busy.div_ceil(each) { i.busy {} } @else { i {} }
            }
        }
        span.muted aria-hidden="true" { (busy) " of " (total) " busy" }
    }
}

/// Renders a relative time such as "5 minutes ago" or "in 2 hours", with the exact time as a tooltip.
#[must_use]
pub fn time(at: u64, now: u64) -> Markup {
    html! { time datetime=(rfc3339(at)) title=(rfc3339(at)) { (relative(at, now)) } }
}
