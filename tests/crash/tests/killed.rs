//! Kills a process repeatedly while it writes, and opens what it left. No acknowledged change may be missing,
//! and nothing may exist that was never written.

use std::io::{BufRead as _, BufReader};
use std::os::unix::process::ExitStatusExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use crash::model::Model;
use crash::op::{Op, Progress};
use crash::seen::{self, Result, Salts};
use raft_store::disk::{LocalDisk, SharedDisk};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

/// Number of kills in CI. `TROUPE_CRASH_KILLS` sets another number, as in `scripts/test-long.sh`.
const KILLS: u64 = 25;
/// Number of kills before a new directory is used.
const LIVES: u64 = 25;

fn number(variable: &str, otherwise: u64) -> Result<u64> {
    Ok(match std::env::var(variable) {
        Ok(text) => text.parse().map_err(|e| format!("{variable}={text}: {e}"))?,
        Err(_) => otherwise,
    })
}

#[tokio::test]
async fn acknowledged_entries_survive_a_kill_at_any_point() -> Result {
    let kills = number("TROUPE_CRASH_KILLS", KILLS)?;
    let seed = number("TROUPE_CRASH_SEED", rand::random())?;
    println!("TROUPE_CRASH_SEED={seed} TROUPE_CRASH_KILLS={kills}");
    let mut rng = StdRng::seed_from_u64(seed);
    let mut acknowledged = 0;
    let mut begun = 0;
    for life in 0..kills.div_ceil(LIVES) {
        let dir = tempfile::tempdir()?;
        let mut model = Model::default();
        let mut salts = Salts::default();
        for kill in life * LIVES..kills.min((life + 1) * LIVES) {
            // Early kills hit the storage while it is being opened.
            let operations = rng.random_range(1..if kill % 3 == 0 { 12 } else { 400 });
            let seed = rng.random();
            let context = format!("kill {kill}, after {operations} operations");
            run_until_killed(dir.path(), seed, operations, &mut model, &mut salts)
                .map_err(|e| format!("{context}: {e}"))?;
            let progress = model.progress();
            acknowledged += progress.0;
            begun += progress.1;
            let disk: SharedDisk = Arc::new(LocalDisk);
            let mut storage = seen::open(&disk, dir.path()).map_err(|e| format!("{context}: {e}"))?;
            seen::check(&mut storage, &mut model, &salts).await.map_err(|e| format!("{context}: {e}"))?;
        }
    }
    println!("{kills} kills, {begun} changes begun, {acknowledged} of them acknowledged");
    assert!(acknowledged > 0, "nothing was acknowledged, so the test proves nothing");
    Ok(())
}

/// Runs a child that changes the storage in `dir` until it dies, and passes its reports to the model.
fn run_until_killed(dir: &Path, seed: u64, operations: i64, model: &mut Model, salts: &mut Salts) -> Result {
    let mut child = Command::new(env!("CARGO_BIN_EXE_crash-child"))
        .args([dir.as_os_str(), seed.to_string().as_ref(), operations.to_string().as_ref()])
        .stdout(Stdio::piped())
        .spawn()?;
    let stdout = child.stdout.take().ok_or("no stdout")?;
    for line in BufReader::new(stdout).lines() {
        let said: Progress = serde_json::from_str(&line?)?;
        if let Progress::Begins(Op::Append { term, first, count, salt }) = said {
            (first..first + count).for_each(|index| salts.add((term, index), salt));
        }
        model.record(said);
    }
    let status = child.wait()?;
    match status.signal() {
        Some(9) => Ok(()),
        _ => Err(format!("the child should have been killed, but it exited with {status}").into()),
    }
}
