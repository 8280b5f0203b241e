//! Reads the schedules of Gitea and Forgejo. Rules: robfig/cron `parser.go`, which both use.

use crate::model::normalize_cron;

/// Splits `TZ=ZONE` or `CRON_TZ=ZONE` from the start of a schedule.
pub(crate) fn split_zone(text: &str) -> (Option<&str>, &str) {
    let rest = text.strip_prefix("TZ=").or_else(|| text.strip_prefix("CRON_TZ="));
    rest.and_then(|rest| rest.split_once(' ')).map_or((None, text), |(zone, times)| (Some(zone), times))
}

/// Returns the five fields of a schedule of any dialect, without its zone. Returns None if it is invalid, or an interval
/// that no five fields can express.
#[must_use]
pub fn standard_cron(text: &str) -> Option<String> {
    let fields = match Vec::from_iter(split_zone(text).1.split_whitespace()).as_slice() {
        ["@yearly" | "@annually"] => "0 0 1 1 *".to_owned(),
        ["@monthly"] => "0 0 1 * *".to_owned(),
        ["@weekly"] => "0 0 * * 0".to_owned(),
        ["@daily" | "@midnight"] => "0 0 * * *".to_owned(),
        ["@hourly"] => "0 * * * *".to_owned(),
        ["@every", interval] => interval_fields(interval)?,
        fields => fields.join(" ").replace('?', "*"),
    };
    normalize_cron(&fields)
}

fn interval_fields(interval: &str) -> Option<String> {
    let seconds = common::duration::parse(interval).ok()?.as_secs();
    let minutes = seconds.is_multiple_of(60).then_some(seconds / 60)?;
    match minutes {
        1..60 if 60 % minutes == 0 => Some(format!("*/{minutes} * * * *")),
        60..1440 if minutes % 60 == 0 && 1440 % minutes == 0 => Some(format!("0 */{} * * *", minutes / 60)),
        1440 => Some("0 0 * * *".to_owned()),
        _ => None,
    }
}
