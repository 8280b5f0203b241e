//! Plots usage by day or by month, and waiting by the hour of the day.

use std::collections::BTreeSet;

use api::dto::{UsageDayView, UsageRow, WaitingHourView, WasteView};
use chrono::{DateTime, Datelike as _, Days, NaiveDate};
use common::duration;
use common::text::{count, relative};
use maud::{Markup, html};

use crate::html::Status;
use crate::html::chart::{Chart, Column, Scale};
use crate::html::widgets::{card, empty};

const RECENT_DAYS: u64 = 30;

/// The sums of a day or a month.
#[derive(Default)]
struct Bar {
    name: String,
    machine_seconds: u64,
    succeeded: u64,
    failed: u64,
}

pub(super) fn seconds(seconds: u64) -> String {
    if seconds == 0 { "under 1s".to_owned() } else { duration::format(seconds.saturating_mul(1000)) }
}

/// In tenths of a percent. None if no attempt is known to have succeeded or failed.
pub(super) fn failure_rate(failed: u64, succeeded: u64) -> Option<u64> {
    let decided = failed + succeeded;
    (failed * 1000 + decided / 2).checked_div(decided)
}

pub(super) fn percent(tenths: u64) -> String {
    format!("{}.{} %", tenths / 10, tenths % 10)
}

/// The rows of a month must follow each other.
pub(super) fn monthly_totals(rows: &[UsageRow]) -> Vec<UsageRow> {
    let months = rows.chunk_by(|one, other| one.month == other.month);
    let total = |rows: &[UsageRow]| {
        let sum = |part: fn(&UsageRow) -> u64| rows.iter().map(part).fold(0, u64::saturating_add);
        UsageRow {
            month: rows[0].month.clone(),
            attempts: sum(|row| row.attempts),
            succeeded: sum(|row| row.succeeded),
            failed: sum(|row| row.failed),
            machine_seconds: sum(|row| row.machine_seconds),
            waiting_seconds: sum(|row| row.waiting_seconds),
            processor_seconds: sum(|row| row.processor_seconds),
            ..UsageRow::default()
        }
    };
    months.map(total).collect()
}

/// Returns the months and years that have usage, and the chosen one. Newest first.
pub(super) fn periods<'a>(totals: &'a [UsageRow], chosen: &'a str) -> Vec<&'a str> {
    let months = totals.iter().map(|total| total.month.as_str());
    let years = months.clone().filter_map(|month| month.split('-').next());
    let all = BTreeSet::from_iter(months.chain(years).chain([chosen]));
    all.into_iter().rev().filter(|period| !period.is_empty()).collect()
}

/// `period` is a year, a month, or empty for the last days.
pub(super) fn cards(now: u64, period: &str, totals: &[UsageRow], waste: &WasteView) -> Markup {
    let period = period.trim();
    let (step, bars, scope) = match period.parse() {
        Ok(year) => ("month", months(year, totals), String::new()),
        Err(_) => ("day", days(now, period, waste), describe_cut(now, waste)),
    };
    let sum = |part: fn(&Bar) -> u64| bars.iter().map(part).fold(0, u64::saturating_add);
    if totals.is_empty() && waste.waiting_hours.is_empty() {
        return html! {};
    }

    let chart = |caption: String, status, value: fn(&Bar) -> u64, unit: fn(u64) -> String, scale| {
        let column = |bar| Column {
            parts: vec![(status, value(bar))],
            tooltip: format!("{}: {}", bar.name, unit(value(bar))),
        };
        let [since, until] = [bars.first(), bars.last()].map(|bar| bar.map_or("", |bar| &bar.name));
        Chart {
            caption: &(caption + &scope),
            since,
            until,
            unit,
            scale,
            columns: &Vec::from_iter(bars.iter().map(column)),
        }
        .draw()
    };
    let source = if step == "day" { "in the runs that are still kept" } else { "in all" };
    let time = format!("{} {source}.", seconds(sum(|bar| bar.machine_seconds)));
    let failures = match failure_rate(sum(|bar| bar.failed), sum(|bar| bar.succeeded)) {
        Some(rate) => format!("{} of all attempts have failed.", percent(rate)),
        None => "No attempt has succeeded or failed.".to_owned(),
    };
    let own_rate = |bar: &Bar| failure_rate(bar.failed, bar.succeeded).unwrap_or(0);

    html! {
        div.columns {
            (card(&format!("Machine time by {step}"), chart(time, Status::Running, |bar| bar.machine_seconds, seconds, Scale::Time(1))))
            (card(&format!("Failure rate by {step}"), chart(failures, Status::Failed, own_rate, percent, Scale::Fixed(1000))))
            (card("Waiting by hour (UTC)", by_hour(now, waste)))
        }
    }
}

fn months(year: u16, totals: &[UsageRow]) -> Vec<Bar> {
    let bar = |month| {
        let name = format!("{year}-{month:02}");
        match totals.iter().find(|total| total.month == name) {
            Some(&UsageRow { machine_seconds, succeeded, failed, .. }) => {
                Bar { name, machine_seconds, succeeded, failed }
            }
            None => Bar { name, ..Bar::default() },
        }
    };
    (1..=12).map(bar).collect()
}

fn days(now: u64, month: &str, waste: &WasteView) -> Vec<Bar> {
    let today = DateTime::from_timestamp_millis(now as i64).unwrap_or_default().date_naive();
    let (first, count) = match format!("{month}-01").parse::<NaiveDate>() {
        Ok(first) => (first, first.num_days_in_month().into()),
        Err(_) => (today - Days::new(RECENT_DAYS - 1), RECENT_DAYS),
    };

    let bar = |day: NaiveDate| {
        let name = day.to_string();
        match waste.days.iter().find(|one| one.day == name) {
            Some(&UsageDayView { machine_seconds, succeeded, failed, .. }) => {
                Bar { name, machine_seconds, succeeded, failed }
            }
            None => Bar { name, ..Bar::default() },
        }
    };
    first.iter_days().take(count as usize).map(bar).collect()
}

fn describe_cut(now: u64, waste: &WasteView) -> String {
    waste
        .cut_at
        .map(|at| format!(" The oldest run that counts began {}.", relative(at, now)))
        .unwrap_or_default()
}

fn by_hour(now: u64, waits: &WasteView) -> Markup {
    let scope = describe_cut(now, waits);
    let mean = |hour: &WaitingHourView| hour.waiting_seconds / hour.runs.max(1) as u64;
    let Some(worst) = waits.waiting_hours.iter().max_by_key(|hour| mean(hour)) else {
        return empty(&format!("Nobody's job has waited long for a node.{scope}"));
    };
    let column = |hour| {
        let waited = waits.waiting_hours.iter().find(|one| one.hour == hour).map_or(0, mean);
        Column {
            parts: vec![(Status::Queued, waited)],
            tooltip: format!("{hour:02}:00: {}", seconds(waited)),
        }
    };
    let caption = format!(
        "The worst hour begins at {:02}:00: {} waited {} on average.{scope}",
        worst.hour,
        count(worst.runs, "run"),
        seconds(mean(worst))
    );
    Chart {
        caption: &caption,
        since: "00:00",
        until: "24:00",
        unit: seconds,
        scale: Scale::Time(1),
        columns: &Vec::from_iter((0..24).map(column)),
    }
    .draw()
}
