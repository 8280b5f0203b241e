//! Expands an accepted delivery into runs: reads the workflow files at its commit, expands them and proposes
//! all runs in one entry.
//!
//! If something outside fails, such as a git server, the delivery is deferred with the reason. If it can
//! never be expanded, it ends (see `ending`). An error in a workflow file becomes a failed run, which the
//! workflow crate creates. The files are parsed only in a child process (see `isolation`).

use std::sync::Arc;
use std::time::Instant;

use domain::{
    ClusterState, Command, Delivery, DeliveryId, DeliveryState, Event, EventKind, Fence, NewRun, Refusal,
    Release, Reply, RepoId, Timestamp, Triggers,
};
use workflow::NoFiles;
use workflow::contexts::Facts;

use crate::clock;
use crate::contexts::{self, needs};
use crate::isolation::Isolation;
use crate::isolation::tasks::{Expand, FillInputs, ReadTriggers, WorkflowFiles};
use crate::mint::Mint;
use crate::published::{self, Rules};
use crate::replica::{ProposeError, SharedReplica};
use sources::{Error, Mirrors, Source};

mod ending;
mod files;
mod follows;
mod late;
mod merging;
mod payloads;
mod pins;
mod retry;
mod room;
mod skip;
mod subject;
mod trust;

use ending::{Ending, Trouble};
use files::AtCommit;
pub(crate) use pins::Pins;
pub(crate) use retry::pause;
use room::{Reservation, Room};
use subject::Subject;

/// Where workflow files are read from, and where they are parsed.
#[derive(Debug, Clone)]
pub struct Sources {
    mirrors: Mirrors,
    /// Which actions of other repositories may be used.
    rules: Arc<Rules>,
    isolation: Isolation,
    room: Arc<Room>,
}

impl Sources {
    #[must_use]
    pub fn new(mirrors: Mirrors, rules: Arc<Rules>, isolation: Isolation) -> Self {
        Self { mirrors, rules, isolation, room: Arc::default() }
    }

    /// Reads the workflow files of a commit once there is room. They keep their room until the reservation is dropped.
    async fn workflows(&self, repo: RepoId, commit: &str) -> Result<(WorkflowFiles, Reservation), Error> {
        let most = self.room.reserve(repo).await;
        let files = self.mirrors.read_workflows(repo, commit).await?;
        let bytes = files.iter().map(|(_, bytes)| bytes.len()).sum();
        Ok((files.into(), most.reduced_to(bytes)))
    }
}

/// How many times the runs of a delivery are created, if other deliveries take their run numbers first.
const MAX_TRIES: usize = 5;

/// Everything that the runs of a delivery are created from.
struct Read {
    /// The event, completed with its commit and ref.
    event: Event,
    workflows: Workflows,
    triggers: Option<Triggers>,
}

enum Workflows {
    Files(Box<Files>),
    /// The files cannot be used. This failed run says why.
    Bad(Box<NewRun>),
    /// No workflow runs, for this reason.
    Nothing(String),
}

/// The runs of a delivery.
struct Made {
    runs: Vec<NewRun>,
    /// Why there are no runs. Empty if there are some.
    reason: String,
    /// Whether the runs depend on their numbers. They must then be created again if other runs take the
    /// numbers first.
    counts: bool,
}

/// Workflow files, and the data for their expansion.
struct Files {
    /// Without the numbers of the runs.
    task: Expand,
    around: Arc<AtCommit>,
    isolation: Isolation,
    /// Why the pull request cannot be merged.
    conflict: Option<String>,
    /// Each with the path of its workflow, or None for all runs.
    warnings: Vec<(Option<String>, String)>,
    _room: Reservation,
}

/// The number that the next run of a repository gets.
fn next_number(state: &ClusterState, repo: RepoId) -> u64 {
    state.repos.get(&repo).map_or(1, |repo| repo.next_number)
}

impl Workflows {
    /// Creates the runs, with the run numbers that are next in this state.
    async fn runs(&self, state: &Arc<ClusterState>, repo: RepoId) -> Result<Made, Trouble> {
        let files = match self {
            Self::Files(files) => files,
            Self::Bad(run) => {
                return Ok(Made { runs: vec![(**run).clone()], reason: String::new(), counts: false });
            }
            Self::Nothing(why) => {
                return Ok(Made { runs: Vec::new(), reason: why.clone(), counts: false });
            }
        };
        let runs = files.isolation.run(files.numbered(state, repo), Arc::clone(&files.around) as _).await?;
        if let Some(trouble) = files.around.trouble() {
            return Err(trouble);
        }
        let mut runs: Vec<_> = match &files.conflict {
            Some(why) => runs.into_iter().map(|run| merging::conflicted(run, why)).collect(),
            None => runs,
        };
        for run in &mut runs {
            let own =
                files.warnings.iter().filter(|(path, _)| path.as_ref().is_none_or(|path| *path == run.path));
            run.warnings.extend(own.map(|(_, warning)| warning.clone()));
        }
        let reason = if runs.is_empty() { "no workflow at its commit runs for this event" } else { "" };
        // Files that never name `run_number` but reach it in another way get the number that is next now.
        let around = Arc::clone(&files.around);
        let counts = tokio::task::spawn_blocking(move || around.says("run_number")).await.unwrap_or(true);
        Ok(Made { runs, reason: reason.to_owned(), counts })
    }
}

impl Files {
    /// The task with the run numbers that are next in this state.
    fn numbered(&self, state: &ClusterState, repo: RepoId) -> Expand {
        let mut task = Expand { release: state.release, ..self.task.clone() };
        let counted = self.task.files.iter().filter(|_| state.release >= Release::SECOND);
        task.facts.run_numbers =
            counted.map(|(path, _)| (path.clone(), state.next_of_workflow(repo, path))).collect();
        task.facts.run_number = next_number(state, repo);
        task
    }
}

pub(super) async fn expand(replica: &SharedReplica, sources: &Sources, id: DeliveryId, fence: Fence) {
    let mut state = replica.state();
    let Some(delivery) = state.deliveries.get(&id).cloned() else { return };
    if !matches!(delivery.state, DeliveryState::Expanding { fence: present, .. } if present == fence) {
        return;
    }
    let repo = state.repos.get(&delivery.repo);
    let name = repo.map(|repo| repo.name.to_string());
    let read = read(&state, sources, &delivery).await;
    for _ in 0..MAX_TRIES {
        let command = match expanded(id, fence, &read, (&state, delivery.repo))
            .await
            .or_else(|trouble| ended(trouble, (id, fence), &delivery, now(replica)))
        {
            Ok(command) => command,
            Err(reason) => return defer(replica, &delivery, id, fence, reason).await,
        };
        let runs = if let Command::ExpandDelivery { runs, .. } = &command { runs.len() } else { 0 };
        let instead = with_one_run(&command);
        match replica.propose(command).await {
            // The second means that another run has the numeric form of an id.
            Ok(Reply::Refused(Refusal::NumbersTaken { .. } | Refusal::AlreadyDone { .. })) => {
                if let Err(error) = replica.current().await {
                    tracing::debug!(delivery = %id, %error, "cannot read the current run numbers");
                }
                state = replica.state();
                continue;
            }
            Ok(Reply::Refused(refusal)) => {
                tracing::warn!(delivery = %id, %refusal, "the expansion of a delivery was refused")
            }
            Ok(_) => {
                tracing::info!(delivery = %id, repo = name.as_deref(), runs, "expanded a delivery");
            }
            // Trying again would not help, so create a failed run.
            Err(error @ ProposeError::TooLarge { .. }) => {
                let why = ending::too_much(error);
                if let Some(said) = instead.map(|of| of(failed("workflows", &why)))
                    && let Err(error) = replica.propose(said).await
                {
                    tracing::warn!(delivery = %id, %error, "cannot report that an expansion failed");
                }
            }
            // The leader orders the expansion again.
            Err(error) => tracing::debug!(delivery = %id, %error, "cannot report an expansion yet"),
        }
        return;
    }
    let reason = "other deliveries of the repository took the numbers of its runs".to_owned();
    defer(replica, &delivery, id, fence, reason).await;
}

/// The later of this node's clock and the cluster's time, because the result is compared with the cluster's
/// time.
fn now(replica: &SharedReplica) -> Timestamp {
    clock::now().max(replica.state().now)
}

async fn defer(replica: &SharedReplica, of: &Delivery, delivery: DeliveryId, fence: Fence, reason: String) {
    tracing::warn!(%delivery, reason, "a delivery cannot be expanded now");
    let not_before = now(replica).plus_millis(pause(of.tries).as_millis() as u64);
    let command = Command::DeferDelivery { delivery, fence, reason, not_before };
    match replica.propose(command).await {
        Ok(Reply::Refused(refusal)) => {
            tracing::warn!(%delivery, %refusal, "the deferral of a delivery was refused")
        }
        Ok(_) => {}
        // The leader orders the expansion again.
        Err(error) => tracing::debug!(%delivery, %error, "cannot defer a delivery"),
    }
}

async fn expanded(
    delivery: DeliveryId,
    fence: Fence,
    read: &Result<Read, Trouble>,
    (state, repo): (&Arc<ClusterState>, RepoId),
) -> Result<Command, Trouble> {
    let Read { event, workflows, triggers } = read.as_ref().map_err(Trouble::clone)?;
    let Made { runs, reason, counts } = workflows.runs(state, repo).await?;
    Ok(Command::ExpandDelivery {
        delivery,
        fence,
        commit: event.commit.clone(),
        git_ref: event.git_ref.clone(),
        payload: event.payload.clone(),
        runs,
        reason,
        triggers: triggers.clone().map(|triggers| triggers.for_release(state.release)),
        numbers_from: counts.then(|| next_number(state, repo)),
        merge: event.merge.clone(),
        verified: event.verified.clone(),
    })
}

/// The command that ends a delivery which cannot be expanded. The error says why it waits instead, if it may
/// be expanded later.
fn ended(
    trouble: Trouble,
    (id, fence): (DeliveryId, Fence),
    delivery: &Delivery,
    now: Timestamp,
) -> Result<Command, String> {
    let (runs, reason) = match ending::of(trouble, delivery, now) {
        Ending::Wait(why) => return Err(why),
        Ending::Failed(run) => (vec![*run], String::new()),
        Ending::Nothing(reason) => (Vec::new(), reason),
    };
    let Event { commit, git_ref, payload, .. } = (*delivery.event).clone();
    Ok(Command::ExpandDelivery {
        delivery: id,
        fence,
        commit,
        git_ref,
        payload,
        runs,
        reason,
        triggers: None,
        numbers_from: None,
        merge: None.into(),
        verified: None.into(),
    })
}

/// Returns the same expansion with a single run instead of all its runs.
fn with_one_run(command: &Command) -> Option<impl FnOnce(NewRun) -> Command + use<>> {
    let Command::ExpandDelivery { delivery, fence, commit, git_ref, payload, verified, .. } = command else {
        return None;
    };
    let (delivery, fence) = (*delivery, *fence);
    let (commit, git_ref, payload) = (commit.clone(), git_ref.clone(), payload.clone());
    let verified = verified.clone();
    Some(move |run| Command::ExpandDelivery {
        delivery,
        fence,
        commit,
        git_ref,
        payload,
        runs: vec![run],
        reason: String::new(),
        triggers: None,
        numbers_from: None,
        merge: None.into(),
        verified,
    })
}

/// A failed run that says why no workflow could run.
fn failed(path: &str, why: &str) -> NewRun {
    let id = workflow::Mint::run_id(&mut Mint { release: Release::FIRST });
    NewRun::failed(id, path.to_owned(), format!("{path}: {why}"))
}

/// Reads everything that the runs of a delivery are created from.
async fn read(state: &ClusterState, sources: &Sources, delivery: &Delivery) -> Result<Read, Trouble> {
    // The deliveries of a removed repository are removed with it. This node just has not applied that yet.
    let gone = || Trouble::Outside("its repository was removed".to_owned());
    let repo = state.repos.get(&delivery.repo).ok_or_else(gone)?;
    let url = sources.mirrors.url_of(repo).map_err(Trouble::Outside)?;
    let (mirrors, since) = (&sources.mirrors, Instant::now());
    let source = |git_ref: &str, commit: &str| Source {
        repo: delivery.repo,
        url: url.clone(),
        git_ref: git_ref.to_owned(),
        commit: commit.to_owned(),
    };
    let mut event = (*delivery.event).clone();
    let builds_merge = repo.checks.builds_merge && event.kind.is_of_pull_request();
    if builds_merge {
        event.merge = merging::on_base(mirrors, &event, source).await?.map(Arc::new).into();
    }
    let Subject { git_ref, commit, is_own } = subject::find(mirrors, &event, source, since).await?;
    let mut later = None;
    for other in late::maybe_later(state, delivery, &commit) {
        if mirrors.contains(delivery.repo, other, &commit).await {
            later = Some(other);
            break;
        }
    }
    if let Some(later) = later
        // After a force push that removes commits, the branch does point to this commit.
        && mirrors.look_up(&source(&event.git_ref, ""), since).await?.commit != commit
    {
        let why =
            format!("the forge sent it late: {later}, pushed to {} after it, arrived first", event.git_ref);
        let event = Event { commit, ..event };
        return Ok(Read { event, workflows: Workflows::Nothing(why), triggers: None });
    }
    event.commit = commit;
    let warning = (git_ref.is_empty() && !event.git_ref.is_empty()).then(|| {
        format!("this run has no ref: the event names {}, which does not contain its commit", event.git_ref)
    });
    if !event.git_ref.starts_with("refs/") {
        if event.kind == EventKind::WorkflowDispatch {
            event.payload = payloads::with_ref(&event.payload, &git_ref);
        }
        event.git_ref = git_ref;
    }
    if let Some(cause) = event.cause {
        event.payload = follows::payload(state, cause, &event.payload);
    }
    // Strangers must not decide what runs here, so a pull request from a fork uses the workflows of its
    // target branch.
    let is_strangers = (event.has_foreign_head() || !is_own) && event.merge.is_none();
    let mut conflict = None;
    if builds_merge && is_own && event.merge.is_none() {
        match merging::trial(mirrors, &event, source, since).await? {
            Ok(merge) => event.merge = merge.map(Arc::new).into(),
            Err(why) => conflict = Some(why),
        }
    }
    let at = match is_strangers {
        true => mirrors.look_up(&source(&event.base_ref, ""), since).await?.commit,
        false => event.built().1.to_owned(),
    };
    let head = subject::head(&event, source, is_own);
    if !is_own {
        event.commit.clone_from(&at);
    }
    let default_ref = mirrors.default_branch(delivery.repo).await?;
    if state.release >= Release::THIRD {
        let verified =
            trust::verify(state, mirrors, repo, &event, source("", ""), default_ref.clone()).await?;
        event.verified = Some(Arc::new(verified)).into();
    }
    let (files, room) = match sources.workflows(delivery.repo, &at).await {
        // Trying again would not help, so create a failed run that the person who pushed can see.
        Err(Error::TooLarge { path, why }) => {
            let workflows = Workflows::Bad(failed(&path, &why).into());
            return Ok(Read { event, workflows, triggers: None });
        }
        read => read?,
    };
    let triggers = match event.kind {
        EventKind::Push if event.git_ref == default_ref => {
            triggers(sources, delivery, (&event, &files), (&source, since)).await?
        }
        _ => None,
    };
    if matches!(event.kind, EventKind::Push | EventKind::PullRequest)
        // The head of a merged pull request may be gone.
        && event.merge.as_ref().is_none_or(|merge| !merge.object.is_empty())
        && let Some(words) = skip::asked(&mirrors.message(delivery.repo, &event.commit).await?)
    {
        let workflows = Workflows::Nothing(format!("the message of {} says {words}", event.commit));
        return Ok(Read { event, workflows, triggers });
    }
    let asked_for = files.iter().find(|(path, _)| workflow::is_at(path, &delivery.only_path));
    if let Some((_, bytes)) = asked_for.filter(|_| event.kind == EventKind::WorkflowDispatch).cloned() {
        event = sources.isolation.run(FillInputs { event, workflow: bytes }, Arc::new(NoFiles)).await?;
    }
    let facts = Facts {
        variables: needs::variables(state, Some(delivery.repo)),
        labels: contexts::labels(state),
        ..contexts::of_repository(delivery.repo, repo)
    };
    use EventKind::{RepositoryDispatch, Schedule, WorkflowDispatch, WorkflowRun};
    if matches!(event.kind, RepositoryDispatch | Schedule | WorkflowDispatch | WorkflowRun) {
        event.payload =
            payloads::with_repository(&event.payload, &facts, &default_ref).unwrap_or(event.payload);
    }
    let shared = published::shared(state, mirrors, &repo.name, &event);
    let pins = Pins::new(mirrors.clone(), Arc::new(sources.rules.in_force(state)), shared);
    let around = AtCommit::new(mirrors.clone(), pins, (delivery.repo, at), Arc::clone(&files), event.clone());
    let around = Arc::new(around.with_head(head));
    let only_path = Arc::clone(&delivery.only_path);
    let (settings, searched) = (repo.trust.clone(), Arc::clone(&files));
    let unknown_ids = tokio::task::spawn_blocking(move || trust::unknown_ids(&settings, &searched)).await;
    let warnings =
        warning.map(|text| (None, text)).into_iter().chain(unknown_ids.unwrap_or_default()).collect();
    let task = Expand { files, event: event.clone(), only_path, facts, release: state.release };
    let files = Files { task, around, isolation: sources.isolation.clone(), conflict, warnings, _room: room };
    Ok(Read { event, workflows: Workflows::Files(files.into()), triggers })
}

/// The triggers of the default branch, after a push to that branch. Reads the branch as it is now,
/// because pushes are not expanded in order.
async fn triggers(
    Sources { mirrors, isolation, .. }: &Sources,
    delivery: &Delivery,
    (event, pushed): (&Event, &WorkflowFiles),
    (source, since): (&impl Fn(&str, &str) -> Source, Instant),
) -> Result<Option<Triggers>, Trouble> {
    let head = match mirrors.look_up(&source(&event.git_ref, ""), since).await {
        // The branch was deleted in the meantime.
        Err(Error::NoSuchCommit { .. }) => return Ok(None),
        found => found?.commit,
    };
    let files = match head == event.commit {
        true => Arc::clone(pushed),
        false => match mirrors.read_workflows(delivery.repo, &head).await {
            // The push that caused this gets a failed run that says so. The earlier triggers stay.
            Err(Error::TooLarge { .. }) => return Ok(None),
            read => read?.into(),
        },
    };
    Ok(Some(isolation.run(ReadTriggers { files, git_ref: event.git_ref.clone() }, Arc::new(NoFiles)).await?))
}
