//! The words of commit statuses.

use common::duration;

#[test]
fn times_are_short() {
    assert_eq!(
        [0, 59, 60, 3599, 3600, 90_061].map(|seconds| duration::format(seconds * 1000)),
        ["0ms", "59s", "1m00s", "59m59s", "1h00m", "1d01h"]
    );
}
