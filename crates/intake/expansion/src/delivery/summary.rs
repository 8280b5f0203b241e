//! Says which workflows an expansion has skipped, and which events its commit still needs (docs/adr/0084). Pure.

use cluster_state::ClusterState;
use domain::EventKind::{self, MergeGroup, PullRequest, PullRequestTarget, Push};
use domain::planted_bugs::{Rule, is_lifted};
use domain::{Coverage, Event, ExpansionSummary, NewRun, RepoId, SkipCause, SkippedWorkflow};
use workflow::contexts;

use crate::isolation::listeners::Listener;

/// GitHub's merge queue pushes its groups to such branches.
const MERGE_QUEUE_PREFIX: &str = "refs/heads/gh-readonly-queue/";

pub(super) fn summarize(
    state: &ClusterState,
    repo: RepoId,
    event: &Event,
    listeners: &[Listener],
    invalid: &[String],
    runs: &[NewRun],
    drops_workflows: bool,
) -> ExpansionSummary {
    let is_disabled = |listener: &Listener| state.is_workflow_disabled(repo, &listener.path);
    let without_run =
        listeners.iter().filter(|one| one.accepts_event && runs.iter().all(|run| run.path != one.path));
    let skipped = without_run.map(|one| {
        let cause = if is_disabled(one) { SkipCause::Disabled } else { SkipCause::Paths };
        SkippedWorkflow::new(&one.path, &one.name, cause)
    });
    // Path filters see later what has changed while their file was invalid. GitHub forgets that.
    let keeps_changes = event.kind == Push && event.git_ref.starts_with("refs/heads/");
    let unasked = runs
        .iter()
        .filter(|run| keeps_changes && invalid.contains(&run.path))
        .map(|run| SkippedWorkflow::new(&run.path, &run.name, SkipCause::Invalid));
    let enabled = Vec::from_iter(listeners.iter().filter(|one| !is_disabled(one)));
    let carries_types = !is_lifted(Rule::CarriedTypes);
    let ignoring = enabled
        .iter()
        .filter(|one| one.ignores_new_commit && carries_types)
        .map(|one| SkippedWorkflow::new(&one.path, &one.name, SkipCause::Types));
    let skipped = skipped.chain(unasked).chain(ignoring).collect();

    let payload = contexts::payload(event);
    let action = contexts::text_at(&payload, &["action"]);
    let head = contexts::text_at(&payload, &["pull_request", "head", "sha"]);
    let expansion = Expansion { state, repo, event, action: &action, head: &head, enabled, drops_workflows };
    ExpansionSummary { coverage: expansion.coverage(), awaited: expansion.awaited(), skipped }
}

struct Expansion<'a> {
    state: &'a ClusterState,
    repo: RepoId,
    event: &'a Event,
    action: &'a str,
    /// The commit of a pull request, as the payload names it.
    head: &'a str,
    enabled: Vec<&'a Listener>,
    /// Whether the base would run a workflow that the event's branch does not. Only a pull request can get that approved.
    drops_workflows: bool,
}

impl Expansion<'_> {
    fn coverage(&self) -> Coverage {
        let is_partial = match self.event.kind {
            _ if matches!(self.action, "opened" | "synchronize") => false,
            PullRequest if self.action == "reopened" => self.enabled.iter().any(|one| one.ignores_reopening),
            // Even a workflow that runs for a label often skips its tests then.
            PullRequest => self.tests_pull_requests(),
            // Without a listener for each of these, no complete event might ever follow.
            PullRequestTarget if self.action != "reopened" => ["opened", "synchronize", "reopened"]
                .into_iter()
                .all(|action| self.state.has_listener(self.repo, PullRequestTarget, action) == Some(true)),
            _ => false,
        };
        if is_partial { Coverage::Partial } else { Coverage::Complete }
    }

    fn awaited(&self) -> Vec<EventKind> {
        let event = self.event;
        match event.kind {
            MergeGroup => Vec::new(),
            Push if event.is_of_default_branch() || !event.git_ref.starts_with("refs/heads/") => Vec::new(),
            Push if event.git_ref.starts_with(MERGE_QUEUE_PREFIX) => {
                Vec::from_iter(self.enabled.iter().any(|one| one.tests_merge_groups).then_some(MergeGroup))
            }
            Push if self.is_protected_without_pull_request() => Vec::new(),
            PullRequest => {
                // A job's push starts no run, so only the workflows that this event leaves out are missing then.
                let is_missing =
                    |one: &&Listener| one.tests_head_branch && !(*event.is_by_job && one.accepts_event);
                let awaits_push = !event.has_foreign_head() && self.enabled.iter().any(is_missing);
                awaits_push
                    .then_some(Push)
                    .into_iter()
                    .chain(self.has_target_event().then_some(PullRequestTarget))
                    .collect()
            }
            // Its workflows are those of the default branch, so it cannot know those of the pull request.
            PullRequestTarget => vec![PullRequest],
            _ => Vec::from_iter((self.drops_workflows || self.tests_pull_requests()).then_some(PullRequest)),
        }
    }

    /// A release branch gets merges, and may never be proposed itself.
    fn is_protected_without_pull_request(&self) -> bool {
        let mut refs = self.state.branches_and_pull_requests(self.repo);
        self.event.verified.as_ref().is_some_and(|facts| facts.is_protected)
            && !refs.any(|(_, one)| *one.branch == *self.event.git_ref && one.head().is_some())
    }

    /// The default branch counts too, because the merge of a pull request brings its workflows.
    fn tests_pull_requests(&self) -> bool {
        let is_request = |event: &str| [PullRequest.as_str(), PullRequestTarget.as_str()].contains(&event);
        let on_default_branch = self.state.triggers.get(&self.repo).is_some_and(|triggers| {
            let mut events = triggers.events.iter().flat_map(|events| events.iter());
            let mut enabled = triggers
                .workflows
                .iter()
                .filter(|one| !self.state.is_workflow_disabled(self.repo, &one.path));
            events.any(|(kind, action)| {
                is_request(kind.as_str()) && matches!(action.as_str(), "" | "opened" | "synchronize")
            }) && enabled.any(|one| one.events.iter().any(|event| is_request(event)))
        });
        on_default_branch || self.enabled.iter().any(|one| one.tests_pull_requests)
    }

    /// Returns whether the same webhook has also brought a `pull_request_target` that reports on the commit.
    fn has_target_event(&self) -> bool {
        let is_heard = self.state.has_listener(self.repo, PullRequestTarget, self.action);
        // It reports on the head as the payload names it, which may be an abbreviation.
        self.head == self.event.commit
            && self.state.repos.get(&self.repo).is_some_and(|repo| repo.access.status.is_some())
            && is_heard.unwrap_or_else(|| self.enabled.iter().any(|one| one.accepts_target_event))
    }
}
