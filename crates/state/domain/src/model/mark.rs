//! The record that an attempt may have acted outside the cluster (docs/adr/0054).

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Is committed before the first step that can act outside the cluster, and is never removed.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mark {
    /// The index of that step.
    pub step: u16,
    /// Empty if the step has no name, or the node has not said it.
    pub step_name: String,
    pub cause: MarkCause,
    /// When the node asked for the mark. A machine that was set back to an earlier moment asks again, at another time.
    pub at: Timestamp,
}

/// Why a step can act outside the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum MarkCause {
    Secret,
    WritingToken,
    IdentityToken,
    Environment,
    /// A concurrency group that queues.
    Group,
    /// A word such as "deploy", in a name or a command.
    Words,
    /// The attempt has started on a worker or in a cluster of release 0.6. Those record no marks, so the job's definition
    /// decides.
    Unreported,
    /// A service gets a credential, and starts before the first step.
    Service,
}

impl MarkCause {
    /// Returns the name used in the API.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Secret => "secret",
            Self::WritingToken => "writing_token",
            Self::IdentityToken => "identity_token",
            Self::Environment => "environment",
            Self::Group => "concurrency",
            Self::Words => "words",
            Self::Unreported => "unreported",
            Self::Service => "service",
        }
    }

    fn describe(self) -> &'static str {
        match self {
            Self::Secret => "with a secret",
            Self::WritingToken => "with a token that writes",
            Self::IdentityToken => "with the right to identity tokens",
            Self::Environment => "with an environment",
            Self::Group => "in a concurrency group that queues",
            Self::Words => "and a name or command says that the job deploys or publishes",
            Self::Unreported => "and may have had a credential, which release 0.6 does not record",
            Self::Service => "or was about to, after a service had started with a credential",
        }
    }
}

impl Mark {
    pub const MAX_NAME_CHARS: usize = 100;

    /// Returns words such as `step 3 (Migrate) had begun, with a secret`.
    #[must_use]
    pub fn describe(&self) -> String {
        let name = if self.step_name.is_empty() { String::new() } else { format!(" ({})", self.step_name) };
        format!("step {}{name} had begun, {}", u32::from(self.step) + 1, self.cause.describe())
    }
}
