//! Builds the commit status of a run, a job or a whole commit from the current replicated state. Pure.
//!
//! A forge shows one status for each name. If a commit has several runs of one workflow, they share the name.
//! The state then says which of them *decides* the result, and which is the newest.
//!
//! The *combined* status shows a commit's *verdict*: the overall result of its workflows. A GitHub App
//! reports *checks* instead of statuses. Unlike a status, a check belongs to one run or job, its *subject*.

use std::collections::BTreeSet;

use cluster_state::{COMBINED_STATUS, ClusterState, CommitStatus, VerdictGap};
use domain::{Annotation, Event, EventKind, Repo, RepoId, RunId, Sealed, StatusApi, StatusKey, StatusResult};
use forge::Forge;
use forge::status::State;
use job_context::contexts::urls::name_at_forge;
use workflow::contexts;

use super::descriptions::{describe_result, describe_subject, describe_verdict, has_started};
use super::quotes;
use super::subject::Subject;

/// Limits a check to five requests, because GitHub takes 50 annotations in each.
const MAX_CHECK_ANNOTATIONS: usize = 250;
/// Limits the requests for one status, because each ref needs one.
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
    /// The repository's name in this cluster.
    pub(super) name: String,
    /// The name that is needed to decrypt the token.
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
}

/// What a commit status shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct StatusContent {
    pub(super) state: State,
    /// The name of the status.
    pub(super) context: String,
    pub(super) description: String,
    /// The path of the page that explains the state.
    pub(super) page: String,
    /// The run or job whose log a check may quote.
    pub(super) deciding: Option<Subject>,
}

/// What a check on GitHub shows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    /// None for the combined check.
    pub(super) subject: Option<Subject>,
    pub(super) state: State,
    pub(super) description: String,
    /// Markdown that begins with the description.
    pub(super) summary: String,
    pub(super) annotations: Vec<Annotation>,
    /// Set after a run or a log was removed, which an older check may quote.
    pub(super) clears_older: bool,
}

/// Returns the forge that gets a repository's statuses, if it reports any.
pub(super) fn destination(state: &ClusterState, id: RepoId) -> Option<(Forge, &Repo, &StatusApi)> {
    let repo = state.repos.get(&id)?;
    let api = repo.access.status.as_ref()?;
    Some((Forge::from_name(&api.forge)?, repo, api))
}

/// Builds the status with the name of a run, or of its job with the index `job`.
pub(super) fn build(state: &ClusterState, id: RunId, job: Option<u16>) -> Option<Message> {
    let (repo, commit) = state.reported_commit(id)?;
    let run = state.runs.get(&id)?;
    let status = state.commit_status(id, job)?;

    // Each run has checks of its own. Of several checks with one name, GitHub goes by the newest. So the
    // newest run's check must show the result that all runs with this name have together.
    let own = Subject::new(id, job);
    let newest = if status.newest == id { own } else { Subject::new(status.newest, status.newest_job) };
    let content = status_content(state, repo, status)?;
    let mut message = add_destination(state, repo, commit, content, Some(newest))?;

    // An older run also updates its own check, with its own result.
    if !message.checks.is_empty() && newest != own {
        let result = state.own_status(id, job)?.result;
        let description = describe_subject(state, own, result)?;
        let own_state = subject_state(state, own, result);
        let own_check = Check {
            subject: Some(own),
            state: own_state,
            summary: summarize(state, &description, own_state, Some(own)),
            description,
            clears_older: false,
            annotations: Vec::new(),
        };
        message.checks.insert(0, own_check);
    }

    // Only the check of a finished run has annotations. If its jobs had them too, GitHub would show them
    // twice.
    let is_finished_run = job.is_none() && run.outcome.is_some();
    if is_finished_run && let Some(own_check) = message.checks.first_mut() {
        own_check.annotations = annotations(state, id);
    }

    // `refs` was cut off at `MAX_REFS`, which may have dropped the run's own ref.
    if !message.refs.is_empty() {
        message.refs.extend(ref_of_event(&run.event));
    }

    Some(message)
}

/// Builds a status whose run has been removed, from the results that the commit has kept.
pub(super) fn build_for_removed_run(state: &ClusterState, key: &StatusKey) -> Option<Message> {
    let (repo, commit, _) = key;
    let status = state.queued_status(key)?;

    let newest = Subject::new(status.newest, status.newest_job);
    let content = status_content(state, *repo, status)?;
    let mut message = add_destination(state, *repo, commit, content, Some(newest))?;

    // A status under a workflow's path is never a check.
    if state.commit_outbox.get(key)?.of_path.is_some() {
        message.checks.clear();
    }
    message.checks.iter_mut().for_each(|check| check.clears_older = true);
    Some(message)
}

/// Builds the status that shows the verdict of a whole commit.
pub(super) fn build_combined(state: &ClusterState, repo: RepoId, commit: &str) -> Option<Message> {
    let verdict = state.verdict(repo, commit);
    let deciding =
        verdict.works.iter().find(|work| work.event.checks_commit() && work.result == verdict.result);
    let page = match deciding.and_then(|work| work.run) {
        Some(run) if !run.is_gone => Subject::Run(run.id).page(),
        _ => repo_page(state, repo)?,
    };

    let (forge, settings, _) = destination(state, repo)?;
    let is_polled = *settings.poll_seconds > 0;
    let awaits_pull_request =
        deciding.is_none() && verdict.gaps == [VerdictGap::Awaited(EventKind::PullRequest)];
    let description = match verdict.result {
        StatusResult::Unfinished if forge == Forge::GitLab => PENDING_ON_GITLAB.to_owned(),
        StatusResult::Unfinished if awaits_pull_request && is_polled => PENDING_IF_POLLED.to_owned(),
        _ => describe_verdict(state, &verdict, deciding),
    };

    let content = StatusContent {
        state: forge_state(verdict.result),
        context: COMBINED_STATUS.to_owned(),
        description,
        page,
        // The checks of the run and its jobs have the excerpts.
        deciding: None,
    };
    let mut message = add_destination(state, repo, commit, content, None)?;

    let has_deletion = verdict.works.iter().filter_map(|work| work.run).any(|run| {
        run.is_gone || state.attempts_of_run(run.id).any(|attempt| state.deleted_logs.contains(&attempt))
    });
    message.checks.iter_mut().for_each(|check| check.clears_older = has_deletion);
    Some(message)
}

/// Makes a message of a status. If the repository reports checks, the message updates the check of `subject`.
fn add_destination(
    state: &ClusterState,
    id: RepoId,
    commit: &str,
    content: StatusContent,
    subject: Option<Subject>,
) -> Option<Message> {
    let (forge, repo, StatusApi { api_url, token, .. }) = destination(state, id)?;

    let refs = if forge == Forge::GitLab { built_refs(state, id, commit) } else { BTreeSet::new() };

    let mut checks = Vec::new();
    if reports_checks(state, id, forge) {
        let description = content.description.clone();
        let summary = summarize(state, &description, content.state, content.deciding);
        checks.push(Check {
            subject,
            state: content.state,
            description,
            summary,
            clears_older: false,
            annotations: Vec::new(),
        });
    }

    Some(Message {
        forge,
        api_url: api_url.clone(),
        name: repo.name.to_string(),
        sealing_name: repo.sealing_name().to_owned(),
        repository: name_at_forge(repo, forge),
        commit: commit.to_owned(),
        refs,
        content,
        token: token.clone(),
        checks,
    })
}

/// A description may hold names and lines from a workflow or a log, so a summary shows it as code.
fn summarize(state: &ClusterState, description: &str, shown: State, subject: Option<Subject>) -> String {
    let failed = subject.filter(|_| shown == State::Failure);
    quotes::code_block(description)
        + &failed.map(|subject| quotes::excerpts(state, subject)).unwrap_or_default()
}

fn status_content(state: &ClusterState, repo: RepoId, status: CommitStatus) -> Option<StatusContent> {
    let CommitStatus { name: context, result, number, is_gone, .. } = status;
    let deciding = Subject::new(status.run, status.job);
    let page = if is_gone { repo_page(state, repo)? } else { deciding.page() };

    let Some(words) = describe_subject(state, deciding, result) else {
        let description = describe_result(number, result, is_gone);
        return Some(StatusContent {
            state: forge_state(result),
            context,
            description,
            page,
            deciding: None,
        });
    };

    // Readers expect the result of the newest run. If an older run decides, name it.
    let description = if status.run == status.newest { words } else { format!("run #{number}: {words}") };
    Some(StatusContent {
        state: subject_state(state, deciding, result),
        context,
        description,
        page,
        deciding: Some(deciding),
    })
}

fn repo_page(state: &ClusterState, repo: RepoId) -> Option<String> {
    Some(format!("repos/{}", state.repos.get(&repo)?.name))
}

/// Returns the short names of the repository's refs for which the commit was, is or will be built.
fn built_refs(state: &ClusterState, repo: RepoId, commit: &str) -> BTreeSet<String> {
    let mut refs = BTreeSet::new();
    for (_, run) in state.runs_reporting_on(Some(repo), commit) {
        refs.extend(ref_of_event(&run.event));
    }
    for delivery in state.pending_deliveries.iter().filter_map(|(id, ())| state.deliveries.get(id)) {
        if delivery.repo == repo && delivery.event.commit == commit && state.is_check_of_commit(delivery) {
            refs.extend(ref_of_event(&delivery.event));
        }
    }
    refs.extend(state.recorded_refs(repo, commit).into_iter().filter_map(short_ref));

    refs.into_iter().take(MAX_REFS).collect()
}

fn short_ref(git_ref: &str) -> Option<String> {
    ["refs/heads/", "refs/tags/"].iter().find_map(|prefix| git_ref.strip_prefix(prefix)).map(str::to_owned)
}

/// Returns the branch or tag that an event builds. A pull request builds its head branch. None if the head
/// branch is in a fork.
fn ref_of_event(event: &Event) -> Option<String> {
    let name = match short_ref(&event.git_ref) {
        Some(name) => name,
        None if event.kind.builds_pull_request() && !event.has_foreign_head() => {
            contexts::text_at(&contexts::payload(event), &["pull_request", "head", "ref"])
        }
        None => return None,
    };
    (!name.is_empty()).then_some(name)
}

/// Like [`forge_state`], but tells a run that has started from one that waits.
fn subject_state(state: &ClusterState, subject: Subject, result: StatusResult) -> State {
    match subject {
        Subject::Run(id) if result == StatusResult::Unfinished && has_started(state, id) => State::Running,
        _ => forge_state(result),
    }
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

/// Whether the repository was enabled through an App, which reports checks instead of statuses.
fn reports_checks(state: &ClusterState, repo: RepoId, forge: Forge) -> bool {
    forge.connects_as_app() && state.repo_status(repo).link.is_some()
}

/// Whether the run's forge shows waiting and running apart. Checks always do.
pub(super) fn reports_running_state(state: &ClusterState, run: RunId) -> bool {
    let Some(id) = state.runs.get(&run).and_then(|run| run.repo) else { return false };
    let Some((forge, ..)) = destination(state, id) else { return false };
    forge.has_running_status() || reports_checks(state, id, forge)
}

/// Returns the annotations of each job's last attempt that name a file. GitHub accepts no others.
fn annotations(state: &ClusterState, id: RunId) -> Vec<Annotation> {
    let attempts = state.jobs_of(id).filter_map(|(job_id, job)| state.attempts.get(&job.attempt_id(job_id)));
    let all = attempts.flat_map(|attempt| attempt.annotations.iter().map(move |one| (attempt, one)));
    let sent = all.filter(|(_, one)| !one.file.is_empty()).take(MAX_CHECK_ANNOTATIONS);
    sent.map(|(attempt, one)| quotes::annotation(state, id, attempt, one)).collect()
}
