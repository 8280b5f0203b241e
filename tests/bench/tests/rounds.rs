//! The rounds in which `troupe bench` does its work.

use std::cell::Cell;

use bench::rounds::{Measurements, split_into_rounds};

#[test]
fn rounds_are_even_and_make_up_the_whole() {
    assert_eq!(split_into_rounds(10, 3), [4, 3, 3]);
    assert_eq!(split_into_rounds(24, 3), [8, 8, 8]);
    assert_eq!(split_into_rounds(2, 5), [1, 1]);
    assert_eq!(split_into_rounds(0, 3), [0_usize; 0]);
}

#[tokio::test]
async fn no_more_than_allowed_run_at_once() {
    let now = Cell::new(0_usize);
    let max = Cell::new(0);
    let mut side = Measurements::default();
    for count in split_into_rounds(7, 2) {
        let one = || async {
            now.set(now.get() + 1);
            max.set(max.get().max(now.get()));
            tokio::task::yield_now().await;
            now.set(now.get() - 1);
        };
        side.round(count, 3, one).await;
    }
    assert_eq!((side.results.len(), max.get(), now.get()), (7, 3, 0));
}
