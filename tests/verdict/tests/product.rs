//! The product's answers that the model judges.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, RunGroup, StatusResult};
use domain::{AttemptId, Delivery, EventKind, LogIndex, Outcome, RunId};
use job_context::run_api::{self, RunAnswer, RunRequest};
use state_machine::{Command, JobStatusSent, NoticeSent};

use crate::model::{Colour, CommitId, MAIN, Repository, Workflow};
use crate::world::REPO;

type Archive = BTreeMap<LogIndex, RunGroup>;

pub struct Status {
    pub commit: CommitId,
    pub name: String,
    pub colour: Colour,
}

/// An entry of the outbox.
pub struct Notice {
    pub run: Option<RunId>,
    pub statuses: Vec<Status>,
    /// Takes the entry out.
    pub receipt: Command,
}

fn colour_of(result: StatusResult) -> Colour {
    match result {
        StatusResult::Unfinished => Colour::Pending,
        _ if result.passes() => Colour::Green,
        _ => Colour::Red,
    }
}

fn with_old_runs(state: &ClusterState, archive: &Archive) -> ClusterState {
    let mut state = state.clone();
    for group in archive.values() {
        state.show_group(group.clone());
    }
    state
}

pub fn notices(state: &ClusterState, archive: &Archive) -> Vec<Notice> {
    let whole = std::cell::LazyCell::new(|| with_old_runs(state, archive));
    let notice = |run: RunId, job, receipt| {
        let commit = CommitId::from_hash(state.runs.get(&run).unwrap().event.status_commit());
        let status = commit.zip(whole.commit_status(run, job));
        let status = status.map(|(commit, status)| Status {
            commit,
            name: status.name,
            colour: colour_of(status.result),
        });
        Notice { run: Some(run), statuses: Vec::from_iter(status), receipt }
    };
    let of_runs =
        state.outbox.iter().map(|(&run, one)| notice(run, None, NoticeSent { run, fence: one.fence }.into()));
    let of_jobs = state
        .job_outbox
        .iter()
        .map(|(&job, &fence)| notice(job.run, Some(job.index), JobStatusSent { job, fence }.into()));
    of_runs.chain(of_jobs).collect()
}

/// Repeats what crates/web/src/feeds.rs derives from the runs.
pub fn badge(state: &ClusterState, archive: &Archive, workflow: Workflow) -> Colour {
    let path = workflow.path();
    let all = state.runs.iter().map(|(id, run)| (*id, run)).chain(archive.values().flat_map(RunGroup::runs));
    let own = all.filter(|(_, run)| {
        run.delivery.is_some() && *run.path == path && run.event.git_ref == MAIN && run.event.counts_for_ref()
    });
    let decided =
        own.filter(|(_, run)| !matches!(run.outcome, None | Some(Outcome::Cancelled | Outcome::Skipped)));
    match decided.max_by_key(|(id, run)| (run.delivery, *id)).and_then(|(_, run)| run.outcome) {
        None => Colour::Pending,
        Some(Outcome::Succeeded) => Colour::Green,
        Some(_) => Colour::Red,
    }
}

pub fn is_late(state: &ClusterState, delivery: &Delivery, git: &Repository) -> bool {
    let Some(commit) = CommitId::from_hash(&delivery.event.commit) else { return false };
    let newer = crate::out_of_order::possibly_newer_commits(state, delivery, &delivery.event.commit);
    newer.into_iter().filter_map(CommitId::from_hash).any(|later| git.contains(later, commit))
        && git.head(&delivery.event.git_ref) != Some(commit)
}

/// Returns the commit that the filters of a push compare with.
pub fn filter_base(_: &ClusterState, delivery: &Delivery) -> Option<CommitId> {
    CommitId::from_hash(&delivery.event.before)
}

/// Returns whom the runs of a push name as its sender.
pub fn pushers(state: &ClusterState, git_ref: &str, commit: CommitId) -> Vec<String> {
    let hash = commit.hash();
    let events =
        state.runs.iter().filter(|(id, _)| !state.purpose(**id).is_side_run()).map(|(_, run)| &run.event);
    let own = events
        .filter(|event| event.kind == EventKind::Push && event.git_ref == git_ref && event.commit == hash);
    own.map(|event| event.sender.clone()).collect()
}

pub fn run_number(state: &ClusterState, run: RunId) -> u64 {
    state.runs.get(&run).unwrap().workflow_run_number()
}

/// Returns the first page of runs that a job of `reader` gets from `GITHUB_API_URL`.
pub fn listed_runs(state: &ClusterState, reader: RunId) -> Vec<RunId> {
    let path = format!("/repos/{}/actions/runs", state.repos.get(&REPO).unwrap().name);
    let request = RunRequest { method: "GET".to_owned(), api_url: String::new(), path, query: String::new() };
    let RunAnswer::Json { body, .. } = run_api::answer(state, reader, &request, "") else {
        panic!("the run API has no list")
    };
    let list: serde_json::Value = serde_json::from_str(&body).unwrap();
    let pages = list["workflow_runs"].as_array().unwrap().iter().map(|run| run["html_url"].as_str().unwrap());
    pages.map(|page| page.strip_prefix("/runs/").unwrap().parse().unwrap()).collect()
}

pub fn verifies_as_main(state: &ClusterState, attempt: AttemptId) -> bool {
    state.runs.get(&attempt.job.run).unwrap().event.ref_and_commit().0 == MAIN
        && provenance::describe::doubt(state, attempt).is_none()
}
