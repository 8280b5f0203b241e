//! Decides who may open a shell in a job, and records who did (docs/adr/0042).

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{ApplyCommand, ApplyContext, ApplyResult, invalid, not_found, wrong_state};
use crate::limits::{MAX_SHELL_COMMAND_BYTES, MAX_SHELLS};
use crate::{
    AttemptId, Authority, ClusterState, Influence, InfluenceCause, JobChange, JobId, JobState, JobView,
    Refusal, Reply, RepoId, Resource, Right, RunId, RunPurpose, Sender, Shell, ShellId, ShellProgram,
    Subject, TrustLevel,
};

const MAX_TERMINAL_KIND_BYTES: usize = 64;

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
        state.check_enterable(attempt)?;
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

impl ShellProgram {
    fn check(&self) -> Result<(), Refusal> {
        let bytes: usize = self.command.iter().map(|word| word.len() + 1).sum();
        if bytes > MAX_SHELL_COMMAND_BYTES {
            let why =
                format!("{bytes} bytes, the limit is {MAX_SHELL_COMMAND_BYTES}; send a script as input");
            return Err(invalid("command", why));
        }
        if self.command.iter().any(|word| word.contains('\0')) {
            return Err(invalid("command", "it contains NUL"));
        }
        let kind = self.terminal.as_ref().map_or("", |terminal| &terminal.kind);
        if kind.len() > MAX_TERMINAL_KIND_BYTES || !kind.bytes().all(|byte| byte.is_ascii_graphic()) {
            let why = format!("expected at most {MAX_TERMINAL_KIND_BYTES} visible characters");
            return Err(invalid("terminal.term", why));
        }
        Ok(())
    }
}

impl ApplyContext<'_> {
    /// Remembers that a job uses a secret that not every run gets.
    pub(super) fn note_limited_secrets(&mut self, job: JobId, names: &[String]) {
        let repo = self.state.repo_of(job.run).filter(|_| self.state.jobs.contains(&job));
        if repo.is_some_and(|repo| names.iter().any(|name| self.state.is_limited_secret(repo, name))) {
            self.state.jobs_with_limited_secrets.insert(job, ());
        }
    }
}

impl JobView {
    /// Returns the attempt's shells, oldest first. They may have ended.
    pub fn shells_of(&self, attempt: AttemptId) -> impl Iterator<Item = (ShellId, &Shell)> {
        let all = self.shells().range((attempt, ShellId(0))..=(attempt, ShellId(u128::MAX)));
        all.map(|((_, id), shell)| (*id, &**shell))
    }

    #[must_use]
    pub fn was_entered(&self, attempt: AttemptId) -> bool {
        self.shells_of(attempt).next().is_some()
    }

    /// Returns whether the attempt may change the tools that later jobs get.
    #[must_use]
    pub fn may_install_tools(&self, attempt: AttemptId) -> bool {
        let run = attempt.job.run;
        self.runs().get(&run).is_some_and(|run| run.event.may_use(Resource::InstalledTools))
            && self.rerun_options(run).debug_seconds.is_none()
            && self.is_untouched(attempt)
    }
}

impl ClusterState {
    /// What is changed in one job reaches the others through artifacts and outputs.
    #[must_use]
    pub fn was_any_job_entered(&self, run: RunId) -> bool {
        let first = AttemptId { job: JobId { run, index: 0 }, number: 0 };
        self.shells
            .range((first, ShellId(0))..)
            .next()
            .is_some_and(|((attempt, _), _)| attempt.job.run == run)
    }

    fn is_limited_secret(&self, repo: RepoId, name: &str) -> bool {
        self.secrets_for(repo, None).iter().any(|(_, secret)| secret.name == name && secret.limits.is_some())
    }

    fn check_enterable(&self, attempt: AttemptId) -> Result<(), Refusal> {
        let id = attempt.job;
        let job = self.jobs.get(&id).ok_or_else(|| not_found("job", id))?;
        let state = match job.state {
            JobState::Running if job.attempts != attempt.number => "in another attempt".to_owned(),
            JobState::Running if matches!(self.purpose(id.run), RunPurpose::Snapshot(_)) => {
                "building a snapshot".to_owned()
            }
            JobState::Running if matches!(self.purpose(id.run), RunPurpose::Rebuild(_)) => {
                "a rebuild".to_owned()
            }
            JobState::Running if self.paused_runs.contains(&id.run) => "paused".to_owned(),
            JobState::Running if self.shells_of(attempt).count() >= MAX_SHELLS => {
                format!("at its limit of {MAX_SHELLS} shells")
            }
            JobState::Running => return Ok(()),
            other => other.as_str().to_owned(),
        };
        Err(wrong_state(format!("job {id}"), state, "opening a shell"))
    }
}
