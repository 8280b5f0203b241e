//! The times of cron schedules.

use actors::internals::schedule_times;
use domain::Timestamp;

const HOUR: u64 = 3600 * 1000;

fn missed_and_next_times(
    cron: &str,
    zone: &str,
    last: Timestamp,
    now: Timestamp,
) -> Option<(Option<Timestamp>, Option<Timestamp>)> {
    schedule_times(cron, zone, last, now).map(|times| (times.missed, times.next))
}

#[test]
fn latest_time_is_due_after_an_outage_of_years() {
    let now = Timestamp(20_000 * HOUR + 1000);
    let due = missed_and_next_times("*/5 * * * *", "", Timestamp(HOUR), now);
    assert_eq!(due, Some((Some(Timestamp(20_000 * HOUR)), Some(Timestamp(20_000 * HOUR + HOUR / 12)))));
}

#[test]
fn only_the_last_missed_time_is_due_and_only_once() {
    let day = |n: u64| Timestamp(n * 24 * HOUR);
    let at = |time: Timestamp, hours: u64| Timestamp(time.0 + hours * HOUR);
    let nightly = "0 2 * * *";
    // Created at midnight of day 10: not due yet, and due at two o'clock for the first time.
    assert_eq!(
        missed_and_next_times(nightly, "", day(10), at(day(10), 1)),
        Some((None, Some(at(day(10), 2))))
    );
    assert_eq!(
        missed_and_next_times(nightly, "", day(10), at(day(10), 2)),
        Some((Some(at(day(10), 2)), Some(at(day(11), 2))))
    );
    // Already started: not again, even when the clock is set back.
    let taken = at(day(10), 2);
    assert_eq!(missed_and_next_times(nightly, "", taken, at(day(10), 3)), Some((None, Some(at(day(11), 2)))));
    assert_eq!(missed_and_next_times(nightly, "", taken, at(day(10), 1)), Some((None, Some(at(day(11), 2)))));
    // No leader for five days: started once, for the last time missed.
    assert_eq!(
        missed_and_next_times(nightly, "", taken, at(day(15), 7)),
        Some((Some(at(day(15), 2)), Some(at(day(16), 2))))
    );
    assert_eq!(missed_and_next_times("no", "", day(1), day(2)), None);
}

#[test]
fn schedule_uses_its_time_zone() {
    // 1970-01-02 is in winter: nine o'clock in Berlin is eight in UTC.
    let midnight = Timestamp(24 * HOUR);
    let next = missed_and_next_times("0 9 * * *", "Europe/Berlin", midnight, midnight);
    assert_eq!(next, Some((None, Some(Timestamp(32 * HOUR)))));
    assert_eq!(missed_and_next_times("0 9 * * *", "Nowhere/Here", midnight, midnight), None);
}

#[test]
fn every_cron_expression_that_workflows_accept_has_a_next_time() {
    const WEEK: u64 = 7 * 24 * HOUR;
    let fields: [(u32, u32, &[&str]); 5] =
        [(0, 59, &[]), (0, 23, &[]), (1, 31, &[]), (1, 12, &["jan", "DEC"]), (0, 6, &["sun", "Sat"])];
    let mut read = 0;
    for (at, (least, most, names)) in fields.into_iter().enumerate() {
        let mut words = vec!["*".to_owned(), format!("{least}-{most}"), format!("{least},{most}")];
        words.extend(names.iter().map(|name| (*name).to_owned()));
        words.extend((least..=most).map(|n| n.to_string()));
        let steps: Vec<_> =
            words.iter().flat_map(|word| (1..=most).map(move |n| format!("{word}/{n}"))).collect();
        for word in words.into_iter().chain(steps) {
            let mut cron = ["0", "0", "*", "*", "*"];
            cron[at] = &word;
            let cron = cron.join(" ");
            if workflow::model::normalize_cron(&cron).is_some() {
                read += 1;
                assert!(
                    matches!(
                        missed_and_next_times(&cron, "", Timestamp(0), Timestamp(0)),
                        Some((None, Some(_)))
                    ),
                    "{cron}"
                );
            }
        }
    }
    assert!(read > 5000, "{read}");
    let day = |cron: &str| {
        let mut found = Vec::new();
        let mut now = Timestamp(0);
        while let Some((_, Some(next))) = missed_and_next_times(cron, "", now, now)
            .filter(|(_, next)| next.is_some_and(|next| next.0 < WEEK))
        {
            found.push(next.0 / (60 * 1000));
            now = next;
        }
        found
    };
    assert_eq!(day("3/20 4 2 * *"), [1440 + 243, 1440 + 263, 1440 + 283]);
    // 1970-01-01 was a Thursday: from Monday on every second day, and Sunday is the first of the week.
    assert_eq!(day("0 0 * * mon/2"), [1440, 4 * 1440, 6 * 1440]);
}
