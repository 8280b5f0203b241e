//! Commit statuses as a kind of message. Each repository is a *lane*: it sends its messages one at a time,
//! independently of the others.
//!
//! The state holds only [`notices`] that a status has changed. The status itself is built when it is sent
//! ([`message`]), so the latest one wins. [`requests`] takes it to the forge. The notice is removed once the
//! forge has accepted the status, or refused it for good.
//!
//! A GitHub App reports *checks* instead of statuses. The *combined* status shows the result of all workflows
//! of a commit.

mod comment;
mod descriptions;
mod known_checks;
mod message;
mod notices;
mod quotes;
mod requests;
mod subject;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster_state::ClusterState;
use common::tasks::Task;
use domain::{ContactKind, Fence, RepoId, RunId};
use forge::Forge;
use forge::status::{RetryDecision, State};
use forge_api::{ForgeClient, ForgeResponse};
use history::{Condition, RunFilter, RunQuery, RunSearch};
use metrics::{counter, gauge};
use parking_lot::Mutex;
use ractor::ActorProcessingErr;
use secrets::Purpose;
use state_machine::{Command, Effect, ReportContact, ReportStatus};

use self::known_checks::KnownChecks;
use self::message::Message;
use self::notices::Notice;
use self::requests::Extras;
use super::{
    Failure, Lanes, MessageKind, Queued, QueuedMessage, SEALED_TOKEN_DELAY, SendOutcome, Sending,
    report_delay,
};
use crate::leader::LeaderContext;
use crate::metrics::{
    OUTBOX_NOTICES, OUTBOX_OLDEST, OUTBOX_SENT, SENT_ACCEPTED, SENT_GIVEN_UP, SENT_TO_RETRY, age_seconds,
};

/// Maximum number of obsolete notices removed in one round.
const MAX_OBSOLETE_PER_ROUND: usize = 64;

/// Maximum number of archived runs that count for a status. Only a commit on which a schedule keeps running
/// has more.
const MAX_OLD_RUNS: usize = 100;
/// Retry delay for a status whose archived runs cannot be searched yet, because this node's index is not
/// ready.
const INDEX_DELAY: Duration = Duration::from_secs(2);

pub(super) struct Statuses {
    leader: LeaderContext,
    client: ForgeClient,
    /// The runs whose start is still to be reported. A start leaves no notice in the state.
    started: BTreeSet<RunId>,
    checks: Arc<Mutex<KnownChecks>>,
}

pub(super) enum Receipt {
    /// The status was accepted, or refused for good.
    Done {
        /// The run that the forge now knows to have started, and that can leave [`Statuses::started`].
        started: Option<RunId>,
    },
    Retry {
        why: String,
    },
}

/// One try to send a status.
struct StatusTry {
    leader: LeaderContext,
    client: ForgeClient,
    checks: Arc<Mutex<KnownChecks>>,
    repo: RepoId,
    /// Names the run or the commit that the status is about.
    owner: String,
    notice: Notice,
    /// See [`Notice::fence`].
    fence: Option<Fence>,
}

impl Statuses {
    pub(super) async fn new(leader: LeaderContext) -> Result<Self, ActorProcessingErr> {
        let client = leader.connector.client().await?;
        let checks = Arc::new(Mutex::new(KnownChecks::new(&leader.replica.state())));
        Ok(Self { leader, client, started: BTreeSet::new(), checks })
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
                if !message::reports_running_state(&self.leader.replica.state(), run) {
                    return false;
                }
                self.started.insert(run)
            }
            _ => false,
        }
    }

    async fn tick(&mut self, state: &ClusterState) {
        gauge!(OUTBOX_NOTICES).set(notices::stored(state).count() as f64);
        gauge!(OUTBOX_OLDEST).set(age_seconds(state, state.outbox.iter().map(|(_, notice)| notice.at)));

        self.checks.lock().forget_old(state);
        remove_obsolete_notices(&self.leader, state).await;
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
        self.leader.tasks().retain_subjects(Task::Statuses, |owner| waiting.contains(owner));
    }

    fn queued(&self, state: &ClusterState, is_free: impl Fn(&RepoId) -> bool) -> Vec<QueuedMessage<Self>> {
        let to_queued = |notice: Notice| {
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
        notices::pending(state, &self.started).filter_map(to_queued).collect()
    }

    fn send(&mut self, state: &ClusterState, queued: QueuedMessage<Self>) -> Option<Sending<Receipt>> {
        let Queued { lane: repo, key: owner, detail: notice, .. } = queued;
        let message = notice.message(state)?;
        let search = old_runs_of_commit(state, &notice);

        let status_try = StatusTry {
            leader: self.leader.clone(),
            client: self.client.clone(),
            checks: Arc::clone(&self.checks),
            repo,
            owner,
            fence: notice.fence(state),
            notice,
        };
        Some(Box::pin(status_try.run(message, search)))
    }

    fn record(&mut self, owner: String, receipt: Receipt, _: Option<Duration>) {
        match receipt {
            Receipt::Done { started } => {
                if let Some(run) = started {
                    self.started.remove(&run);
                }
                self.leader.tasks().record_success(Task::Statuses, &owner);
            }
            Receipt::Retry { why } => self.leader.tasks().record_failure(Task::Statuses, &owner, &why),
        }
    }
}

impl StatusTry {
    /// Sends `message`. If there is a search for archived runs, the message is first built again with their
    /// results.
    async fn run(self, mut message: Message, search: Option<RunQuery>) -> SendOutcome<Receipt> {
        // The state lacks a result if release 0.4 has archived the run, or if the state has forgotten the
        // commit. An *overlay* is the state plus the archived runs that `search` finds.
        let has_search = search.is_some();
        let overlay = match self.leader.storage.overlay(Vec::from_iter(search), clock::now()).await {
            Ok(overlay) => overlay,
            Err(error) => return retry(Failure::Receiver(INDEX_DELAY), error.to_string()),
        };
        // `complete` fails if a part of the archive could not be read. Only warn, because one such part must
        // not stop the statuses of all repositories.
        if let Err(error) = overlay.clone().complete() {
            tracing::warn!(of = %self.owner, %error, "sending a status that may overlook an old failure of its commit");
        }

        if has_search && let Some(rebuilt) = self.notice.message(&overlay.state) {
            message = rebuilt;
        }
        let extras = self.extras(&overlay.state, &message);
        drop(overlay);

        Box::pin(self.send(message, extras)).await
    }

    fn extras(&self, state: &ClusterState, message: &Message) -> Extras {
        // A job's status is followed by its run's, and a run that waits or runs has nothing to tell.
        let may_change_comment = match &self.notice {
            Notice::Run(_) => !matches!(message.content.state, State::Pending | State::Running),
            Notice::Job(_) => false,
            Notice::Commit(key) => *key.2 != *cluster_state::COMBINED_STATUS,
        };
        let base_url = self.leader.notify_settings().base_url.clone();
        let comments =
            may_change_comment.then(|| comment::build(state, self.repo, &message.commit, &base_url));

        let mut known = self.checks.lock();
        Extras {
            are_checks_own: message.checks.iter().map(|check| known.is_own(state, check.subject)).collect(),
            known_checks: (!message.checks.is_empty())
                .then(|| known.of_commit(state, self.repo, &message.commit)),
            comments: comments.unwrap_or_default(),
        }
    }

    /// Updates the comments of pull requests, and records a refusal. Returns an outcome if the notice must stay.
    async fn comment(&self, message: &Message, extras: &Extras, token: &str) -> Option<SendOutcome<Receipt>> {
        if extras.comments.is_empty() {
            return None;
        }
        let token = &match self.leader.connector.comment_token(self.repo, token).await {
            Ok(token) => token,
            Err(error) => return Some(self.wait_for_app(ContactKind::Comment, &error).await),
        };

        let response = requests::send_comments(&self.client, message, &extras.comments, token).await?;
        let error = match response.next {
            RetryDecision::Done => None,
            RetryDecision::GiveUp { why } => Some(why.replace(token, "***")),
            RetryDecision::Retry { after_seconds } => {
                report_delay(&self.leader, self.repo, ContactKind::Comment, &response.why).await;
                return Some(retry(classify_failure(response.code, after_seconds), response.why));
            }
        };

        let report =
            ReportContact { repo: self.repo, kind: ContactKind::Comment, error, is_of_connection: false };
        if report.should_record(&self.leader.replica.state(), clock::now())
            && let Err(error) = self.leader.replica.propose(report.into()).await
        {
            tracing::debug!(%error, "failed to record the forge's answer to a comment");
        }
        None
    }

    async fn wait_for_app(&self, kind: ContactKind, error: &forge_sync::Error) -> SendOutcome<Receipt> {
        let why = error.to_string();
        report_delay(&self.leader, self.repo, kind, &why).await;
        retry(Failure::Receiver(Duration::ZERO), why)
    }

    /// Sends the status, and removes its notice once the forge has accepted it or refused it for good.
    async fn send(self, message: Message, extras: Extras) -> SendOutcome<Receipt> {
        let settings = self.leader.notify_settings();
        let token = match settings.vault.open(&message.sealing_name, Purpose::Statuses, &message.token.0) {
            Ok(token) => token,
            Err(error) => {
                let why = format!("cannot open the token of {}: {error}", message.name);
                return retry(Failure::Receiver(SEALED_TOKEN_DELAY), why);
            }
        };

        let app_id =
            if message.checks.is_empty() { Ok(0) } else { self.leader.connector.app_id(self.repo).await };
        let app_id = match app_id {
            Ok(id) => id,
            Err(error) => return self.wait_for_app(ContactKind::Status, &error).await,
        };

        let response =
            requests::send_message(&self.client, &message, &extras, &token, &settings.base_url, app_id).await;
        let ForgeResponse { next, why, code, lacks_commit, .. } = response;

        let is_moved = matches!(code, 300..=399);
        let state = self.leader.replica.state();
        if is_moved && state.repos.get(&self.repo).is_some_and(|repo| repo.name.as_str() != message.name) {
            return retry(Failure::Message, "the repository was renamed meanwhile".to_owned());
        }
        drop(state);

        let refusal = match next {
            RetryDecision::Done => {
                count_outcome(message.forge, SENT_ACCEPTED);
                None
            }
            RetryDecision::Retry { after_seconds } => {
                count_outcome(message.forge, SENT_TO_RETRY);
                report_delay(&self.leader, self.repo, ContactKind::Status, &why).await;
                return retry(classify_failure(code, after_seconds), why);
            }
            RetryDecision::GiveUp { why } => {
                // Mask the token, in case the server echoed it.
                let why = why.replace(&token, "***");
                tracing::warn!(of = %self.owner, repository = message.name, why, "forge refused a commit status; giving up");
                count_outcome(message.forge, SENT_GIVEN_UP);
                Some(why)
            }
        };

        if let Some(outcome) = self.comment(&message, &extras, &token).await {
            return outcome;
        }

        // If the token may have caused the refusal, the status is sent again once the repository has a new
        // token. A token can cause 404 too, because forges answer so for a private repository. A redirect
        // ends once the repository has its new name.
        let should_resend =
            refusal.is_some() && (is_moved || matches!(code, 401 | 403 | 404)) && !lacks_commit;
        // A force push may remove a commit before anybody has read it, and its combined status is sent all
        // the same. The forge then lacks the commit, which says nothing about the repository.
        let is_combined_status = self.notice.run().is_none();
        let is_expected_refusal = lacks_commit && is_combined_status;
        if !is_expected_refusal {
            let resend = self.notice.run().filter(|_| should_resend);
            report_refusal_or_acceptance(&self.leader, ReportStatus { repo: self.repo, refusal, resend })
                .await;
        }

        // Remove the notice from the outbox. The start of a run has no stored notice, and so no fence.
        if let Some(fence) = self.fence
            && let Err(error) =
                self.leader.replica.propose(self.notice.sent_command(fence, should_resend)).await
        {
            // The notice stays in the outbox, so this leader or the next will send the status again.
            return retry(Failure::Receiver(Duration::ZERO), error.to_string());
        }

        // `Pending` means that the run still waits. After any other state, its start need not be reported.
        let started = match self.notice {
            Notice::Run(run) if message.content.state != State::Pending => Some(run),
            _ => None,
        };
        SendOutcome { failure: None, receipt: Receipt::Done { started } }
    }
}

fn retry(failure: Failure, why: String) -> SendOutcome<Receipt> {
    SendOutcome { failure: Some(failure), receipt: Receipt::Retry { why } }
}

/// Blames the forge if it did not answer or has asked for a pause, and otherwise the message.
fn classify_failure(status_code: u16, retry_after_seconds: u64) -> Failure {
    let has_answered = status_code != 0;
    if has_answered && retry_after_seconds == 0 {
        Failure::Message
    } else {
        Failure::Receiver(Duration::from_secs(retry_after_seconds))
    }
}

/// Returns the search for the archived runs that may count for a status. None if the cluster has archived
/// none.
fn old_runs_of_commit(state: &ClusterState, notice: &Notice) -> Option<RunQuery> {
    if state.history.is_empty() {
        return None;
    }
    let (repo, commit) = notice.commit(state)?;

    // The name of a run's status includes its event, so only runs of the same kind of event count.
    let run = notice.run().and_then(|id| state.runs.get(&id));
    let filter = RunFilter { event: run.map(|run| run.event.kind.as_str()), ..RunFilter::default() };
    let search = RunSearch { filter, ..RunSearch::in_repo(repo, MAX_OLD_RUNS) };
    Some(search.with(Condition::StatusCommit(commit.to_owned())).into())
}

fn commands_for_obsolete_notices(state: &ClusterState) -> Vec<Command> {
    let obsolete =
        notices::stored(state).filter(|notice| notice.is_obsolete(state)).take(MAX_OBSOLETE_PER_ROUND);
    let should_resend = false;
    obsolete.filter_map(|notice| Some(notice.sent_command(notice.fence(state)?, should_resend))).collect()
}

async fn remove_obsolete_notices(leader: &LeaderContext, state: &ClusterState) {
    for command in commands_for_obsolete_notices(state) {
        if let Err(error) = leader.replica.propose(command).await {
            tracing::debug!(%error, "failed to remove obsolete notices");
            return;
        }
    }
}

/// Records that a forge refuses statuses, or accepts them again.
async fn report_refusal_or_acceptance(leader: &LeaderContext, report: ReportStatus) {
    let is_refused_now = report.refusal.is_some();
    let was_refused = leader.replica.state().refused_statuses.contains(&report.repo);
    if !is_refused_now && !was_refused {
        return;
    }

    if let Err(error) = leader.replica.propose(report.into()).await {
        tracing::debug!(%error, "failed to record the forge's answer to a commit status");
    }
}

fn count_outcome(forge: Forge, outcome: &'static str) {
    counter!(OUTBOX_SENT, "forge" => forge.as_str(), "outcome" => outcome).increment(1);
}
