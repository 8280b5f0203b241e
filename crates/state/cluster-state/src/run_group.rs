//! A group is a set of runs that refer to each other: those of one delivery, their reruns and side runs, and the runs that
//! follow them. It leaves the state as a whole and returns as a whole, so no record ever points across that border.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use domain::{Blob, DeliveryId, HistorySegment, OutputKind, RepoId, Run, RunId, Timestamp};
use serde::{Deserialize, Serialize};
use table::record_hash;

use crate::{ClusterState, Owner, Record};

/// All records of a group's runs and deliveries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunGroup {
    pub records: Vec<Record>,
}

/// Something that puts all runs which have it into one group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Link {
    Run(RunId),
    Delivery(DeliveryId),
}

impl RunGroup {
    pub fn runs(&self) -> impl Iterator<Item = (RunId, &Run)> {
        self.records.iter().filter_map(|record| match record {
            Record::Run(id, run) => Some((*id, run)),
            _ => None,
        })
    }

    /// Returns a number that differs if any record does.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        record_hash(&(), &self.records)
    }

    /// Returns a blob for each reference, so blobs can repeat.
    pub fn blob_uses(&self) -> Vec<(OutputKind, Blob)> {
        let mut all = Vec::new();
        for record in &self.records {
            match record {
                Record::Log(_, log) => all.push((OutputKind::Logs, log.blob)),
                Record::Upload(_, entry) => {
                    all.extend(entry.pack.blobs().map(|blob| (OutputKind::of_artifact(entry), blob)));
                }
                Record::Attempt(_, attempt) => {
                    all.extend(attempt.artifacts.iter().map(|file| (OutputKind::Files, file.blob())));
                }
                _ => {}
            }
        }
        all
    }

    #[must_use]
    pub fn blobs(&self) -> BTreeSet<(OutputKind, Blob)> {
        self.blob_uses().into_iter().collect()
    }

    /// Returns the repository, which all runs of a group share. None for ad hoc runs.
    #[must_use]
    pub fn repo(&self) -> Option<RepoId> {
        self.runs().find_map(|(_, run)| run.repo)
    }

    /// Returns the stored size of the artifacts. One that reruns share counts once.
    #[must_use]
    pub fn quota_bytes(&self) -> BTreeMap<OutputKind, u64> {
        let mut sums = BTreeMap::new();
        let mut counted = BTreeSet::new();
        for record in &self.records {
            if let Record::Upload(_, entry) = record
                && counted.insert(entry.id)
            {
                *sums.entry(OutputKind::of_artifact(entry)).or_default() += entry.pack.stored_bytes();
            }
        }
        sums
    }
}

impl ClusterState {
    /// Copies the records of these runs and of their deliveries. Leaves out the changes of trials, which are kept only
    /// for a short time.
    #[must_use]
    pub fn run_group(&self, runs: &[RunId]) -> RunGroup {
        let mut records = Vec::new();
        for id in runs {
            self.copy_records_of(Owner::Run(*id), &mut records);
            let key = self.purpose(*id).rebuild_origin().map(|origin| (origin, *id));
            records.extend(key.and_then(|key| Some(Record::Rebuild(key, *self.rebuilds.get(&key)?))));
        }
        for id in BTreeSet::from_iter(runs.iter().filter_map(|id| self.runs.get(id)?.delivery)) {
            self.copy_records_of(Owner::Delivery(id), &mut records);
        }
        records.retain(|record| !matches!(record, Record::TrialPack(..)));
        // The jobs of a matrix have one specification, which is most of their size.
        let mut first_users = HashMap::new();
        for record in &mut records {
            if let Record::Spec(job, spec) = record {
                let first = *first_users.entry(spec.clone()).or_insert(*job);
                if first != *job {
                    *record = Record::SameSpec(*job, first);
                }
            }
        }
        RunGroup { records }
    }

    /// Adds a group to a copy of the state that is only read. Does nothing if the state has it already.
    pub fn show_group(&mut self, group: RunGroup) -> Vec<RunId> {
        let runs = Vec::from_iter(group.runs().map(|(id, _)| id));
        if runs.iter().any(|id| self.runs.contains(id)) {
            return Vec::new();
        }
        group.records.into_iter().for_each(|record| self.insert_record(record));
        runs
    }

    /// Removes the logs and artifacts of runs that have come from `segment`, as far as they have expired meanwhile.
    /// Artifacts also go if somebody has acknowledged their loss.
    pub fn remove_expired_output(&mut self, runs: &[RunId], segment: &HistorySegment, now: Timestamp) {
        for run in runs {
            if !segment.outputs.contains_key(&OutputKind::Logs) {
                self.expire_logs(*run);
            }
            let expired = self.uploads(*run).filter(|(_, entry)| {
                let kind = OutputKind::of_artifact(entry);
                !segment.outputs.contains_key(&kind)
                    || entry.pack.blobs().into_iter().any(|blob| self.is_forgotten_in(segment, kind, blob))
                    || entry.expires_at.is_some_and(|at| self.has_passed(at, now))
            });
            for key in Vec::from_iter(expired.map(|(key, _)| key.clone())) {
                self.expire_artifact(&key);
            }
        }
    }

    /// Returns whether a blob of an old run is lost, and `ForgetLostOutput` has acknowledged that.
    pub fn is_forgotten_in(&self, segment: &HistorySegment, kind: OutputKind, blob: Blob) -> bool {
        let Some(output) = segment.outputs.get(&kind) else { return false };
        let stored = output.bundle.filter(|_| !output.single.contains(&blob)).unwrap_or(blob);
        self.copies.get(&stored.digest).is_some_and(|copies| *copies.forgotten)
    }

    pub fn links_of(&self, id: RunId, run: &Run) -> impl Iterator<Item = Link> + use<> {
        let repeated = self.purpose(id).repeated_job().map(|job| job.run);
        let runs = [Some(id), run.rerun_of, run.event.cause, repeated].into_iter().flatten();
        runs.map(Link::Run).chain(run.delivery.map(Link::Delivery))
    }

    /// Sorts all runs into groups. Cost: O(runs).
    pub(crate) fn run_groups(&self) -> Vec<Vec<RunId>> {
        // A forest in which each tree is a group: `parents` has the position of each run's parent.
        let mut parents = Vec::from_iter(0..self.runs.len());
        let mut first_holders = HashMap::new();
        for (position, (id, run)) in self.runs.iter().enumerate() {
            for link in self.links_of(*id, run) {
                let other = find_root(&mut parents, *first_holders.entry(link).or_insert(position));
                let own = find_root(&mut parents, position);
                parents[own.max(other)] = own.min(other);
            }
        }
        let mut groups = BTreeMap::<usize, Vec<RunId>>::new();
        for (position, (id, _)) in self.runs.iter().enumerate() {
            groups.entry(find_root(&mut parents, position)).or_default().push(*id);
        }
        groups.into_values().collect()
    }
}

fn find_root(parents: &mut [usize], mut position: usize) -> usize {
    while parents[position] != position {
        parents[position] = parents[parents[position]];
        position = parents[position];
    }
    position
}
