//! Generates `config/reference.toml` from the doc comments and default values of the configuration types.

use std::fmt::Write as _;

use serde_json::Value;

use super::Config;

/// Returns the text of `config/reference.toml`, which lists every setting with its default.
///
/// # Panics
/// Does not panic in practice: the configuration types always convert to a JSON schema and to TOML.
#[must_use]
pub fn reference() -> String {
    let schema = schemars::schema_for!(Config).to_value();
    let defaults = toml::Value::try_from(Config::default()).unwrap_or(toml::Value::Boolean(false));
    let mut out = String::from(
        "# Every setting of a node with its default. Generated: `troupe config reference`.\n\
         # Each can be overridden by a variable TROUPE_SECTION__KEY, as in TROUPE_HTTP__LISTEN.\n",
    );
    let sections = schema["properties"].as_object().into_iter().flatten();
    for (name, section) in sections {
        let definition = resolve_ref(&schema, section);
        out.push('\n');
        write_comment(&mut out, section);
        let _ = writeln!(out, "[{name}]");
        for (key, field) in definition["properties"].as_object().into_iter().flatten() {
            write_comment(&mut out, field);
            if let Some(value) = defaults.get(name).and_then(|section| section.get(key)) {
                let _ = writeln!(out, "{key} = {}", inline_toml(value));
            }
        }
    }
    out
}

/// Follows a section's `$ref` to its definition. Returns the section itself if there is no reference.
fn resolve_ref<'a>(schema: &'a Value, section: &'a Value) -> &'a Value {
    let target = section["$ref"].as_str().and_then(|target| target.strip_prefix('#'));
    target.and_then(|pointer| schema.pointer(pointer)).unwrap_or(section)
}

fn write_comment(out: &mut String, schema: &Value) {
    for line in schema["description"].as_str().unwrap_or_default().lines() {
        let _ = writeln!(out, "# {line}");
    }
}

fn inline_toml(value: &toml::Value) -> String {
    match value {
        toml::Value::Table(table) => {
            let pairs: Vec<_> =
                table.iter().map(|(key, value)| format!("{key} = {}", inline_toml(value))).collect();
            format!("{{ {} }}", pairs.join(", ")).replace("{  }", "{}")
        }
        other => other.to_string(),
    }
}
