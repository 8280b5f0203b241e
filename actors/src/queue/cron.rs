//! Calculates the times of a cron schedule. Pure.

use std::str::FromStr;

use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use domain::{Schedule, Timestamp};

/// Longer than any shift of a time zone's clocks, such as that for summer time.
const DAY_MILLIS: u64 = 24 * 3600 * 1000;
/// Tells croner that the time from which it searches is no match itself.
const EXCLUDING_START: bool = false;

/// The times of a schedule around the present.
pub struct ScheduleTimes {
    /// The latest time that has come since the schedule last ran.
    pub missed: Option<Timestamp>,
    /// The first time that is still to come.
    pub next: Option<Timestamp>,
}

/// Returns the schedule's first time after `after`. None if the schedule is invalid or has no later time.
#[must_use]
pub fn next_time(schedule: &Schedule, after: Timestamp) -> Option<Timestamp> {
    schedule_times(&schedule.cron, &schedule.zone, schedule.last.max(after), after)?.next
}

/// Returns the times of a schedule that last ran at `last`. None if the schedule is invalid. An empty zone is
/// UTC.
pub fn schedule_times(cron: &str, zone: &str, last: Timestamp, now: Timestamp) -> Option<ScheduleTimes> {
    let zone = if zone.is_empty() { Tz::UTC } else { Tz::from_str(zone).ok()? };
    let cron = Cron::from_str(&workflow::standard_cron(cron)?).ok()?;

    // Both times come from forward searches, so that they agree when the zone's clocks change.
    let mut missed = None;
    if last < now {
        let start = in_zone(search_start(&cron, zone, last, now)?, zone)?;
        missed = cron.iter_after(start).map(to_timestamp).take_while(|time| *time <= now).last();
    }
    let next = cron.find_next_occurrence(&in_zone(now.max(last), zone)?, EXCLUDING_START);

    Some(ScheduleTimes { missed, next: next.ok().map(to_timestamp) })
}

/// Returns where the forward search for the latest missed time begins. That is usually `last`.
///
/// After a long outage, a search from `last` would visit too many times. So a backward search finds roughly
/// the latest time, and the forward search begins a day before it.
fn search_start(cron: &Cron, zone: Tz, last: Timestamp, now: Timestamp) -> Option<Timestamp> {
    if now.millis_since(last) <= DAY_MILLIS {
        return Some(last);
    }

    let previous = cron.find_previous_occurrence(&in_zone(now, zone)?, EXCLUDING_START);
    let previous = previous.map_or(now, to_timestamp);
    Some(last.max(Timestamp(previous.0.saturating_sub(DAY_MILLIS))))
}

fn in_zone(time: Timestamp, zone: Tz) -> Option<DateTime<Tz>> {
    Some(DateTime::<Utc>::from_timestamp_millis(time.0 as i64)?.with_timezone(&zone))
}

fn to_timestamp(time: DateTime<Tz>) -> Timestamp {
    Timestamp(time.timestamp_millis() as u64)
}
