//! What every command has and does while it is applied.

use crate::{Authority, Change, ClusterState, Effect, Fence, JobId, Refusal, Release, Reply, RunId, TokenId};

/// The context in which one entry is applied.
pub(crate) struct ApplyContext<'a> {
    pub(super) state: &'a mut ClusterState,
    /// This entry's log index.
    pub(super) fence: Fence,
    pub(super) effects: Vec<Effect>,
    pub(super) changes: &'a mut Vec<Change>,
    /// Runs that changed as a side effect of the command. They are settled after the command is done.
    pub(super) runs_to_settle: Vec<RunId>,
    /// The API token that asked for the command, if any.
    pub(super) token: Option<TokenId>,
}

pub(crate) type ApplyResult = Result<Reply, Refusal>;

/// What a command is and does. `command.rs` lists all commands.
pub(crate) trait ApplyCommand {
    /// Whether it asks for new work. Nodes that are short of disk space refuse such commands.
    const ADDS_WORK: bool = false;

    /// The first release that can read these values, if fields were added after the command itself.
    fn since(&self) -> Release {
        Release::FIRST
    }

    /// Who may propose the command.
    fn authority(&self) -> Authority;

    /// Must check everything first, and change the state only when nothing can be refused any more.
    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult;
}

impl ApplyContext<'_> {
    /// Whether features of the second release may be used.
    pub(super) fn has_release_0_2(&self) -> bool {
        self.state.release >= Release::SECOND
    }

    /// Whether features of the third release may be used.
    pub(super) fn has_release_0_3(&self) -> bool {
        self.state.release >= Release::THIRD
    }

    /// Records why a job did not succeed, unless a reason is already recorded.
    pub(super) fn record_reason(&mut self, id: JobId, why: &str) {
        if self.has_release_0_2() && !why.is_empty() && !self.state.reasons.contains(&id) {
            self.state.reasons.insert(id, truncate_reason(why));
        }
    }
}

pub(super) fn not_found(what: &str, id: impl std::fmt::Display) -> Refusal {
    Refusal::NotFound { what: what.to_owned(), id: id.to_string() }
}

pub(super) fn invalid(field: &str, why: impl Into<String>) -> Refusal {
    Refusal::Invalid { field: field.to_owned(), why: why.into() }
}

pub(super) fn wrong_state(
    what: impl std::fmt::Display,
    state: impl std::fmt::Display,
    wanted: &str,
) -> Refusal {
    Refusal::WrongState { what: what.to_string(), state: state.to_string(), wanted: wanted.to_owned() }
}

/// Cuts a reason to the 2,000 characters that are kept.
pub(super) fn truncate_reason(reason: &str) -> std::sync::Arc<str> {
    crate::shared_str(&reason.chars().take(2000).collect::<String>())
}
