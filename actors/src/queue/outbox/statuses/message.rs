//! Builds the commit status of a run or job from the current replicated state. Pure.

use std::collections::BTreeSet;

use cluster_state::{ClusterState, StatusResult};
use common::duration;
use common::text::count;
use domain::{
    Annotation, Event, Job, JobId, JobState, Outcome, Repo, RepoId, Review, Run, RunId, Sealed, StatusApi,
};
use forge::Forge;
use forge::status::State;
use job_context::contexts::urls::name_at_forge;
use workflow::contexts;

/// GitHub takes 50 annotations in each request.
const MAX_CHECK_ANNOTATIONS: usize = 250;
/// Limits the requests for one status.
const MAX_REFS: usize = 10;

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
    /// The page that explains the state.
    pub(super) link: Subject,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Check {
    pub(super) subject: Subject,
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

/// Returns the forge that gets a run's statuses. None if the run has no commit, or its repository reports none.
pub(super) fn destination(state: &ClusterState, id: RunId) -> Option<(Forge, &Repo, &StatusApi)> {
    let run = state.runs.get(&id).filter(|run| !run.event.status_commit().is_empty())?;
    let repo = state.repos.get(&run.repo?).filter(|_| state.purpose(id).reports_result())?;
    let api = repo.access.status.as_ref()?;
    Some((Forge::from_name(&api.forge)?, repo, api))
}

/// Builds the commit status that has the name of a run, or of its job with the index `job`. Another run may decide it.
pub(super) fn build(state: &ClusterState, id: RunId, job: Option<u16>) -> Option<Message> {
    let (forge, repo, StatusApi { api_url, token, .. }) = destination(state, id)?;
    let run = state.runs.get(&id)?;
    let status = state.commit_status(id, job)?;
    let subject_in = |run: RunId| {
        let same_job = job.and_then(|index| state.same_job_in(run, JobId { run: id, index }));
        same_job.map_or(Subject::Run(run), Subject::Job)
    };
    let deciding = subject_in(status.run);
    let (result, mut description) = describe(state, deciding, status.result)?;
    if status.run != status.newest {
        description = format!("run #{}: {description}", state.runs.get(&status.run)?.number);
    }
    let mut checks = Vec::new();
    if reports_checks(state, run.repo?, forge) {
        // A job's own check leaves the annotations to the run's, so that GitHub shows them once.
        let annotations =
            if job.is_none() && run.outcome.is_some() { annotations(state, id) } else { Vec::new() };
        let combined = |subject, annotations| Check {
            subject,
            state: result,
            description: description.clone(),
            annotations,
        };
        // Each run has checks of its own. GitHub goes by the newest of a name, so that one has the result of all.
        if status.newest == id {
            checks.push(combined(subject_in(id), annotations));
        } else {
            let (own, description) = describe(state, subject_in(id), state.own_status(id, job)?.result)?;
            checks.push(Check { subject: subject_in(id), state: own, description, annotations });
            checks.push(combined(subject_in(status.newest), Vec::new()));
        }
    }
    let of_path = state.path_status(id, job).and_then(|status| {
        let link = subject_in(status.run);
        let (state, description) = describe(state, link, status.result)?;
        Some(StatusContent { state, context: status.name, description, link })
    });
    let names_refs = forge == Forge::GitLab && state.has_default(repo, domain::NewDefault::StatusesOfRefs);
    Some(Message {
        of_path,
        forge,
        api_url: api_url.clone(),
        name: repo.name.to_string(),
        sealing_name: repo.sealing_name().to_owned(),
        checks,
        repository: name_at_forge(repo, forge),
        commit: run.event.status_commit().to_owned(),
        refs: if names_refs { built_refs(state, run) } else { BTreeSet::new() },
        content: StatusContent { state: result, context: status.name, description, link: deciding },
        token: token.clone(),
    })
}

/// Returns the short names of the repository's refs for which the commit was built. Each shows the result of all.
fn built_refs(state: &ClusterState, run: &Run) -> BTreeSet<String> {
    let name = |event: &Event| {
        let of_ref =
            ["refs/heads/", "refs/tags/"].iter().find_map(|prefix| event.git_ref.strip_prefix(prefix));
        let of_request = || {
            let is_own = event.kind.builds_pull_request() && !event.has_foreign_head();
            is_own.then(|| contexts::text_at(&contexts::payload(event), &["pull_request", "head", "ref"]))
        };
        of_ref.map(str::to_owned).or_else(of_request).filter(|name| !name.is_empty())
    };
    let of_others =
        BTreeSet::from_iter(state.runs_of_same_commit(run).filter_map(|(_, other)| name(&other.event)));
    of_others.into_iter().take(MAX_REFS).chain(name(&run.event)).collect()
}

/// Returns the state for the forge, and says in words how the subject has come to this result.
fn describe(state: &ClusterState, subject: Subject, result: StatusResult) -> Option<(State, String)> {
    let (id, words) = match subject {
        Subject::Run(id) => (id, describe_run(state, id, state.runs.get(&id)?)),
        Subject::Job(id) => (id.run, describe_job(state, id, state.jobs.get(&id)?)),
    };
    Some(match result {
        StatusResult::Skipped | StatusResult::Succeeded => (State::Success, words),
        StatusResult::Unserved => {
            let jobs = count(state.count_unserved_jobs(id), "job");
            (State::PartialSuccess, format!("incomplete: skipped {jobs} for missing labels"))
        }
        StatusResult::Unfinished if subject == Subject::Run(id) && has_started(state, id) => {
            (State::Running, words)
        }
        StatusResult::Unfinished => (State::Pending, words),
        StatusResult::Blocked => {
            (State::Failure, "did not run, because a job that it needs has not succeeded".to_owned())
        }
        StatusResult::Cancelled => (State::Cancelled, words),
        StatusResult::Lost => (State::Error, words),
        StatusResult::Failed => (State::Failure, words),
    })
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
    with_test(description, test)
}

fn with_test(description: String, test: Option<&str>) -> String {
    test.map(|test| format!("{description}; first failed test: {test}")).unwrap_or(description)
}

fn describe_run(state: &ClusterState, id: RunId, run: &Run) -> String {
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
        Outcome::Succeeded => format!("succeeded in {took}"),
        Outcome::Skipped => "nothing to do".to_owned(),
        Outcome::Cancelled => format!("cancelled after {took}"),
        Outcome::Failed => with_test(format!("failed in {took}: {}", jobs()), state.first_failed_test(id)),
        Outcome::TimedOut => format!("timed out: {}", jobs()),
        Outcome::Lost => format!("lost with its node: {}", jobs()),
    }
}

/// Lists the names of the first three jobs with this outcome, followed by the number of further jobs.
fn job_names_with_outcome(state: &ClusterState, id: RunId, outcome: Outcome) -> String {
    let all: Vec<&Job> = state
        .jobs_of(id)
        .map(|(_, job)| job)
        .filter(|job| job.state == JobState::Finished(outcome))
        .collect();
    let names: Vec<&str> =
        all.iter().take(3).map(|job| if job.name.is_empty() { &*job.key } else { &*job.name }).collect();
    match all.len().saturating_sub(names.len()) {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_short() {
        assert_eq!(
            [0, 59, 60, 3599, 3600, 90_061].map(|seconds| duration::format(seconds * 1000)),
            ["0ms", "59s", "1m00s", "59m59s", "1h00m", "1d01h"]
        );
    }
}
