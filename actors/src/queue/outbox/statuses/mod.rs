//! Commit statuses as a kind of message. Each repository is a lane.
//!
//! The state holds only notices that a status has changed. The status itself is built when it is sent, so the latest
//! one wins. A notice is removed once the forge has accepted the status.

mod known_checks;
mod message;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{ContactKind, Fence, JobId, RepoId, RunId};
use forge::Forge;
use forge::status::{RetryDecision, State, Status};
use forge_api::github::KnownCheck;
use forge_api::{CheckDetails, ForgeClient, ForgeResponse};
use history::{Condition, RunFilter, RunQuery, RunSearch};
use metrics::{counter, gauge};
use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use secrets::Purpose;
use state_machine::{Command, Effect, JobStatusSent, ReportStatus};

use self::known_checks::{KnownChecks, SharedCheck};
use self::message::{Check, Message};
use super::{
    Failure, Lanes, MessageKind, Queued, QueuedMessage, SEALED_TOKEN_DELAY, SendOutcome, Sending,
    report_delay,
};
use crate::metrics::{OUTBOX_NOTICES, OUTBOX_OLDEST, OUTBOX_SENT, age_seconds};
use crate::queue::QueueContext;

/// Maximum number of obsolete notices removed in one round.
const MAX_OBSOLETE_PER_ROUND: usize = 64;

/// A commit with more old runs of one event is the head of a branch with a schedule.
const MAX_OLD_RUNS: usize = 100;
/// The pause before a status is tried again that waits for this node's index of old runs.
const INDEX_DELAY: Duration = Duration::from_secs(2);

/// GitHub may refuse an App's new token for five seconds, until all of its servers know it.
const NEW_TOKEN_DELAYS: [Duration; 3] =
    [Duration::from_secs(1), Duration::from_secs(2), Duration::from_secs(3)];

pub(super) struct Statuses {
    queue: QueueContext,
    client: ForgeClient,
    /// The runs whose start is still to be reported. A start leaves no notice in the state.
    started: BTreeSet<RunId>,
    checks: Arc<Mutex<KnownChecks>>,
}

pub(super) enum Receipt {
    /// The status was accepted, or refused for good.
    Done {
        /// False if the run's start may still have to be reported.
        has_reported_start: bool,
    },
    Retry {
        why: String,
    },
}

impl Statuses {
    pub(super) async fn new(queue: QueueContext) -> Result<Self, ActorProcessingErr> {
        let client = queue.connector.client().await?;
        let checks = Arc::new(Mutex::new(KnownChecks::new(&queue.replica.state())));
        Ok(Self { queue, client, started: BTreeSet::new(), checks })
    }
}

impl MessageKind for Statuses {
    type Lane = RepoId;
    type Key = RunId;
    /// The index of the job that the status describes. None for the status of the whole run.
    type Detail = Option<u16>;
    type Receipt = Receipt;

    fn observe(&mut self, effect: &Effect) -> bool {
        match effect {
            Effect::WakeOutbox => true,
            Effect::StartAttempt { attempt, .. } => {
                let run = attempt.job.run;
                message::reports_running_state(&self.queue.replica.state(), run) && self.started.insert(run)
            }
            _ => false,
        }
    }

    async fn tick(&mut self, state: &ClusterState) {
        gauge!(OUTBOX_NOTICES).set((state.outbox.len() + state.job_outbox.len()) as f64);
        gauge!(OUTBOX_OLDEST).set(age_seconds(state, state.outbox.iter().map(|(_, notice)| notice.at)));
        self.checks.lock().forget_old(state);
        remove_obsolete_notices(&self.queue, state).await;
    }

    fn clear_gauges() {
        gauge!(OUTBOX_NOTICES).set(0.0);
        gauge!(OUTBOX_OLDEST).set(0.0);
    }

    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<RepoId, RunId>) {
        self.started.retain(|run| state.runs.get(run).is_some_and(|run| run.outcome.is_none()));
        let is_waiting = |run: &RunId| {
            state.outbox.contains(run)
                || self.started.contains(run)
                || jobs_with_pending_status(state, *run).next().is_some()
        };
        lanes.retain_keys(is_waiting);
        self.queue
            .tasks()
            .retain_subjects(Task::Statuses, |run| run.parse().is_ok_and(|run| is_waiting(&run)));
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&RepoId) -> bool) -> Vec<QueuedMessage<Self>> {
        let queue = |(run, job)| {
            let record = state.runs.get(&run)?;
            let repo = record.repo.filter(&is_free)?;
            let server = state.repos.get(&repo)?.access.status.as_ref()?.api_url.clone();
            let subject = record.event.status_commit().to_owned();
            Some(Queued { lane: repo, key: run, subject, shared_server: Some(server), detail: job })
        };
        pending_statuses(state, &self.started).filter_map(queue).collect()
    }

    fn send(&mut self, state: &ClusterState, queued: QueuedMessage<Self>) -> Option<Sending<Receipt>> {
        let message = message::build(state, queued.key, queued.detail)?;
        let notice = match queued.detail {
            None => state.outbox.get(&queued.key).map(|notice| notice.fence),
            Some(index) => state.job_outbox.get(&JobId { run: queued.key, index }).copied(),
        };
        let search = old_runs_of_commit(state, queued.key);
        let (queue, client, checks) = (self.queue.clone(), self.client.clone(), Arc::clone(&self.checks));
        Some(Box::pin(async move {
            // A failure of this commit still counts after its run has left memory.
            let state = match queue.storage.overlay(Vec::from_iter(search.clone()), clock::now()).await {
                Ok(overlay) => {
                    // One segment that cannot be read must not stop the statuses of all repositories.
                    if let Err(error) = overlay.clone().complete() {
                        tracing::warn!(run = %queued.key, %error, "sending a status that may overlook an old failure of its commit");
                    }
                    overlay.state
                }
                Err(error) => {
                    let receipt = Receipt::Retry { why: error.to_string() };
                    return SendOutcome { failure: Some(Failure::Receiver(INDEX_DELAY)), receipt };
                }
            };
            let message =
                search.and_then(|_| message::build(&state, queued.key, queued.detail)).unwrap_or(message);
            let known = Vec::from_iter(
                message
                    .checks
                    .iter()
                    .map(|check| checks.lock().get(&state, check.subject, &message.content.context)),
            );
            drop(state);
            Box::pin(send(queue, client, queued, message, known, notice)).await
        }))
    }

    fn record(&mut self, run: RunId, receipt: Receipt, _: Option<Duration>) {
        match receipt {
            Receipt::Done { has_reported_start } => {
                if has_reported_start {
                    self.started.remove(&run);
                }
                self.queue.tasks().record_success(Task::Statuses, &run.to_string());
            }
            Receipt::Retry { why } => {
                self.queue.tasks().record_failure(Task::Statuses, &run.to_string(), &why)
            }
        }
    }
}

/// Returns the search for the old runs that may share a status with this one. A status is named after its event.
fn old_runs_of_commit(state: &ClusterState, id: RunId) -> Option<RunQuery> {
    let run = state.runs.get(&id).filter(|_| !state.history.is_empty())?;
    let filter = RunFilter { event: Some(run.event.kind.as_str()), ..RunFilter::default() };
    let search = RunSearch { filter, ..RunSearch::in_repo(run.repo?, MAX_OLD_RUNS) };
    Some(search.with(Condition::StatusCommit(run.event.status_commit().to_owned())).into())
}

/// Returns the indices of the run's jobs that have an unsent status.
fn jobs_with_pending_status(state: &ClusterState, run: RunId) -> impl Iterator<Item = u16> {
    let from = state.job_outbox.range(JobId { run, index: 0 }..);
    from.take_while(move |(job, _)| job.run == run).map(|(job, _)| job.index)
}

/// Builds the command that removes a status from the outbox.
fn mark_sent_command(run: RunId, job: Option<u16>, fence: Fence) -> Command {
    match job {
        None => Command::from(state_machine::NoticeSent { run, fence }),
        Some(index) => JobStatusSent { job: JobId { run, index }, fence }.into(),
    }
}

/// Returns the statuses to send, oldest first: runs in the outbox, then runs that have started since their
/// last status, then jobs. Only each run's first job is listed, because a repository sends one request at a
/// time.
fn pending_statuses<'a>(
    state: &'a ClusterState,
    started: &'a BTreeSet<RunId>,
) -> impl Iterator<Item = (RunId, Option<u16>)> + use<'a> {
    let in_outbox = state.outbox.iter().map(|(run, _)| *run);
    let started =
        started.iter().filter(|run| !state.outbox.contains(run) && message::has_started(state, **run));
    let first = state.job_outbox.iter().next().map(|(job, _)| *job);
    let jobs = std::iter::successors(first, |job| {
        let later = JobId { run: RunId(job.run.0.checked_add(1)?), index: 0 };
        state.job_outbox.range(later..).next().map(|(job, _)| *job)
    });
    let runs = in_outbox.chain(started.copied()).map(|run| (run, None));
    runs.chain(jobs.map(|job| (job.run, Some(job.index))))
}

/// Removes outbox entries whose repository was deleted or no longer reports commit statuses.
async fn remove_obsolete_notices(queue: &QueueContext, state: &ClusterState) {
    let runs = state.outbox.iter().map(|(run, notice)| (*run, None, notice.fence));
    let all = runs.chain(state.job_outbox.iter().map(|(job, fence)| (job.run, Some(job.index), *fence)));
    let unwanted = all.filter(|(run, ..)| message::destination(state, *run).is_none());
    let unwanted: Vec<_> = unwanted.take(MAX_OBSOLETE_PER_ROUND).collect();
    for (run, job, fence) in unwanted {
        if let Err(error) = queue.replica.propose(mark_sent_command(run, job, fence)).await {
            return tracing::debug!(%error, "failed to remove obsolete notices");
        }
    }
}

/// Sends one commit status, and removes its outbox entry once the forge has accepted or permanently refused
/// it.
async fn send(
    queue: QueueContext,
    client: ForgeClient,
    queued: QueuedMessage<Statuses>,
    message: Message,
    known: Vec<SharedCheck>,
    notice: Option<Fence>,
) -> SendOutcome<Receipt> {
    let Queued { lane: repo, key: run, detail: job, .. } = queued;
    let options = queue.notify_settings();
    let retry = |failure, why| SendOutcome { failure: Some(failure), receipt: Receipt::Retry { why } };
    let token = match options.vault.open(&message.sealing_name, Purpose::Statuses, &message.token.0) {
        Ok(token) => token,
        Err(error) => {
            return retry(
                Failure::Receiver(SEALED_TOKEN_DELAY),
                format!("cannot open the token of {}: {error}", message.name),
            );
        }
    };
    let target_url = format!("{}/{}", options.base_url, message.content.link.page());
    let status = Status {
        forge: message.forge,
        api_url: &message.api_url,
        repository: &message.repository,
        commit: &message.commit,
        git_ref: None,
        state: message.content.state,
        context: &message.content.context,
        description: &message.content.description,
        target_url: &target_url,
        token: &token,
    };
    let mut response = deliver(&client, &status, &message, &known).await;
    if let (RetryDecision::Done, Some(of_path)) = (&response.next, &message.of_path) {
        let message::StatusContent { state, context, description, link } = of_path;
        let target_url = &format!("{}/{}", options.base_url, link.page());
        response = client
            .send_status(&Status { state: *state, context, description, target_url, ..status }, None)
            .await;
    }
    let ForgeResponse { next, why, code, lacks_commit, .. } = response;
    let refusal = match next {
        RetryDecision::Done => None,
        RetryDecision::Retry { after_seconds } => {
            count_outcome(message.forge, "again");
            report_delay(&queue, repo, ContactKind::Status, &why).await;
            let failure = match after_seconds {
                0 if code != 0 => Failure::Message,
                seconds => Failure::Receiver(Duration::from_secs(seconds)),
            };
            return retry(failure, why);
        }
        RetryDecision::GiveUp { why } => {
            // Mask the token, in case the server echoed it.
            let why = why.replace(&token, "***");
            tracing::warn!(%run, repository = message.name, why, "forge refused a commit status; giving up");
            Some(why)
        }
    };
    count_outcome(message.forge, if refusal.is_some() { "never" } else { "told" });
    // A better token can help only with these answers. Forges hide a private repository behind 404.
    let resend = (matches!(code, 401 | 403 | 404) && !lacks_commit).then_some(run);
    report_refusal(&queue, ReportStatus { repo, refusal, resend }).await;
    if let Some(fence) = notice
        && let Err(error) = queue.replica.propose(mark_sent_command(run, job, fence)).await
    {
        // The entry stays in the outbox, so this leader or the next will send the status again.
        return retry(Failure::Receiver(Duration::ZERO), error.to_string());
    }
    let has_reported_start = job.is_none() && message.content.state != State::Pending;
    SendOutcome { failure: None, receipt: Receipt::Done { has_reported_start } }
}

/// Sends a status for each ref, or else each of the checks. Returns an answer that is no success, if there is one.
async fn deliver(
    client: &ForgeClient,
    status: &Status<'_>,
    message: &Message,
    known: &[SharedCheck],
) -> ForgeResponse {
    let Message { checks, refs, .. } = message;
    for (place, (check, known)) in checks.iter().zip(known).enumerate() {
        let response = send_check(client, status, check, &mut *known.lock().await).await;
        if place + 1 == checks.len() || !matches!(response.next, RetryDecision::Done) {
            return response;
        }
    }
    let mut worst = None::<ForgeResponse>;
    for name in refs {
        let response = client.send_status(&Status { git_ref: Some(name), ..*status }, None).await;
        match response.next {
            RetryDecision::Retry { .. } => return response,
            // The token may lack the right for one protected branch only.
            RetryDecision::GiveUp { .. } => worst = Some(response),
            RetryDecision::Done => worst = worst.or(Some(response)),
        }
    }
    match worst {
        Some(response) => response,
        None => client.send_status(status, None).await,
    }
}

async fn send_check(
    client: &ForgeClient,
    status: &Status<'_>,
    check: &Check,
    known: &mut KnownCheck,
) -> ForgeResponse {
    let Check { subject, state, description, annotations } = check;
    let (status, external_id) = (Status { state: *state, description, ..*status }, subject.id());
    let mut delays = NEW_TOKEN_DELAYS.into_iter();
    loop {
        let response = client
            .send_status(&status, Some(CheckDetails { external_id: &external_id, annotations, known }))
            .await;
        match delays.next().filter(|_| response.code == 401) {
            Some(delay) => tokio::time::sleep(delay).await,
            None => return response,
        }
    }
}

/// Records that a forge refuses statuses, or accepts them again.
async fn report_refusal(queue: &QueueContext, report: ReportStatus) {
    if report.refusal.is_none() && !queue.replica.state().refused_statuses.contains(&report.repo) {
        return;
    }
    if let Err(error) = queue.replica.propose(report.into()).await {
        tracing::debug!(%error, "failed to record the forge's answer to a commit status");
    }
}

fn count_outcome(forge: Forge, outcome: &'static str) {
    counter!(OUTBOX_SENT, "forge" => forge.as_str(), "outcome" => outcome).increment(1);
}
