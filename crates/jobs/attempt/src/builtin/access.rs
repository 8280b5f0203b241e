//! Checks what a built-in action may read, and records what it gives the job.

use std::io;

use cluster_state::{MissingPermission, ReadPermission};
use common::error::with_context;
use domain::Influence;

use crate::inputs::notices::influence_notice;
use crate::machine::step::StepContext;

impl StepContext {
    /// Fails or warns if the job lacks the permission. `credentials` are the tokens and keys among the step's inputs.
    /// As on GitHub, the job's `permissions` limit only `github.token`.
    pub(crate) async fn require(
        &self,
        permission: ReadPermission,
        credentials: &[&str],
    ) -> Result<(), MissingPermission> {
        let is_other =
            |given: &str| !given.is_empty() && self.job_tokens.iter().all(|own| own.as_str() != given);
        // A side run may lack the secret that its original has used.
        let has_other_login = credentials.iter().copied().any(is_other)
            || self.node.replica.view().purpose(self.attempt.job.run).is_side_run();
        let missing = self.node.replica.view().missing_permission(self.attempt.job, permission);
        match missing.filter(|missing| missing.is_removed_by_policy || !has_other_login) {
            Some(missing) if missing.is_enforced => return Err(missing),
            Some(missing) => self.output.warn(&missing.warning()).await,
            None => {}
        }
        Ok(())
    }

    /// Records what the step is about to give the job, and says in its log what follows from that.
    pub(crate) async fn add_influences(&self, influences: Vec<Influence>) -> io::Result<()> {
        let known = self.node.replica.view().influences_on(self.attempt).len();
        let added = self.node.storage.add_influences(self.attempt, self.fence, influences).await;
        added.map_err(|error| io::Error::other(with_context("cannot record what the job uses", error)))?;
        let new =
            Vec::from_iter(self.node.replica.view().influences_on(self.attempt).iter().skip(known).cloned());
        for influence in new {
            let notice = influence_notice(&influence, &self.event);
            self.output.write_line(&notice).await;
        }
        Ok(())
    }
}
