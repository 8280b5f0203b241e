//! A fault that kills the process during a disk operation.

use std::io;
use std::sync::atomic::{AtomicI64, Ordering};

use raft_store::disk::DiskFile;

use crate::fault::{Fault, Operation};

/// Kills this process (SIGKILL) at a chosen operation. A write is done partly; any other operation is done
/// completely or not at all.
#[derive(Debug)]
pub struct KillFault {
    left: AtomicI64,
    /// Decides how much of a write is done, and whether another operation is done before the kill.
    salt: u64,
}

impl KillFault {
    /// Kills the process at this operation, counted from 1.
    #[must_use]
    pub fn at(operation: i64, salt: u64) -> Self {
        Self { left: AtomicI64::new(operation), salt }
    }

    fn is_last(&self) -> bool {
        self.left.fetch_sub(1, Ordering::SeqCst) == 1
    }
}

fn die() -> ! {
    // A process can always kill itself. If it did not die, the test would report it.
    let _ = rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    loop {
        std::thread::park();
    }
}

impl Fault for KillFault {
    fn around(&self, _: Operation, run: &mut dyn FnMut() -> io::Result<()>) -> io::Result<()> {
        if !self.is_last() {
            return run();
        }
        if self.salt.is_multiple_of(2) {
            // Ignore errors: the process dies in any case.
            let _ = run();
        }
        die();
    }

    fn write(&self, file: &dyn DiskFile, bytes: &[u8], offset: u64) -> io::Result<()> {
        if !self.is_last() {
            return file.write_all_at(bytes, offset);
        }
        let part = usize::try_from(self.salt % (bytes.len() as u64 + 1)).unwrap_or(0);
        let _ = file.write_all_at(&bytes[..part], offset);
        die();
    }
}
