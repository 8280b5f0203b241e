//! Repeats an earlier deployment as it was recorded, and keeps it from changing other environments.

use cluster_state::RerunScope;
use domain::{JobId, KeyTarget, RerunOptions, Review, Right, RunId, Subject, invalid};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{Authority, StartRerun};

/// Runs a deployment that has succeeded again, as a new run. Refused if an artifact that it has downloaded is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartRollback {
    /// Id of the new run.
    pub id: RunId,
    pub to: JobId,
    /// May be empty.
    pub reason: String,
    pub sender: String,
    /// `Idempotency-Key`, scoped by the token's id. Empty if there is none.
    pub key: String,
}

impl ApplyCommand for StartRollback {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.to.run))
    }

    fn target_if_repeatable(&self) -> Option<KeyTarget> {
        (!self.key.is_empty()).then_some(KeyTarget::Run(self.id))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if self.reason.chars().count() > Review::MAX_COMMENT_CHARS {
            return Err(invalid("reason", format!("has more than {} characters", Review::MAX_COMMENT_CHARS)));
        }

        let rerun = StartRerun {
            id: self.id,
            of: self.to.run,
            scope: Some(RerunScope::Job(self.to.index)),
            options: RerunOptions::default(),
            sender: self.sender.clone(),
            is_from_forge: false,
            key: self.key.clone(),
        };
        context.rerun_once(&rerun, super::reruns::RerunKind::Rollback(&self.reason))
    }
}

impl ApplyContext<'_> {
    pub(super) fn fail_skipped_deployment(&mut self, id: JobId) {
        self.fail_unstarted(
            id,
            "cannot roll back: this job was part of the deployment, but its `if` is false now",
        );
    }

    /// Fails a rollback's job if it would deploy other outputs or files than it did. Returns whether it did.
    pub(super) fn fail_if_inputs_changed(&mut self, id: JobId) -> bool {
        let Some(input) = self.state.changed_rollback_input(id) else { return false };
        self.fail_unstarted(
            id,
            &format!("cannot roll back: {input} was made again, and differs from the deployment's"),
        );
        true
    }

    /// Skips a rollback's job if it is for another environment. Returns whether it did.
    pub(super) fn skip_other_environment(&mut self, id: JobId) -> bool {
        let is_skipped = self.state.is_outside_rollback(id);
        if is_skipped {
            self.skip_job(id, "a rollback changes only one environment");
        }
        is_skipped
    }

    /// Skips a rollback's job that comes after such a job, even if its `if` holds. Returns whether it did.
    pub(super) fn skip_behind_other_environment(&mut self, id: JobId) -> bool {
        let is_skipped = self.state.is_behind_other_environment(id);
        if is_skipped {
            self.skip_job(id, "it comes after another environment, which a rollback does not change");
        }
        is_skipped
    }
}
