//! What the cluster has acknowledged, and each reason for which some of it may be gone.

use std::collections::{BTreeMap, BTreeSet};

use domain::{AttemptId, Blob, RunId, RunKey, Timestamp};
use history::RunQuery;
use replication::{ClusterStorage, Overlay};
use storage::blobs::Source as _;

#[derive(Debug, PartialEq, Eq)]
pub enum Violation {
    RunGone { run: RunId },
    OutputGone { mark: String },
    LossNotNamed,
    DeployedAgain { commit: u64, newest: u64 },
    NumberRepeated { number: u64 },
}

/// A log, or an artifact with its manifest.
#[derive(Clone)]
pub struct Output {
    /// Each of its blobs begins with this text, and no other does.
    pub mark: String,
    pub attempt: AttemptId,
    pub is_log: bool,
    pub blobs: Vec<Blob>,
    pub expires_at: Timestamp,
}

/// What one cluster must have. A restore goes back to the entries of its backup.
#[derive(Clone, Default)]
pub struct Entries {
    /// Each run, with the one that it repeats or with itself.
    pub runs: BTreeMap<RunId, RunId>,
    pub outputs: Vec<Output>,
    pub last_commit: u64,
}

/// Apart from `entries`, this is the outside world, which no restore takes back.
#[derive(Default)]
pub struct Ledger {
    pub entries: Entries,
    /// Their reruns have gone with them.
    pub deleted_runs: BTreeSet<RunId>,
    pub deleted_logs: BTreeSet<RunId>,
    /// The contents of the blobs that faults have destroyed.
    pub destroyed: String,
    /// The marks of outputs that the cluster has named as lost or as removed early.
    pub named: BTreeSet<String>,
    /// A person allows one deployment of each of these runs.
    pub permitted: BTreeSet<RunId>,
    newest_deployed: u64,
    /// Each with the restore that had made the cluster which gave it out.
    numbers: BTreeMap<(&'static str, u64), Restored>,
    restored: Restored,
}

/// When a cluster was restored, and from the backup of which time. The first cluster has zeros.
#[derive(Clone, Copy, Default)]
pub struct Restored {
    pub at: Timestamp,
    pub backup: Timestamp,
}

/// What is missing although it has not expired, and was neither deleted nor named.
#[derive(Default)]
pub struct Missing {
    pub runs: Vec<RunId>,
    pub outputs: Vec<Output>,
}

impl Ledger {
    /// A backup cannot tell how far a later restore of another backup has skipped, so those numbers may come again.
    pub fn add_restore(&mut self, restored: Restored) {
        self.numbers.retain(|_, earlier| earlier.at <= restored.backup || earlier.backup == restored.backup);
        self.restored = restored;
    }

    pub fn add_number(&mut self, counter: &'static str, number: u64) -> Result<(), Violation> {
        if self.numbers.insert((counter, number), self.restored).is_none() {
            Ok(())
        } else {
            Err(Violation::NumberRepeated { number })
        }
    }

    pub fn add_deployment(&mut self, run: RunId, commit: u64) -> Result<(), Violation> {
        let newest = self.newest_deployed;
        self.newest_deployed = newest.max(commit);
        if self.permitted.remove(&run) || commit > newest {
            Ok(())
        } else {
            Err(Violation::DeployedAgain { commit, newest })
        }
    }

    pub fn undeleted_runs(&self) -> Vec<RunId> {
        let runs = self.entries.runs.iter().filter(|(_, first)| !self.deleted_runs.contains(first));
        runs.map(|(run, _)| *run).collect()
    }

    /// Reads everything through one peer.
    pub async fn find_missing(&self, peer: &ClusterStorage, now: Timestamp) -> Missing {
        let runs = self.undeleted_runs();
        let queries = runs.iter().map(|run| RunQuery::Run(RunKey::Id(*run))).collect();
        let overlay = peer.overlay(queries, now).await.unwrap();
        let mut missing = Missing::default();
        for output in &self.entries.outputs {
            let run = output.attempt.job.run;
            let may_be_gone = output.expires_at <= now
                || runs.binary_search(&run).is_err()
                || output.is_log && self.deleted_logs.contains(&run)
                || self.named.contains(&output.mark);
            if !may_be_gone && !is_readable(peer, &overlay, output).await {
                missing.outputs.push(output.clone());
            }
        }
        missing.runs = runs.into_iter().filter(|run| !overlay.state.runs.contains(run)).collect();
        missing
    }
}

async fn is_readable(peer: &ClusterStorage, overlay: &Overlay, output: &Output) -> bool {
    let listed = match output.is_log {
        true => overlay.state.logs.get(&output.attempt).map(|log| vec![log.blob]),
        false => {
            overlay.state.artifacts.get(&(output.attempt, "out".into())).map(|one| one.pack.blobs().to_vec())
        }
    };
    let reader = peer.reading(overlay, None);
    for blob in &output.blobs {
        if !reader
            .read_to_vec(*blob, 0..blob.size)
            .await
            .is_ok_and(|bytes| bytes.starts_with(output.mark.as_bytes()))
        {
            return false;
        }
    }
    listed.as_ref() == Some(&output.blobs)
}
