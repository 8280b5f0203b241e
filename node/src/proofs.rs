//! The proofs of progress that need no Raft: open files, the container engine, and a worker's disk
//! (docs/adr/0101).

use std::fmt::Display;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixDatagram;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use common::tasks::{PROOF_INTERVAL, SLOWEST_PROOF, Task, TaskBoard};
use containers::ContainerEngine;
use tokio::time::Instant;
use traced::blocking;

/// The file in a worker's data directory that is written and synced.
const SYNC_FILE: &str = "sync-proof";
/// Fewer free descriptors than this are not enough to start a job or to answer a request.
const NEEDED_DESCRIPTORS: usize = 8;

pub(crate) async fn prove_files(tasks: TaskBoard) {
    // A socket needs no disk, so a disk that hangs cannot fail this proof.
    let open = || {
        let socket = UnixDatagram::unbound()?;
        (1..NEEDED_DESCRIPTORS).map(|_| socket.try_clone()).collect::<io::Result<Vec<_>>>().map(drop)
    };
    repeat(&tasks, Task::FileProof, || async { open() }).await;
}

pub(crate) async fn prove_engine(tasks: TaskBoard, engine: Arc<dyn ContainerEngine>) {
    // On a loaded machine a trial takes longer than a proof may, so it runs beside the proof.
    tokio::join!(repeat(&tasks, Task::EngineProof, || check_engine(&*engine)), run_trials(&*engine));
}

async fn check_engine(engine: &dyn ContainerEngine) -> Result<(), String> {
    // A ping on a dead connection must not hold up the next one.
    match tokio::time::timeout(SLOWEST_PROOF, engine.ping()).await {
        Ok(Ok(())) => engine.check_starts().map_err(|fault| fault.to_string()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("it has not answered a ping within {} s", SLOWEST_PROOF.as_secs())),
    }
}

async fn run_trials(engine: &dyn ContainerEngine) {
    loop {
        engine.run_trial_if_in_doubt().await;
        tokio::time::sleep(PROOF_INTERVAL).await;
    }
}

pub(crate) async fn prove_syncs(tasks: TaskBoard, data: PathBuf) {
    let sync = || {
        let path = data.join(SYNC_FILE);
        blocking(move || write_and_sync(&path))
    };
    repeat(&tasks, Task::SyncProof, sync).await;
}

/// Blocking.
fn write_and_sync(path: &Path) -> io::Result<()> {
    let synced = File::options().create(true).truncate(false).write(true).open(path).and_then(|file| {
        file.write_all_at(b"\n", 0)?;
        file.sync_data()
    });

    match synced {
        // A full disk is an obstacle of its own.
        Err(error) if matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
            Ok(())
        }
        synced => synced,
    }
}

async fn repeat<F, E>(tasks: &TaskBoard, proof: Task, try_once: impl Fn() -> F)
where
    F: Future<Output = Result<(), E>>,
    E: Display,
{
    loop {
        let began = Instant::now();
        tasks.prove(proof, try_once()).await;
        tokio::time::sleep_until(began + PROOF_INTERVAL).await;
    }
}
