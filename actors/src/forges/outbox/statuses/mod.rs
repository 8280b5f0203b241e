//! Commit statuses as a kind of message. Each repository is a lane.
//!
//! The state holds only notices that a status has changed. The status itself is built when it is sent, so the latest
//! one wins. A notice is removed once the forge has accepted the status.

mod known_checks;
mod message;
mod notices;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{ContactKind, Fence, RepoId, RunId};
use forge::Forge;
use forge::status::{RetryDecision, State, Status};
use forge_api::github::KnownCheck;
use forge_api::{CheckDetails, ForgeClient, ForgeResponse};
use history::{Condition, RunFilter, RunQuery, RunSearch};
use metrics::{counter, gauge};
use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use secrets::Purpose;
use state_machine::{Command, Effect, ReportStatus};

use self::known_checks::{KnownChecks, SharedCheck};
use self::message::{Check, Message, Subject};
use self::notices::Notice;
use super::{
    Failure, Lanes, MessageKind, Queued, QueuedMessage, SEALED_TOKEN_DELAY, SendOutcome, Sending,
    report_delay,
};
use crate::leader::LeaderContext;
use crate::metrics::{OUTBOX_NOTICES, OUTBOX_OLDEST, OUTBOX_SENT, age_seconds};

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
    queue: LeaderContext,
    client: ForgeClient,
    /// The runs whose start is still to be reported. A start leaves no notice in the state.
    started: BTreeSet<RunId>,
    checks: Arc<Mutex<KnownChecks>>,
}

pub(super) enum Receipt {
    /// The status was accepted, or refused for good.
    Done {
        /// The run whose start needs no report any more.
        started: Option<RunId>,
    },
    Retry {
        why: String,
    },
}

impl Statuses {
    pub(super) async fn new(queue: LeaderContext) -> Result<Self, ActorProcessingErr> {
        let client = queue.connector.client().await?;
        let checks = Arc::new(Mutex::new(KnownChecks::new(&queue.replica.state())));
        Ok(Self { queue, client, started: BTreeSet::new(), checks })
    }
}

impl MessageKind for Statuses {
    type Lane = RepoId;
    /// See [`Notice::owner`].
    type Key = String;
    type Detail = Notice;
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
        gauge!(OUTBOX_NOTICES).set(notices::stored(state).count() as f64);
        gauge!(OUTBOX_OLDEST).set(age_seconds(state, state.outbox.iter().map(|(_, notice)| notice.at)));
        self.checks.lock().forget_old(state);
        remove_obsolete_notices(&self.queue, state).await;
    }

    fn clear_gauges() {
        gauge!(OUTBOX_NOTICES).set(0.0);
        gauge!(OUTBOX_OLDEST).set(0.0);
    }

    fn forget_obsolete(&mut self, state: &ClusterState, lanes: &mut Lanes<RepoId, String>) {
        self.started.retain(|run| state.runs.get(run).is_some_and(|run| run.outcome.is_none()));
        let waiting =
            BTreeSet::from_iter(notices::pending(state, &self.started).map(|notice| notice.owner()));
        lanes.retain_keys(|owner| waiting.contains(owner));
        self.queue.tasks().retain_subjects(Task::Statuses, |owner| waiting.contains(owner));
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&RepoId) -> bool) -> Vec<QueuedMessage<Self>> {
        let queue = |notice: Notice| {
            let (repo, commit) = notice.commit(state).filter(|(repo, _)| is_free(repo))?;
            let server = state.repos.get(&repo)?.access.status.as_ref()?.api_url.clone();
            let subject = commit.to_owned();
            Some(Queued {
                lane: repo,
                key: notice.owner(),
                subject,
                shared_server: Some(server),
                detail: notice,
            })
        };
        notices::pending(state, &self.started).filter_map(queue).collect()
    }

    fn send(&mut self, state: &ClusterState, queued: QueuedMessage<Self>) -> Option<Sending<Receipt>> {
        let message = queued.detail.message(state)?;
        let fence = queued.detail.fence(state);
        let search = old_runs_of_commit(state, &queued.detail);
        let queue = self.queue.clone();
        let client = self.client.clone();
        let checks = Arc::clone(&self.checks);
        Some(Box::pin(async move {
            // The state has no results of runs that release 0.4 has archived, nor of commits that it has forgotten.
            let state = match queue.storage.overlay(Vec::from_iter(search.clone()), clock::now()).await {
                Ok(overlay) => {
                    // One segment that cannot be read must not stop the statuses of all repositories.
                    if let Err(error) = overlay.clone().complete() {
                        tracing::warn!(of = %queued.key, %error, "sending a status that may overlook an old failure of its commit");
                    }
                    overlay.state
                }
                Err(error) => {
                    let receipt = Receipt::Retry { why: error.to_string() };
                    return SendOutcome { failure: Some(Failure::Receiver(INDEX_DELAY)), receipt };
                }
            };
            let message = search.and_then(|_| queued.detail.message(&state)).unwrap_or(message);
            let known = Vec::from_iter(message.checks.iter().map(|check| match check.subject {
                Some(subject) => checks.lock().get(&state, subject, &message.content.context),
                None => checks.lock().combined(&state, queued.lane, &message.commit),
            }));
            drop(state);
            Box::pin(send(queue, client, queued, message, known, fence)).await
        }))
    }

    fn record(&mut self, owner: String, receipt: Receipt, _: Option<Duration>) {
        match receipt {
            Receipt::Done { started } => {
                if let Some(run) = started {
                    self.started.remove(&run);
                }
                self.queue.tasks().record_success(Task::Statuses, &owner);
            }
            Receipt::Retry { why } => self.queue.tasks().record_failure(Task::Statuses, &owner, &why),
        }
    }
}

/// Returns the search for the old runs that may count for a status. That of a run is named after its event.
fn old_runs_of_commit(state: &ClusterState, notice: &Notice) -> Option<RunQuery> {
    let (repo, commit) = notice.commit(state).filter(|_| !state.history.is_empty())?;
    let event = notice.run().and_then(|id| state.runs.get(&id)).map(|run| run.event.kind.as_str());
    let filter = RunFilter { event, ..RunFilter::default() };
    let search = RunSearch { filter, ..RunSearch::in_repo(repo, MAX_OLD_RUNS) };
    Some(search.with(Condition::StatusCommit(commit.to_owned())).into())
}

fn commands_for_obsolete_notices(state: &ClusterState) -> Vec<Command> {
    let obsolete =
        notices::stored(state).filter(|notice| notice.is_obsolete(state)).take(MAX_OBSOLETE_PER_ROUND);
    obsolete.filter_map(|notice| Some(notice.sent_command(notice.fence(state)?, false))).collect()
}

async fn remove_obsolete_notices(queue: &LeaderContext, state: &ClusterState) {
    for command in commands_for_obsolete_notices(state) {
        if let Err(error) = queue.replica.propose(command).await {
            return tracing::debug!(%error, "failed to remove obsolete notices");
        }
    }
}

/// Sends one commit status, and removes its outbox entry once the forge has accepted or permanently refused
/// it.
async fn send(
    queue: LeaderContext,
    client: ForgeClient,
    queued: QueuedMessage<Statuses>,
    message: Message,
    known: Vec<SharedCheck>,
    fence: Option<Fence>,
) -> SendOutcome<Receipt> {
    let Queued { lane: repo, key: owner, detail: notice, .. } = queued;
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
    let target_url = format!("{}/{}", options.base_url, message.content.page);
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
        let message::StatusContent { state, context, description, page } = of_path;
        let target_url = &format!("{}/{page}", options.base_url);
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
            tracing::warn!(of = %owner, repository = message.name, why, "forge refused a commit status; giving up");
            Some(why)
        }
    };
    count_outcome(message.forge, if refusal.is_some() { "never" } else { "told" });
    // A better token can help only with these answers. Forges hide a private repository behind 404.
    let should_resend = refusal.is_some() && matches!(code, 401 | 403 | 404) && !lacks_commit;
    // The combined status is also sent for a commit that was pushed over before anybody could read it.
    if notice.run().is_some() || !lacks_commit {
        let resend = notice.run().filter(|_| should_resend);
        report_refusal(&queue, ReportStatus { repo, refusal, resend }).await;
    }
    if let Some(fence) = fence
        && let Err(error) = queue.replica.propose(notice.sent_command(fence, should_resend)).await
    {
        // The entry stays in the outbox, so this leader or the next will send the status again.
        return retry(Failure::Receiver(Duration::ZERO), error.to_string());
    }
    let started =
        notice.run().filter(|_| matches!(notice, Notice::Run(_)) && message.content.state != State::Pending);
    SendOutcome { failure: None, receipt: Receipt::Done { started } }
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
    let status = Status { state: *state, description, ..*status };
    let external_id = subject.map_or_else(|| status.commit.to_owned(), Subject::id);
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
async fn report_refusal(queue: &LeaderContext, report: ReportStatus) {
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
