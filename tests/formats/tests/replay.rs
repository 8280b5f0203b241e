//! Replays the log of each stored cluster in tests/chaos/golden onto its snapshot, and compares the rows with those in
//! `replayed/COMMIT.txt`. No node starts, so nothing is migrated.
//!
//! A file has a line for the scalars, and one for each table that has rows. Tables are numbered, because their names may
//! change. `TROUPE_FREEZE` writes the files that are missing.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::Path;
use std::sync::Arc;

use cluster_state::ClusterState;
use raft_store::recovery::Recovery;
use serde::Serialize;
use sha2::{Digest, Sha256};

/// The scalars, or one table.
struct Part {
    name: &'static str,
    /// The number of rows and their digest. None if there are no rows.
    summary: Option<String>,
}

impl Part {
    /// Each row is encoded in the lowest format that holds it, so a later field counts only if it is set.
    fn new<Row: Serialize>(name: &'static str, rows: impl Iterator<Item = Row>) -> Self {
        let mut digest = Sha256::new();
        let mut count = 0;
        for row in rows {
            digest.update(codec::encode(&row).unwrap());
            count += 1;
        }

        let summary = format!("{count} rows, digest {}", hex::encode(&digest.finalize()[..8]));
        Self { name, summary: (count > 0).then_some(summary) }
    }
}

macro_rules! parts {
    ($($(#[$doc:meta])* $table:ident: $variant:ident($key:ty => $value:ty) of $owner:ident $(naming $named:ident)?,)*) => {
        fn parts(state: &ClusterState) -> Vec<Part> {
            let scalars = (state.cluster, state.now, state.ad_hoc_number, state.open_jobs, state.release);
            vec![
                Part::new("the scalars", [scalars].into_iter()),
                $(Part::new(stringify!($table), state.$table.iter()),)*
            ]
        }
    };
}
cluster_state::tables!(parts);

fn to_text(parts: &[Part]) -> String {
    let line = |(number, part): (usize, &Part)| Some(format!("{number}: {}\n", part.summary.as_ref()?));
    parts.iter().enumerate().filter_map(line).collect()
}

/// Returns a message for each part that differs from the recorded text.
fn differences(parts: &[Part], text: &str) -> Vec<String> {
    let lines = text.lines().map(|line| line.split_once(": ").unwrap());
    let recorded = BTreeMap::from_iter(lines.map(|(number, summary)| (number.parse().unwrap(), summary)));
    let numbers = BTreeSet::from_iter(recorded.keys().copied().chain(0..parts.len()));

    let difference = |number: usize| {
        let was = recorded.get(&number).copied().unwrap_or("no rows");
        let Some(part) = parts.get(number) else { return Some(format!("table {number} is gone")) };
        let now = part.summary.as_deref().unwrap_or("no rows");
        (now != was).then(|| format!("{}: {now}; expected {was}", part.name))
    };
    numbers.into_iter().filter_map(difference).collect()
}

/// Returns the first node's state after its whole log.
async fn replay(archive: &Path) -> Arc<ClusterState> {
    let dir = tempfile::tempdir().unwrap();
    let mut input = zstd::Decoder::new(File::open(archive).unwrap()).unwrap();
    input.window_log_max(27).unwrap();
    tar::Archive::new(input).unpack(dir.path()).unwrap();

    Recovery::open(&dir.path().join("node-1/data")).await.unwrap().state()
}

#[tokio::test]
async fn stored_logs_lead_to_the_recorded_rows() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut found = Vec::new();
    let mut replayed = 0;

    for archive in fs::read_dir(here.join("../chaos/golden")).unwrap().map(Result::unwrap) {
        let name = archive.file_name().into_string().unwrap();
        let Some(commit) = name.strip_suffix(".tar.zst") else { continue };
        let state = replay(&archive.path()).await;
        let parts = parts(&state);

        let file = here.join(format!("tests/replayed/{commit}.txt"));
        if std::env::var_os("TROUPE_FREEZE").is_some() && !file.exists() {
            fs::write(&file, to_text(&parts)).unwrap();
        }

        let text = fs::read_to_string(&file).unwrap_or_else(|error| panic!("{}: {error}", file.display()));
        let differences = differences(&parts, &text);
        found.extend(differences.iter().map(|what| format!("release {}: {what}", state.release)));
        replayed += 1;
    }

    assert!(found.is_empty(), "old logs now lead to other rows:\n{}", found.join("\n"));
    assert_eq!(replayed, fs::read_dir(here.join("tests/replayed")).unwrap().count(), "an archive is missing");
}

#[test]
fn table_that_differs_is_named() {
    let before = ClusterState::default();
    let mut after = before.clone();
    after.artifact_bytes.insert(None, 1);
    let recorded = to_text(&parts(&after));
    assert_eq!(differences(&parts(&after), &recorded), [""; 0]);

    after.artifact_bytes.insert(None, 2);
    let changed = differences(&parts(&after), &recorded);
    let lost = differences(&parts(&before), &recorded);
    let added = differences(&parts(&after), &to_text(&parts(&before)));

    for found in [changed, lost, added] {
        assert!(matches!(&found[..], [only] if only.starts_with("artifact_bytes: ")), "{found:?}");
    }
}
