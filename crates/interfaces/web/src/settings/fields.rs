//! Derives forms and summaries from the descriptions of settings (docs/adr/0092).

use api::dto::stored_settings::WantedSettings;
use api::operations::stored_settings::ApplySettings;
use api::settings::{Editor, Entries, Field, Key, Kind, Shape, Values, to_document};
use api::{Code, Problem, auth};
use maud::{Markup, html};
use serde_json::{Value, json};

use crate::forms::{Fields, caption};
use crate::html::widgets::{fact, options};
use crate::visit::{Form, Visit, as_text_area, entries};

/// An empty input unsets an optional list, so this word stands for a list without entries.
const EMPTY_LIST: &str = "none";

/// Some fields of one setting, with the values that they have now.
pub(crate) struct SettingForm {
    groups: Vec<(&'static str, Vec<&'static Field>)>,
    stored: Values,
}

/// The values that a person has changed.
#[derive(Default)]
pub(crate) struct Edits {
    pub(crate) values: Values,
    secrets: Values,
    warnings: Vec<String>,
}

impl SettingForm {
    /// `is_shown` gets each field with the heading of its group.
    pub(crate) fn new(kind: &Kind, stored: Values, is_shown: impl Fn(&str, &Field) -> bool) -> Self {
        let mut groups = Vec::new();
        for (heading, all) in kind.groups() {
            let shown = Vec::from_iter(
                all.into_iter().filter(|field| field.editor != Editor::Nobody && is_shown(heading, field)),
            );
            groups.extend((!shown.is_empty()).then_some((heading, shown)));
        }
        Self { groups, stored }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty()
    }

    fn version(&self) -> String {
        hex::encode(&auth::hash(&json!(self.stored).to_string())[..8])
    }

    pub(crate) fn render(&self, fields: Fields<'_>) -> Markup {
        html! {
            @for (heading, all) in &self.groups {
                @let inputs = html! { @for field in all { (input(field, &input_text(field, &self.stored), fields)) } };
                @if heading.is_empty() || self.groups.len() == 1 { (inputs) }
                @else { fieldset.setting-group { legend { (heading) } (inputs) } }
            }
            input type="hidden" name="version" value=(fields.value("version", &self.version()));
            (fields.keep_protections())
        }
    }

    pub(crate) fn read(&self, form: &Form) -> Result<Edits, Problem> {
        if form.get("version") != self.version() {
            return Err(Problem::new(
                Code::Conflict,
                "this setting has changed since the form was opened; open it again",
            ));
        }
        let mut edits = Edits::default();
        for field in self.groups.iter().flat_map(|(_, all)| all) {
            let typed = form.get(field.name).trim();
            if is_untouched(field, typed, &self.stored) {
                continue;
            }
            let value = match typed {
                "" if field.is_optional => Value::Null,
                EMPTY_LIST if is_optional_list(field) => parse(field.name, field.shape, "")?,
                _ => parse(field.name, field.shape, typed)?,
            };
            if is_list(field) {
                edits.warnings.extend(warn_of_commas(field, typed, &input_text(field, &self.stored)));
            }
            let changed = if field.shape == Shape::Secret { &mut edits.secrets } else { &mut edits.values };
            changed.insert(field.name.to_owned(), value);
        }
        Ok(edits)
    }
}

impl Edits {
    /// Stores them as a file with only these values would. Returns the warnings.
    pub(crate) async fn save(self, visit: &Visit, form: &Form, key: &Key) -> Result<Vec<String>, Problem> {
        let document = |values| to_document(Entries::from([(key.clone(), values)]));
        let wanted = WantedSettings {
            settings: document(self.values),
            secrets: document(self.secrets),
            replace_secrets: true,
            ..WantedSettings::default()
        };
        let applied = apply(visit, form, wanted).await.map(|warnings| [self.warnings, warnings].concat());
        applied.map_err(|mut problem| {
            // The form shows labels, not the keys of the file.
            for field in key.kind().fields() {
                problem.detail =
                    problem.detail.replace(&format!("{key}.{}:", field.name), &format!("{}:", field.label));
            }
            problem
        })
    }
}

/// Returns the warnings.
pub(crate) async fn apply(
    visit: &Visit,
    form: &Form,
    wanted: WantedSettings,
) -> Result<Vec<String>, Problem> {
    let wanted = WantedSettings { lift_protections: form.get(api::KEEP_HEADER).is_empty(), ..wanted };
    Ok(Box::pin(visit.post(ApplySettings {}, form, &wanted)).await?.warnings)
}

/// Renders some fields of a setting whose form also has parts of its own. `stored` is the API's view of the setting.
pub(crate) fn inputs(kind: &Kind, names: &[&str], stored: &Value, fields: Fields<'_>) -> Markup {
    let stored = stored.as_object().cloned().unwrap_or_default();
    html! { @for field in names.iter().filter_map(|name| kind.field(name)) { (input(field, &input_text(field, &stored), fields)) } }
}

fn is_list(field: &Field) -> bool {
    matches!(field.shape, Shape::List | Shape::Table(_))
}

/// A name may have a comma, but whoever types one may also mean two entries.
fn warn_of_commas(field: &Field, typed: &str, shown: &str) -> Vec<String> {
    let new = entries(typed).filter(|entry| entry.contains(',') && !entries(shown).any(|old| old == *entry));
    new.map(|entry| format!("{}: {entry:.100} is one entry; put each entry on its own line", field.label))
        .collect()
}

fn is_optional_list(field: &Field) -> bool {
    field.is_optional && is_list(field)
}

/// A browser does not send every text back as it got it: it changes line breaks, or leaves them out.
fn is_untouched(field: &Field, typed: &str, stored: &Values) -> bool {
    let shown = as_text_area(&input_text(field, stored));
    if is_list(field) { entries(typed).eq(entries(&shown)) } else { typed == shown.replace('\n', "").trim() }
}

fn input<'a>(field: &Field, stored: &'a str, fields: Fields<'a>) -> Markup {
    let Field { name, label, help, .. } = *field;
    let value = fields.value(name, stored);
    let hint = match field.shape {
        _ if is_optional_list(field) => format!("{help} Leave it empty to unset it, or write {EMPTY_LIST}."),
        Shape::Secret => format!("{help} Leave it empty to keep a stored one."),
        _ => help.to_owned(),
    };
    match field.shape {
        Shape::Flag => html! {
            label.check.setting-flag { input type="checkbox" name=(name) checked[!value.is_empty()]; (caption(label, &hint)) }
        },
        Shape::Choice(all) => {
            let unset = (field.is_optional || stored.is_empty()).then_some(("", "Default"));
            let all = unset.into_iter().chain(all.iter().map(|one| (*one, *one)));
            html! { label.field { (caption(label, &hint)) select name=(name) { (options(all, value)) } } }
        }
        // A private key has several lines.
        Shape::Secret if name.ends_with("_key") => html! {
            label.field { (caption(label, if value.is_empty() { &hint } else { "Enter it again." })) textarea name=(name) autocomplete="off" spellcheck="false" required[!value.is_empty()] {} }
        },
        Shape::Secret => fields.secret(name, label, &hint),
        Shape::List | Shape::Table(_) => fields.list(name, label, &hint, stored),
        _ => fields.text(name, label, &hint, stored),
    }
}

/// Returns what a field shows at first.
fn input_text(field: &Field, values: &Values) -> String {
    field_text(field, values, "\n")
}

/// Returns nothing for what is unset, off or empty.
fn field_text(field: &Field, values: &Values, separator: &str) -> String {
    let text = match values.get(field.name) {
        None | Some(Value::Null | Value::Bool(false)) => return String::new(),
        Some(value) => to_text(value, separator),
    };
    if text.is_empty() && is_optional_list(field) { EMPTY_LIST.to_owned() } else { text }
}

fn to_text(value: &Value, separator: &str) -> String {
    let inner = |value| to_text(value, separator);
    match value {
        Value::Null => "not set".to_owned(),
        Value::Bool(is_on) => if *is_on { "on" } else { "off" }.to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(all) => Vec::from_iter(all.iter().map(inner)).join(separator),
        Value::Object(all) => {
            Vec::from_iter(all.iter().map(|(name, value)| format!("{name}={}", inner(value)))).join(separator)
        }
    }
}

pub(crate) fn display(value: &Value) -> String {
    Some(to_text(value, ", ")).filter(|text| !text.is_empty()).unwrap_or_else(|| EMPTY_LIST.to_owned())
}

fn parse(name: &str, shape: Shape, text: &str) -> Result<Value, Problem> {
    Ok(match shape {
        Shape::Flag => Value::Bool(!text.is_empty()),
        // The API says what it expects in place of anything else.
        Shape::Number(_) => text.parse::<u64>().map_or_else(|_| text.into(), Value::from),
        Shape::Text | Shape::Choice(_) | Shape::Secret => text.replace("\r\n", "\n").into(),
        Shape::List => entries(text).collect(),
        Shape::Table(inner) => {
            let mut table = Values::new();
            for entry in entries(text) {
                let (key, value) =
                    entry.split_once('=').ok_or_else(|| Problem::invalid(name, "expected NAME=VALUE"))?;
                table.insert(key.trim().to_owned(), parse(name, *inner, value.trim())?);
            }
            table.into()
        }
    })
}

/// Renders the entries of a `dl.facts`.
pub(crate) fn facts(all: &[&Field], values: &Values) -> Markup {
    html! {
        @for field in all {
            @if let Some(value) = values.get(field.name) { (fact(field.label, display(value))) }
            @else if field.is_optional { (fact(field.label, "not set")) }
        }
    }
}

/// Lists on one line what is neither off nor empty.
pub(crate) fn summary(kind: &Kind, values: &Values) -> String {
    let set = kind
        .fields()
        .map(|field| (field.label, field_text(field, values, ", ")))
        .filter(|(_, text)| !text.is_empty());
    let parts = Vec::from_iter(set.map(|(label, text)| format!("{label}: {text}")));
    if parts.is_empty() {
        return format!("Not set: {}", Vec::from_iter(kind.fields().map(|field| field.label)).join(" · "));
    }
    parts.join(" · ")
}
