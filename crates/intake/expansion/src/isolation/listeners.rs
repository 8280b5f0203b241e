//! Describes which pushes, pull requests and merge groups each workflow listens for.
//!
//! Only the child process parses workflow files, so it returns these facts along with the runs. The node uses
//! them to sum up a delivery: which workflows did not run, and whether another event will still test the commit.

use common::text::shorten;
use domain::EventKind::{self, MergeGroup, PullRequest, PullRequestTarget, Push};
use serde::{Deserialize, Serialize};
use workflow::events::{TriggerEvent, matches_activity_type, matches_trigger};
use workflow::model::Workflow;
use workflow::{ExpansionInput, contexts};

const MAX_NAME_CHARS: usize = 255;

/// How a workflow's triggers relate to one event.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Listener {
    pub path: String,
    pub name: String,
    /// Whether the event starts the workflow, if filters on paths are ignored.
    pub accepts_event: bool,
    /// Whether the workflow runs when a pull request is opened, or gets a new commit.
    pub tests_pull_requests: bool,
    /// Whether it runs for a pull request's new commits, but not when a pull request is reopened.
    pub ignores_reopening: bool,
    /// Whether the event brings a new commit to a pull request, and the workflow listens only for its other types.
    pub ignores_new_commit: bool,
    /// Whether it listens for the event's kind and activity type.
    pub accepts_action: bool,
    /// Whether it listens for `pull_request_target` with the event's activity type.
    pub accepts_target_event: bool,
    /// Whether it listens for pushes to the branch of the event's pull request.
    pub tests_head_branch: bool,
    /// Whether it runs when a merge queue asks for checks.
    pub tests_merge_groups: bool,
}

/// Returns a function that takes a path and its workflow, and relates the workflow to the event.
pub fn listener_for_event(input: ExpansionInput<'_>) -> impl Fn(&str, &Workflow) -> Listener {
    let payload = contexts::payload(input.event);
    let action = contexts::text_at(&payload, &["action"]);
    let head_branch = contexts::text_at(&payload, &["pull_request", "head", "ref"]);
    let head_ref = format!("refs/heads/{head_branch}");

    move |path: &str, workflow: &Workflow| {
        let name = workflow.name.as_ref().map(|name| name.value.as_str()).filter(|name| !name.is_empty());
        // Every filter on paths matches if the changed paths are unknown.
        let ignoring_paths = ExpansionInput { changed: &|_| None, ..input };
        let runs_for = |action: &str| {
            listens(workflow, PullRequest, action) || listens(workflow, PullRequestTarget, action)
        };

        Listener {
            path: path.to_owned(),
            name: shorten(name.unwrap_or(path), MAX_NAME_CHARS),
            accepts_event: workflow::skip_reason(path, workflow, &ignoring_paths).is_none(),
            tests_pull_requests: runs_for("opened") || runs_for("synchronize"),
            ignores_reopening: runs_for("synchronize") && !runs_for("reopened"),
            ignores_new_commit: action == "synchronize"
                && workflow.on.iter().any(|trigger| trigger.event.value == input.event.kind.as_str())
                && !listens(workflow, input.event.kind, &action),
            accepts_action: listens(workflow, input.event.kind, &action),
            accepts_target_event: listens(workflow, PullRequestTarget, &action),
            tests_head_branch: listens_for_push(workflow, &head_ref),
            tests_merge_groups: listens(workflow, MergeGroup, "checks_requested"),
        }
    }
}

/// Returns whether the workflow has a trigger for this kind of event and this activity type, such as `opened`.
fn listens(workflow: &Workflow, kind: EventKind, action: &str) -> bool {
    let event = TriggerEvent { event: kind.as_str(), action, ..TriggerEvent::default() };
    workflow
        .on
        .iter()
        .any(|trigger| trigger.event.value == event.event && matches_activity_type(trigger, &event))
}

/// Returns whether the workflow listens for pushes to this ref. A filter with an invalid pattern counts as a match.
fn listens_for_push(workflow: &Workflow, git_ref: &str) -> bool {
    let push = TriggerEvent { event: Push.as_str(), git_ref, ..TriggerEvent::default() };
    workflow.on.iter().any(|trigger| matches_trigger(trigger, &push).unwrap_or(true))
}
