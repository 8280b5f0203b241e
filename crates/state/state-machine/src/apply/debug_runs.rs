//! Reruns for debugging. Their failed attempts are kept: they go on running until their time is up or somebody
//! releases them (docs/adr/0042).

use domain::{
    AttemptId, Fence, JobChange, JobId, KeptAttempt, NodeId, Reply, Right, Subject, Timestamp, not_found,
    wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Reports that an attempt of such a run has failed, and that its node keeps it. A repeated report adds no time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeepAttempt {
    pub attempt: AttemptId,
    pub fence: Fence,
    pub node: NodeId,
}

impl ApplyCommand for KeepAttempt {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { attempt, fence, node } = *self;
        context.check_open(attempt, fence, node)?;
        let run = attempt.job.run;
        let seconds =
            context.state.rerun_options(run).debug_seconds.ok_or_else(|| not_found("debug run", run))?;
        if !context.state.kept_attempts.contains(&attempt) {
            let until = Timestamp(context.state.now.0 + u64::from(seconds) * 1000);
            context.state.kept_attempts.insert(attempt, KeptAttempt { until, is_released: false });
            context.job_changed(attempt.job, JobChange::Steps);
        }
        Ok(Reply::Done)
    }
}

/// Lets a kept job finish with the outcome of its steps.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseJob {
    pub job: JobId,
}

impl ApplyCommand for ReleaseJob {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.job.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let id = self.job;
        let attempt = context.state.jobs.get(&id).ok_or_else(|| not_found("job", id))?.attempt_id(id);
        let released = context.state.kept_attempts.update(&attempt, |kept| kept.is_released = true);
        released.ok_or_else(|| wrong_state(format!("job {id}"), "not kept", "releasing it"))?;
        context.job_changed(id, JobChange::Steps);
        Ok(Reply::Done)
    }
}
