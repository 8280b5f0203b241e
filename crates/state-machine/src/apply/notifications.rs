//! Creates notifications in the same log entry that finishes a run or holds a job, and keeps them until they are sent.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::limits::{MAX_NOTIFICATIONS, MAX_SERIES, MAX_WORKFLOW_RUN_DEPTH};
use domain::{
    Capability, Event, EventKind, Job, JobForm, JobId, LatestResult, Notification, NotificationId,
    NotificationRule, Outcome, Reply, RepoId, RepoName, Review, Run, RunId, RunSeries, Token, WaitingJob,
    branches, person_as_rule, person_of_rule,
};
use serde::{Deserialize, Serialize};

use super::personal_mail::{people_told_of_failure, people_told_of_review, record_personal_send};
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
    /// Queues a message for each rule that matches the finished run.
    pub(super) fn notify(&mut self, id: RunId, run: &Run, outcome: Outcome) {
        let Some(repo) = run.repo.filter(|_| self.has(Capability::Notifications)) else { return };
        let Some(name) = self.state.repos.get(&repo).map(|repo| repo.name.clone()) else { return };
        let failed = outcome.is_failure();
        // A cancelled or skipped run says nothing about the code.
        if !failed && outcome != Outcome::Succeeded {
            return;
        }
        let event = root_event(self.state, run);
        let before = record_result(self.state, repo, run, &event, failed);
        if !failed && before != PreviousResult::Failure {
            return;
        }
        let wants = |rule: &NotificationRule| if failed { rule.on_failure } else { rule.on_recovery };
        let mut rules = rules_for(self.state, repo, &name, &event, wants);
        if failed && before != PreviousResult::Superseded && self.has(Capability::PersonalMail) {
            rules.extend(people_told_of_failure(self.state, id).into_iter().map(person_as_rule));
        }
        self.enqueue_all(id, rules, |state| build_notification(state, id, run, &name, outcome, before));
    }

    /// Tells of a job that has begun to wait for its reviewers. The jobs of one entry share a message.
    pub(super) fn notify_reviewers(&mut self, job: JobId) {
        let state = &*self.state;
        let is_told = self.has(Capability::PersonalMail) && state.purpose(job.run).reports_result();
        let Some(run) = state.runs.get(&job.run).filter(|_| is_told).cloned() else { return };
        let Some((repo, name)) = run.repo.and_then(|id| Some((id, state.repos.get(&id)?.name.clone())))
        else {
            return;
        };
        let mut rules = rules_for(state, repo, &name, &root_event(state, &run), |rule| *rule.on_approval);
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
        for rule in rules {
            self.enqueue(NotificationId { rule, index: self.fence.0, run }, Arc::clone(&message));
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

/// The last known result of a workflow on a ref, at the time when another of its runs finishes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum PreviousResult {
    NoFailure,
    Failure,
    /// A later run has already finished.
    Superseded,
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

/// Returns the event at the start of the run's `workflow_run` chain. Later runs in the chain always have
/// the default branch's ref, which does not say what was built.
fn root_event(state: &ClusterState, run: &Run) -> Arc<Event> {
    let chain = std::iter::successors(Some(run), |run| state.runs.get(&run.event.cause?));
    Arc::clone(&chain.take(MAX_WORKFLOW_RUN_DEPTH + 1).last().unwrap_or(run).event)
}

/// Records the run as the latest result of its series, unless a later run has already finished. Returns
/// the previous result.
fn record_result(
    state: &mut ClusterState,
    repo: RepoId,
    run: &Run,
    event: &Event,
    failed: bool,
) -> PreviousResult {
    // Skip events such as `pull_request_target`. They carry the default branch's ref for every pull
    // request.
    if event.concerns_pull_request() && !event.kind.builds_pull_request() {
        return PreviousResult::NoFailure;
    }
    let cron = truncate_field(if event.kind == EventKind::Schedule { &event.title } else { "" });
    let series =
        RunSeries { repo, path: truncate_field(&run.path), git_ref: truncate_field(&event.git_ref), cron };
    let known = state.latest_results.get(&series).copied();
    let accepted = match known {
        // A rerun may outlive the record of its delivery.
        Some(known) if known.delivery == run.delivery => known.accepted,
        _ => run.delivery.and_then(|id| state.deliveries.get(&id)).map_or(0, |one| *one.accepted),
    };
    match known {
        Some(known) if (known.accepted, known.number) > (accepted, run.number) => {
            return PreviousResult::Superseded;
        }
        Some(_) => {}
        None => evict_oldest_series(state, repo),
    }
    let latest = LatestResult { failed, delivery: run.delivery, accepted, number: run.number };
    state.latest_results.insert(series, latest);
    if known.is_some_and(|known| known.failed) { PreviousResult::Failure } else { PreviousResult::NoFailure }
}

fn evict_oldest_series(state: &mut ClusterState, repo: RepoId) {
    if state.results_of(repo).count() < MAX_SERIES {
        return;
    }
    let oldest = state.results_of(repo).min_by_key(|(_, latest)| latest.number);
    if let Some(oldest) = oldest.map(|(series, _)| series.clone()) {
        state.latest_results.remove(&oldest);
    }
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
    let (event, sender) = (root_event(state, run), run.rerun_by.as_deref().unwrap_or(&run.event.sender));
    let token = state.token_of_sender(sender);
    Notification {
        at: state.now,
        outcome,
        outdated: before == PreviousResult::Superseded,
        repo: repo.clone(),
        number: run.number,
        workflow: truncate_field(if run.name.is_empty() { &run.path } else { &run.name }),
        path: truncate_field(&run.path),
        title: truncate_field(if run.title.is_empty() { &run.event.title } else { &run.title }),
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

fn truncate_field(text: &str) -> String {
    text.chars().take(255).collect()
}
