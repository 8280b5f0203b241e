//! What happens to a cluster: full disks, replaced peers, lost objects, and restores.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::{ClusterState, RefMove};
use domain::limits::DAY_MILLIS;
use domain::{BackupFile, BackupFolder, ClusterId, CopyLocation, LogIndex, NodeId, RECOVERED_PUSH};
use futures::TryStreamExt as _;
use rand::RngExt as _;
use replication::BucketListing;
use state_machine::{RestoreOptions, RunNumberGaps};
use storage::blobs::DiskSpace;

use crate::ledger::{Entries, Violation};
use crate::year::{REPO, Year};

const KEPT_BACKUPS: usize = 6;
const HOUR_MILLIS: u64 = DAY_MILLIS / 24;
const EMPTY_DISK: DiskSpace = DiskSpace { free: 1 << 40, total: 1 << 40 };

#[derive(Clone)]
pub struct Backup {
    state: Arc<ClusterState>,
    index: LogIndex,
    old_runs: Vec<Vec<u8>>,
    entries: Entries,
}

/// The size of the copies on each peer with a tight disk, when it became tight.
type TightDisks = BTreeMap<NodeId, u64>;

impl Year {
    pub async fn back_up(&mut self) {
        let peer = self.any_peer();
        let state = self.cluster.state();
        let mut old_runs = Vec::new();
        for (_, segment) in state.history.iter() {
            old_runs.push(peer.read_segment(segment.records).await.unwrap());
        }
        let cluster = state.cluster.unwrap();
        self.backups.push(Backup {
            state,
            index: self.cluster.index(),
            old_runs,
            entries: self.ledger.entries.clone(),
        });
        self.backups.drain(..self.backups.len().saturating_sub(KEPT_BACKUPS));
        let own = self.backups.iter().filter(|backup| backup.state.cluster == Some(cluster));
        let files = own.map(|backup| BackupFile {
            name: String::new(),
            cluster,
            index: backup.index,
            at: backup.state.now,
            size: 1,
            is_damaged: false,
        });
        let folder = Arc::new(BackupFolder { files: files.collect(), ..BackupFolder::default() });
        self.cluster.apply(state_machine::ReportBackups { node: peer.parts().node, is_bucket: true, folder });
    }

    /// With a bucket, all disks are lost. Without one, their blobs survive, and the new peers are reseeded.
    pub async fn restore(&mut self) -> Result<(), Violation> {
        self.count("restore");
        let chosen = self.random.random_range(0..self.backups.len());
        let Backup { state, index, old_runs, entries } = self.backups[chosen].clone();
        let peers = self.cluster.peers();
        let mut disks = Vec::from_iter(peers.iter().map(|peer| self.cluster.stop(peer.parts().node)));
        let mut in_bucket = None;
        if let Some(bucket) = &self.cluster.bucket {
            disks.clear();
            bucket.delete("cluster").await.unwrap();
            in_bucket = Some(BucketListing::read(bucket).await.unwrap().whole_blobs(&state));
        } else {
            // Only the first disk keeps the output of later backups.
            self.backups.truncate(chosen + 1);
        }
        let disk = disks.pop().unwrap_or_else(|| self.cluster.new_disk());
        for records in old_runs {
            disk.put(records.as_slice()).unwrap();
        }
        let at = self.cluster.now();
        self.ledger.add_restore(crate::ledger::Restored { at, backup: state.now });
        let run_number_gaps = RunNumberGaps::estimate(&state, at.millis_since(state.now));
        let options =
            RestoreOptions { at, is_drill: false, run_number_gaps, on_disk: disk.list().unwrap(), in_bucket };
        let node = self.cluster.next_node();
        let mut state = Arc::unwrap_or_clone(state);
        state_machine::prepare_restore(&mut state, index, node, &options);
        state_machine::recover(&mut state, index + 1, at, ClusterId(node.0.into()), node, &[]);
        let logs = Vec::from_iter(state.open_logs.iter().map(|(attempt, _)| (*attempt, None)));
        self.cluster.replace_state(state, index + 1);
        self.cluster.start(disk);
        for _ in 0..2 {
            self.cluster.start(disks.pop().unwrap_or_else(|| self.cluster.new_disk()));
        }
        self.cluster.apply(state_machine::SealLogs { node, logs });
        self.ledger.entries = entries;
        self.ledger.permitted.clear();
        if self.ledger.entries.last_commit < self.head {
            self.deliver(&format!("git:{RECOVERED_PUSH}"))?;
        }
        self.cluster.apply(state_machine::MoveRefs {
            repo: REPO,
            moves: vec![RefMove::end_of_catching_up()],
            deliveries: Vec::new(),
        });
        self.cluster.keep_up().await;
        self.compare().await
    }

    pub async fn replace_peer(&mut self) -> Result<(), Violation> {
        self.count("peer replaced");
        self.finish_jobs();
        self.cluster.survey().await;
        let node = self.any_peer().parts().node;
        let disk = self.cluster.stop(node);
        let state = self.cluster.state();
        let others = self.cluster.peers();
        // What only backups name gets no new copies.
        for digest in disk.list().unwrap().iter().filter(|digest| !state.copies.contains(digest)) {
            if self.cluster.bucket.is_none()
                && !others.iter().any(|peer| peer.parts().blobs.path(digest).exists())
            {
                self.ledger.destroyed += &String::from_utf8_lossy(&std::fs::read(disk.path(digest)).unwrap());
            }
        }
        self.cluster
            .apply(state_machine::RemoveMember { node, name: state.member_name(node).unwrap().clone() });
        self.cluster.start(self.cluster.new_disk());
        self.cluster.keep_up().await;
        self.compare().await
    }

    pub async fn lose_objects(&mut self) -> Result<(), Violation> {
        let bucket = self.cluster.bucket.clone().unwrap();
        let objects: Vec<_> = bucket.list("blobs").try_collect().await.unwrap();
        for object in objects {
            if self.random.random_bool(0.02) {
                self.count("object lost");
                self.ledger.destroyed += &String::from_utf8_lossy(&bucket.get(&object.name).await.unwrap());
                match self.random.random_bool(0.5) {
                    true => bucket.delete(&object.name).await.unwrap(),
                    false => bucket.put(&object.name, "cut".into()).await.unwrap(),
                }
            }
        }
        self.cluster.keep_up().await;
        self.cluster.survey().await;
        self.compare().await
    }

    fn bytes_on(&self, node: NodeId) -> u64 {
        let state = self.cluster.state();
        let own = state.copies.iter().filter(|(_, copies)| copies.places.contains(&CopyLocation::Node(node)));
        own.map(|(_, copies)| copies.size).sum()
    }

    async fn tighten(&mut self, peers: usize) -> TightDisks {
        self.measure_disks(&TightDisks::new()).await;
        let nodes = self.cluster.peers().into_iter().take(peers).map(|peer| peer.parts().node);
        nodes.map(|node| (node, self.bytes_on(node))).collect()
    }

    pub async fn fill_disks_briefly(&mut self) -> Result<(), Violation> {
        self.count("scratch file");
        let tight = self.tighten(3).await;
        for _ in 0..5 {
            self.measure_disks(&tight).await;
        }
        self.measure_disks(&TightDisks::new()).await;
        self.compare().await
    }

    pub async fn shrink_disks(&mut self, peers: usize) -> Result<(), Violation> {
        let tight = self.tighten(peers).await;
        for _ in 0..2 {
            for _ in 0..3 {
                self.measure_disks(&tight).await;
            }
            self.next_day().await?;
        }
        self.measure_disks(&TightDisks::new()).await;
        self.compare().await
    }

    /// Lets an hour pass, and each peer look at its disk. A tight one has room for nine tenths of what it had.
    async fn measure_disks(&mut self, tight: &TightDisks) {
        self.cluster.pass(HOUR_MILLIS);
        for peer in self.cluster.peers() {
            let node = peer.parts().node;
            let disk = &peer.parts().blobs;
            let space = tight.get(&node).map_or(EMPTY_DISK, |had| {
                let files = disk
                    .list()
                    .unwrap()
                    .into_iter()
                    .map(|digest| disk.path(&digest).metadata().unwrap().len());
                DiskSpace { total: 5 * had, free: (had * 14 / 10).saturating_sub(files.sum()) }
            });
            let before = self.cluster.state();
            let bytes_before = self.bytes_on(node);
            peer.relieve_disk(space, self.cluster.now()).await.unwrap();
            let after = self.cluster.state();
            if after.caches.len() < before.caches.len() {
                self.count("cache evicted");
            } else if self.bytes_on(node) < bytes_before {
                self.count("copies moved");
            }
        }
    }
}
