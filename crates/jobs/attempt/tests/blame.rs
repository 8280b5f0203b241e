//! Which attempt is blamed for a full disk.

use attempt::internals::blame::{Consumer, Room, Trend, find_suspects};

fn files(used: u64, grown: u64) -> Consumer {
    Consumer { used, grown, ..Consumer::default() }
}

fn suspects(all: &[Consumer], free: u64, shrinkage: u64) -> Vec<usize> {
    find_suspects(all, Room { free, min_free: 100 }, shrinkage)
}

#[test]
fn attempt_that_grows_is_blamed_rather_than_the_largest() {
    let all = [files(5000, 10), files(300, 300)];
    assert_eq!(suspects(&all, 49, 310), [1]);
    assert!(suspects(&all, 50, 310).is_empty(), "running work may finish");
    assert_eq!(suspects(&[files(200, 200), files(300, 300)], 0, 500), [1, 0]);
}

#[test]
fn nobody_is_blamed_for_what_others_write_or_within_a_reservation() {
    assert!(suspects(&[files(5000, 10)], 0, 1000).is_empty());
    assert!(suspects(&[files(5000, 0)], 0, 0).is_empty());
    assert!(suspects(&[files(5000, 1), files(49, 49)], 0, 50).is_empty());
    let within = Consumer { reserved: 1000, ..files(900, 900) };
    assert_eq!(suspects(&[within, files(60, 60)], 0, 960), [1]);
}

#[test]
fn attempt_that_writes_while_it_is_measured_is_still_blamed() {
    let room = |free| Room { free, min_free: 100 };
    let mut trend = Trend::default();
    // The attempt writes 140 during this measurement, and its baseline includes them.
    trend.note_survey(room(200), room(60), None);

    let shrinkage = trend.note_survey(room(0), room(0), None);

    assert_eq!(suspects(&[files(1000, 60)], 0, shrinkage), [0]);
    assert!(suspects(&[files(1000, 10)], 0, shrinkage).is_empty(), "something else took most of the rest");
}

#[test]
fn log_is_blamed_while_it_can_still_be_sealed() {
    let talker = Consumer { output: 400, ..files(410, 410) };
    assert!(suspects(&[talker], 500, 410).is_empty());
    assert_eq!(suspects(&[talker], 499, 410), [0]);
    assert!(suspects(&[talker, files(2000, 2000)], 499, 2410).is_empty(), "the files take more");
    assert_eq!(suspects(&[talker, files(2000, 10)], 499, 420), [0]);
    let quiet = Consumer { grown: 0, ..talker };
    assert!(suspects(&[quiet, files(2000, 0)], 499, 0).is_empty());
}
