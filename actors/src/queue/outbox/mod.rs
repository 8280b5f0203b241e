//! Sends commit statuses to forges: drains the replicated outbox while this node leads.
//!
//! Delivers at least once, and the last state wins. A status is read from the state when it is sent, and its
//! notice leaves the outbox when the forge has accepted it. Nothing waits for a forge, and no forge waits for
//! another. Must not depend on the APIs of forges.

mod lanes;
mod message;

use std::collections::BTreeSet;
use std::time::Duration;

use domain::{ClusterState, Command, Effect, Fence, JobId, JobStatusSent, RepoId, ReportStatus, RunId};
use forge::Forge;
use forge::status::{self, Next, State, Status};
use metrics::{counter, gauge};
use ractor::ActorProcessingErr;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior};
use tokio_util::sync::CancellationToken;

use self::lanes::{Failure, Lanes, Waiting};
use self::message::Message;
use super::Shared;
use crate::metrics::{OUTBOX_NOTICES, OUTBOX_OLDEST, OUTBOX_SENT, age_seconds};
use crate::post::{Answer, Post};
use faults::Point;
use vault::Purpose;

/// Maximum number of obsolete notices removed in one round.
const DROPPED: usize = 64;
/// Pause of a repository whose token cannot be opened. Somebody has to fix the key file.
const SEALED_PAUSE: Duration = Duration::from_secs(60);

/// The result of a request.
struct Sent {
    run: RunId,
    repo: RepoId,
    how: How,
}

enum How {
    /// Nothing is left to send about this state.
    Over {
        /// The status does not say that the run has started, so that is still to be reported.
        waits: bool,
    },
    /// The request must be repeated.
    Again { failure: Failure, why: String },
}

pub(super) async fn run(shared: Shared, stop: CancellationToken) -> Result<(), ActorProcessingErr> {
    let ended = drain(&shared, &stop).await;
    // From now on, the new leader's figures count.
    gauge!(OUTBOX_NOTICES).set(0.0);
    gauge!(OUTBOX_OLDEST).set(0.0);
    ended
}

async fn drain(shared: &Shared, stop: &CancellationToken) -> Result<(), ActorProcessingErr> {
    let post = Post::new(shared.options.outbox.patience)?;
    let mut effects = shared.replica.effects();
    let mut tick = tokio::time::interval(shared.options.reconcile);
    tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut lanes, mut requests, mut begun) = (Lanes::default(), JoinSet::new(), BTreeSet::new());
    loop {
        tokio::select! {
            () = stop.cancelled() => return Ok(()),
            never = faults::near(Point::Outbox) => match never {},
            Some(sent) = requests.join_next() => settle(&mut lanes, &mut begun, sent?),
            effect = effects.recv() => match effect {
                Ok((_, Effect::WakeOutbox)) | Err(RecvError::Lagged(_)) => {}
                Ok((_, Effect::StartAttempt { attempt, .. })) => {
                    let run = attempt.job.run;
                    if !wants_begin(&shared.replica.state(), run) || !begun.insert(run) {
                        continue;
                    }
                }
                Ok(_) => continue,
                Err(RecvError::Closed) => return Err("the store has closed".into()),
            },
            _ = tick.tick() => {
                let state = shared.replica.state();
                measure(&state);
                drop_unwanted(shared, &state, stop).await;
            }
        }
        let state = shared.replica.state();
        begun.retain(|run| state.runs.get(run).is_some_and(|run| run.outcome.is_none()));
        lanes.keep(|run| {
            state.outbox.contains(&run) || begun.contains(&run) || noted_jobs(&state, run).next().is_some()
        });
        for one in lanes.take(waiting(&state, &begun), Instant::now()) {
            let Some(message) = message::of(&state, one.run, one.job) else {
                lanes.done(one.repo, one.run);
                continue;
            };
            let at = match one.job {
                None => state.outbox.get(&one.run).map(|notice| notice.fence),
                Some(index) => state.job_outbox.get(&JobId { run: one.run, index }).copied(),
            };
            requests.spawn(send(shared.clone(), post.clone(), one, message, at));
        }
    }
}

/// Whether the forge of a run distinguishes waiting from running.
fn wants_begin(state: &ClusterState, run: RunId) -> bool {
    let repo = state.runs.get(&run).and_then(|run| state.repos.get(&run.repo?));
    let to = repo.and_then(|repo| repo.access.status.as_ref());
    to.is_some_and(|to| to.forge == Forge::GitLab.as_str())
}

/// The indices of a run's jobs whose statuses wait.
fn noted_jobs(state: &ClusterState, run: RunId) -> impl Iterator<Item = u16> {
    let from = state.job_outbox.range(JobId { run, index: 0 }..);
    from.take_while(move |(job, _)| job.run == run).map(|(job, _)| job.index)
}

/// The command that takes a status out of the outbox.
fn sent_command(run: RunId, job: Option<u16>, fence: Fence) -> Command {
    match job {
        None => Command::NoticeSent { run, fence },
        Some(index) => JobStatusSent { job: JobId { run, index }, fence }.into(),
    }
}

/// What to send, oldest first: notices in the outbox, and runs that have started since their last status. Then the
/// first job of each run, because a repository has one request at a time.
fn waiting<'a>(
    state: &'a ClusterState,
    begun: &'a BTreeSet<RunId>,
) -> impl Iterator<Item = Waiting> + use<'a> {
    let noted = state.outbox.iter().map(|(run, _)| *run);
    let begun = begun.iter().filter(|run| !state.outbox.contains(run) && message::has_begun(state, **run));
    let first = state.job_outbox.iter().next().map(|(job, _)| *job);
    let jobs = std::iter::successors(first, |job| {
        let later = JobId { run: RunId(job.run.0.checked_add(1)?), index: 0 };
        state.job_outbox.range(later..).next().map(|(job, _)| *job)
    });
    let runs = noted.chain(begun.copied()).map(|run| (run, None));
    runs.chain(jobs.map(|job| (job.run, Some(job.index)))).filter_map(|(run, job)| {
        let of = state.runs.get(&run)?;
        let repo = of.repo?;
        let server = state.repos.get(&repo)?.access.status.as_ref()?.api_url.clone();
        Some(Waiting { run, job, repo, commit: of.event.status_commit().to_owned(), server })
    })
}

/// Removes notices that nobody needs, because the repository is gone or no longer has commit statuses.
async fn drop_unwanted(shared: &Shared, state: &ClusterState, stop: &CancellationToken) {
    let runs = state.outbox.iter().map(|(run, notice)| (*run, None, notice.fence));
    let all = runs.chain(state.job_outbox.iter().map(|(job, fence)| (job.run, Some(job.index), *fence)));
    let unwanted = all.filter(|(run, job, _)| message::of(state, *run, *job).is_none());
    let unwanted: Vec<_> = unwanted.take(DROPPED).collect();
    for (run, job, fence) in unwanted {
        let drop = sent_command(run, job, fence);
        match stop.run_until_cancelled(shared.replica.propose(drop)).await {
            Some(Ok(_)) => {}
            Some(Err(error)) => return tracing::debug!(%error, "failed to remove obsolete notices"),
            None => return,
        }
    }
}

fn settle(lanes: &mut Lanes, begun: &mut BTreeSet<RunId>, sent: Sent) {
    match sent.how {
        How::Over { waits } => {
            if !waits {
                begun.remove(&sent.run);
            }
            lanes.done(sent.repo, sent.run);
        }
        How::Again { failure, why } => {
            let pause = lanes.failed((sent.repo, sent.run), failure, rand::random(), Instant::now());
            tracing::info!(run = %sent.run, why, ?pause, "failed to send a commit status; trying again");
        }
    }
}

fn measure(state: &ClusterState) {
    gauge!(OUTBOX_NOTICES).set((state.outbox.len() + state.job_outbox.len()) as f64);
    gauge!(OUTBOX_OLDEST).set(age_seconds(state, state.outbox.iter().map(|(_, notice)| notice.at)));
}

/// Sends one message, and removes the notice when nothing is left to say.
async fn send(shared: Shared, post: Post, one: Waiting, message: Message, at: Option<Fence>) -> Sent {
    let Waiting { run, job, repo, .. } = one;
    let options = shared.outbox();
    let sent = |how| Sent { run, repo, how };
    let token = match options.vault.open(&message.name, Purpose::Statuses, &message.token.0) {
        Ok(token) => token,
        Err(error) => {
            tracing::warn!(repository = message.name, %error, "failed to open the token for commit statuses");
            return sent(How::Again { failure: Failure::Unanswered(SEALED_PAUSE), why: error.to_string() });
        }
    };
    let target_url = match job {
        None => format!("{}/runs/{run}", options.base_url),
        Some(index) => format!("{}/jobs/{}", options.base_url, JobId { run, index }),
    };
    let request = status::request(&Status {
        forge: message.forge,
        api_url: &message.api_url,
        repository: &message.repository,
        commit: &message.commit,
        state: message.state,
        context: &message.context,
        description: &message.description,
        target_url: &target_url,
        token: &token,
    });
    let Answer { next, why, code, .. } = match request {
        Ok(request) => post.send(message.forge, request).await,
        Err(unsendable) => {
            let next = Next::Never { why: unsendable.to_string() };
            Answer { next, why: String::new(), code: 0, link: None }
        }
    };
    let refusal = match next {
        Next::Done => None,
        Next::Again { after_seconds } => {
            count(message.forge, "again");
            let failure = match after_seconds {
                0 if code != 0 => Failure::Answered,
                seconds => Failure::Unanswered(Duration::from_secs(seconds)),
            };
            return sent(How::Again { failure, why });
        }
        Next::Never { why } => {
            // A server may echo the token.
            let why = why.replace(&token, "***");
            tracing::warn!(%run, repository = message.name, why, "forge refused a commit status; giving up");
            Some(why)
        }
    };
    count(message.forge, if refusal.is_some() { "never" } else { "told" });
    report(&shared, repo, refusal).await;
    if let Some(fence) = at
        && let Err(error) = shared.replica.propose(sent_command(run, job, fence)).await
    {
        // The status is sent again, by this leader or the next.
        return sent(How::Again { failure: Failure::Unanswered(Duration::ZERO), why: error.to_string() });
    }
    sent(How::Over { waits: job.is_some() || message.state == State::Pending })
}

/// Records for `troupe health` that a forge refuses statuses, or accepts them again.
async fn report(shared: &Shared, repo: RepoId, refusal: Option<String>) {
    if refusal.is_none() && !shared.replica.state().refused_statuses.contains(&repo) {
        return;
    }
    if let Err(error) = shared.replica.propose(ReportStatus { repo, refusal }.into()).await {
        tracing::debug!(%error, "failed to record the forge's answer to a commit status");
    }
}

fn count(forge: Forge, outcome: &'static str) {
    counter!(OUTBOX_SENT, "forge" => forge.as_str(), "outcome" => outcome).increment(1);
}
