//! The last phase of an attempt: its containers are gone, and its output is being copied.

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, clipped, invalid};
use crate::{
    AttemptId, AttemptReport, Authority, Digest, Fence, NodeId, Place, Progress, Release, Reply, RunId,
    SealedLog, limits,
};

/// Frees the slot and the resources of an attempt that only waits for the copies of its output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FreeSlot {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
}

impl Later for FreeSlot {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        applying.check_open(self.attempt, self.fence, self.node)?;
        let (state, id) = (&mut *applying.state, self.attempt.job);
        if state.copying.insert(id, ()).is_none()
            && let Some(job) = state.jobs.get(&id).cloned()
        {
            state.free_room(id, &job);
        }
        Ok(Reply::Done)
    }
}

/// Reports the end of an attempt together with its log and the copies of its output.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinishAttempt {
    /// Must be [`Progress::Finished`]. Boxed, because the largest command sets the size of all.
    pub report: Box<AttemptReport>,
    /// None if the attempt has no log, or it could not be sealed yet.
    pub log: Option<SealedLog>,
    pub copies: Vec<(Digest, Place)>,
    /// A warning for the run if copies are missing. Otherwise empty.
    pub warning: String,
}

impl Later for FinishAttempt {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Node(self.report.node)
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        let AttemptReport { attempt, node, what: Progress::Finished { .. }, .. } = *self.report else {
            return Err(invalid("report", "it is not the end of an attempt"));
        };
        applying.report(&self.report)?;
        if self.log.is_some() {
            applying.state.seal_log(attempt, self.log, node);
        }
        for (digest, place) in &self.copies {
            applying.state.add_copy(digest, *place);
        }
        if !self.warning.is_empty() {
            applying.add_warning(attempt.job.run, &self.warning);
        }
        Ok(Reply::Done)
    }
}

impl Applying<'_> {
    pub(super) fn add_warning(&mut self, run: RunId, warning: &str) {
        let mut all = self.state.warnings.get(&run).map_or_else(Vec::new, |all| all.to_vec());
        let warning = clipped(warning);
        if all.len() < limits::MAX_WARNINGS && !all.contains(&warning) {
            all.push(warning);
            self.state.warnings.insert(run, all.into());
        }
    }
}
