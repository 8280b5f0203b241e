//! Creates notifications in the same log entry that decides a run's result or holds a job, and keeps them until they
//! are sent.

use std::sync::Arc;

use cluster_state::{ClusterState, is_conclusive};
use domain::limits::MAX_NOTIFICATIONS;
use domain::{
    Capability, Event, Job, JobForm, JobId, Notification, NotificationId, NotificationRule, Outcome, Reply,
    RepoId, RepoName, Review, Run, RunId, Token, WaitingJob, branches, person_as_rule, person_of_rule,
    truncate_field,
};
use serde::{Deserialize, Serialize};

use super::latest_results::{PreviousResult, record_result};
use super::personal_mail::{
    people_told_late, people_told_of_failure, people_told_of_review, record_personal_send,
};
use super::{ApplyCommand, ApplyContext, ApplyResult, truncate_reason};
use crate::{Authority, Effect};

/// Maximum number of jobs that a message lists.
const MAX_NAMED_JOBS: usize = 10;

/// Records the result of sending a message. Changes nothing if the message is no longer pending.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportNotification {
    pub id: NotificationId,
    pub result: SendResult,
}

/// The result of sending a notification. The error texts are stored, so they must not contain secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SendResult {
    Sent,
    /// The send failed and will be retried.
    Failed(String),
    GivenUp(String),
}

impl ApplyCommand for ReportNotification {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        record_send(context.state, &self.id, &self.result);
        Ok(Reply::Done)
    }
}

impl ApplyContext<'_> {
    /// Tells of a finished run, unless its failure was told before its end.
    pub(super) fn notify(&mut self, id: RunId, run: &Run, outcome: Outcome) {
        if is_conclusive(outcome) && !self.state.failing_runs.contains(&id) {
            self.announce_result(id, run, outcome);
        }
    }

    /// Tells of an open run that can no longer succeed.
    pub(super) fn notify_early_failure(&mut self, id: RunId) {
        if let Some(run) = self.state.runs.get(&id).cloned() {
            let outcome = failure_so_far(self.state, id);
            self.announce_result(id, &run, outcome);
        }
    }

    /// Counts a run as passed on its ref, once only deployments are left that wait or were rejected.
    pub(super) fn report_passed_checks(&mut self, id: RunId) {
        let state = &*self.state;
        let has_passed = |run: &&Run| {
            state.decides_ref_verdict(run)
                && state.purpose(id).reports_result()
                && state.has_passed_up_to_deployments(id, run)
        };
        if let Some(run) = state.runs.get(&id).filter(has_passed).cloned() {
            self.announce_result(id, &run, Outcome::Succeeded);
        }
    }

    /// A later run may have mended a failure before that has even happened.
    fn report_later_passed_checks(&mut self, failed: &Run) {
        let is_later =
            |run: &Run| run.repo == failed.repo && run.path == failed.path && run.number > failed.number;
        let waiting =
            self.state.reviews.iter().filter(|(_, review)| review.is_open()).map(|(job, _)| job.run);
        for id in Vec::from_iter(waiting.filter(|id| self.state.runs.get(id).is_some_and(is_later))) {
            self.report_passed_checks(id);
        }
    }

    /// Sends a run's failure to its pusher, who was unknown when the others were told.
    pub(super) fn tell_pusher_of_failure(&mut self, id: RunId) {
        let state = &*self.state;
        let Some(run) = state.runs.get(&id).filter(|_| state.purpose(id).reports_result()).cloned() else {
            return;
        };
        let Some(name) = run.repo.and_then(|repo| Some(state.repos.get(&repo)?.name.clone())) else { return };
        let outcome = match run.outcome {
            Some(outcome) if outcome.is_failure() => outcome,
            None if state.failing_runs.contains(&id) => failure_so_far(state, id),
            _ => return,
        };
        let latest = state.series_of(&run).and_then(|series| state.latest_results.get(&series));
        if latest.is_some_and(|latest| latest.number != run.number) {
            return;
        }
        let people = people_told_late(state, id).into_iter().map(person_as_rule).collect();
        self.enqueue_all(id, people, |state| {
            build_notification(state, id, &run, &name, outcome, PreviousResult::NoFailure)
        });
    }

    /// Records a success or a failure, and queues a message for each rule and person that wants it.
    fn announce_result(&mut self, id: RunId, run: &Run, outcome: Outcome) {
        let Some(repo) = run.repo.filter(|_| self.has(Capability::Notifications)) else { return };
        let Some(name) = self.state.repos.get(&repo).map(|repo| repo.name.clone()) else { return };
        let failed = outcome.is_failure();
        let is_result =
            self.state.purpose(id).reports_result() && !(failed && self.state.is_excused_on_ref(id));
        let before = if is_result { record_result(self.state, id) } else { PreviousResult::NoFailure };
        if !failed && before != PreviousResult::Failure {
            return;
        }
        let wants = |rule: &NotificationRule| if failed { rule.on_failure } else { rule.on_recovery };
        let mut rules = rules_for(self.state, repo, &name, &self.state.root_run(run).event, wants);
        if failed && before != PreviousResult::Superseded && self.has(Capability::PersonalMail) {
            rules.extend(people_told_of_failure(self.state, id).into_iter().map(person_as_rule));
        }
        self.enqueue_all(id, rules, |state| build_notification(state, id, run, &name, outcome, before));
        if failed && is_result {
            self.report_later_passed_checks(run);
        }
    }

    /// Tells of a job that has begun to wait for its reviewers. The jobs of one entry share a message.
    pub(super) fn notify_reviewers(&mut self, job: JobId) {
        let state = &*self.state;
        let is_told = self.has(Capability::PersonalMail) && state.purpose(job.run).notifies();
        let Some(run) = state.runs.get(&job.run).filter(|_| is_told).cloned() else { return };
        let Some((repo, name)) = run.repo.and_then(|id| Some((id, state.repos.get(&id)?.name.clone())))
        else {
            return;
        };
        let mut rules = rules_for(state, repo, &name, &state.root_run(&run).event, |rule| *rule.on_approval);
        rules.extend(people_told_of_review(state, job).into_iter().map(person_as_rule));
        self.enqueue_all(job.run, rules, |state| {
            let message =
                build_notification(state, job.run, &run, &name, Outcome::Skipped, PreviousResult::NoFailure);
            Notification { waiting_jobs: waiting_jobs(state, job.run).into(), ..message }
        });
    }

    fn enqueue_all(
        &mut self,
        run: RunId,
        rules: Vec<Arc<str>>,
        build: impl FnOnce(&ClusterState) -> Notification,
    ) {
        if rules.is_empty() {
            return;
        }
        let message = Arc::new(build(self.state));
        let is_open = self.state.runs.get(&run).is_some_and(|run| run.outcome.is_none());
        let is_early = is_open && message.outcome.is_failure();
        for rule in rules {
            let mut id = NotificationId { rule, index: self.fence.0, run, is_early: is_early.into() };
            // The recovery must not replace the failure. Their run has ended, so the next entry tells nothing of it.
            let has_failure = self.state.notifications.get(&id).is_some_and(|one| one.outcome.is_failure());
            if has_failure && !message.outcome.is_failure() && self.has(Capability::RecoveryAfterRejection) {
                id.index += 1;
            }
            self.enqueue(id, Arc::clone(&message));
        }
    }

    fn enqueue(&mut self, id: NotificationId, message: Arc<Notification>) {
        let is_full = self.state.notifications_of(&id.rule).count() >= MAX_NOTIFICATIONS;
        let oldest = self.state.notifications_of(&id.rule).next().map(|(id, _)| id.clone());
        if let Some(oldest) = oldest.filter(|_| is_full) {
            let why = format!("dropped the oldest of {MAX_NOTIFICATIONS} pending messages");
            record_send(self.state, &oldest, &SendResult::GivenUp(why));
            self.effects.push(Effect::NotificationDropped { rule: oldest.rule });
        }
        self.state.notifications.insert(id, message);
        self.effects.push(Effect::WakeNotifier);
    }
}

fn record_send(state: &mut ClusterState, id: &NotificationId, result: &SendResult) {
    if !state.notifications.contains(id) {
        return;
    }
    if !matches!(result, SendResult::Failed(_)) {
        state.notifications.remove(id);
    }
    if let Some(person) = person_of_rule(&id.rule) {
        return record_personal_send(state, person, result);
    }
    state.rules.update(&id.rule, |record| match result {
        SendResult::Sent => record.last_sent_at = Some(state.now),
        SendResult::Failed(why) => record.last_error = Some((state.now, truncate_reason(why))),
        SendResult::GivenUp(why) => {
            record.last_error = Some((state.now, truncate_reason(why)));
            record.dropped += 1;
        }
    });
}

/// Returns the outcome that a failing run gets if no further job fails.
fn failure_so_far(state: &ClusterState, id: RunId) -> Outcome {
    let has = |outcome: &Outcome| state.lasting_failures(id).any(|(_, job)| job.outcome() == Some(*outcome));
    [Outcome::Failed, Outcome::TimedOut, Outcome::Lost].into_iter().find(has).unwrap_or(Outcome::Failed)
}

fn build_notification(
    state: &ClusterState,
    id: RunId,
    run: &Run,
    repo: &RepoName,
    outcome: Outcome,
    before: PreviousResult,
) -> Notification {
    let failed = state.jobs_of(id).filter(|(_, job)| {
        !matches!(job.form, JobForm::Group { .. }) && job.result().is_some_and(Outcome::is_failure)
    });
    let event = &state.root_run(run).event;
    let sender = run.rerun_by.as_deref().unwrap_or(&run.event.sender);
    let token = state.token_of_sender(sender);
    Notification {
        at: state.now,
        outcome,
        outdated: before == PreviousResult::Superseded,
        repo: repo.clone(),
        number: run.number,
        workflow: truncate_field(if run.name.is_empty() { &run.path } else { &run.name }),
        path: truncate_field(&run.path),
        title: truncate_field(run.stored_title()),
        event: run.event.kind,
        git_ref: truncate_field(&event.git_ref),
        commit: truncate_field(&event.commit),
        sender: token.map_or_else(|| truncate_field(sender), Token::qualified_name),
        error: run.error.as_deref().map(|error| truncate_reason(error).to_string()),
        failed_jobs: failed
            .take(MAX_NAMED_JOBS)
            .map(|(id, job)| (id.index, truncate_field(&job.name)))
            .collect(),
        failed_test: state.first_failed_test(id).map(truncate_field).into(),
        waiting_jobs: Vec::new().into(),
    }
}

fn waiting_jobs(state: &ClusterState, run: RunId) -> Vec<WaitingJob> {
    let waiting = state.jobs_of(run).filter(|(id, _)| state.reviews.get(id).is_some_and(Review::is_open));
    let describe = |(id, job): (JobId, &Job)| WaitingJob {
        index: id.index,
        name: truncate_field(&job.name),
        environment: truncate_field(job.environment.as_deref().unwrap_or_default()),
    };
    waiting.take(MAX_NAMED_JOBS).map(describe).collect()
}

/// Returns the names of the rules that cover an event, and that `wants` selects.
fn rules_for(
    state: &ClusterState,
    repo: RepoId,
    name: &RepoName,
    event: &Event,
    wants: impl Fn(&NotificationRule) -> bool,
) -> Vec<Arc<str>> {
    let rules = state.rules_of(None).chain(state.rules_of(Some(repo)));
    let rules = rules.filter(|(_, one)| wants(&one.rule) && rule_covers(&one.rule, name, event));
    rules.map(|(rule, _)| Arc::clone(rule)).collect()
}

pub(super) fn forget_messages_of(state: &mut ClusterState, rule: &str) {
    for id in Vec::from_iter(state.notifications_of(rule).map(|(id, _)| id.clone())) {
        state.notifications.remove(&id);
    }
}

fn rule_covers(rule: &NotificationRule, repo: &RepoName, event: &Event) -> bool {
    let git_ref = if event.base_ref.is_empty() { &event.git_ref } else { &event.base_ref };
    (rule.repos.is_empty() || rule.repos.contains(repo))
        && (rule.pull_requests || !event.concerns_pull_request())
        && branches::include(&rule.branches, git_ref)
}
