//! Creates the messages about a run in the entry that finishes it, and keeps them until they are sent.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::later::Later;
use super::{Answer, Applying, clipped};
use crate::limits::{MAX_FOLLOWING, MAX_NOTIFICATIONS, MAX_SERIES};
use crate::{
    Authority, ClusterState, Effect, Event, EventKind, JobForm, LatestResult, Notification, NotificationId,
    Outcome, Release, Reply, RepoId, RepoName, Rule, Run, RunId, Series, branches,
};

/// Failed jobs that a message names.
const MAX_NAMED_JOBS: usize = 10;

/// Reports a try to send a message. Changes nothing if the message is gone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportNotification {
    pub id: NotificationId,
    pub result: SendResult,
}

/// The reasons must not contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SendResult {
    Sent,
    /// The message is tried again.
    Failed(String),
    GivenUp(String),
}

impl Later for ReportNotification {
    fn since(&self) -> Release {
        Release::SECOND
    }

    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        applying.state.record_send(&self.id, &self.result);
        Ok(Reply::Done)
    }
}

impl Applying<'_> {
    /// Adds a message for each rule that asks for this end of a run.
    pub(super) fn notify(&mut self, id: RunId, run: &Run, outcome: Outcome) {
        let Some(repo) = run.repo.filter(|_| self.is_second()) else { return };
        let Some(name) = self.state.repos.get(&repo).map(|repo| repo.name.clone()) else { return };
        let failed = outcome.is_failure();
        // A cancelled or skipped run says nothing about the code.
        if !failed && outcome != Outcome::Succeeded {
            return;
        }
        let event = self.state.first_event(run);
        let before = self.state.record_result(repo, run, &event, failed);
        if !failed && before != Before::Failure {
            return;
        }
        let rules = self.state.rules.clone();
        let mut message = None;
        for (rule, _) in rules.iter().filter(|(_, one)| one.rule.wants(&name, &event, failed)) {
            let describe = || Arc::new(self.state.describe((id, run), &name, outcome, before));
            let message = Arc::clone(message.get_or_insert_with(describe));
            self.enqueue(NotificationId { rule: Arc::clone(rule), index: self.fence.0, run: id }, message);
        }
    }

    fn enqueue(&mut self, id: NotificationId, message: Arc<Notification>) {
        let is_full = self.state.notifications_of(&id.rule).count() >= MAX_NOTIFICATIONS;
        let oldest = self.state.notifications_of(&id.rule).next().map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| is_full) {
            let why = format!("dropped the oldest of {MAX_NOTIFICATIONS} pending messages");
            self.state.record_send(&oldest, &SendResult::GivenUp(why));
            self.effects.push(Effect::NotificationDropped { rule: oldest.rule });
        }
        self.state.notifications.insert(id, message);
        self.effects.push(Effect::WakeNotifier);
    }

    pub(super) fn forget_results(&mut self, repo: RepoId) {
        for (series, _) in self.state.clone().results_of(repo) {
            self.state.latest_results.remove(series);
        }
    }
}

/// What was known about a series when one of its runs finished.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Before {
    NoFailure,
    Failure,
    /// The result of a later run.
    Later,
}

impl ClusterState {
    fn record_send(&mut self, id: &NotificationId, result: &SendResult) {
        if !self.notifications.contains(id) {
            return;
        }
        if !matches!(result, SendResult::Failed(_)) {
            self.notifications.remove(id);
        }
        self.rules.update(&id.rule, |record| match result {
            SendResult::Sent => record.last_sent_at = Some(self.now),
            SendResult::Failed(why) => record.last_error = Some((self.now, clipped(why))),
            SendResult::GivenUp(why) => {
                record.last_error = Some((self.now, clipped(why)));
                record.dropped += 1;
            }
        });
    }

    /// The event that a run is about. One that follows another run has the ref of the default branch, whatever
    /// the other has built.
    fn first_event(&self, run: &Run) -> Arc<Event> {
        let chain = std::iter::successors(Some(run), |run| self.runs.get(&run.event.cause?));
        Arc::clone(&chain.take(MAX_FOLLOWING + 1).last().unwrap_or(run).event)
    }

    /// Makes a run the latest of its series, unless a later one has finished first.
    fn record_result(&mut self, repo: RepoId, run: &Run, event: &Event, failed: bool) -> Before {
        // Such runs have the ref of the default branch, whichever pull request they are about.
        if event.concerns_pull_request() && !event.kind.is_of_pull_request() {
            return Before::NoFailure;
        }
        let cron = short(if event.kind == EventKind::Schedule { &event.title } else { "" });
        let series = Series { repo, path: short(&run.path), git_ref: short(&event.git_ref), cron };
        let known = self.latest_results.get(&series).copied();
        let accepted = match known {
            // A rerun may outlive the record of its delivery.
            Some(known) if known.delivery == run.delivery => known.accepted,
            _ => run.delivery.and_then(|id| self.deliveries.get(&id)).map_or(0, |one| *one.accepted),
        };
        match known {
            Some(known) if (known.accepted, known.number) > (accepted, run.number) => return Before::Later,
            Some(_) => {}
            None => self.make_room_for_series(repo),
        }
        let latest = LatestResult { failed, delivery: run.delivery, accepted, number: run.number };
        self.latest_results.insert(series, latest);
        if known.is_some_and(|known| known.failed) { Before::Failure } else { Before::NoFailure }
    }

    fn make_room_for_series(&mut self, repo: RepoId) {
        if self.results_of(repo).count() < MAX_SERIES {
            return;
        }
        let oldest = self.results_of(repo).min_by_key(|(_, latest)| latest.number);
        if let Some(oldest) = oldest.map(|(series, _)| series.clone()) {
            self.latest_results.remove(&oldest);
        }
    }

    fn results_of(&self, repo: RepoId) -> impl Iterator<Item = (&Series, &LatestResult)> {
        let first = Series { repo, path: String::new(), git_ref: String::new(), cron: String::new() };
        self.latest_results.range(first..).take_while(move |(series, _)| series.repo == repo)
    }

    fn describe(
        &self,
        (id, run): (RunId, &Run),
        repo: &RepoName,
        outcome: Outcome,
        before: Before,
    ) -> Notification {
        let failed = self.jobs_of(id).filter(|(_, job)| {
            !matches!(job.form, JobForm::Group { .. }) && job.result().is_some_and(Outcome::is_failure)
        });
        let (event, sender) = (self.first_event(run), run.rerun_by.as_deref().unwrap_or(&run.event.sender));
        let token = self.token_of_sender(sender);
        Notification {
            at: self.now,
            outcome,
            outdated: before == Before::Later,
            repo: repo.clone(),
            number: run.number,
            workflow: short(if run.name.is_empty() { &run.path } else { &run.name }),
            path: short(&run.path),
            title: short(if run.title.is_empty() { &run.event.title } else { &run.title }),
            event: run.event.kind,
            git_ref: short(&event.git_ref),
            commit: short(&event.commit),
            sender: token.map_or_else(|| short(sender), |token| format!("token:{}", token.name)),
            error: run.error.as_deref().map(|error| clipped(error).to_string()),
            failed_jobs: failed.take(MAX_NAMED_JOBS).map(|(id, job)| (id.index, short(&job.name))).collect(),
        }
    }
}

impl Rule {
    fn wants(&self, repo: &RepoName, event: &Event, failed: bool) -> bool {
        let git_ref = if event.base_ref.is_empty() { &event.git_ref } else { &event.base_ref };
        let wants_outcome = if failed { self.on_failure } else { self.on_recovery };
        wants_outcome
            && (self.repos.is_empty() || self.repos.contains(repo))
            && (self.pull_requests || !event.concerns_pull_request())
            && branches::include(&self.branches, git_ref)
    }
}

fn short(text: &str) -> String {
    text.chars().take(255).collect()
}
