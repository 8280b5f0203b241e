//! The trait that every command implements, and the context in which commands are applied.

use cluster_state::{ClusterState, Permissions};
use domain::{
    Capability, Change, Fence, JobId, KeyTarget, Refusal, Release, Reply, Right, RunId, Subject, TokenId,
    invalid, wrong_state,
};

use crate::{Authority, Effect};

/// The context in which one entry is applied.
pub(crate) struct ApplyContext<'a> {
    pub(super) state: &'a mut ClusterState,
    /// This entry's log index.
    pub(super) fence: Fence,
    pub(super) effects: Vec<Effect>,
    pub(super) changes: &'a mut Vec<Change>,
    /// Runs that changed as a side effect of the command. `settle` is called for each after the command.
    pub(super) runs_to_settle: Vec<RunId>,
    /// The API token that asked for the command, if any.
    pub(super) token: Option<TokenId>,
}

pub(crate) type ApplyResult = Result<Reply, Refusal>;

/// A command's authorization rule and its effect on the state. `command.rs` lists all commands.
pub(crate) trait ApplyCommand {
    /// Whether the command adds new work. Nodes that are short of disk space refuse such commands.
    const ADDS_WORK: bool = false;

    /// Returns the first release that can read this command's field values. Override it when adding fields to
    /// an existing command, and return the release of their [`Capability`].
    fn since(&self) -> Release {
        Release::FIRST
    }

    /// Returns who may propose the command.
    fn authority(&self) -> Authority;

    /// See [`crate::Command::target_if_repeatable`].
    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        None
    }

    /// Applies the command. Must finish all checks before changing the state, because a refusal rolls nothing
    /// back.
    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult;
}

impl ApplyContext<'_> {
    /// Returns whether the release that the cluster has agreed on has the capability.
    pub(super) fn has(&self, capability: Capability) -> bool {
        self.state.release.has(capability)
    }

    /// Returns the permissions of the token that asked for the command. A command without a token comes from the
    /// leader itself.
    pub(super) fn permissions(&self) -> Permissions {
        let of_token = |token| self.state.permissions(token, self.state.now);
        self.token.map_or(Permissions::EVERYTHING, |token| {
            of_token(token).unwrap_or_else(|_| Permissions::nothing())
        })
    }

    pub(super) fn is_by_administrator(&self) -> bool {
        self.state.right_for(&self.permissions(), Subject::Cluster) == Some(Right::Admin)
    }

    /// Records why a job did not succeed, unless a reason is already recorded.
    pub(super) fn record_reason(&mut self, id: JobId, why: &str) {
        if self.has(Capability::JobReasons) && !why.is_empty() && !self.state.reasons.contains(&id) {
            self.state.reasons.insert(id, truncate_reason(why));
        }
    }
}

/// Refuses a command that was built from a record that has changed since.
pub(super) fn changed_meanwhile(what: impl std::fmt::Display) -> Refusal {
    wrong_state(what, "newer than this request", "changing it; try again")
}

/// Cuts a reason to the 2,000 characters that are kept.
pub(super) fn truncate_reason(reason: &str) -> std::sync::Arc<str> {
    domain::shared_str(&reason.chars().take(2000).collect::<String>())
}

/// Refuses a field that is over its limit. `unit` says what was counted, and may be empty.
pub(super) fn check_limit(field: &str, found: usize, unit: &str, limit: usize) -> Result<(), Refusal> {
    if found > limit {
        let space = if unit.is_empty() { "" } else { " " };
        return Err(invalid(field, format!("{found}{space}{unit}, the limit is {limit}")));
    }
    Ok(())
}
