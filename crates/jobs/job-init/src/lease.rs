//! Ends the job when its permit expires, before the job may run elsewhere. This covers a node that is dead,
//! suspended, or blocked by a hanging engine.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use init_system::sys::{self, ProcessGroup};
use job_protocol::permit::{self, Permit};

use crate::state::SharedState;

/// Maximum time between two checks of the permit. Sleeps do not count time in suspend, so one long sleep
/// could outlast the permit.
pub const PERMIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How many times to read the permit if its checksum is wrong, which happens while the node is writing it.
const MAX_PERMIT_READS: usize = 100;

/// The permit file, which the node writes and the init reads. Also keeps the last valid permit.
#[derive(Debug)]
pub struct Lease(File, Mutex<Option<Permit>>);

impl Lease {
    /// Opens the permit in the control directory. None if the node has written none.
    pub fn open(control: &Path) -> io::Result<Option<Self>> {
        match File::open(control.join(permit::FILE)) {
            Ok(file) => Ok(Some(Self(file, Mutex::default()))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// The current permit, or the last valid one if it cannot be read.
    pub fn read(&self) -> Option<Permit> {
        let now = (0..MAX_PERMIT_READS).find_map(|_| {
            let mut bytes = [0; permit::BYTES];
            self.0.read_exact_at(&mut bytes, 0).ok()?;
            Permit::decode(&bytes)
        });
        let mut last = self.1.lock().unwrap_or_else(PoisonError::into_inner);
        *last = now.or(*last);
        *last
    }

    /// Remaining time of the permit. None if it is unknown.
    pub fn left(&self) -> Option<Duration> {
        Some(Duration::from_millis(self.read()?.until_ms.saturating_sub(sys::since_boot_ms())))
    }
}

/// Starts a thread that ends the job when its permit expires. Exits at once if the permit has already
/// expired.
pub fn watch(lease: Arc<Lease>, shared: Arc<SharedState>) {
    if let Some(left) = remaining_or_exit(&lease, &shared, permit::EXPIRED_BEFORE_START_EXIT_CODE) {
        thread::spawn(move || {
            let mut left = left;
            loop {
                thread::park_timeout(left.min(PERMIT_CHECK_INTERVAL));
                match remaining_or_exit(&lease, &shared, permit::EXPIRED_EXIT_CODE) {
                    Some(still) => left = still,
                    None => return,
                }
            }
        });
    }
}

/// Returns the permit's remaining time, or exits with `code` if it has expired. Returns `None` if the permit
/// cannot be read.
fn remaining_or_exit(lease: &Lease, shared: &SharedState, code: i32) -> Option<Duration> {
    let left = lease.left()?;
    if left.is_zero() {
        kill_steps_and_exit(shared, code);
    }
    Some(left)
}

/// Kills the running steps and exits at once, because the node may no longer run the attempt. Keeps the state
/// locked, so that no further process can start.
#[expect(clippy::disallowed_methods, reason = "main waits for a step or writes, and neither may go on")]
pub fn kill_steps_and_exit(shared: &SharedState, code: i32) -> ! {
    let state = shared.lock();
    state.groups.values().for_each(ProcessGroup::kill);
    std::process::exit(code)
}
