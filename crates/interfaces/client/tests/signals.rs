//! Finding the signals that the process ignores.

use client::internals::signals::is_ignored;

#[test]
fn ignored_signals_are_read_from_proc_status() {
    let status = "SigBlk:\t0000000000000002\nSigIgn:\t0000000000000001\n";
    assert!(is_ignored(status, 1));
    assert!(!is_ignored(status, 2) && !is_ignored("", 1));
}
