//! Completes `head_commit` in the answers about runs. The state has only a commit's id and title, and a mirror the rest.

use domain::RunId;
use git::Source;
use serde_json::{Value, json};

use super::services::NodeServices;

/// One fetch usually brings all commits. The limit is for lists with many that the forge no longer has.
const MAX_FETCHES: usize = 3;

/// Returns where to get a run's commit. None if this node cannot fetch from its repository.
pub(crate) fn commit_source(node: &NodeServices, run: RunId) -> Option<Source> {
    let state = node.replica.view();
    let repo = state.repo_of(run)?;
    let url = node.mirrors.clone_url(state.repos().get(&repo)?).ok()?;
    let event = &state.runs().get(&run)?.event;
    Some(Source { repo, url, git_ref: event.git_ref.clone(), commit: event.commit.clone() })
}

/// Takes any answer to a job of the run `reader`. A commit that cannot be fetched keeps only its id and title.
pub(crate) async fn describe_commits(
    node: &NodeServices,
    reader: RunId,
    answer: &mut Value,
) -> Result<(), git::Error> {
    let runs = match answer.get_mut("workflow_runs") {
        Some(Value::Array(runs)) => &mut runs[..],
        _ => std::slice::from_mut(answer),
    };
    let commits = Vec::from_iter(runs.iter_mut().filter_map(|run| run.get_mut("head_commit")));
    let ids =
        Vec::from_iter(commits.iter().map(|commit| commit["id"].as_str().unwrap_or_default().to_owned()));
    let Some(mut source) = commit_source(node, reader).filter(|_| !ids.is_empty()) else { return Ok(()) };
    node.mirrors.ensure_commit(&source).await?;
    let mut known = node.mirrors.describe_commits(source.repo, &ids).await?;
    let mut fetches = 0;
    for (commit, id) in commits.into_iter().zip(&ids) {
        if !known.contains_key(id) && fetches < MAX_FETCHES {
            fetches += 1;
            source.commit.clone_from(id);
            if node.mirrors.ensure_commit(&source).await.is_ok() {
                known = node.mirrors.describe_commits(source.repo, &ids).await?;
            }
        }
        if let Some(facts) = known.get(id) {
            *commit = json!({
                "id": id,
                "tree_id": facts.tree,
                "message": facts.message,
                "timestamp": common::text::rfc3339(facts.committed_at_seconds.saturating_mul(1000)),
                "author": { "name": facts.author_name, "email": facts.author_email },
                "committer": { "name": facts.committer_name, "email": facts.committer_email },
            });
        }
    }
    Ok(())
}
