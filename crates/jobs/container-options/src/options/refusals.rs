//! Builds the errors for options that are refused.

use crate::NotAllowed;

pub(super) fn refused(why: String) -> NotAllowed {
    NotAllowed { action: "create a container with these options", why }
}

pub(super) fn invalid(name: &str, value: &str, why: &str) -> NotAllowed {
    refused(format!("{name}={value:?} {why}"))
}

pub(super) fn not_allowed(name: &str, why: &str) -> NotAllowed {
    refused(format!("the option {name:?} is not allowed: {why}"))
}

pub(super) fn unknown(word: &str) -> NotAllowed {
    let named: String = word.chars().filter(|c| !c.is_control()).take(100).collect();
    refused(format!("{named:?} is no option of docker create"))
}
