//! Checks that somebody may open a shell in a job, and records who did (docs/adr/0042).

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::MAX_SHELLS;
use domain::{
    AttemptId, Influence, InfluenceCause, JobChange, JobId, JobState, Refusal, Reply, RepoId, Right,
    RunPurpose, Sender, Shell, ShellId, ShellProgram, Subject, TrustLevel, invalid, not_found, wrong_state,
};
use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Allows one shell in a running attempt. From then on the attempt saves nothing that later runs would use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct EnterJob {
    pub id: ShellId,
    pub attempt: AttemptId,
    pub program: ShellProgram,
}

impl ApplyCommand for EnterJob {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::Run(self.attempt.job.run))
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { id, attempt, ref program } = *self;
        let token = context.token.ok_or_else(|| invalid("token", "is missing"))?;
        let state = &*context.state;
        if state.shells.contains(&(attempt, id)) {
            return Ok(Reply::Done);
        }
        program.check()?;
        check_enterable(state, attempt)?;
        state.check_shell_right(attempt.job, token)?;
        let by = state.holder_name(token).unwrap_or_else(|| Sender::Token(token).to_string().into());
        if state.may_install_tools(attempt) {
            context.abandon_tools(attempt);
        }
        let cause = InfluenceCause::Shell { token, by: Arc::clone(&by) };
        context.state.shells.insert((attempt, id), Arc::new(Shell { token, by, program: program.clone() }));
        context.influence_open_attempt(attempt, [Influence { cause, level: TrustLevel::Branch }]);
        context.job_changed(attempt.job, JobChange::Steps);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Remembers that a job uses a secret that not every run gets.
    pub(super) fn note_limited_secrets(&mut self, job: JobId, names: &[String]) {
        let repo = self.state.repo_of(job.run).filter(|_| self.state.jobs.contains(&job));
        if repo.is_some_and(|repo| names.iter().any(|name| is_limited_secret(self.state, repo, name))) {
            self.state.jobs_with_limited_secrets.insert(job, ());
        }
    }
}

fn is_limited_secret(state: &ClusterState, repo: RepoId, name: &str) -> bool {
    state.secrets_for(repo, None).iter().any(|(_, secret)| secret.name == name && secret.limits.is_some())
}

fn check_enterable(state: &ClusterState, attempt: AttemptId) -> Result<(), Refusal> {
    let id = attempt.job;
    let job = state.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
    let obstacle = match job.state {
        JobState::Running if job.attempts != attempt.number => "in another attempt".to_owned(),
        JobState::Running if matches!(state.purpose(id.run), RunPurpose::Snapshot(_)) => {
            "building a snapshot".to_owned()
        }
        JobState::Running if matches!(state.purpose(id.run), RunPurpose::Rebuild(_)) => {
            "a rebuild".to_owned()
        }
        JobState::Running if matches!(state.purpose(id.run), RunPurpose::WarmUp(_)) => "a warm-up".to_owned(),
        JobState::Running if state.paused_runs.contains(&id.run) => "paused".to_owned(),
        JobState::Running if state.shells_of(attempt).count() >= MAX_SHELLS => {
            format!("at its limit of {MAX_SHELLS} shells")
        }
        JobState::Running => return Ok(()),
        other => other.as_str().to_owned(),
    };
    Err(wrong_state(format!("job {id}"), obstacle, "opening a shell"))
}
