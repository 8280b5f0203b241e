//! Tests the real binary as the init of a warm container, on the host.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::process::Command;

use job_protocol::permit::{self, Permit};

#[test]
fn init_without_a_node_ends_when_it_has_no_permit() {
    // The node has ended before the container started, or just after it has given the container to a job.
    for until_ms in [0, u64::MAX] {
        let dir = tempfile::tempdir().unwrap();
        let fifo = dir.path().join("control");
        assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
        let file = File::create(dir.path().join(permit::FILE)).unwrap();
        let write_permit =
            |until_ms| file.write_all_at(&Permit { until_ms, paused_ms: 0 }.encode(), 0).unwrap();
        write_permit(until_ms);
        let mut init =
            Command::new(env!("CARGO_BIN_EXE_troupe-init")).arg("wait").arg(dir.path()).spawn().unwrap();
        if until_ms > 0 {
            // Opening blocks until the init listens.
            File::options().write(true).open(&fifo).unwrap();
            assert!(init.try_wait().unwrap().is_none());
            write_permit(1);
        }
        assert_eq!(init.wait().unwrap().code(), Some(permit::EXPIRED_BEFORE_START_EXIT_CODE));
    }
}
