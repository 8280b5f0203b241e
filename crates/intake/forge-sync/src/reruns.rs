//! Finds what to run again when somebody presses the button of a check on GitHub.

use std::collections::HashSet;

use clock::now;
use cluster_state::{ClusterState, RerunScope};
use common::text::is_commit_id;
use domain::{JobId, RepoId, RerunOptions, RunId};
use forge_api::github::{RerunRequest, RerunTarget};
use state_machine::StartRerun;

#[derive(Debug, thiserror::Error)]
pub enum NoRerun {
    #[error("the check's run is no longer kept")]
    Forgotten,
    #[error("the commit has no finished run that can be run again")]
    NothingFinished,
}

/// `key` is that of the webhook, so that the commands can be repeated.
pub fn rerun_commands(
    state: &ClusterState,
    repo: RepoId,
    request: RerunRequest,
    key: &str,
) -> Result<Vec<StartRerun>, NoRerun> {
    let RerunRequest { target, sender } = request;
    let command = |of, key, scope| {
        let id = RunId::from_parts(now(), rand::random());
        let options = RerunOptions::default();
        StartRerun { id, of, scope, options, sender: sender.clone(), is_from_forge: true, key }
    };
    let repeat_all = |runs: Vec<RunId>| {
        let key_for = |run| if key.is_empty() { String::new() } else { format!("{key} {run}") };
        let commands = Vec::from_iter(runs.into_iter().map(|run| command(run, key_for(run), None)));
        if commands.is_empty() { Err(NoRerun::NothingFinished) } else { Ok(commands) }
    };
    match target {
        RerunTarget::Check { external_id } if is_commit_id(&external_id) => {
            repeat_all(causes_of_verdict(state, repo, &external_id))
        }
        RerunTarget::Check { external_id } => {
            let job = external_id.parse::<JobId>().ok();
            let run = job.map(|job| job.run).or_else(|| external_id.parse().ok());
            let run = run.filter(|run| state.repo_of(*run) == Some(repo)).ok_or(NoRerun::Forgotten)?;
            let (of, job) = cause_of_status(state, run, job.map(|job| job.index));
            Ok(vec![command(of, key.to_owned(), job.map(RerunScope::Job))])
        }
        RerunTarget::AllChecks { commit, .. } => repeat_all(runs_to_repeat(state, repo, &commit)),
    }
}

/// Returns the runs that keep the combined check red, or all its runs if it is not red. Leaves out those of earlier commits,
/// because they might deploy old code.
fn causes_of_verdict(state: &ClusterState, repo: RepoId, commit: &str) -> Vec<RunId> {
    let verdict = state.verdict(repo, commit);
    let own = verdict.works.iter().filter(|work| work.event.checks_commit() && work.carried_from.is_none());
    let runs = own
        .filter(|work| work.result.is_red() == verdict.result.is_red())
        .filter_map(|work| Some(work.run?.id));
    runs.filter(|id| state.runs.get(id).is_some_and(|run| run.outcome.is_some() && run.jobs > 0)).collect()
}

/// Returns the run and the job whose failure the check of this run or job shows. That may be another run of its commit.
fn cause_of_status(state: &ClusterState, run: RunId, job: Option<u16>) -> (RunId, Option<u16>) {
    let status =
        state.commit_status(run, job).filter(|status| status.newest == run && !status.result.passes());
    let cause =
        status.filter(|status| state.runs.contains(&status.run) && status.job.is_some() == job.is_some());
    cause.map_or((run, job), |status| (status.run, status.job))
}

/// Returns the commit's latest run of each workflow and event, unless it is unfinished or has no jobs. Cost: O(runs).
fn runs_to_repeat(state: &ClusterState, repo: RepoId, commit: &str) -> Vec<RunId> {
    let mut seen = HashSet::new();
    let runs = state.runs.iter().rev().filter(|(id, run)| {
        run.repo == Some(repo) && run.event.status_commit() == commit && state.purpose(**id).reports_result()
    });
    let latest = runs.filter(|(_, run)| seen.insert((&run.path, run.event.kind)));
    latest.filter(|(_, run)| run.outcome.is_some() && run.jobs > 0).map(|(id, _)| *id).collect()
}
