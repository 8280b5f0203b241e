//! Tests the cluster's time on a machine whose clock jumps.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use clock::{Clock, ClusterClock, MAX_READING_TIME, Reading};
use domain::Timestamp;
use tokio::time::Instant;

const START: u64 = 1_800_000_000_000;
const YEAR: u64 = 365 * 24 * 3600 * 1000;

#[derive(Debug)]
struct Manual(AtomicU64);

impl Clock for Manual {
    fn now(&self) -> Timestamp {
        Timestamp(self.0.load(Ordering::Relaxed))
    }
}

#[tokio::test(start_paused = true)]
async fn jump_of_the_machine_has_no_effect_until_it_is_confirmed() {
    let machine = Arc::new(Manual(START.into()));
    let clock = ClusterClock::new(machine.clone());
    assert_eq!((clock.now(), clock.confirmed_time()), (Timestamp(START), None));
    clock.set(Reading::taken_now(Timestamp(START + 500)));
    assert_eq!((clock.now(), clock.error_millis()), (Timestamp(START), 0));

    tokio::time::advance(Duration::from_millis(1500)).await;
    machine.0.store(START + 2000 + YEAR, Ordering::Relaxed);
    assert_eq!((clock.now(), clock.error_millis()), (Timestamp(START + 2000), YEAR.cast_signed()));
    assert_eq!(clock.correct(Timestamp(START + 1900 + YEAR)), Timestamp(START + 1900));
    assert_eq!(clock.correct(Timestamp(START + 100)), Timestamp(START + 100), "read before the jump");

    clock.set(Reading::taken_now(machine.now()));
    assert_eq!((clock.now(), clock.error_millis()), (machine.now(), 0));
}

#[tokio::test(start_paused = true)]
async fn late_answer_is_no_reading() {
    let asked = Instant::now();
    tokio::time::advance(Duration::from_millis(400)).await;
    assert_eq!(Reading::from_answer(Timestamp(START), asked).map(Reading::now), Some(Timestamp(START + 200)));
    tokio::time::advance(MAX_READING_TIME).await;
    assert!(Reading::from_answer(Timestamp(START), asked).is_none());
}
