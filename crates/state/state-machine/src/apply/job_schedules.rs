//! Stores the schedules of ad hoc jobs, and starts their runs.

use std::sync::Arc;

use domain::{
    Capability, JobSchedule, NewRun, Refusal, Reply, Right, RunId, Schedule, ScheduleOwner, ScheduledJob,
    Subject, Timestamp, Token, TokenId, check_identifier, invalid, not_found,
};
use serde::{Deserialize, Serialize};

use super::context::check_limit;
use super::{ApplyCommand, ApplyContext, ApplyResult, SubmitRun};
use crate::{Authority, Effect};

/// Each holds a job of up to 256 KiB, twice.
const MAX_JOB_SCHEDULES: usize = 500;

/// Adds or replaces a schedule. Whoever does that becomes its owner, so that nobody runs a script with another's rights.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutJobSchedule {
    pub name: Arc<str>,
    pub cron: String,
    pub zone: String,
    pub job: Arc<ScheduledJob>,
}

impl ApplyCommand for PutJobSchedule {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::AdHocJobs)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let Self { name, cron, zone, job } = self.clone();
        check_identifier("schedule name", &name).map_err(|why| invalid("name", why))?;
        context.validate(&job.run)?;
        let token = context
            .token
            .ok_or_else(|| invalid("schedule", "it needs a token, whose rights its runs get"))?;

        let state = &mut *context.state;
        let old = state.job_schedules.get(&name);
        let count = state.job_schedules.len() + usize::from(old.is_none());
        check_limit("schedules", count, "schedules", MAX_JOB_SCHEDULES)?;

        // A time that has come is not lost if only the job changes.
        let same_times = old.map(|old| &old.times).filter(|old| old.cron == cron && old.zone == zone);
        let last = same_times.map_or(state.now, |old| old.last);
        let person = state.tokens.get(&token).and_then(Token::person);
        let schedule = JobSchedule {
            times: Schedule { path: String::new(), cron, zone, last },
            job,
            owner: person.map_or(ScheduleOwner::Token(token), ScheduleOwner::Person),
            last_run: old.and_then(|old| old.last_run),
            error: String::new(),
            changed_with: state.release.has(Capability::SchedulesEndWithTokens).then_some(token).into(),
        };
        state.job_schedules.insert(name, schedule);
        context.effects.push(Effect::WakeClock);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Removes a token that may have leaked. The schedules that it may have made stop until somebody takes them over.
    pub(super) fn revoke_token(&mut self, id: TokenId) {
        let token = self.state.tokens.get(&id).filter(|token| !token.is_sign_in());
        let person = token.and_then(Token::person).filter(|_| self.has(Capability::SchedulesEndWithTokens));
        for (name, schedule) in self.state.job_schedules.clone().iter() {
            let is_of_holder = person.is_some_and(|person| schedule.owner == ScheduleOwner::Person(person));
            if is_of_holder && schedule.changed_with.is_none_or(|token| token == id) {
                self.state.job_schedules.update(name, |schedule| schedule.owner = ScheduleOwner::Token(id));
            }
        }
        self.state.remove_token(id);
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemoveJobSchedule {
    pub name: Arc<str>,
}

impl ApplyCommand for RemoveJobSchedule {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Submit, Subject::AdHocJobs)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let removed = context.state.job_schedules.remove(&self.name);
        removed.map(|_| Reply::Done).ok_or_else(|| not_found("schedule", &self.name))
    }
}

/// Accepts one time of a schedule, once. If the job cannot start, the schedule records why, and the time is over too.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TickJobSchedule {
    pub name: Arc<str>,
    pub due: Timestamp,
    pub run: RunId,
    pub max_open_jobs: u32,
}

impl ApplyCommand for TickJobSchedule {
    const ADDS_WORK: bool = true;

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let known = context.state.job_schedules.get(&self.name);
        let mut schedule = known.ok_or_else(|| not_found("schedule", &self.name))?.clone();
        if self.due <= schedule.times.last {
            return Err(Refusal::AlreadyDone { what: format!("this time of the schedule {}", self.name) });
        }

        let submit = SubmitRun {
            key: String::new(),
            digest: [0; 32],
            sender: context.state.schedule_sender(schedule.owner),
            run: NewRun { id: self.run, ..schedule.job.run.clone() },
            max_open_jobs: self.max_open_jobs,
        };
        let allowed = context.state.check_schedule_owner(schedule.owner, context.state.now);
        let started = allowed.and_then(|()| submit.apply(context).map_err(|refusal| refusal.to_string()));

        schedule.times.last = self.due;
        schedule.last_run = started.is_ok().then_some(self.run).or(schedule.last_run);
        schedule.error = started.err().unwrap_or_default();
        context.state.job_schedules.insert(Arc::clone(&self.name), schedule);
        Ok(Reply::Done)
    }
}
