//! The days of a year, and the comparison with the ledger.

use std::collections::BTreeMap;
use std::sync::Arc;

use domain::limits::DAY_MILLIS;
use domain::{RepoId, Sealed};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use replication::ClusterStorage;
use state_machine::PutRepo;

use crate::cluster::Cluster;
use crate::faults::Backup;
use crate::ledger::{Ledger, Violation};

pub const REPO: RepoId = RepoId(1);
const DAYS_BETWEEN_BACKUPS: u32 = 4;

pub struct Year {
    pub cluster: Cluster,
    pub ledger: Ledger,
    pub random: StdRng,
    pub day: u32,
    /// The forge's newest commit. Commits are numbered.
    pub head: u64,
    /// Oldest first.
    pub backups: Vec<Backup>,
    pub events: BTreeMap<&'static str, u32>,
}

impl Year {
    pub fn new(seed: u64, has_bucket: bool) -> Self {
        let cluster = Cluster::new(has_bucket);
        let repo = PutRepo::new(
            REPO,
            "o/r".parse().unwrap(),
            "https://example.com/o/r".to_owned(),
            Sealed(Arc::from([1])),
        );
        cluster.apply(PutRepo { poll_seconds: 60.into(), ..repo });
        let random = StdRng::seed_from_u64(seed);
        Self {
            cluster,
            ledger: Ledger::default(),
            random,
            day: 0,
            head: 0,
            backups: Vec::new(),
            events: BTreeMap::new(),
        }
    }

    pub fn count(&mut self, event: &'static str) {
        *self.events.entry(event).or_default() += 1;
    }

    pub fn any_peer(&mut self) -> ClusterStorage {
        self.cluster.peers().swap_remove(self.random.random_range(0..3))
    }

    pub async fn play(&mut self) -> Result<(), Violation> {
        while self.day < 365 {
            self.next_day().await?;
            match self.random.random_range(0..80) {
                0..6 => self.rerun().await?,
                6..10 => self.delete().await,
                10..12 => self.replace_peer().await?,
                12..14 => self.restore().await?,
                14..17 if self.cluster.bucket.is_some() => self.lose_objects().await?,
                14 | 17 => self.fill_disks_briefly().await?,
                15 | 18 => self.shrink_disks(1).await?,
                16 | 19 => self.shrink_disks(3).await?,
                _ => {}
            }
        }
        self.compare().await
    }

    pub async fn next_day(&mut self) -> Result<(), Violation> {
        self.cluster.pass(DAY_MILLIS);
        self.finish_jobs();
        self.review_jobs();
        if self.random.random_bool(0.4) {
            self.head += 1;
            self.deliver("github:")?;
        }
        self.cluster.keep_up().await;
        // So some backups have queued jobs, and others running ones.
        if self.random.random_bool(0.5) {
            self.start_jobs()?;
        }
        if self.day.is_multiple_of(DAYS_BETWEEN_BACKUPS) {
            self.back_up().await;
        }
        self.day += 1;
        self.start_jobs()
    }

    /// Fails unless a fault has destroyed whatever is missing, and the cluster names it. An operator then forgets it.
    pub async fn compare(&mut self) -> Result<(), Violation> {
        let peer = self.any_peer();
        let missing = self.ledger.find_missing(&peer, self.cluster.now()).await;
        if let Some(run) = missing.runs.first() {
            return Err(Violation::RunGone { run: *run });
        }
        if let Some(output) = missing.outputs.iter().find(|one| !self.ledger.destroyed.contains(&one.mark)) {
            return Err(Violation::OutputGone { mark: output.mark.clone() });
        }
        let state = self.cluster.state();
        let lost = state.lost_output();
        let count = |is_log| missing.outputs.iter().filter(|one| one.is_log == is_log).count();
        if count(true) > lost.logs.len() + lost.history.logs as usize
            || count(false) > lost.artifacts.len() + lost.history.artifacts as usize
            || !missing.outputs.is_empty() && peer.health(&state).unavailable == 0
        {
            return Err(Violation::LossNotNamed);
        }
        for output in missing.outputs {
            self.count("loss named");
            self.ledger.named.insert(output.mark);
        }
        self.cluster.apply(state_machine::ForgetLostOutput);
        Ok(())
    }
}
