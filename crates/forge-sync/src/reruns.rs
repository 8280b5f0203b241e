//! Finds what to run again when somebody presses the button of a check on GitHub.

use std::collections::HashSet;

use clock::now;
use cluster_state::{ClusterState, RerunScope};
use domain::{JobId, RepoId, RerunOptions, RunId};
use forge_api::github::{RerunRequest, RerunTarget};
use state_machine::{Command, StartRerun};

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
) -> Result<Vec<Command>, NoRerun> {
    let RerunRequest { target, sender } = request;
    let command = |of, key, scope| {
        let id = RunId::from_parts(now(), rand::random());
        let options = RerunOptions::default();
        StartRerun { id, of, scope, options, sender: sender.clone(), is_from_forge: true, key }
            .for_release(state.release)
    };
    match target {
        RerunTarget::Check { external_id } => {
            let job = external_id.parse::<JobId>().ok();
            let run = job.map(|job| job.run).or_else(|| external_id.parse().ok());
            let run = run.filter(|run| state.repo_of(*run) == Some(repo)).ok_or(NoRerun::Forgotten)?;
            let (of, job) = cause_of_status(state, run, job.map(|job| job.index));
            Ok(vec![command(of, key.to_owned(), job.map(RerunScope::Job))])
        }
        RerunTarget::AllChecks { commit, .. } => {
            let key_for = |run| if key.is_empty() { String::new() } else { format!("{key} {run}") };
            let runs = runs_to_repeat(state, repo, &commit);
            let commands = Vec::from_iter(runs.into_iter().map(|run| command(run, key_for(run), None)));
            if commands.is_empty() { Err(NoRerun::NothingFinished) } else { Ok(commands) }
        }
    }
}

/// Returns the run and the job whose failure the check of this run or job shows. That may be another run of its commit.
fn cause_of_status(state: &ClusterState, run: RunId, job: Option<u16>) -> (RunId, Option<u16>) {
    let status =
        state.commit_status(run, job).filter(|status| status.newest == run && !status.result.passes());
    let cause = status.map_or(run, |status| status.run);
    let Some(index) = job else { return (cause, None) };
    state.same_job_in(cause, JobId { run, index }).map_or((run, job), |id| (cause, Some(id.index)))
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
