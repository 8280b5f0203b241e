//! The moving average of a fair share's usage.

use domain::{ShareHistory, Timestamp, to_fixed_point};

#[test]
fn an_average_moves_halfway_in_four_hours() {
    let account = ShareHistory { average: to_fixed_point(8000), ..ShareHistory::default() };
    let after = |hours: u64, size| {
        (account.average_at(Timestamp(hours * 3_600_000), size) + to_fixed_point(1) / 2) / to_fixed_point(1)
    };
    assert_eq!([after(0, 0), after(4, 0), after(8, 0), after(4, 10_000)], [8000, 4000, 2000, 9000]);
    assert_eq!(after(1_000_000, 5), 5);
}
