//! Reads and validates the inputs of built-in actions.

use domain::BuiltinAction;

use super::error::InvalidInput;
use crate::machine::step::{RawInputs, StepContext};

/// Known inputs by lower-case name.
pub struct ActionInputs(pub Vec<(String, String)>);

impl ActionInputs {
    /// Returns the input's trimmed value, or an empty string if the input is missing.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value.trim())
    }

    /// Returns whether the input is `true`, ignoring case. Any other value is false, not an error.
    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name).eq_ignore_ascii_case("true")
    }

    /// Returns whether the step sets the input, even to an empty value.
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }
}

/// Returns the inputs that the action supports. Logs known inputs that have no effect, and warns about
/// unknown inputs.
pub(super) async fn check_inputs(ctx: &StepContext, what: BuiltinAction, with: &RawInputs) -> ActionInputs {
    let action = what.as_str();
    let (known, ignored) = workflow::input_names(what);
    let [known, ignored] = [known, ignored].map(|names| Vec::from_iter(names.split(' ')));
    let mut found = Vec::new();
    let mut ignored_names = Vec::new();
    for (name, value) in with {
        let lowercase = name.to_ascii_lowercase();
        if known.contains(&lowercase.as_str()) {
            found.push((lowercase, value.clone()));
        } else if !ignored.contains(&lowercase.as_str()) {
            ctx.output
                .warn(&format!("{name}: {action} has no such input; it has {}", known.join(", ")))
                .await;
        } else if !value.trim().is_empty() {
            ignored_names.push(name.as_str());
        }
    }
    if !ignored_names.is_empty() {
        ctx.output.write_line(&format!("ignored inputs: {}", ignored_names.join(", "))).await;
    }
    ActionInputs(found)
}

/// Parses `true` or `false`. An empty value is false.
pub fn parse_bool(input: &'static str, value: &str) -> Result<bool, InvalidInput> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "" | "false" => Ok(false),
        _ => Err(InvalidInput { input, expected: "true or false", found: value.to_owned() }),
    }
}
