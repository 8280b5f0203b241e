//! The process ids that jobs leave for their node.

use node::internals::headroom::{MIN_PIDS, pids_per_job, slots_with_pids};

#[test]
fn jobs_leave_a_quarter_of_the_process_ids() {
    let each = [0, 4, 8, 1024].map(|slots| pids_per_job(32_768, slots));
    assert_eq!(each, [u32::MAX, 6144, 3072, MIN_PIDS]);
    assert_eq!([4096, 32_768, 1 << 22].map(|machine| slots_with_pids(machine, 4096)), [4, 6, 768]);
}
