//! The parts of forms: fields, dialogs, the pages that show their results, and the filters of lists.

use api::{Code, Problem};
use maud::{Markup, html};
use warp::reply::Response;

use crate::html::widgets::{self, options};
use crate::html::{Page, Section};
use crate::reply;
use crate::visit::{Form, Visit, url};

/// Renders form fields with their stored values, or with what was typed if the form was refused.
#[derive(Clone, Copy)]
pub(super) struct Fields<'a>(Option<(&'a Form, &'a Problem)>);

impl<'a> Fields<'a> {
    pub(super) const STORED: Self = Self(None);

    pub(super) fn refused(form: &'a Form, problem: &'a Problem) -> Self {
        Self(Some((form, problem)))
    }

    pub(super) fn is_refused(self) -> bool {
        self.0.is_some()
    }

    fn has_warned(self) -> bool {
        self.0.is_some_and(|(_, problem)| problem.code == Code::LiftsProtection)
    }

    /// Makes the API refuse the form once if it lifts a protection. The form is then shown again, and says which.
    pub(super) fn keep_protections(self) -> Markup {
        html! { @if !self.has_warned() { input type="hidden" name=(api::KEEP_HEADER) value=(api::KEEP_PROTECTIONS); } }
    }

    pub(super) fn value(self, name: &str, stored: &'a str) -> &'a str {
        self.0.map_or(stored, |(form, _)| form.get(name))
    }

    pub(super) fn text(self, name: &str, label: &str, hint: &str, stored: &'a str) -> Markup {
        html! { label.field { (caption(label, hint)) input name=(name) value=(self.value(name, stored)) autocomplete="off"; } }
    }

    /// Renders a field with one entry on each line.
    pub(super) fn list(self, name: &str, label: &str, hint: &str, stored: &'a str) -> Markup {
        self.lines(name, label, &format!("{hint} Write one on each line."), stored)
    }

    pub(super) fn lines(self, name: &str, label: &str, hint: &str, stored: &'a str) -> Markup {
        let value = self.value(name, stored);
        let rows = (value.lines().count() + 1).clamp(2, 12);
        html! {
            label.field { (caption(label, hint)) textarea name=(name) rows=(rows) autocomplete="off" spellcheck="false" { (value) } }
        }
    }

    /// Renders a field whose value is never sent back. If a typed value was refused, the field must be filled in
    /// again, because an empty one may silently keep the stored value.
    pub(super) fn secret(self, name: &str, label: &str, hint: &str) -> Markup {
        let was_typed = !self.value(name, "").is_empty();
        let hint = if was_typed { "Enter it again." } else { hint };
        html! {
            label.field { (caption(label, hint)) input type="password" name=(name) autocomplete="new-password" required[was_typed]; }
        }
    }

    pub(super) fn checkbox(self, name: &str, label: &str, stored: bool) -> Markup {
        let is_checked = self.0.map_or(stored, |(form, _)| form.is_checked(name));
        html! { label.check { input type="checkbox" name=(name) checked[is_checked]; (label) } }
    }

    pub(super) fn choice(self, name: &str, label: &str, all: &[(&str, &str)], stored: &'a str) -> Markup {
        html! { label.field { (label) select name=(name) { (options(all.iter().copied(), self.value(name, stored))) } } }
    }

    /// Renders nothing for a setting that exists, because it cannot be renamed.
    pub(super) fn name(self, is_new: bool, hint: &str) -> Markup {
        html! { @if is_new { (self.text("name", "Name", hint, "")) } }
    }
}

pub(super) fn caption(label: &str, hint: &str) -> Markup {
    html! { span { (label) br; span.muted { (hint) } } }
}

/// Refuses a name that exists. The form's empty fields would otherwise replace what is stored under it.
pub(super) fn new_name(typed: &str, exists: impl Fn(&str) -> bool) -> Result<String, Problem> {
    match typed.trim() {
        "" => Err(Problem::invalid("name", "must not be empty")),
        name if exists(name) => {
            Err(Problem::invalid("name", format!("{name} exists; go back and change it there")))
        }
        name => Ok(name.to_owned()),
    }
}

/// The label of the button that sends a form.
pub(super) enum Submit {
    Primary(&'static str),
    /// For what cannot be undone.
    Danger(&'static str),
}

/// A page with one form, which is posted to the page's own URL.
pub(super) struct FormPage<'a> {
    pub(super) section: Option<Section>,
    pub(super) title: String,
    pub(super) body: Markup,
    pub(super) submit: Submit,
    pub(super) back: &'a str,
}

impl FormPage<'_> {
    pub(super) fn render(self, visit: &Visit, fields: Fields<'_>) -> Page {
        let suffix = if fields.has_warned() { " anyway" } else { "" };
        let body = html! {
            form.card.dialog method="post" {
                h1 { (self.title) }
                @if let Some((_, problem)) = fields.0 {
                    @if fields.has_warned() {
                        p.notice.held role="alert" { "This lifts a protection: " (problem.detail) ". Nothing has changed yet." }
                    } @else {
                        p.notice.failed role="alert" { (problem.detail) }
                    }
                }
                (self.body) (visit.hidden_fields())
                div.actions {
                    @match self.submit {
                        Submit::Primary(label) => button.primary { (label) (suffix) },
                        Submit::Danger(label) => button.danger { (label) (suffix) },
                    }
                    a.button href=(self.back) { "Back" }
                }
            }
        };
        Page::new(self.section, self.title, body)
    }
}

/// Renders a button that posts to `action` without a confirmation.
pub(super) fn post_button(visit: &Visit, action: &str, label: &str) -> Markup {
    html! { form method="post" action=(action) { (visit.hidden_fields()) button { (label) } } }
}

/// Shows the result of a form, with a link to the next page. The page is not live, because it cannot be fetched again.
pub(super) fn result(
    visit: &Visit,
    section: impl Into<Option<Section>>,
    title: &str,
    body: Markup,
    next: &str,
) -> Response {
    let body = html! { div.card.dialog { h1 { (title) } (body) div.actions { a.button href=(next) { "Continue" } } } };
    visit.show(&Page::new(section, title, body))
}

/// Redirects to the next page, unless there are warnings to show first.
pub(super) fn warn_or_redirect(
    visit: &Visit,
    section: Section,
    title: &str,
    warnings: &[String],
    next: &str,
) -> Response {
    if warnings.is_empty() {
        return reply::redirect(next);
    }
    result(visit, section, title, widgets::warnings(warnings), next)
}

/// Renders a field of a list's filter form.
pub(super) fn filter(visit: &Visit, name: &str, label: &str) -> Markup {
    html! { label.field { (label) input type="search" name=(name) value=(visit.query(name)); } }
}

/// Renders the links to the first and the next page of a list that begins with its newest entry.
pub(super) fn paging(visit: &Visit, path: &str, filters: &[(&str, &str)], next: Option<&str>) -> Markup {
    let page = |cursor| url(path, filters.iter().copied().chain([("cursor", cursor)]));
    html! {
        div.actions {
            @if !visit.query("cursor").is_empty() { a.button href=(page("")) { "Newest" } }
            @if let Some(next) = next { a.button rel="next" href=(page(next)) { "Older" } }
        }
    }
}
