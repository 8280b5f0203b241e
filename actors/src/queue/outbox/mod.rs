//! Sends commit statuses to forges: drains the replicated outbox while this node leads.
//!
//! Delivery is at least once. The outbox holds only notices that a status has changed; the status itself is
//! built when it is sent, so the latest one wins. A notice is removed once the forge has accepted the status.
//! A slow forge delays neither builds nor other forges.

mod checks;
mod lanes;
mod message;

use std::collections::BTreeSet;
use std::time::Duration;

use domain::{
    ClusterState, Command, ContactKind, Effect, Fence, JobId, JobStatusSent, RepoId, ReportContact,
    ReportStatus, RunId,
};
use forge::Forge;
use forge::status::{self, RetryDecision, State, Status};
use metrics::{counter, gauge};
use ractor::ActorProcessingErr;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use self::lanes::{Failure, Lanes, QueuedStatus};
use self::message::Message;
use super::QueueContext;
use crate::metrics::{OUTBOX_NOTICES, OUTBOX_OLDEST, OUTBOX_SENT, age_seconds};
use connections::{ForgeClient, ForgeResponse};
use faults::Point;
use secrets::Purpose;

/// Maximum number of obsolete notices removed in one round.
const MAX_OBSOLETE_PER_ROUND: usize = 64;
/// Retry delay for a repository whose token cannot be decrypted. An operator has to fix the key file first.
const SEALED_TOKEN_DELAY: Duration = Duration::from_secs(60);

/// The result of sending one commit status.
struct StatusResult {
    run: RunId,
    repo: RepoId,
    outcome: SendOutcome,
}

enum SendOutcome {
    /// The status was accepted, or refused for good.
    Done {
        /// True if the status did not report the run as started, so the start may still have to be reported.
        waits: bool,
    },
    Retry {
        failure: Failure,
        why: String,
    },
}

pub(super) async fn run(queue: QueueContext, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let ended = drain(&queue, &stop).await;
    // The next leader reports these gauges from now on.
    gauge!(OUTBOX_NOTICES).set(0.0);
    gauge!(OUTBOX_OLDEST).set(0.0);
    ended
}

async fn drain(queue: &QueueContext, stop: &CancellationToken) -> Result<(), ActorProcessingErr> {
    let client = ForgeClient::new(queue.options.outbox.timeout)?;
    let mut effects = queue.replica.effects();
    let mut tick = tokio::time::interval(queue.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut lanes, mut requests, mut started) = (Lanes::default(), JoinSet::new(), BTreeSet::new());
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::poll_faults_at(Point::Outbox) => match never {},
            Some(sent) = requests.join_next() => record_result(&mut lanes, &mut started, sent?),
            effect = effects.recv() => match effect {
                Ok((_, Effect::WakeOutbox)) | Err(RecvError::Lagged(_)) => {}
                Ok((_, Effect::StartAttempt { attempt, .. })) => {
                    let run = attempt.job.run;
                    if !reports_running_state(&queue.replica.state(), run) || !started.insert(run) {
                        continue;
                    }
                }
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => {
                let state = queue.replica.state();
                update_gauges(&state);
                remove_obsolete_notices(queue, &state, stop).await;
            }
        }
        let state = queue.replica.state();
        started.retain(|run| state.runs.get(run).is_some_and(|run| run.outcome.is_none()));
        lanes.retain_runs(|run| {
            state.outbox.contains(&run)
                || started.contains(&run)
                || jobs_with_pending_status(&state, run).next().is_some()
        });
        for one in lanes.take_sendable(pending_statuses(&state, &started), Instant::now()) {
            let Some(message) = message::build(&state, one.run, one.job) else {
                lanes.record_done(one.repo, one.run);
                continue;
            };
            let at = match one.job {
                None => state.outbox.get(&one.run).map(|notice| notice.fence),
                Some(index) => state.job_outbox.get(&JobId { run: one.run, index }).copied(),
            };
            requests.spawn(send(queue.clone(), client.clone(), one, message, at));
        }
    }
}

/// Returns whether the run's forge has separate statuses for waiting and running. GitLab does, and so do GitHub's
/// checks.
fn reports_running_state(state: &ClusterState, run: RunId) -> bool {
    let Some(id) = state.runs.get(&run).and_then(|run| run.repo) else { return false };
    let is = |forge: Forge| {
        state
            .repos
            .get(&id)
            .and_then(|repo| repo.access.status.as_ref())
            .is_some_and(|to| to.forge == forge.as_str())
    };
    is(Forge::GitLab) || is(Forge::GitHub) && state.repo_links.contains(&id)
}

/// Returns the indices of the run's jobs that have an unsent status.
fn jobs_with_pending_status(state: &ClusterState, run: RunId) -> impl Iterator<Item = u16> {
    let from = state.job_outbox.range(JobId { run, index: 0 }..);
    from.take_while(move |(job, _)| job.run == run).map(|(job, _)| job.index)
}

/// Builds the command that removes a status from the outbox.
fn mark_sent_command(run: RunId, job: Option<u16>, fence: Fence) -> Command {
    match job {
        None => Command::from(domain::NoticeSent { run, fence }),
        Some(index) => JobStatusSent { job: JobId { run, index }, fence }.into(),
    }
}

/// Returns the statuses to send, oldest first: runs in the outbox, then runs that have started since their
/// last status, then jobs. Only each run's first job is listed, because a repository sends one request at a
/// time.
fn pending_statuses<'a>(
    state: &'a ClusterState,
    started: &'a BTreeSet<RunId>,
) -> impl Iterator<Item = QueuedStatus> + use<'a> {
    let in_outbox = state.outbox.iter().map(|(run, _)| *run);
    let started =
        started.iter().filter(|run| !state.outbox.contains(run) && message::has_started(state, **run));
    let first = state.job_outbox.iter().next().map(|(job, _)| *job);
    let jobs = std::iter::successors(first, |job| {
        let later = JobId { run: RunId(job.run.0.checked_add(1)?), index: 0 };
        state.job_outbox.range(later..).next().map(|(job, _)| *job)
    });
    let runs = in_outbox.chain(started.copied()).map(|run| (run, None));
    runs.chain(jobs.map(|job| (job.run, Some(job.index)))).filter_map(|(run, job)| {
        let record = state.runs.get(&run)?;
        let repo = record.repo?;
        let server = state.repos.get(&repo)?.access.status.as_ref()?.api_url.clone();
        Some(QueuedStatus { run, job, repo, commit: record.event.status_commit().to_owned(), server })
    })
}

/// Removes outbox entries whose repository was deleted or no longer reports commit statuses.
async fn remove_obsolete_notices(queue: &QueueContext, state: &ClusterState, stop: &CancellationToken) {
    let runs = state.outbox.iter().map(|(run, notice)| (*run, None, notice.fence));
    let all = runs.chain(state.job_outbox.iter().map(|(job, fence)| (job.run, Some(job.index), *fence)));
    let unwanted = all.filter(|(run, job, _)| message::build(state, *run, *job).is_none());
    let unwanted: Vec<_> = unwanted.take(MAX_OBSOLETE_PER_ROUND).collect();
    for (run, job, fence) in unwanted {
        let drop = mark_sent_command(run, job, fence);
        match stop.run_until_cancelled(queue.replica.propose(drop)).await {
            Some(Ok(_)) => {}
            Some(Err(error)) => return tracing::debug!(%error, "failed to remove obsolete notices"),
            None => return,
        }
    }
}

fn record_result(lanes: &mut Lanes, started: &mut BTreeSet<RunId>, sent: StatusResult) {
    match sent.outcome {
        SendOutcome::Done { waits } => {
            if !waits {
                started.remove(&sent.run);
            }
            lanes.record_done(sent.repo, sent.run);
        }
        SendOutcome::Retry { failure, why } => {
            let pause = lanes.record_failure(sent.repo, sent.run, failure, rand::random(), Instant::now());
            tracing::info!(run = %sent.run, why, ?pause, "failed to send a commit status; trying again");
        }
    }
}

fn update_gauges(state: &ClusterState) {
    gauge!(OUTBOX_NOTICES).set((state.outbox.len() + state.job_outbox.len()) as f64);
    gauge!(OUTBOX_OLDEST).set(age_seconds(state, state.outbox.iter().map(|(_, notice)| notice.at)));
}

/// Sends one commit status, and removes its outbox entry once the forge has accepted or permanently refused
/// it.
async fn send(
    queue: QueueContext,
    client: ForgeClient,
    one: QueuedStatus,
    message: Message,
    at: Option<Fence>,
) -> StatusResult {
    let QueuedStatus { run, job, repo, .. } = one;
    let options = queue.notify_settings();
    let sent = |outcome| StatusResult { run, repo, outcome };
    let token = match options.vault.open(&message.sealing_name, Purpose::Statuses, &message.token.0) {
        Ok(token) => token,
        Err(error) => {
            tracing::warn!(repository = message.name, %error, "failed to open the token for commit statuses");
            return sent(SendOutcome::Retry {
                failure: Failure::Unanswered(SEALED_TOKEN_DELAY),
                why: error.to_string(),
            });
        }
    };
    let (page, id) =
        job.map_or(("runs", run.to_string()), |index| ("jobs", JobId { run, index }.to_string()));
    let target_url = format!("{}/{page}/{id}", options.base_url);
    let status = Status {
        forge: message.forge,
        api_url: &message.api_url,
        repository: &message.repository,
        commit: &message.commit,
        state: message.state,
        context: &message.context,
        description: &message.description,
        target_url: &target_url,
        token: &token,
    };
    let ForgeResponse { next, why, code, lacks_commit, .. } =
        match (&message.annotations, status::request(&status)) {
            (Some(annotations), Ok(_)) => checks::send(&client, &status, &id, annotations).await,
            (None, Ok(request)) => client.send(message.forge, request).await,
            (_, Err(unsendable)) => {
                let next = RetryDecision::GiveUp { why: unsendable.to_string() };
                ForgeResponse::unanswered(next, String::new())
            }
        };
    let refusal = match next {
        RetryDecision::Done => None,
        RetryDecision::Retry { after_seconds } => {
            count_outcome(message.forge, "again");
            report_delay(&queue, repo, &why).await;
            let failure = match after_seconds {
                0 if code != 0 => Failure::Answered,
                seconds => Failure::Unanswered(Duration::from_secs(seconds)),
            };
            return sent(SendOutcome::Retry { failure, why });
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
    if let Some(fence) = at
        && let Err(error) = queue.replica.propose(mark_sent_command(run, job, fence)).await
    {
        // The entry stays in the outbox, so this leader or the next will send the status again.
        return sent(SendOutcome::Retry {
            failure: Failure::Unanswered(Duration::ZERO),
            why: error.to_string(),
        });
    }
    sent(SendOutcome::Done { waits: job.is_some() || message.state == State::Pending })
}

/// Shows on the repository's page why its statuses wait.
async fn report_delay(queue: &QueueContext, repo: RepoId, why: &str) {
    let report = ReportContact {
        repo,
        kind: ContactKind::Status,
        error: Some(format!("{why}; trying again")),
        is_of_connection: false,
    };
    if report.should_record(&queue.replica.state(), expansion::clock::now())
        && let Err(error) = queue.replica.propose(report.into()).await
    {
        tracing::debug!(%error, "failed to record why a commit status waits");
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
