//! Reads `on`. Rules: actions/languageservices `workflow-parser/src/model/converter/events.ts`.

use chrono_tz::Tz;

use super::cron::cron;
use super::fields::{Located, entries, get, keys, literal_list, literal_text};
use super::inputs::{Input, Secret, inputs, secrets};
use crate::diagnostic::{closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::template::{Content, Template};

/// An event that starts a workflow, with its filters.
#[derive(Debug, Clone, PartialEq)]
pub struct Trigger {
    /// Such as `push`.
    pub event: Located<String>,
    /// Activity types, such as `opened`. If empty, GitHub's defaults apply.
    pub types: Vec<Located<String>>,
    pub branches: Patterns,
    pub tags: Patterns,
    /// Filters for changed files.
    pub paths: Patterns,
    /// For `workflow_run`: names of workflows.
    pub workflows: Vec<Located<String>>,
    /// For `schedule`.
    pub schedules: Vec<Schedule>,
    /// For `workflow_dispatch` and `workflow_call`.
    pub inputs: Vec<Input>,
    /// For `workflow_call`.
    pub secrets: Vec<Secret>,
    /// For `workflow_call`.
    pub outputs: Option<Template>,
    /// All keys in the file.
    pub keys: Vec<Located<String>>,
}

/// A filter and its `-ignore` form, each None if the key is missing. [`crate::Filter`] parses the patterns.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Patterns {
    pub only: Option<Vec<Located<String>>>,
    /// From the `-ignore` key.
    pub ignored: Option<Vec<Located<String>>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    /// Minute, hour, day, month and weekday.
    pub cron: Located<String>,
    /// If missing, UTC.
    pub timezone: Option<Located<String>>,
}

pub(super) fn triggers(template: &Template, diags: &mut Diagnostics) -> Vec<Trigger> {
    match &template.content {
        Content::Map(_) => entries(template).map(|entry| trigger(entry.name(), entry.value, diags)).collect(),
        _ => {
            let nothing = Template { at: template.at, content: Content::Null };
            literal_list(template).into_iter().map(|event| trigger(event, &nothing, diags)).collect()
        }
    }
}

fn trigger(event: Located<String>, template: &Template, diags: &mut Diagnostics) -> Trigger {
    let list = |key: &str| get(template, key).map(literal_list);
    let patterns = |key: &str| Patterns { only: list(key), ignored: list(&format!("{key}-ignore")) };
    Trigger {
        types: list("types").unwrap_or_default(),
        branches: patterns("branches"),
        tags: patterns("tags"),
        paths: patterns("paths"),
        workflows: list("workflows").unwrap_or_default(),
        schedules: if event.value == "schedule" { schedules(template, diags) } else { Vec::new() },
        inputs: get(template, "inputs").map(|node| inputs(node, diags)).unwrap_or_default(),
        secrets: get(template, "secrets").map(secrets).unwrap_or_default(),
        outputs: get(template, "outputs").cloned(),
        keys: keys(template),
        event,
    }
}

fn schedules(template: &Template, diags: &mut Diagnostics) -> Vec<Schedule> {
    let Content::List(items) = &template.content else { return Vec::new() };
    let mut read = Vec::new();
    for item in items {
        let Some(times) = get(item, "cron").and_then(literal_text) else { continue };
        if cron(&times.value).is_none() {
            let message =
                "Invalid cron expression. Expected format: '* * * * *' (minute hour day month weekday)";
            diags.invalid(times.at, message);
        }
        let timezone = get(item, "timezone").and_then(literal_text);
        if let Some(zone) = timezone.as_ref().filter(|zone| zone.value.parse::<Tz>().is_err()) {
            let names = chrono_tz::TZ_VARIANTS.iter().map(|zone| zone.name());
            let near = closest_match(names, &zone.value).map(|near| format!(" Did you mean {near:?}?"));
            let (shown, near) = (excerpt(&zone.value), near.unwrap_or_default());
            let expected = "expected an IANA name such as Europe/Berlin";
            diags.invalid(zone.at, format!("unknown timezone {shown:?}, {expected}.{near}"));
        }
        read.push(Schedule { cron: times, timezone });
    }
    read
}
