//! Finds out which workflows listen for the events that check a commit.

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
    /// Whether the event starts the workflow, unless a filter on paths prevents that.
    pub accepts_event: bool,
    /// Whether the workflow runs when a pull request is opened, or gets a new commit.
    pub tests_pull_requests: bool,
    /// Whether it runs for a pull request's new commits, but not when that is reopened.
    pub ignores_reopening: bool,
    /// Whether it listens for `pull_request_target` with the event's activity type.
    pub accepts_target_event: bool,
    /// Whether it listens for pushes to the branch of the event's pull request.
    pub tests_head_branch: bool,
    pub tests_merge_groups: bool,
}

/// Returns a function that describes a workflow, given its path.
pub fn listener_for_event(input: ExpansionInput<'_>) -> impl Fn(&str, &Workflow) -> Listener {
    let payload = contexts::payload(input.event);
    let action = contexts::text_at(&payload, &["action"]);
    let head_ref = format!("refs/heads/{}", contexts::text_at(&payload, &["pull_request", "head", "ref"]));
    move |path: &str, workflow: &Workflow| {
        let head_push = TriggerEvent { event: Push.as_str(), git_ref: &head_ref, ..TriggerEvent::default() };
        let any_paths = ExpansionInput { changed: &|_| None, ..input };
        let name = workflow.name.as_ref().map(|name| name.value.as_str()).filter(|name| !name.is_empty());
        let runs_for = |action: &str| {
            [PullRequest, PullRequestTarget].into_iter().any(|kind| listens(workflow, kind, action))
        };
        Listener {
            path: path.to_owned(),
            name: shorten(name.unwrap_or(path), MAX_NAME_CHARS),
            accepts_event: workflow::skip_reason(path, workflow, &any_paths).is_none(),
            tests_pull_requests: runs_for("opened") || runs_for("synchronize"),
            ignores_reopening: runs_for("synchronize") && !runs_for("reopened"),
            accepts_target_event: listens(workflow, PullRequestTarget, &action),
            tests_head_branch: workflow
                .on
                .iter()
                .any(|trigger| matches_trigger(trigger, &head_push).unwrap_or(true)),
            tests_merge_groups: listens(workflow, MergeGroup, "checks_requested"),
        }
    }
}

fn listens(workflow: &Workflow, kind: EventKind, action: &str) -> bool {
    let event = TriggerEvent { event: kind.as_str(), action, ..TriggerEvent::default() };
    workflow
        .on
        .iter()
        .any(|trigger| trigger.event.value == event.event && matches_activity_type(trigger, &event))
}
