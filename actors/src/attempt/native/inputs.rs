//! Checks the inputs of actions by name.

use domain::Native;

use super::{Inputs, NativeContext};

/// Known inputs by lower-case name.
pub(super) struct Known(pub(super) Vec<(String, String)>);

impl Known {
    /// The value without surrounding white space. Empty if it was not given.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.iter().find(|(known, _)| known == name).map_or("", |(_, value)| value.trim())
    }

    /// For actions that take all other values for false.
    pub(super) fn is_true(&self, name: &str) -> bool {
        self.get(name).eq_ignore_ascii_case("true")
    }

    /// Whether the step names the input, perhaps with an empty value.
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(known, _)| known == name)
    }
}

/// Returns the inputs that an action uses. Names those without effect in the log, and warns of all others.
pub(super) async fn known(ctx: &NativeContext, what: Native, with: &Inputs) -> Known {
    let (action, (known, ignored)) = (what.as_str(), workflow::input_names(what));
    let [known, ignored] = [known, ignored].map(|names| Vec::from_iter(names.split(' ')));
    let (mut found, mut told) = (Vec::new(), Vec::new());
    for (name, value) in with {
        let small = name.to_ascii_lowercase();
        if known.contains(&small.as_str()) {
            found.push((small, value.clone()));
        } else if !ignored.contains(&small.as_str()) {
            ctx.lines.warn(&format!("{name}: {action} has no such input; it has {}", known.join(", "))).await;
        } else if !value.trim().is_empty() {
            told.push(name.as_str());
        }
    }
    if !told.is_empty() {
        ctx.lines.say(&format!("ignored inputs: {}", told.join(", "))).await;
    }
    Known(found)
}

/// Parses `true` or `false`. An empty value is false.
pub(super) fn flag(name: &str, value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "true" => Ok(true),
        "" | "false" => Ok(false),
        _ => Err(format!("{name}: expected true or false, found {value:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flag_is_true_false_or_empty() -> Result<(), String> {
        assert_eq!((flag("a", "TRUE")?, flag("a", "")?), (true, false));
        assert!(flag("a", "yes").is_err());
        Ok(())
    }
}
