//! Moves finished runs out of the state and back into it, and removes those that are past their time (docs/adr/0068).

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use cluster_state::{ClusterState, Record, RunGroup};
use domain::{Blob, CopyLocation, Digest, HistorySegment, LogIndex, OutputKind, Refusal, Reply, RunId};
use serde::{Deserialize, Serialize};

use super::artifacts::count_artifact_share;
use super::copies::{add_copy, hold_blob};
use super::retention::remove_run;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Replaces groups of finished runs by a segment that holds them. Refused if one of them has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveRuns {
    /// The runs of each group, and its [`RunGroup::fingerprint`].
    pub groups: Vec<(Vec<RunId>, u64)>,
    pub segment: Arc<HistorySegment>,
    /// Where the segment's new blobs are.
    pub copies: Vec<(Digest, CopyLocation)>,
}

impl ApplyCommand for ArchiveRuns {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let runs = BTreeSet::from_iter(self.groups.iter().flat_map(|(runs, _)| runs.iter().copied()));
        let is_unchanged =
            |(runs, fingerprint): &(Vec<RunId>, u64)| state.run_group(runs).fingerprint() == *fingerprint;
        if !self.groups.iter().all(is_unchanged) || !may_leave(state, &runs) {
            return Err(Refusal::AlreadyDone { what: "archiving or changing these runs".to_owned() });
        }
        state.forget_unneeded_blobs();
        let still_named = BTreeSet::from_iter(self.segment.blobs());
        for (runs, _) in &self.groups {
            let blobs = state.run_group(runs).blobs().into_iter().map(|(_, blob)| blob);
            let bundled = blobs.filter(|blob| !still_named.contains(blob)).map(|blob| blob.digest);
            let used_from = runs.iter().filter_map(|run| first_placement(state, *run)).min().unwrap_or(0);
            state.keep_for_backups(bundled, used_from..context.fence.0);
        }
        replace_segment(state, context.fence.0, Some(Arc::clone(&self.segment)));
        self.copies.iter().for_each(|(digest, place)| add_copy(state, digest, *place));
        state.remember_results(runs.iter().copied(), Some(context.fence.0));
        runs.into_iter().for_each(|run| drop(remove_run(state, run)));
        Ok(Reply::Done)
    }
}

/// Takes a group out of its segment and puts it back into the state, where commands can refer to it. Refused if the
/// segment has changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRuns {
    pub segment: LogIndex,
    /// The segment's records, which include the group.
    pub old_records: Blob,
    pub group: RunGroup,
    /// Those of the group's blobs that are in no bundle.
    pub single: BTreeSet<(OutputKind, Blob)>,
    /// The other groups. None if there are none.
    pub new_records: Option<Blob>,
    /// The bundles that held blobs of the group, without their bytes.
    pub new_bundles: Vec<(OutputKind, Blob)>,
    /// Where the new blobs are, including those that were taken out of bundles.
    pub copies: Vec<(Digest, CopyLocation)>,
}

impl ApplyCommand for RestoreRuns {
    /// The node that proposes this has checked the right of whoever needs the runs. No answer changes by it.
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let old =
            state.history.get(&self.segment).filter(|segment| segment.records == self.old_records).cloned();
        let Some(old) = old.filter(|_| !self.group.runs().any(|(id, _)| state.runs.contains(&id))) else {
            return Err(Refusal::AlreadyDone { what: "changing this segment of old runs".to_owned() });
        };
        let runs = state.show_group(self.group.clone());
        self.group.blob_uses().into_iter().for_each(|(_, blob)| hold_blob(state, blob));
        count_restored_artifacts(state, &self.group);
        state.remove_expired_output(&runs, &old, state.now);
        for (kind, blob) in self.group.blobs() {
            if state.is_forgotten_in(&old, kind, blob) {
                state.copies.update(&blob.digest, |copies| *copies.forgotten = copies.places.is_empty());
            }
        }
        // Every backup has the records themselves.
        let is_replaced = |kind: OutputKind| {
            self.new_records.is_none() || self.new_bundles.iter().any(|(new, _)| *new == kind)
        };
        let replaced = old.outputs.iter().filter(|(kind, _)| is_replaced(**kind));
        let bundles = replaced.filter_map(|(_, output)| Some(output.bundle?.digest));
        state.keep_for_backups(bundles, self.segment..context.fence.0);
        self.new_bundles.iter().for_each(|(_, new)| state.note_replacement(new.digest, context.fence.0));
        for run in runs {
            state.restored_runs.insert(run, state.now);
            state.forget_stored_result(run);
        }
        replace_segment(
            state,
            self.segment,
            self.new_records.map(|records| Arc::new(self.rest_of(&old, records))),
        );
        self.copies.iter().for_each(|(digest, place)| add_copy(state, digest, *place));
        Ok(Reply::Done)
    }
}

impl RestoreRuns {
    fn rest_of(&self, old: &HistorySegment, records: Blob) -> HistorySegment {
        let runs = old.runs.saturating_sub(self.group.runs().count() as u32);
        let mut rest = HistorySegment { records, runs, ..old.clone() };
        for (kind, blob) in self.group.blobs() {
            let Some(output) = rest.outputs.get_mut(&kind) else { continue };
            let position = output.single.iter().position(|single| *single == blob);
            match position.filter(|_| self.single.contains(&(kind, blob))) {
                Some(position) => drop(output.single.remove(position)),
                None => output.bundled = output.bundled.saturating_sub(1),
            }
        }
        for (kind, bytes) in self.group.quota_bytes() {
            let sum =
                rest.outputs.get_mut(&kind).and_then(|output| output.quota_bytes.get_mut(&self.group.repo()));
            sum.into_iter().for_each(|sum| *sum = sum.saturating_sub(bytes));
        }
        for (kind, bundle) in &self.new_bundles {
            rest.outputs.entry(*kind).and_modify(|output| output.bundle = Some(*bundle));
        }
        rest
    }
}

/// Removes whole segments, and single kinds of output from others.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpireHistory {
    pub segments: Vec<LogIndex>,
    pub outputs: Vec<(LogIndex, OutputKind)>,
}

impl ExpireHistory {
    #[must_use]
    pub fn len(&self) -> usize {
        self.segments.len() + self.outputs.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl ApplyCommand for ExpireHistory {
    /// In release 0.4, a peer whose disk is too small proposes this too.
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        self.segments.iter().for_each(|id| replace_segment(state, *id, None));
        for (id, kind) in &self.outputs {
            let Some(mut segment) = state.history.get(id).cloned() else { continue };
            Arc::make_mut(&mut segment).outputs.remove(kind);
            replace_segment(state, *id, Some(segment));
        }
        Ok(Reply::Done)
    }
}

/// Returns whether the runs are done with, and no other run belongs to their groups. Cost: O(runs).
fn may_leave(state: &ClusterState, runs: &BTreeSet<RunId>) -> bool {
    let mut links = HashSet::new();
    for id in runs {
        match state.runs.get(id).filter(|run| run.outcome.is_some()) {
            Some(run) => links.extend(state.links_of(*id, run)),
            None => return false,
        }
    }
    let mut others = state.runs.iter().filter(|(id, _)| !runs.contains(id));
    state.runs_with_pending_work().is_disjoint(runs)
        && !others.any(|(id, run)| state.links_of(*id, run).any(|link| links.contains(&link)))
}

/// Returns the entry that placed the run's first attempt. None of its output is older.
pub(super) fn first_placement(state: &ClusterState, run: RunId) -> Option<LogIndex> {
    state.attempts_of_run(run).filter_map(|id| Some(state.attempts.get(&id)?.fence.0)).min()
}

/// Adds, replaces or removes a segment, with its references to blobs and its share of the quotas.
pub(super) fn replace_segment(state: &mut ClusterState, id: LogIndex, new: Option<Arc<HistorySegment>>) {
    let quotas = |segment: &HistorySegment| {
        Vec::from_iter(segment.outputs.values().flat_map(|output| output.quota_bytes.clone()))
    };
    let old = match new {
        Some(new) => {
            new.blobs().for_each(|blob| hold_blob(state, blob));
            for (repo, bytes) in quotas(&new) {
                state.count_artifact_bytes(repo, |sum| sum.saturating_add(bytes));
            }
            state.history.insert(id, new)
        }
        None => state.history.remove(&id),
    };
    let Some(old) = old else { return };
    old.blobs().for_each(|blob| state.release_blob(blob));
    for (repo, bytes) in quotas(&old) {
        state.count_artifact_bytes(repo, |sum| sum.saturating_sub(bytes));
    }
}

fn count_restored_artifacts(state: &mut ClusterState, group: &RunGroup) {
    let mut counted = BTreeSet::new();
    for record in &group.records {
        let Record::Upload(_, entry) = record else { continue };
        if counted.insert(entry.id) {
            state.count_artifact_bytes(group.repo(), |sum| sum.saturating_add(entry.pack.stored_bytes()));
        } else {
            count_artifact_share(state, entry.id);
        }
    }
}
