//! Builds the one comment that tells a pull request why its runs have failed. Pure.

use std::collections::BTreeSet;
use std::fmt::Write as _;

use cluster_state::ClusterState;
use cluster_state::options::FAILURE_COMMENT;
use domain::RepoId;
use forge_api::FailureComment;

use super::descriptions::{describe_result, describe_subject};
use super::quotes::{code_block, code_span, excerpts};
use super::subject::Subject;

/// GitHub takes 65,536 characters. The excerpts of one run have at most 45,000 bytes.
const MAX_BYTES: usize = 60_000;

/// Returns a comment for each pull request with this head, if the repository asks for comments.
pub(super) fn build(state: &ClusterState, repo: RepoId, commit: &str, base_url: &str) -> Vec<FailureComment> {
    if !state.repos.get(&repo).is_some_and(|repo| FAILURE_COMMENT.get(repo)) {
        return Vec::new();
    }
    let verdict = state.verdict(repo, commit);
    let checks = Vec::from_iter(verdict.works.iter().filter(|work| work.event.checks_commit()));
    let failed = Vec::from_iter(checks.iter().filter(|work| work.result.is_red()));

    let mut text = match failed.len() {
        0 if verdict.result.passes() => format!("All workflows have passed at {commit}."),
        0 => format!("No workflow has failed so far at {commit}."),
        count => format!("**{} did not pass at {commit}.**", common::text::count(count, "workflow")),
    };
    for work in &failed {
        let Some(run) = work.run else { continue };
        let subject = Subject::Run(run.id);
        let words = describe_subject(state, subject, work.result)
            .unwrap_or_else(|| describe_result(run.number, work.result, run.is_gone));
        let link = format!("[run #{}]({base_url}/{})", run.number, subject.page());
        let mut section = format!("\n\n### {}, {link}\n\n{}", code_span(&work.name), code_block(&words));

        let quoted = excerpts(state, subject);
        if text.len() + section.len() + quoted.len() <= MAX_BYTES {
            section += &quoted;
        }
        if text.len() + section.len() > MAX_BYTES {
            _ = write!(text, "\n\nThe commit's statuses name the others.");
            break;
        }
        text += &section;
    }

    let numbers =
        BTreeSet::from_iter(checks.iter().filter_map(|work| domain::pull_request_in_ref(&work.git_ref)));
    let comment = |pull_request| FailureComment {
        pull_request,
        commit: commit.to_owned(),
        text: text.clone(),
        // A cancelled run is no news.
        is_news: failed.iter().any(|work| work.result != domain::StatusResult::Cancelled),
    };
    numbers.into_iter().map(comment).collect()
}
