//! The mail that a person gets about their own runs and reviews.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which mail the caller gets.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OwnMailView {
    /// Address that the mail goes to; null if none is known.
    pub address: Option<String>,
    /// True if the person has entered that address, false if their provider has named it.
    pub is_own_address: bool,
    /// True if the person is told when a run of theirs fails.
    pub on_failure: bool,
    /// True if the person is told when a job waits for their review.
    pub on_approval: bool,
    /// Why no mail can be sent, or why the last one failed; null if all is well.
    pub problem: Option<String>,
}

/// Changes to the caller's mail. What is omitted stays as it is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct MailChoices {
    /// Address to send the mail to; empty for the one that the person's provider names.
    pub address: Option<String>,
    /// True to be told when a run of yours fails.
    pub on_failure: Option<bool>,
    /// True to be told when a job waits for your review.
    pub on_approval: Option<bool>,
}
