//! Builds a JSON object from the `-f` and `-F` of `troupe api`.

use serde_json::{Map, Value};

use super::endpoint;
use crate::{Client, Failure, input};
use api_model::Problem;

#[derive(Debug, clap::Args)]
pub struct Parameters {
    #[arg(long, short = 'f', value_name = "KEY=VALUE")]
    #[arg(
        help = "Add a string; KEY[NAME] sets a member of an object, and KEY[] adds to an array. Can be repeated"
    )]
    raw_field: Vec<String>,
    /// Add an integer, true, false, null, the text of @FILE, or else a string; can be repeated.
    #[arg(long, short = 'F', value_name = "KEY=VALUE")]
    field: Vec<String>,
}

impl Parameters {
    pub async fn read(&self, client: &Client) -> Result<Map<String, Value>, Failure> {
        let mut object = Map::new();
        for (fields, is_typed) in [(&self.raw_field, false), (&self.field, true)] {
            for field in fields {
                let (key, value) = match field.split_once('=') {
                    Some((key, text)) if is_typed => (key, Some(typed_value(client, text).await?)),
                    Some((key, text)) => (key, Some(text.into())),
                    None => (field.as_str(), None),
                };
                let names = Vec::from_iter(key.split('[').map(|name| name.trim_end_matches(']')));
                let why = "expected KEY=VALUE, KEY[NAME]=VALUE or KEY[]=VALUE, and no key twice; for more, use --input";
                insert(&mut object, &names, value).ok_or_else(|| Problem::invalid(key, why))?;
            }
        }
        Ok(object)
    }
}

async fn typed_value(client: &Client, text: &str) -> Result<Value, Failure> {
    Ok(match (text, text.parse::<i64>()) {
        (_, Ok(number)) => number.into(),
        ("true" | "false", _) => (text == "true").into(),
        ("null", _) => Value::Null,
        _ if text.starts_with('@') => input::text_or_file(text)?.into(),
        _ => endpoint::fill_placeholders(client, text, str::to_owned).await?.into(),
    })
}

/// Returns None if the place is taken or malformed. Only an array can do without a value.
pub fn insert(object: &mut Map<String, Value>, names: &[&str], value: Option<Value>) -> Option<()> {
    match *names {
        [] | ["", ..] => None,
        [name] => object.insert(name.to_owned(), value?).is_none().then_some(()),
        [name, ""] => {
            object.entry(name).or_insert(Value::Array(Vec::new())).as_array_mut().map(|all| all.extend(value))
        }
        [name, ..] => {
            insert(object.entry(name).or_insert(Map::new().into()).as_object_mut()?, &names[1..], value)
        }
    }
}
