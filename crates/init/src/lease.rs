//! Ends the job when its permit expires, before the job may run elsewhere. This covers a node that is dead,
//! suspended, or blocked by a hanging engine.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use init::permit::{self, Permit};

use crate::state::{self, SharedState};
use crate::sys;

/// Maximum time between two checks of the permit. After a suspend, sleeps may not be over although the permit
/// has expired.
pub const PERMIT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How often to read a permit that is just being written.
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
}

/// Ends the job when its permit expires. If it has already expired, ends the job before it starts.
pub fn watch(shared: Arc<SharedState>) {
    if let Some(left) = remaining_or_exit(&shared, permit::EXPIRED_BEFORE_START_EXIT_CODE) {
        thread::spawn(move || {
            let mut left = left;
            loop {
                thread::park_timeout(left.min(PERMIT_CHECK_INTERVAL));
                match remaining_or_exit(&shared, permit::EXPIRED_EXIT_CODE) {
                    Some(still) => left = still,
                    None => return,
                }
            }
        });
    }
}

/// Remaining time. None without a permit or clock, because then nobody can tell.
fn remaining_or_exit(shared: &SharedState, code: i32) -> Option<Duration> {
    let left = Duration::from_millis(shared.permit()?.until_ms.saturating_sub(sys::since_boot_ms()?));
    if left.is_zero() {
        state::end(shared, code);
    }
    Some(left)
}
