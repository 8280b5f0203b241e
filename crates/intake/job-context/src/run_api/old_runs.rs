//! Says which of the runs that have left memory a request of a job is about.

use cluster_state::ClusterState;
use domain::{EventKind, Outcome, RunId, RunKey};
use history::{Condition, RunFilter, RunQuery, RunSearch};

use super::{RunRequest, conclusion, split_path, workflow_id};

/// Lists cover this many old runs.
const MAX_LISTED: usize = 500;

/// Returns what [`super::answer`] needs besides the state. None if the state has it all.
#[must_use]
pub fn old_runs_needed(state: &ClusterState, reader: RunId, request: &RunRequest) -> Option<RunQuery> {
    let repo = state.repo_of(reader).filter(|_| !state.history.is_empty())?;
    let (_, rest) = split_path(repo, state.repos.get(&repo)?, &request.path)?;
    // Each page needs them all, because clients go by the first page's count and its link to the last.
    let search = RunSearch::in_repo(repo, MAX_LISTED);
    let search = match Vec::from_iter(rest.trim_end_matches('/').split('/'))[..] {
        ["runs"] => RunSearch { filter: filter(request, String::new()), ..search },
        ["workflows", key, "runs"] => {
            let mut listed =
                state.triggers.get(&repo).into_iter().flat_map(|triggers| triggers.workflows.iter());
            let by_id = listed.find(|workflow| key.parse() == Ok(workflow_id(&workflow.path)));
            let name = by_id.map_or_else(
                || percent_encoding::percent_decode_str(key).decode_utf8_lossy(),
                |one| one.path.as_str().into(),
            );
            RunSearch { filter: filter(request, name.to_lowercase()), ..search }
        }
        ["runs", key, ..] => {
            let key = RunKey::Number(key.parse().ok()?);
            return state.find_run(key).is_none().then_some(RunQuery::Run(key));
        }
        ["artifacts"] => {
            search.with(request.parameter("name").map_or(Condition::AnyArtifact, Condition::ArtifactNamed))
        }
        ["artifacts", key, ..] => {
            let id =
                key.parse().ok().filter(|id| state.artifacts.iter().all(|(_, entry)| entry.id != *id))?;
            RunSearch::in_repo(repo, 1).with(Condition::ArtifactWithId(id))
        }
        _ => return None,
    };
    Some(search.into())
}

fn filter(request: &RunRequest, workflow: String) -> RunFilter {
    let [actor, branch, event, status, commit] =
        ["actor", "branch", "event", "status", "head_sha"].map(|name| request.parameter(name));
    let outcomes =
        [Outcome::Succeeded, Outcome::Failed, Outcome::Cancelled, Outcome::Skipped, Outcome::TimedOut];
    let outcome = outcomes.into_iter().find(|outcome| status.as_deref() == Some(conclusion(*outcome)));
    let is_open =
        matches!(status.as_deref(), Some("queued" | "in_progress" | "waiting" | "pending" | "requested"));
    RunFilter {
        outcome: outcome.map(Outcome::as_str).or(is_open.then_some("open")),
        event: EventKind::ALL.iter().map(|kind| kind.as_str()).find(|name| event.as_deref() == Some(name)),
        branch: branch.unwrap_or_default(),
        commit: commit.unwrap_or_default(),
        senders: Vec::from_iter(actor.map(|actor| actor.to_lowercase())),
        workflow,
        ..RunFilter::default()
    }
}
