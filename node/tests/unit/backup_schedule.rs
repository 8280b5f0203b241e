//! When a backup is due.

use std::time::Duration;

use node::internals::backup_schedule::Schedule;

const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);

/// Returns the minutes of the first three hours in which a backup is taken.
fn minutes_with_backups(interval: Duration, has_recent: impl Fn(u32) -> bool) -> Vec<u32> {
    let mut schedule = Schedule::new(interval);
    let mut taken = Vec::new();
    for minute in 0..180 {
        if schedule.is_due(minute * MINUTE, has_recent(minute)) {
            schedule.record(minute * MINUTE, true);
            taken.push(minute);
        }
    }
    taken
}

#[test]
fn backups_go_on_while_the_wall_clock_stands_still() {
    assert_eq!(minutes_with_backups(HOUR, |minute| minute > 5), [5, 65, 125]);
}

#[test]
fn restart_waits_until_the_stored_backup_is_old() {
    assert_eq!(minutes_with_backups(HOUR, |minute| minute != 40), [40, 100, 160]);
}

#[test]
fn clock_that_keeps_jumping_causes_three_backups_in_an_interval() {
    assert_eq!(minutes_with_backups(HOUR, |_| false), [5, 6, 7, 65, 66, 67, 125, 126, 127]);
}

#[test]
fn interval_of_zero_is_no_schedule() {
    assert!(minutes_with_backups(Duration::ZERO, |_| false).is_empty());
}

#[test]
fn failure_is_tried_again_after_a_growing_pause() {
    let mut schedule = Schedule::new(HOUR);
    for pause in [15, 30, 60].map(Duration::from_secs) {
        schedule.record(HOUR, false);
        assert!(!schedule.is_due(HOUR + pause / 2, false) && schedule.is_due(HOUR + pause, false));
    }
}
