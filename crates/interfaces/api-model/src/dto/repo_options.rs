//! The options of a repository in requests and answers. Their fields come from the table of options.

use std::borrow::Cow;

use cluster_state::options::{self, OptionType, RepoOption, Row, SHARES_ACTIONS_WITH, SUBMODULES};
use cluster_state::{Editor, Shape};
use domain::Repo;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

/// The options that a request sets. Each value has the shape of its row.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Map<String, Value>")]
pub struct ChosenOptions(Map<String, Value>);

/// The options that a maintainer's request sets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "ChosenOptions")]
pub struct RepoOptions(pub ChosenOptions);

/// The options that apply to a repository. A node of another release may have other options.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct OptionsView(pub Map<String, Value>);

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum OptionError {
    #[error("unknown field `{key:.100}`")]
    Unknown { key: String },
    #[error("{key}: expected {}", shape.expectation())]
    WrongShape { key: &'static str, shape: Shape },
    #[error("only an administrator of the cluster may change `{0}`")]
    NotForMaintainers(&'static str),
}

impl ChosenOptions {
    /// Returns None if the request leaves the option as it is.
    #[must_use]
    pub fn get<T: OptionType>(&self, option: &RepoOption<T>) -> Option<T> {
        T::deserialize(self.0.get(option.row.key())?).ok()
    }

    pub fn set<T: OptionType + Into<Value>>(&mut self, option: &RepoOption<T>, value: T) {
        self.0.insert(option.row.key().to_owned(), value.into());
    }

    pub fn values(&self) -> impl Iterator<Item = (&'static Row, &Value)> {
        options::all().filter_map(|row| Some((row, self.0.get(row.key())?)))
    }
}

impl TryFrom<Map<String, Value>> for ChosenOptions {
    type Error = OptionError;

    fn try_from(mut values: Map<String, Value>) -> Result<Self, OptionError> {
        for (key, value) in &values {
            let row = options::find(key).ok_or_else(|| OptionError::Unknown { key: key.clone() })?;
            if !value.is_null() && !row.field.shape.accepts(value) {
                return Err(OptionError::WrongShape { key: row.key(), shape: row.field.shape });
            }
        }

        // Null means the same as an omitted field.
        values.retain(|_, value| !value.is_null());
        Ok(Self(values))
    }
}

impl TryFrom<ChosenOptions> for RepoOptions {
    type Error = OptionError;

    fn try_from(chosen: ChosenOptions) -> Result<Self, OptionError> {
        let forbidden = chosen.values().map(|(row, _)| row).find(|row| !is_for_maintainers(row));
        forbidden.map_or(Ok(Self(chosen)), |row| Err(OptionError::NotForMaintainers(row.key())))
    }
}

impl OptionsView {
    #[must_use]
    pub fn new(repo: &Repo) -> Self {
        Self(options::all().map(|row| (row.key().to_owned(), row.value(repo))).collect())
    }

    /// Returns the type's empty value if the node does not know the option.
    #[must_use]
    pub fn get<T: OptionType>(&self, option: &RepoOption<T>) -> T {
        self.0.get(option.row.key()).and_then(|value| T::deserialize(value).ok()).unwrap_or_default()
    }

    /// Empties the options with free text, which can name servers, accounts and private repositories.
    pub fn hide_texts(&mut self) {
        for row in options::all() {
            let empty = match row.field.shape {
                Shape::List => json!([]),
                Shape::Text => json!(""),
                _ => continue,
            };
            self.0.insert(row.key().to_owned(), empty);
        }
    }
}

fn is_for_maintainers(row: &Row) -> bool {
    row.field.editor == Editor::Maintainer
}

fn may_be_null(row: &Row) -> bool {
    [SUBMODULES.row.key(), SHARES_ACTIONS_WITH.row.key()].contains(&row.key())
}

fn property(row: &Row, is_nullable: bool, description: &str) -> (String, Value) {
    let (name, mut schema) = match row.field.shape {
        Shape::Flag => ("boolean", json!({})),
        Shape::Number(limit) => ("integer", json!({ "minimum": 0, "maximum": limit })),
        Shape::Choice(all) => ("string", json!({ "enum": all })),
        Shape::List => ("array", json!({ "items": { "type": "string" } })),
        Shape::Table(_) => ("object", json!({})),
        Shape::Text | Shape::Secret => ("string", json!({})),
    };

    schema["type"] = name.into();
    match row.field.shape {
        Shape::Choice(_) if is_nullable => schema = json!({ "anyOf": [schema, { "type": "null" }] }),
        _ if is_nullable => schema["type"] = json!([name, "null"]),
        _ => {}
    }
    schema["description"] = description.into();
    (row.key().to_owned(), schema)
}

fn request_properties(rows: impl Iterator<Item = &'static Row>) -> Map<String, Value> {
    rows.map(|row| property(row, true, &row.reference())).collect()
}

impl JsonSchema for ChosenOptions {
    fn schema_name() -> Cow<'static, str> {
        "ChosenOptions".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "type": "object", "properties": request_properties(options::all()) })
    }
}

impl JsonSchema for RepoOptions {
    fn schema_name() -> Cow<'static, str> {
        "RepoOptions".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({
            "type": "object",
            "description": "The options that a repository's maintainers may change. An omitted one keeps its value.",
            "properties": request_properties(options::all().filter(|row| is_for_maintainers(row))),
            "additionalProperties": false,
        })
    }
}

impl JsonSchema for OptionsView {
    fn schema_name() -> Cow<'static, str> {
        "OptionsView".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let properties = options::all().map(|row| match may_be_null(row) {
            true => property(row, true, &format!("{} Null allows all.", row.field.help)),
            false => property(row, false, row.field.help),
        });
        json_schema!({
            "type": "object",
            "properties": Map::from_iter(properties),
            "required": Vec::from_iter(options::all().map(Row::key)),
        })
    }
}
