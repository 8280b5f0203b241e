//! Collects the triggers and schedules of the default branch's workflows.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::{
    ANY_WORKFLOW, DispatchInput, EventKind, Schedule, Timestamp, Triggers, WorkflowRunTrigger,
    WorkflowSummary,
};

use crate::budget::{Budget, size_of_texts};
use crate::dialect::Dialect;
use crate::events::default_activity_types;
use crate::expression::{NoEnvironment, Object};
use crate::model::{Input, InputKind, Trigger, Workflow};
use crate::schema::activity_types;

/// Limits the memory for schedules and for the workflow names in `workflow_run` triggers. Dropping the excess
/// is harmless, because the cluster already refuses much smaller triggers as too large.
const TEXT_BUDGET: Budget = Budget::mebibytes(16);

/// Returns one entry for each activity type that the trigger accepts. An empty type stands for any type.
fn subscribed_events(trigger: &Trigger) -> Vec<((&'static str, String), EventKind)> {
    let Some(kind) = EventKind::from_name(&trigger.event.value) else { return Vec::new() };
    let known = activity_types(kind.as_str());
    // An unknown type subscribes to any type, because a file may contain anything and the result is replicated.
    let asked = trigger.types.iter().map(|one| one.value.as_str());
    let asked = asked.map(|one| if known.contains(&one) { one } else { "" });
    let mut types: Vec<&str> = asked.collect();
    if trigger.types.is_empty() {
        types = default_activity_types(kind.as_str()).to_vec();
    }
    if types.is_empty() {
        types.push("");
    }
    types.into_iter().map(|action| ((kind.as_str(), action.to_owned()), kind)).collect()
}

/// Summarizes a workflow's name, events and dispatch inputs. `workflow` is None for an invalid file.
fn summary(path: &str, workflow: Option<&Workflow>) -> WorkflowSummary {
    let on = workflow.map_or(&[][..], |workflow| &workflow.on);
    let dispatch = on.iter().filter(|trigger| trigger.event.value == "workflow_dispatch");
    let name = workflow.and_then(|workflow| workflow.name.as_ref()).map(|name| name.value.as_str());
    WorkflowSummary {
        path: path.to_owned(),
        name: name.filter(|name| !name.is_empty()).unwrap_or(path).chars().take(255).collect(),
        events: on.iter().map(|trigger| trigger.event.value.clone()).collect(),
        inputs: dispatch.flat_map(|trigger| &trigger.inputs).map(dispatch_input).collect(),
        inputs_omitted: false,
    }
}

fn dispatch_input(input: &Input) -> DispatchInput {
    let (kind, options) = match &input.kind {
        InputKind::Text => ("string", Vec::new()),
        InputKind::Boolean => ("boolean", Vec::new()),
        InputKind::Number => ("number", Vec::new()),
        InputKind::Environment => ("environment", Vec::new()),
        InputKind::Choice(options) => ("choice", options.clone()),
    };
    let default = input.default.as_ref().and_then(|one| one.resolve(&Object::default(), &NoEnvironment).ok());
    DispatchInput {
        name: input.name.value.clone(),
        description: input.description.as_deref().unwrap_or_default().chars().take(1000).collect(),
        kind: kind.to_owned(),
        required: input.required,
        default: default.map(|value| value.as_text().to_string()),
        options,
    }
}

/// Extracts the summaries, schedules, `workflow_run` triggers and events from a branch's workflow files.
/// `files` holds each file's path and contents. An invalid file contributes only its path and events. Its
/// errors were already reported by the push that added it.
#[must_use]
pub fn triggers(files: &[(String, Vec<u8>)], git_ref: &str) -> Triggers {
    let mut schedules = Vec::new();
    let mut follows = Vec::new();
    let mut events = BTreeMap::new();
    let mut summaries = Vec::new();
    let mut budget = TEXT_BUDGET;
    for (path, bytes) in files {
        let (workflow, wrong) = Dialect::from_path(path).read(bytes);
        // Truncate each summary right away, so that long inputs from many files do not pile up in memory.
        let own = summary(path, workflow.as_ref().filter(|_| wrong.is_empty()));
        summaries.extend_from_slice(&WorkflowSummary::within_limits(vec![own]));
        let Some(workflow) = workflow else { continue };
        events.extend(workflow.on.iter().flat_map(subscribed_events));
        if !wrong.is_empty() || budget.check().is_err() {
            continue;
        }
        for trigger in &workflow.on {
            for schedule in &trigger.schedules {
                let zone = schedule.timezone.as_ref().map(|zone| zone.value.clone()).unwrap_or_default();
                let cron = schedule.cron.value.clone();
                budget.add(size_of_texts([path, &cron, &zone]));
                schedules.push(Schedule { path: path.clone(), cron, zone, last: Timestamp(0) });
            }
            if trigger.event.value == "workflow_run" {
                let has = |kind: &str| trigger.types.iter().any(|one| one.value == kind);
                let names = trigger.workflows.iter().map(|name| name.value.clone());
                let is_pattern = |name: &String| name.contains(['*', '?', '+', '[', '!']);
                let has_pattern = trigger.workflows.iter().any(|name| is_pattern(&name.value));
                let workflows = names.chain(has_pattern.then(|| ANY_WORKFLOW.to_owned())).collect();
                budget.add(size_of_texts(trigger.workflows.iter().map(|name| &name.value)));
                let all = trigger.types.is_empty();
                let requested = all || has("requested");
                let completed = all || has("completed");
                follows.push(WorkflowRunTrigger { path: path.clone(), workflows, requested, completed });
            }
        }
    }
    Triggers {
        git_ref: git_ref.to_owned(),
        schedules: schedules.into(),
        follows: follows.into(),
        events: Some(events.into_iter().map(|((_, action), kind)| (kind, action)).collect::<Arc<[_]>>())
            .into(),
        workflows: WorkflowSummary::within_limits(summaries).into(),
        ..Triggers::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, inputs: &str) -> (String, Vec<u8>) {
        let jobs = "jobs: {a: {runs-on: x, steps: [{run: x}]}}";
        let text = format!("name: Ship\non:\n  push:\n  workflow_dispatch:\n    inputs: {inputs}\n{jobs}\n");
        (path.to_owned(), text.into_bytes())
    }

    #[test]
    fn summaries_have_all_inputs_of_a_workflow_or_none() {
        let inputs = "{to: {type: choice, options: [a, b], required: true, description: Where}, \
                      dry: {type: boolean, default: true}, n: {type: number, default: 3}, note: {}}";
        let huge = format!("{{a: {{default: {}}}}}", "x".repeat(domain::limits::MAX_SUMMARY_BYTES));
        let found = triggers(&[file("huge.yml", &huge), file("ship.yml", inputs), file("bad.yml", "[")], "r");
        let [huge, ship, bad] = &found.workflows[..] else { panic!("{found:?}") };
        assert!(huge.has_dispatch() && huge.inputs_omitted && huge.inputs.is_empty());
        assert_eq!((&*bad.name, bad.has_dispatch(), &*ship.name), ("bad.yml", false, "Ship"));
        assert_eq!(ship.events, ["push", "workflow_dispatch"]);
        let inputs: Vec<_> = ship.inputs.iter().map(|one| (&*one.kind, one.default.as_deref())).collect();
        assert_eq!(
            inputs,
            [("choice", None), ("boolean", Some("true")), ("number", Some("3")), ("string", None)]
        );
        let to = &ship.inputs[0];
        assert_eq!(
            (&*to.name, &*to.description, to.required, &*to.options.concat()),
            ("to", "Where", true, "ab")
        );
    }
}
