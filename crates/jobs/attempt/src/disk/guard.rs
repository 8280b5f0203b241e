//! Stops the attempt that fills a disk of this node, before the node and the other attempts run out (docs/adr/0055).
//!
//! Reading the free space is cheap, and is done often. Measuring attempts walks all their files, so that is done only
//! when the free space has dropped by a quarter, or is short.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use common::size;
use containers::eviction::DiskSpace;
use containers::{ContainerEngine, Footprint};
use domain::NodeName;
use parking_lot::Mutex;
use safe_fs::Usage;
use tokio::time::{Instant, sleep, timeout};
use traced::spawn_blocking;

use super::blame::{Consumer, Room, find_suspects};
use super::watched::{Blame, WatchedAttempt};
use crate::error::EXECUTOR_RETRY_DELAY;

/// A fast disk takes about 100 MB in this time.
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// The pause between two measurements while a disk stays short and nobody is to blame.
const SURVEY_PAUSE: Duration = Duration::from_secs(5);
/// The pause is at least this multiple of the time that the measurement took.
const SURVEY_PAUSE_FACTOR: u32 = 10;
/// A hanging engine must not keep the guard from measuring the workspaces.
const ENGINE_TIMEOUT: Duration = Duration::from_secs(10);

type Attempts = Vec<Arc<WatchedAttempt>>;

pub struct DiskGuard {
    node: NodeName,
    disks: Arc<Disks>,
    /// None on a node with a driver.
    executor: Option<Arc<dyn ContainerEngine>>,
    attempts: Mutex<Vec<Weak<WatchedAttempt>>>,
    /// By device. Locked during a check, so that an attempt that ends waits for the measurement that judges it.
    trends: tokio::sync::Mutex<BTreeMap<u64, Trend>>,
}

struct Disks {
    attempts: PathBuf,
    /// The first directory has the layers.
    engine: OnceLock<Vec<PathBuf>>,
    min_free: u64,
}

/// One file system at one moment.
#[derive(Debug, Clone, Copy)]
struct Reading {
    device: u64,
    space: DiskSpace,
    room: Room,
    holds_attempts: bool,
    holds_layers: bool,
}

/// How the room on one disk has changed.
#[derive(Debug, Default)]
pub struct Trend {
    /// The most room since the attempts' baselines were measured.
    most_free: u64,
    /// The last measurement, if it found the disk in trouble.
    last_alarm: Option<Alarm>,
}

#[derive(Debug, Clone, Copy)]
struct Alarm {
    room: Room,
    pause_end: Instant,
}

impl Trend {
    /// Notes a measurement of the attempts, with the room before and after it. `pause` is set if the disk is in
    /// trouble. Returns the space that the disk has lost since the last baselines.
    pub fn note_survey(&mut self, before: Room, after: Room, pause: Option<Duration>) -> u64 {
        let shrinkage = self.most_free.saturating_sub(after.free);
        if let Some(pause) = pause {
            self.last_alarm = Some(Alarm { room: before, pause_end: Instant::now() + pause });
        }

        // The new baselines may include what the attempts wrote during the measurement. If that space still counted
        // as lost, no attempt's growth would explain it.
        if !after.is_short() {
            self.most_free = after.free;
        }
        shrinkage
    }
}

impl Disks {
    /// Blocking.
    fn read(&self) -> Vec<Reading> {
        // The directory of the attempts does not exist before the first one.
        let own = self.attempts.ancestors().take(2).find_map(|path| self.read_one(path));
        let own = own.map(|own| Reading { holds_attempts: true, ..own });
        let engine =
            Vec::from_iter(self.engine.get().into_iter().flatten().filter_map(|path| self.read_one(path)));
        // A node in a container cannot see the engine's directories, which are then most likely on its own disk.
        let of_layers = engine.first().or(own.as_ref()).map(|disk| disk.device);
        let mut disks = Vec::<Reading>::new();
        for disk in own.into_iter().chain(engine) {
            if disks.iter().all(|other| other.device != disk.device) {
                disks.push(Reading { holds_layers: Some(disk.device) == of_layers, ..disk });
            }
        }
        disks
    }

    fn read_one(&self, path: &Path) -> Option<Reading> {
        let device = path.metadata().ok()?.dev();
        // Some file systems of virtual machines report no size.
        let space = DiskSpace::measure(path).ok().filter(|space| space.total > 0)?;
        let room = Room { free: space.usable(self.min_free), min_free: self.min_free };
        Some(Reading { device, space, room, holds_attempts: false, holds_layers: false })
    }
}

impl Reading {
    fn lacks_inodes(&self) -> bool {
        self.room.free < self.space.free
    }

    /// Returns the usage in the unit of [`Room`].
    fn weigh(&self, usage: Usage) -> u64 {
        let each = self.space.inodes.bytes_each(self.room.min_free).filter(|_| self.lacks_inodes());
        each.map_or(usage.bytes, |each| usage.inodes.saturating_mul(each))
    }

    /// Blocking.
    fn output_of(&self, attempt: &WatchedAttempt) -> u64 {
        if self.holds_attempts && !self.lacks_inodes() { attempt.output_bytes() } else { 0 }
    }

    /// Blocking.
    fn is_alarming(&self, attempts: &Attempts) -> bool {
        self.room.is_short() || attempts.iter().any(|one| self.room.is_too_small_for_log(self.output_of(one)))
    }

    fn name(&self) -> &'static str {
        if self.holds_attempts { "the disk" } else { "Docker's disk" }
    }
}

impl DiskGuard {
    /// `min_free` is `raft.min_free_mib` in bytes. With 0, no attempt is stopped.
    pub(crate) fn new(
        node: NodeName,
        attempts: PathBuf,
        min_free: u64,
        executor: Option<Arc<dyn ContainerEngine>>,
    ) -> Self {
        let disks = Arc::new(Disks { attempts, engine: OnceLock::new(), min_free });
        Self { node, disks, executor, attempts: Mutex::default(), trends: Default::default() }
    }

    pub(crate) fn watch(&self, attempt: WatchedAttempt) -> Arc<WatchedAttempt> {
        let attempt = Arc::new(attempt);
        self.attempts.lock().push(Arc::downgrade(&attempt));
        attempt
    }

    fn watched(&self) -> Attempts {
        let mut all = self.attempts.lock();
        all.retain(|attempt| attempt.strong_count() > 0);
        all.iter().filter_map(Weak::upgrade).collect()
    }

    /// Measures the disks that attempts write to.
    pub fn spaces(&self) -> impl Iterator<Item = DiskSpace> {
        self.disks.read().into_iter().map(|reading| reading.space)
    }

    /// Returns whether the attempt's log may grow, and can still be sealed.
    pub(crate) fn has_room_for_log(&self, attempt: &WatchedAttempt) -> bool {
        // Most logs are too small to be stopped on any disk, and reading the disks blocks.
        let bytes = attempt.log_bytes();
        let full_disk = Room { free: 0, min_free: self.disks.min_free };
        if !full_disk.is_too_small_for_log(bytes) {
            return true;
        }

        let mut own = self.disks.read().into_iter().filter(|reading| reading.holds_attempts);
        own.all(|reading| !reading.room.is_too_small_for_log(bytes))
    }

    /// Checks a log that has just grown. Between two regular checks, it could grow until it cannot be sealed.
    pub(crate) async fn check_log(&self, attempt: &WatchedAttempt) {
        if !self.has_room_for_log(attempt) {
            self.check_now().await;
        }
    }

    pub async fn run(&self) -> Infallible {
        let find_engine = async {
            let Some(executor) = &self.executor else { return self.disks.engine.get_or_init(Vec::new) };
            loop {
                match executor.data_directories().await {
                    Ok(directories) => break self.disks.engine.get_or_init(|| directories),
                    Err(_) => sleep(EXECUTOR_RETRY_DELAY).await,
                }
            }
        };
        let check = async {
            loop {
                self.check(false).await;
                sleep(CHECK_INTERVAL).await;
            }
        };
        tokio::join!(check, find_engine).0
    }

    /// Checks at once, because an attempt can fill a small disk and end between two regular checks.
    pub(crate) async fn check_now(&self) {
        if self.read(&self.watched()).await.iter().any(|(_, is_alarming)| *is_alarming) {
            self.check(true).await;
        }
    }

    /// Returns each disk, and whether it is in trouble.
    async fn read(&self, attempts: &Attempts) -> Vec<(Reading, bool)> {
        let disks = Arc::clone(&self.disks);
        let attempts = attempts.clone();
        let read = move || disks.read().into_iter().map(|disk| (disk, disk.is_alarming(&attempts))).collect();
        spawn_blocking(read).await.unwrap_or_default()
    }

    async fn check(&self, is_urgent: bool) {
        let mut trends = self.trends.lock().await;
        let attempts = self.watched();
        for (disk, is_alarming) in self.read(&attempts).await {
            let trend = trends.entry(disk.device).or_default();
            let free = disk.room.free;
            if attempts.is_empty() {
                *trend = Trend { most_free: free, last_alarm: None };
                continue;
            }
            trend.most_free = trend.most_free.max(free);
            trend.last_alarm = trend.last_alarm.filter(|_| is_alarming);
            let has_dropped = |from: u64| free < from - from / 4;
            let is_due = match trend.last_alarm {
                Some(Alarm { room, pause_end }) => {
                    let is_worse = has_dropped(room.free) || disk.room.is_short() && !room.is_short();
                    is_urgent || is_worse || Instant::now() >= pause_end
                }
                None => is_alarming || has_dropped(trend.most_free),
            };
            // The space of an attempt that was stopped may be enough for the others.
            if is_due && !attempts.iter().any(|one| one.is_freeing_space()) {
                self.survey(disk, trend, &attempts).await;
            }
        }
        self.excuse_bystanders(&attempts).await;
    }

    /// Measures all attempts on one disk, and stops the one that fills it.
    async fn survey(&self, before: Reading, trend: &mut Trend, attempts: &Attempts) {
        let began = Instant::now();
        let usages = self.measure(before, attempts).await;
        // The attempts went on writing during the measurement.
        let mut after = self.read(attempts).await.into_iter();
        let Some((disk, is_alarming)) = after.find(|(disk, _)| disk.device == before.device) else { return };

        let pause = is_alarming.then(|| SURVEY_PAUSE.max(began.elapsed() * SURVEY_PAUSE_FACTOR));
        let shrinkage = trend.note_survey(before.room, disk.room, pause);
        if is_alarming {
            self.judge(disk, shrinkage, attempts, &usages);
        }
        if !disk.room.is_short() {
            attempts.iter().zip(usages).for_each(|(attempt, usage)| attempt.set_baseline(disk.device, usage));
        }
    }

    fn judge(&self, disk: Reading, shrinkage: u64, attempts: &Attempts, usages: &[Usage]) {
        let consumer = |(attempt, usage): (&Arc<WatchedAttempt>, &Usage)| Consumer {
            used: disk.weigh(*usage),
            grown: disk.weigh(*usage).saturating_sub(disk.weigh(attempt.baseline(disk.device))),
            reserved: if disk.lacks_inodes() { 0 } else { attempt.reserved_bytes },
            output: disk.output_of(attempt),
        };
        let consumers = Vec::from_iter(attempts.iter().zip(usages).map(consumer));
        let mut suspects = find_suspects(&consumers, disk.room, shrinkage);
        suspects.retain(|index| attempts[*index].stop_reason().is_none());
        for (rank, index) in suspects.into_iter().enumerate() {
            let why = self.explain(disk, usages[index], consumers[index].output);
            if rank == 0 {
                tracing::warn!(attempt = %attempts[index].attempt, why, "stopping an attempt that fills a disk");
                attempts[index].stop(why);
            } else {
                attempts[index].set_blame(Blame::Suspect(why));
            }
        }
    }

    fn explain(&self, disk: Reading, usage: Usage, output: u64) -> String {
        let (took, left, advice) = if disk.lacks_inodes() {
            let took = format!("it has {} files", usage.inodes);
            (took, format!("{} inodes", disk.space.inodes.free), "create fewer files")
        } else if output >= usage.bytes / 2 {
            (format!("its log takes {}", size::format(output)), size::format(disk.space.free), "print less")
        } else {
            let advice = "write less, or ask for a node with more space with x-troupe.resources.disk";
            (format!("it takes {}", size::format(usage.bytes)), size::format(disk.space.free), advice)
        };
        format!(
            "out of disk space: the job was stopped because it filled {} of node {}; {took}, which left {left} \
             (raft.min_free_mib); {advice}",
            disk.name(),
            self.node
        )
    }

    /// Notes that the writes of the other attempts may have failed while a stopped one still has its files.
    async fn excuse_bystanders(&self, attempts: &Attempts) {
        if attempts.iter().all(|one| one.stop_reason().is_none()) {
            return;
        }
        for (disk, _) in self.read(attempts).await.into_iter().filter(|(disk, _)| disk.room.is_exhausted()) {
            let why = format!("another job has filled {} of node {}", disk.name(), self.node);
            attempts.iter().for_each(|one| one.set_blame(Blame::Bystander(why.clone())));
        }
    }

    /// Returns what each attempt takes of the disk.
    async fn measure(&self, disk: Reading, attempts: &Attempts) -> Vec<Usage> {
        let footprints = timeout(ENGINE_TIMEOUT, self.footprints(attempts)).await.unwrap_or_default();
        let attempts = attempts.clone();
        let measure = move || {
            let mut usages = vec![Usage::default(); attempts.len()];
            for (index, footprint) in footprints {
                usages[index] += footprint.measure(disk.device, disk.holds_layers);
            }
            for (usage, attempt) in usages.iter_mut().zip(&attempts).filter(|_| disk.holds_attempts) {
                *usage += safe_fs::measure_tree(&attempt.directories.root);
            }
            usages
        };
        spawn_blocking(measure).await.unwrap_or_default()
    }

    /// Returns the footprints of all containers that the engine reports, each with the index of its attempt.
    async fn footprints(&self, attempts: &Attempts) -> Vec<(usize, Footprint)> {
        let Some(executor) = &self.executor else { return Vec::new() };
        let listed = executor.list().await.unwrap_or_default();
        let asked = listed.iter().map(|found| async {
            let index =
                attempts.iter().position(|one| (one.attempt, one.fence) == (found.attempt, found.fence))?;
            Some((index, executor.footprint(&found.id).await.ok()?))
        });
        futures::future::join_all(Vec::from_iter(asked)).await.into_iter().flatten().collect()
    }
}
