//! The last phase of an attempt: its containers are gone, and its output is being copied.

use domain::{AttemptId, CopyLocation, Digest, Fence, NodeId, Reply, RunId, SealedLog, invalid, limits};
use serde::{Deserialize, Serialize};

use super::copies::add_copy;
use super::logs::seal_log;
use super::occupancy::release_resources;
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::{AttemptReport, Authority, Progress};

/// Frees an attempt's slot and resources while the attempt waits for its output to be replicated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreeSlot {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
}

impl ApplyCommand for FreeSlot {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.check_open(self.attempt, self.fence, self.node)?;
        let state = &mut *context.state;
        let id = self.attempt.job;
        if state.copying.insert(id, ()).is_none()
            && let Some(job) = state.jobs.get(&id).cloned()
        {
            release_resources(state, id, &job);
        }
        Ok(Reply::Done)
    }
}

/// Reports the end of an attempt together with its log and the copies of its output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishAttempt {
    /// Must be [`Progress::Finished`]. Boxed to keep the `Command` enum small.
    pub report: Box<AttemptReport>,
    /// None if the attempt has no log, or it could not be sealed yet.
    pub log: Option<SealedLog>,
    pub copies: Vec<(Digest, CopyLocation)>,
    /// A warning for the run if copies are missing. Otherwise empty.
    pub warning: String,
}

impl ApplyCommand for FinishAttempt {
    fn authority(&self) -> Authority {
        Authority::Node(self.report.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let AttemptReport { attempt, node, what: Progress::Finished { .. }, .. } = *self.report else {
            return Err(invalid("report", "it is not the end of an attempt"));
        };
        context.report(&self.report)?;
        if self.log.is_some() {
            seal_log(context.state, attempt, self.log, node);
        }
        for (digest, place) in &self.copies {
            add_copy(context.state, digest, *place);
        }
        if !self.warning.is_empty() {
            context.add_warning(attempt.job.run, &self.warning);
        }
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    pub(super) fn add_warning(&mut self, run: RunId, warning: &str) {
        let mut all = self.state.warnings.get(&run).map_or_else(Vec::new, |all| all.to_vec());
        let warning = truncate_reason(warning);
        if all.len() < limits::MAX_WARNINGS && !all.contains(&warning) {
            all.push(warning);
            self.state.warnings.insert(run, all.into());
        }
    }
}
