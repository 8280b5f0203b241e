//! Finds the workflows that would test a branch by its base's files, and do not by its own.

use domain::{Event, EventKind};

use super::matching::{action_for_types, ref_for_filters};
use crate::contexts;
use crate::dialect::Dialect;
use crate::events::{TriggerEvent, matches_trigger};
use crate::model::Workflow;

/// What a valid workflow file does for a branch.
#[derive(Default)]
struct Check {
    tests_commit: bool,
    /// Such a result carries over to later commits.
    runs_at_opening: bool,
    job_ids: Vec<String>,
}

impl Check {
    fn covers(&self, old: &Self) -> bool {
        self.tests_commit || !old.tests_commit && (self.runs_at_opening || !old.runs_at_opening)
    }

    /// GitHub's required checks go by job, so they also survive the renaming of a file.
    fn succeeds(&self, old: &Self) -> bool {
        self.covers(old) && old.job_ids.iter().all(|id| self.job_ids.contains(id))
    }
}

/// The events by which a branch is tested.
struct BranchEvents<'a> {
    /// None for a fork, whose pushes never arrive.
    push: Option<TriggerEvent<'a>>,
    request: Option<TriggerEvent<'a>>,
}

impl BranchEvents<'_> {
    /// A missing or unreadable file checks nothing.
    fn check_of(&self, files: &[(String, Vec<u8>)], path: &str) -> Check {
        let file = files.iter().find(|(own, _)| own == path);
        let Some(workflow) = file.and_then(|(_, bytes)| Dialect::from_path(path).read(bytes).0) else {
            return Check::default();
        };

        let opening = self.request.map(|request| TriggerEvent { action: "opened", ..request });
        Check {
            tests_commit: self.request.iter().chain(&self.push).any(|event| starts(event, &workflow)),
            runs_at_opening: opening.is_some_and(|event| starts(&event, &workflow)),
            job_ids: workflow.jobs.iter().map(|job| job.id.value.clone()).collect(),
        }
    }
}

fn starts(event: &TriggerEvent<'_>, workflow: &Workflow) -> bool {
    workflow.on.iter().any(|trigger| matches_trigger(trigger, event).unwrap_or(false))
}

/// Returns the paths of the dropped workflows. `event` is a push or a pull request's, and `changed` is all that the
/// branch has changed, if that is known.
#[must_use]
pub fn dropped_workflows(
    base: &[(String, Vec<u8>)],
    own: &[(String, Vec<u8>)],
    event: &Event,
    changed: Option<&[String]>,
) -> Vec<String> {
    let payload = contexts::payload(event);
    let is_request = event.kind == EventKind::PullRequest;
    let head_ref = match is_request {
        true => format!("refs/heads/{}", contexts::text_at(&payload, &["pull_request", "head", "ref"])),
        false => event.git_ref.clone(),
    };
    let base_ref = ref_for_filters(event, &payload);
    let action = action_for_types(event, &payload);

    let push =
        TriggerEvent { event: EventKind::Push.as_str(), git_ref: &head_ref, changed, ..Default::default() };
    let request = TriggerEvent { event: event.kind.as_str(), action: &action, git_ref: &base_ref, ..push };
    let is_own_branch = !event.has_foreign_head();
    let events = BranchEvents { push: is_own_branch.then_some(push), request: is_request.then_some(request) };

    // A workflow that has run before has work of its own, so it is no other's successor.
    let mut successors = Vec::new();
    for (path, _) in own.iter().filter(|file| !base.contains(file)) {
        if Check::default().covers(&events.check_of(base, path)) {
            successors.push(events.check_of(own, path));
        }
    }

    let mut dropped = Vec::new();
    for (path, _) in base.iter().filter(|file| !own.contains(file)) {
        let old = events.check_of(base, path);
        if events.check_of(own, path).covers(&old) {
            continue;
        }
        match successors.iter().position(|new| new.succeeds(&old)) {
            Some(place) => _ = successors.swap_remove(place),
            None => dropped.push(path.clone()),
        }
    }
    dropped
}
