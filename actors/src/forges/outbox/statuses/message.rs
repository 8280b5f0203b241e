//! Builds the commit status of a run, a job or a whole commit from the current replicated state. Pure.

use std::collections::BTreeSet;

use cluster_state::{COMBINED_STATUS, ClusterState, CommitStatus, CommitVerdict, VerdictGap, WorkResult};
use common::duration;
use common::text::count;
use domain::{
    Annotation, Event, EventKind, Job, JobId, JobState, Outcome, Repo, RepoId, Review, Run, RunId, Sealed,
    StatusApi, StatusKey, StatusResult,
};
use forge::Forge;
use forge::status::State;
use job_context::contexts::urls::name_at_forge;
use workflow::contexts;

/// GitHub takes 50 annotations in each request.
const MAX_CHECK_ANNOTATIONS: usize = 250;
/// Limits the requests for one status.
const MAX_REFS: usize = 10;
/// GitLab refuses to update a pending status, so its first description must fit each later reason to wait.
const PENDING_ON_GITLAB: &str =
    "waiting or running; if all runs have ended, open or reopen the merge request, or push a new commit";
const PENDING_IF_POLLED: &str =
    "waiting for a pull request, which polling cannot find; add a webhook, then open or reopen it";

/// A commit status and its destination. The forge token is still encrypted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Message {
    pub(super) forge: Forge,
    pub(super) api_url: String,
    /// The repository's name in this cluster, and the name that is needed to decrypt the token.
    pub(super) name: String,
    pub(super) sealing_name: String,
    /// The repository's name on the forge.
    pub(super) repository: String,
    pub(super) commit: String,
    /// The branches and tags that each need the status. Empty unless the forge keeps them apart.
    pub(super) refs: BTreeSet<String>,
    pub(super) content: StatusContent,
    pub(super) token: Sealed,
    /// The checks to update. Empty unless the repository was enabled through a GitHub App,
    /// which reports checks instead of statuses.
    pub(super) checks: Vec<Check>,
    /// See [`ClusterState::path_status`].
    pub(super) of_path: Option<StatusContent>,
}

/// What a commit status shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StatusContent {
    pub(super) state: State,
    pub(super) context: String,
    pub(super) description: String,
    /// The path of the page that explains the state.
    pub(super) page: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    /// None for the combined check.
    pub(super) subject: Option<Subject>,
    pub(super) state: State,
    pub(super) description: String,
    pub(super) annotations: Vec<Annotation>,
}

/// What a status or a check describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Subject {
    Run(RunId),
    Job(JobId),
}

impl Subject {
    fn new(run: RunId, job: Option<u16>) -> Self {
        job.map_or(Self::Run(run), |index| Self::Job(JobId { run, index }))
    }

    pub(super) fn id(self) -> String {
        match self {
            Self::Run(id) => id.to_string(),
            Self::Job(id) => id.to_string(),
        }
    }

    pub(super) fn run(self) -> RunId {
        match self {
            Self::Run(run) | Self::Job(JobId { run, .. }) => run,
        }
    }

    pub(super) fn page(self) -> String {
        format!("{}/{}", if matches!(self, Self::Run(_)) { "runs" } else { "jobs" }, self.id())
    }
}

/// Returns the forge that gets a repository's statuses, if it reports any.
pub(super) fn destination(state: &ClusterState, id: RepoId) -> Option<(Forge, &Repo, &StatusApi)> {
    let repo = state.repos.get(&id)?;
    let api = repo.access.status.as_ref()?;
    Some((Forge::from_name(&api.forge)?, repo, api))
}

/// Builds the commit status that has the name of a run, or of its job with the index `job`. Another run may decide it.
pub(super) fn build(state: &ClusterState, id: RunId, job: Option<u16>) -> Option<Message> {
    let (repo, commit) = state.reported_commit(id)?;
    let run = state.runs.get(&id)?;
    let status = state.commit_status(id, job)?;
    let own = Subject::new(id, job);
    // Each run has checks of its own. GitHub goes by the newest of a name, so that one has the result of all.
    let newest = if status.newest == id { own } else { Subject::new(status.newest, status.newest_job) };
    let mut message = address(state, repo, commit, content_of(state, repo, status)?, Some(newest))?;
    if !message.checks.is_empty() && newest != own {
        let (shown, description) = describe(state, own, state.own_status(id, job)?.result)?;
        message
            .checks
            .insert(0, Check { subject: Some(own), state: shown, description, annotations: Vec::new() });
    }
    // A job's own check leaves the annotations to the run's, so that GitHub shows them once.
    if let Some(check) = message.checks.first_mut().filter(|_| job.is_none() && run.outcome.is_some()) {
        check.annotations = annotations(state, id);
    }
    // The limit on refs must not leave out the run's own.
    if !message.refs.is_empty() {
        message.refs.extend(ref_of_event(&run.event));
    }
    message.of_path = state.path_status(id, job).and_then(|status| content_of(state, repo, status));
    Some(message)
}

pub(super) fn build_for_removed_run(state: &ClusterState, key: &StatusKey) -> Option<Message> {
    let (repo, commit, _) = key;
    let status = state.queued_status(key)?;
    let newest = Subject::new(status.newest, status.newest_job);
    let mut message = address(state, *repo, commit, content_of(state, *repo, status)?, Some(newest))?;
    // A status under a workflow's path is never a check.
    if state.commit_outbox.get(key)?.of_path.is_some() {
        message.checks.clear();
    }
    Some(message)
}

pub(super) fn build_combined(state: &ClusterState, repo: RepoId, commit: &str) -> Option<Message> {
    let verdict = state.verdict(repo, commit);
    let deciding =
        verdict.works.iter().find(|work| work.event.checks_commit() && work.result == verdict.result);
    let page = match deciding.and_then(|work| work.run).filter(|run| !run.is_gone) {
        Some(run) => Subject::Run(run.id).page(),
        None => repo_page(state, repo)?,
    };
    let mut checks = verdict.works.iter().filter(|work| work.event.checks_commit() && work.skipped.is_none());
    let was_retried = checks.any(|work| work.run.is_some_and(|run| state.has_flaky_retry(run.id)));
    let (forge, settings, _) = destination(state, repo)?;
    let awaits_request = deciding.is_none() && verdict.gaps == [VerdictGap::Awaited(EventKind::PullRequest)];
    let description = match verdict.result {
        StatusResult::Unfinished if forge == Forge::GitLab => PENDING_ON_GITLAB.to_owned(),
        StatusResult::Unfinished if awaits_request && *settings.poll_seconds > 0 => {
            PENDING_IF_POLLED.to_owned()
        }
        _ => with_flaky_retry(
            describe_verdict(state, &verdict, deciding),
            was_retried && verdict.result.passes(),
        ),
    };
    let content = StatusContent {
        state: forge_state(verdict.result),
        context: COMBINED_STATUS.to_owned(),
        description,
        page,
    };
    address(state, repo, commit, content, None)
}

/// Adds the destination to a status. `subject` owns the check that shows it, if the repository reports checks.
fn address(
    state: &ClusterState,
    id: RepoId,
    commit: &str,
    content: StatusContent,
    subject: Option<Subject>,
) -> Option<Message> {
    let (forge, repo, StatusApi { api_url, token, .. }) = destination(state, id)?;
    let names_refs = forge == Forge::GitLab && state.has_default(repo, domain::NewDefault::StatusesOfRefs);
    let check = Check {
        subject,
        state: content.state,
        description: content.description.clone(),
        annotations: Vec::new(),
    };
    Some(Message {
        of_path: None,
        forge,
        api_url: api_url.clone(),
        name: repo.name.to_string(),
        sealing_name: repo.sealing_name().to_owned(),
        checks: Vec::from_iter(reports_checks(state, id, forge).then_some(check)),
        repository: name_at_forge(repo, forge),
        commit: commit.to_owned(),
        refs: if names_refs { built_refs(state, id, commit) } else { BTreeSet::new() },
        content,
        token: token.clone(),
    })
}

fn content_of(state: &ClusterState, repo: RepoId, status: CommitStatus) -> Option<StatusContent> {
    let CommitStatus { name: context, result, number, is_gone, .. } = status;
    let deciding = Subject::new(status.run, status.job);
    let page = if is_gone { repo_page(state, repo)? } else { deciding.page() };
    let (shown, description) = match describe(state, deciding, result) {
        Some((shown, words)) if status.run != status.newest => (shown, format!("run #{number}: {words}")),
        Some(described) => described,
        None => (forge_state(result), describe_result(number, result, is_gone)),
    };
    Some(StatusContent { state: shown, context, description, page })
}

fn repo_page(state: &ClusterState, repo: RepoId) -> Option<String> {
    Some(format!("repos/{}", state.repos.get(&repo)?.name))
}

/// Returns the short names of the repository's refs for which the commit is built. Each shows the result of all.
fn built_refs(state: &ClusterState, repo: RepoId, commit: &str) -> BTreeSet<String> {
    let of_runs = state.runs_reporting_on(Some(repo), commit).map(|(_, run)| &*run.event);
    let pending = state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id));
    let own =
        pending.filter(|one| one.repo == repo && one.event.commit == commit && state.is_check_of_commit(one));
    let mut all = BTreeSet::from_iter(of_runs.chain(own.map(|one| &*one.event)).filter_map(ref_of_event));
    all.extend(state.recorded_refs(repo, commit).into_iter().filter_map(short_ref));
    all.into_iter().take(MAX_REFS).collect()
}

fn short_ref(git_ref: &str) -> Option<String> {
    ["refs/heads/", "refs/tags/"].iter().find_map(|prefix| git_ref.strip_prefix(prefix)).map(str::to_owned)
}

fn ref_of_event(event: &Event) -> Option<String> {
    let of_request = || {
        let is_own = event.kind.builds_pull_request() && !event.has_foreign_head();
        is_own.then(|| contexts::text_at(&contexts::payload(event), &["pull_request", "head", "ref"]))
    };
    short_ref(&event.git_ref).or_else(of_request).filter(|name| !name.is_empty())
}

fn forge_state(result: StatusResult) -> State {
    match result {
        StatusResult::Skipped | StatusResult::Succeeded => State::Success,
        StatusResult::Unserved => State::PartialSuccess,
        StatusResult::Unfinished => State::Pending,
        StatusResult::Blocked | StatusResult::Failed => State::Failure,
        StatusResult::Cancelled => State::Cancelled,
        StatusResult::Lost => State::Error,
    }
}

/// `deciding` is a work that has the verdict's result.
fn describe_verdict(state: &ClusterState, verdict: &CommitVerdict, deciding: Option<&WorkResult>) -> String {
    if let Some(work) = deciding.filter(|work| work.result > StatusResult::Succeeded) {
        let is_own = work.carried_from.is_none();
        let words = match work.run {
            None => "its result is forgotten".to_owned(),
            Some(run) if work.result == StatusResult::Unfinished && state.needs_approval(run.id) => {
                format!("waiting for approval in run #{}", run.number)
            }
            Some(run) => describe_result(run.number, work.result, run.is_gone && is_own),
        };
        let is_invalid = |id: RunId| state.runs.get(&id).is_some_and(|run| run.error.is_some());
        return match &work.carried_from {
            Some(commit) if work.run.is_none_or(|run| run.is_gone || is_invalid(run.id)) => {
                format!("{} at {commit:.7}: {words}; push a change to its paths", work.name)
            }
            Some(commit) if work.result.is_red() => {
                format!("{} at {commit:.7}: {words}; rerun it, or push a change to its paths", work.name)
            }
            Some(commit) => format!("{} at {commit:.7}: {words}", work.name),
            None => format!("{}: {words}", work.name),
        };
    }
    if let Some(gap) = verdict.gaps.iter().find(|gap| gap.result() == verdict.result) {
        // Reopening does not bring a missing push, but a new commit brings both events.
        let push = VerdictGap::Awaited(EventKind::Push);
        let needs_push = matches!(gap, VerdictGap::Awaited(EventKind::PullRequest) | VerdictGap::NewBase)
            && verdict.gaps.contains(&push);
        return if needs_push { push.to_string() } else { gap.to_string() };
    }
    let checks = verdict.works.iter().filter(|work| work.event.checks_commit());
    let (skipped, passed): (Vec<&WorkResult>, Vec<&WorkResult>) =
        checks.partition(|work| work.skipped.is_some() || work.result == StatusResult::Skipped);
    match skipped.len() {
        0 if passed.is_empty() => "no workflow runs for this commit".to_owned(),
        0 => format!("{} passed", count(passed.len(), "workflow")),
        skipped => format!("{} passed, {skipped} skipped", count(passed.len(), "workflow")),
    }
}

/// Describes a result without its run's record.
fn describe_result(number: u64, result: StatusResult, is_gone: bool) -> String {
    let how = match result {
        StatusResult::Skipped => "skipped",
        StatusResult::Succeeded => "succeeded",
        StatusResult::Unserved => "incomplete: skipped jobs for missing labels",
        StatusResult::Unfinished => "waiting or running",
        StatusResult::Blocked | StatusResult::Failed => "failed",
        StatusResult::Cancelled => "cancelled",
        StatusResult::Lost => "lost with its node",
    };
    let advice = if is_gone && result.is_red() {
        ", which was removed; push a new commit to run it again"
    } else {
        ""
    };
    format!("{how} in run #{number}{advice}")
}

/// Returns the state for the forge, and says in words how the subject has come to this result.
fn describe(state: &ClusterState, subject: Subject, result: StatusResult) -> Option<(State, String)> {
    let (id, words) = match subject {
        Subject::Run(id) => (id, describe_run(state, id, state.runs.get(&id)?)),
        Subject::Job(id) => (id.run, describe_job(state, id, state.jobs.get(&id)?)),
    };
    let description = match result {
        StatusResult::Unserved => {
            format!("incomplete: skipped {} for missing labels", count(state.count_unserved_jobs(id), "job"))
        }
        StatusResult::Unfinished if subject == Subject::Run(id) && has_started(state, id) => {
            return Some((State::Running, words));
        }
        StatusResult::Blocked => "did not run, because a job that it needs has not succeeded".to_owned(),
        _ => words,
    };
    Some((forge_state(result), description))
}

/// Whether the repository was enabled through an App, which reports checks instead of statuses.
fn reports_checks(state: &ClusterState, repo: RepoId, forge: Forge) -> bool {
    forge.connects_as_app() && state.repo_status(repo).link.is_some()
}

/// Whether the run's forge shows waiting and running apart. Checks always do.
pub(super) fn reports_running_state(state: &ClusterState, run: RunId) -> bool {
    let Some(id) = state.runs.get(&run).and_then(|run| run.repo) else { return false };
    let status = state.repos.get(&id).and_then(|repo| repo.access.status.as_ref());
    let forge = status.and_then(|status| Forge::from_name(&status.forge));
    forge.is_some_and(|forge| forge.has_running_status() || reports_checks(state, id, forge))
}

/// Returns the annotations of each job's last attempt that name a file. GitHub accepts no others.
fn annotations(state: &ClusterState, id: RunId) -> Vec<Annotation> {
    let attempts = state.jobs_of(id).filter_map(|(id, job)| state.attempts.get(&job.attempt_id(id)));
    let all = attempts.flat_map(|attempt| attempt.annotations.iter());
    all.filter(|annotation| !annotation.file.is_empty()).take(MAX_CHECK_ANNOTATIONS).cloned().collect()
}

/// Whether any job of the run has started.
pub(super) fn has_started(state: &ClusterState, id: RunId) -> bool {
    state.jobs_of(id).any(|(_, job)| job.started_at.0 > 0)
}

fn describe_job(state: &ClusterState, id: JobId, job: &Job) -> String {
    let Some(outcome) = job.outcome() else { return "waiting or running".to_owned() };
    let how = outcome.as_str().replace('_', " ");
    let description = match state.reasons.get(&id) {
        Some(why) => format!("{how}: {why}"),
        None if job.started_at.0 == 0 => how,
        None => format!("{how} after {}", duration::format(job.finished_at.millis_since(job.started_at))),
    };
    let test = state.failed_test(job.attempt_id(id)).filter(|_| outcome == Outcome::Failed);
    let was_retried = outcome == Outcome::Succeeded && state.flaky_attempt(id, job).is_some();
    with_flaky_retry(with_test(description, test), was_retried)
}

fn with_flaky_retry(description: String, was_retried: bool) -> String {
    if was_retried { format!("{description}, with a retry for flaky tests") } else { description }
}

fn with_test(description: String, test: Option<&str>) -> String {
    test.map(|test| format!("{description}; first failed test: {test}")).unwrap_or(description)
}

fn describe_run(state: &ClusterState, id: RunId, run: &Run) -> String {
    if state.failing_runs.contains(&id) {
        let failed = job_names(&Vec::from_iter(state.lasting_failures(id).map(|(_, job)| job)));
        return with_test(format!("failed while other jobs go on: {failed}"), state.first_failed_test(id));
    }
    let Some(outcome) = run.outcome else {
        let reviewed = |(job, review): (&JobId, &Review)| job.run == id && review.is_open();
        return match has_started(state, id) {
            _ if state.unapproved.contains(&id) || state.reviews.iter().any(reviewed) => {
                "waiting for approval"
            }
            true => "running",
            false => "waiting",
        }
        .to_owned();
    };
    if let Some(error) = &run.error {
        return error.to_string();
    }
    let took = duration::format(run.finished_at.millis_since(run.created_at));
    let jobs = || job_names_with_outcome(state, id, outcome);
    match outcome {
        Outcome::Succeeded => with_flaky_retry(format!("succeeded in {took}"), state.has_flaky_retry(id)),
        Outcome::Skipped => "nothing to do".to_owned(),
        Outcome::Cancelled => format!("cancelled after {took}"),
        Outcome::Failed => with_test(format!("failed in {took}: {}", jobs()), state.first_failed_test(id)),
        Outcome::TimedOut => format!("timed out: {}", jobs()),
        Outcome::Lost => format!("lost with its node: {}", jobs()),
    }
}

fn job_names_with_outcome(state: &ClusterState, id: RunId, outcome: Outcome) -> String {
    let all: Vec<&Job> = state
        .lasting_failures(id)
        .map(|(_, job)| job)
        .filter(|job| job.state == JobState::Finished(outcome))
        .collect();
    job_names(&all)
}

/// Lists the names of the first three jobs, followed by the number of further jobs.
fn job_names(all: &[&Job]) -> String {
    let names: Vec<&str> =
        all.iter().take(3).map(|job| if job.name.is_empty() { &*job.key } else { &*job.name }).collect();
    match all.len().saturating_sub(names.len()) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}
