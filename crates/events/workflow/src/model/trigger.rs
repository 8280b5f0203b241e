//! Reads `on`. Rules: actions/languageservices `workflow-parser/src/model/converter/events.ts`.

use chrono_tz::Tz;

use super::cron::normalize_cron;
use super::fields::{Located, entries, get, keys, literal_list, literal_text};
use super::inputs::{Input, Secret, inputs, secrets};
use crate::diagnostic::{closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::dialect::{Dialect, split_zone, standard_cron};
use crate::template::{Content, Template};

/// An event that starts a workflow, with its filters.
#[derive(Debug, Clone, PartialEq)]
pub struct Trigger {
    /// The event's name, such as `push`.
    pub event: Located<String>,
    /// Activity types, such as `opened`. If empty, GitHub's defaults apply.
    pub types: Vec<Located<String>>,
    pub branches: Patterns,
    pub tags: Patterns,
    /// Filters for changed files.
    pub paths: Patterns,
    /// The workflows whose runs cause a `workflow_run` event. Empty for other events.
    pub workflows: Vec<Located<String>>,
    /// The cron entries of a `schedule` trigger. Empty for other events.
    pub schedules: Vec<Schedule>,
    /// The inputs declared by a `workflow_dispatch` or `workflow_call` trigger.
    pub inputs: Vec<Input>,
    /// The secrets declared by a `workflow_call` trigger.
    pub secrets: Vec<Secret>,
    /// The outputs declared by a `workflow_call` trigger.
    pub outputs: Option<Template>,
    /// The keys that the file sets for this trigger, with their positions.
    pub keys: Vec<Located<String>>,
}

/// The patterns of a filter such as `branches` and of its counterpart such as `branches-ignore`. A field is
/// None if its key is missing. [`crate::Filter`] parses the patterns.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Patterns {
    pub only: Option<Vec<Located<String>>>,
    pub ignored: Option<Vec<Located<String>>>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Schedule {
    /// The schedule as it is written. [`standard_cron`] gives its five fields.
    pub cron: Located<String>,
    /// An IANA time zone name. The default is UTC.
    pub timezone: Option<Located<String>>,
}

pub(super) fn triggers(template: &Template, dialect: Dialect, diags: &mut Diagnostics) -> Vec<Trigger> {
    match &template.content {
        Content::Map(_) => {
            entries(template).map(|entry| trigger(entry.name(), entry.value, dialect, diags)).collect()
        }
        _ => {
            let nothing = Template { at: template.at, content: Content::Null };
            literal_list(template).into_iter().map(|event| trigger(event, &nothing, dialect, diags)).collect()
        }
    }
}

fn trigger(
    event: Located<String>,
    template: &Template,
    dialect: Dialect,
    diags: &mut Diagnostics,
) -> Trigger {
    // A key without a value filters nothing.
    let list = |key: &str| get(template, key).filter(|node| node.content != Content::Null).map(literal_list);
    let is_call = event.value == "workflow_call";
    let patterns = |key: &str| Patterns { only: list(key), ignored: list(&format!("{key}-ignore")) };
    Trigger {
        types: list("types").unwrap_or_default(),
        branches: patterns("branches"),
        tags: patterns("tags"),
        paths: patterns("paths"),
        workflows: list("workflows").unwrap_or_default(),
        schedules: if event.value == "schedule" { schedules(template, dialect, diags) } else { Vec::new() },
        inputs: get(template, "inputs").map(|node| inputs(node, is_call, diags)).unwrap_or_default(),
        secrets: get(template, "secrets").map(secrets).unwrap_or_default(),
        outputs: get(template, "outputs").cloned(),
        keys: keys(template),
        event,
    }
}

fn schedules(template: &Template, dialect: Dialect, diags: &mut Diagnostics) -> Vec<Schedule> {
    let Content::List(items) = &template.content else { return Vec::new() };
    let mut read = Vec::new();
    for item in items {
        let Some(times) = get(item, "cron").and_then(literal_text) else { continue };
        let is_extended = dialect != Dialect::GitHub;
        let fields = if is_extended { standard_cron(&times.value) } else { normalize_cron(&times.value) };
        if fields.is_none() && is_extended && times.value.contains("@every") {
            diags.unsupported(
                times.at,
                "@every needs whole minutes that divide an hour, or whole hours that divide a day",
            );
        } else if fields.is_none() {
            let message =
                "Invalid cron expression. Expected format: '* * * * *' (minute hour day month weekday)";
            diags.invalid(times.at, message);
        }
        let in_text = split_zone(&times.value).0.map(|zone| Located { at: times.at, value: zone.to_owned() });
        let timezone = get(item, "timezone").and_then(literal_text).or(in_text);
        if let Some(zone) = timezone.as_ref().filter(|zone| zone.value.parse::<Tz>().is_err()) {
            let names = chrono_tz::TZ_VARIANTS.iter().map(|zone| zone.name());
            let near = closest_match(names, &zone.value).map(|near| format!(" Did you mean {near:?}?"));
            let shown = excerpt(&zone.value);
            let near = near.unwrap_or_default();
            let expected = "expected an IANA name such as Europe/Berlin";
            diags.invalid(zone.at, format!("unknown timezone {shown:?}, {expected}.{near}"));
        }
        read.push(Schedule { cron: times, timezone });
    }
    read
}
