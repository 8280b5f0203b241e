//! Compares this machine's clock with those of the servers that the other checks have called.

use std::time::{SystemTime, UNIX_EPOCH};

use clock::TOLERANCE_MILLIS;
use reqwest::header::{AGE, DATE, HeaderMap};

use super::finding::{Check, Finding, output_of};

const REMEDY: &str = "synchronize the clocks, as with `timedatectl set-ntp true`, and let UDP port 123 out";

#[derive(Debug, Clone)]
pub struct Reading {
    pub server: String,
    /// How far this machine is ahead.
    pub lead_millis: i64,
}

impl Reading {
    /// Takes an answer that has just arrived. One from a cache has an old date, and gives None.
    pub fn from_answer(server: &str, headers: &HeaderMap) -> Option<Self> {
        let date = headers.get(DATE).filter(|_| !headers.contains_key(AGE))?;
        let theirs = httpdate::parse_http_date(date.to_str().ok()?).ok()?;
        let millis =
            |time: SystemTime| time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as i64;
        Some(Self { server: server.to_owned(), lead_millis: millis(SystemTime::now()) - millis(theirs) })
    }
}

/// Returns None on a machine without systemd.
pub async fn is_synchronized() -> Option<bool> {
    let answer = output_of("timedatectl", &["show", "--value", "--property=NTPSynchronized"]).await;
    Some(answer.ok()? == "yes")
}

/// Each peer counts by itself. Of the sources, the median counts, so that one wrong server does not decide.
pub fn judge(mut sources: Vec<Reading>, peers: &[Reading], is_synchronized: Option<bool>) -> Vec<Finding> {
    sources.sort_by_key(|reading| reading.server.clone());
    sources.dedup_by_key(|reading| reading.server.clone());
    sources.sort_by_key(|reading| reading.lead_millis.abs());
    let median = sources.get(sources.len().saturating_sub(1) / 2);
    let mut faults = Vec::from_iter(peers.iter().filter_map(judge_difference));
    faults.extend(
        median.and_then(judge_difference).map(|fault| fault.only_warning_if(is_synchronized == Some(true))),
    );
    if is_synchronized == Some(false) {
        faults.push(Check::Clock.warning("the clock is not synchronized", REMEDY));
    }
    match peers.first().or(median) {
        Some(one) => {
            Check::Clock.passed_unless(faults, format!("the clock agrees with that of {}", one.server))
        }
        None if is_synchronized.is_some() => Check::Clock.passed_unless(faults, "the clock is synchronized"),
        None => vec![Check::Clock.unchecked("no server sent its time, and timedatectl does not answer")],
    }
}

fn judge_difference(Reading { server, lead_millis }: &Reading) -> Option<Finding> {
    let direction = if *lead_millis > 0 { "ahead of" } else { "behind" };
    let by = common::duration::format(lead_millis.unsigned_abs());
    (lead_millis.unsigned_abs() > TOLERANCE_MILLIS)
        .then(|| Check::Clock.failed(format!("the clock is {by} {direction} that of {server}"), REMEDY))
}
