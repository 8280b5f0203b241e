//! Describes one field of a stored setting (docs/adr/0092).

use serde_json::Value;

#[derive(Debug, Clone, Copy)]
pub struct Field {
    /// The key in the file and in the audit log. The API's request for the same setting uses it too.
    pub name: &'static str,
    pub shape: Shape,
    pub label: &'static str,
    pub help: &'static str,
    /// True if it can be unset, which means something else than being empty.
    pub is_optional: bool,
    pub editor: Editor,
    /// For a flag that grants something: the value that does not. Pruning restores it if the file omits the flag.
    pub safe_value: Option<bool>,
}

/// Who gets a field in a form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Editor {
    Administrator,
    /// Also the repository's maintainers.
    Maintainer,
    /// A button of its own changes the field, or it follows from others.
    Nobody,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Shape {
    Flag,
    /// A whole number from 0 to this limit.
    Number(u64),
    Text,
    Choice(&'static [&'static str]),
    List,
    /// Values of one shape, by name.
    Table(&'static Shape),
    /// Text that is never exported or shown.
    Secret,
}

impl Field {
    #[must_use]
    pub const fn new(name: &'static str, shape: Shape, label: &'static str, help: &'static str) -> Self {
        Self { name, shape, label, help, is_optional: false, editor: Editor::Administrator, safe_value: None }
    }

    #[must_use]
    pub const fn optional(self) -> Self {
        Self { is_optional: true, ..self }
    }

    #[must_use]
    pub const fn safe_if(self, value: bool) -> Self {
        Self { safe_value: Some(value), ..self }
    }

    #[must_use]
    pub const fn edited_by(self, editor: Editor) -> Self {
        Self { editor, ..self }
    }
}

impl Shape {
    #[must_use]
    pub fn accepts(self, value: &Value) -> bool {
        match self {
            Self::Flag => value.is_boolean(),
            Self::Number(limit) => value.as_u64().is_some_and(|number| number <= limit),
            Self::Text | Self::Secret => value.is_string(),
            Self::Choice(all) => value.as_str().is_some_and(|text| all.contains(&text)),
            Self::List => value.as_array().is_some_and(|all| all.iter().all(Value::is_string)),
            Self::Table(shape) => {
                value.as_object().is_some_and(|all| all.values().all(|one| shape.accepts(one)))
            }
        }
    }

    /// Completes "expected ...".
    #[must_use]
    pub fn expectation(self) -> String {
        match self {
            Self::Flag => "true or false, without quotes".to_owned(),
            Self::Number(limit) => format!("a whole number from 0 to {limit}, without quotes"),
            Self::Text | Self::Secret => "text in quotes".to_owned(),
            Self::Choice(all) => format!("one of \"{}\"", all.join("\", \"")),
            Self::List => "a list of texts, such as [\"a\", \"b\"]".to_owned(),
            Self::Table(shape) => format!("a table in which each value is {}", shape.expectation()),
        }
    }
}
