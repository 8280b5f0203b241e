//! The process that the test kills. `crash-child DIR SEED OPERATIONS` opens the storage in DIR and changes it
//! until OPERATIONS disk operations are done. Prints a line of JSON before each change and when it is
//! acknowledged.

use std::io::Write as _;
use std::path::PathBuf;
use std::sync::Arc;

use crash::fault::FaultyDisk;
use crash::killing::KillFault;
use crash::seen::{self, Result};
use crash::workload::{self, Reporter};
use raft_store::disk::{LocalDisk, SharedDisk};

/// More changes than any number of operations allows.
const CHANGES: u64 = 1_000_000;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() -> Result {
    let mut arguments = std::env::args().skip(1);
    let mut next = || arguments.next().ok_or("usage: crash-child DIR SEED OPERATIONS");
    let dir = PathBuf::from(next()?);
    let seed = next()?.parse()?;
    let operations = next()?.parse()?;
    let fault = Arc::new(KillFault::at(operations, seed));
    let disk: SharedDisk = Arc::new(FaultyDisk::over(Arc::new(LocalDisk), fault));
    let tell: Reporter = Arc::new(|said| {
        let mut line = serde_json::to_vec(&said).expect("plain data");
        line.push(b'\n');
        // One write: what was told is in the pipe, whatever becomes of this process.
        std::io::stdout().lock().write_all(&line).and_then(|()| std::io::stdout().flush()).expect("a reader");
    });
    let mut storage = seen::open(&disk, &dir)?;
    workload::run(&mut storage, seed, CHANGES, tell).await
}
