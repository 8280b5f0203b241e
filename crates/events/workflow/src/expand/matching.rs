//! Decides whether an event starts a workflow, by the triggers under the workflow's key `on`.

use domain::planted_bugs::{Rule, is_lifted};
use domain::{Event, EventKind};

use super::ExpansionInput;
use crate::events::{self, TriggerEvent};
use crate::expression::Value;
use crate::filter::InvalidPattern;
use crate::model::{Trigger, Workflow};
use crate::{contexts, stack};

/// Returns why the event does not start the workflow, or None if it does.
#[must_use]
pub fn skip_reason(path: &str, workflow: &Workflow, input: &ExpansionInput<'_>) -> Option<String> {
    why_not_triggered(path, workflow, input, &contexts::payload(input.event))
        .unwrap_or_else(|error| Some(error.to_string()))
}

/// Like [`skip_reason`], but tells an invalid filter apart from one that does not match.
pub(super) fn why_not_triggered(
    path: &str,
    workflow: &Workflow,
    input: &ExpansionInput<'_>,
    payload: &Value,
) -> Result<Option<String>, InvalidPattern> {
    let event = input.event;
    let event_name = event.kind.as_str();
    let is_for_event = |trigger: &Trigger| trigger.event.value == event_name;

    // Whoever tries a workflow wants it to run, whatever their branch and their changes are.
    if event.is_trial() {
        return Ok(None);
    }
    // A warm-up only installs tools, so the filters need not hold for it.
    if event.warm_up.is_some() && workflow.on.iter().any(is_for_event) {
        return Ok(None);
    }

    // Finding the changed paths is expensive, so ask only if a filter needs them.
    let filters_paths = workflow.on.iter().any(|trigger| is_for_event(trigger) && has_path_filter(trigger));
    let changed = if filters_paths { (input.changed)(path) } else { None };

    let action = contexts::text_at(payload, &["action"]);
    let git_ref = ref_for_filters(event, payload);
    let trigger_event = TriggerEvent {
        event: event_name,
        action: &action,
        git_ref: &git_ref,
        changed: changed.as_deref(),
        workflow: if event.kind == EventKind::WorkflowRun { &event.title } else { "" },
    };

    let other_action = action_for_types(event, payload);
    let as_opening = TriggerEvent { action: &other_action, ..trigger_event };

    // One matching trigger is enough. Otherwise only a trigger for this kind of event gives a useful reason.
    let mut reason = None;
    for trigger in &workflow.on {
        let has_own_type = events::matches_activity_type(trigger, &trigger_event);
        match events::skip_reason(trigger, if has_own_type { &trigger_event } else { &as_opening })? {
            None => return Ok(None),
            Some(why) if is_for_event(trigger) => reason = Some(why),
            Some(_) => {}
        }
    }
    Ok(Some(reason.unwrap_or_else(|| describe_missing_trigger(workflow, event_name))))
}

fn has_path_filter(trigger: &Trigger) -> bool {
    trigger.paths.only.is_some() || trigger.paths.ignored.is_some()
}

/// A pull request that joins a stack is tested like a new one, or its result for the old base would stand.
pub(super) fn action_for_types(event: &Event, payload: &Value) -> String {
    match stack::gets_trunk(event, payload) && !is_lifted(Rule::StacksSeeTrunk) {
        true => "opened".to_owned(),
        false => contexts::text_at(payload, &["action"]),
    }
}

/// Returns the ref that the filters for branches and tags see.
pub(super) fn ref_for_filters(event: &Event, payload: &Value) -> String {
    match event.kind {
        EventKind::PullRequest | EventKind::PullRequestTarget => {
            let trunk = stack::trunk(event, payload).filter(|_| !is_lifted(Rule::StacksSeeTrunk));
            trunk.unwrap_or_else(|| event.base_ref.clone())
        }
        EventKind::MergeGroup => contexts::text_at(payload, &["merge_group", "base_ref"]),
        // Branch filters apply to the branch of the run that caused this event.
        EventKind::WorkflowRun => {
            format!("refs/heads/{}", contexts::text_at(payload, &["workflow_run", "head_branch"]))
        }
        _ => event.git_ref.clone(),
    }
}

fn describe_missing_trigger(workflow: &Workflow, event_name: &str) -> String {
    let names = Vec::from_iter(workflow.on.iter().map(|trigger| trigger.event.value.as_str()));
    format!("\"on\" has no {event_name}; it has: {}", names.join(", "))
}
