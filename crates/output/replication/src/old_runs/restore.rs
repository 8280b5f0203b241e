//! Brings an old run back into the state, because a command or a job is about to refer to it.

use std::collections::BTreeMap;
use std::io;

use cluster_state::ClusterState;
use common::error::ErrorMessage;
use domain::{Blob, OutputKind, RunKey};
use history::RunQuery;
use history::segment::{self, ArchivedGroup, BundledBlob};
use state_machine::RestoreRuns;
use storage::blobs::{Blobs, Source as _, damaged_blob_error};
use traced::blocking;

use super::overlay::{FoundGroup, HistoryError};
use crate::{ClusterStorage, IndexError};

/// Other nodes may be taking runs out of the same segment.
const MAX_TRIES: usize = 8;

fn has_run(state: &ClusterState, key: RunKey) -> bool {
    state.find_run(key).is_some_and(|id| state.runs.contains(&id))
}

impl ClusterStorage {
    /// Restores a run with its group. Does nothing if it is in the state already, or nowhere. Afterwards, no blob in use
    /// has its records or output except those that the state lists for it, so a deletion removes them all.
    pub async fn restore_run(&self, key: RunKey) -> Result<(), HistoryError> {
        let _one_at_a_time = self.activity.restoring.lock().await;
        let mut why = ErrorMessage::from("");
        for _ in 0..MAX_TRIES {
            let mut found = self.find_groups(vec![RunQuery::Run(key)]).await?;
            let Some(group) = found.groups.pop() else {
                return found.gap.filter(|_| !has_run(&found.state, key)).map_or(Ok(()), Err);
            };
            let segment = group.key;
            let old_records = group.segment.records;
            match self.take_out(group).await {
                Ok(command) => match self.propose_and_apply(command.into()).await {
                    Ok(()) => return Ok(()),
                    Err(IndexError::Refused(refusal)) => why = ErrorMessage::from_error(refusal),
                    Err(error) => return Err(HistoryError::Restore { why: ErrorMessage::from_error(error) }),
                },
                Err(error) => why = ErrorMessage::from_error(error),
            }
            let caught_up = self.parts.replica.current().await;
            let state = self.parts.replica.state();
            if caught_up.is_err() || state.history.get(&segment).is_some_and(|now| now.records == old_records)
            {
                break;
            }
        }
        Err(HistoryError::Restore { why })
    }

    /// Writes and copies the blobs that the segment and the group have afterwards.
    async fn take_out(&self, FoundGroup { key, segment, archived }: FoundGroup) -> io::Result<RestoreRuns> {
        let mut single = archived.group.blobs();
        let mut by_kind = BTreeMap::<OutputKind, Vec<BundledBlob>>::new();
        for one in &archived.bundled {
            single.remove(&(one.kind, one.blob));
            by_kind.entry(one.kind).or_default().push(*one);
        }
        let old_records = segment.records;
        let records = self.read_segment(old_records).await?;
        let taken = archived.clone();
        let store = self.parts.blobs.clone();
        let new_records = blocking(move || store_others(&records, &taken, &store)).await?;
        let mut new_blobs = Vec::from_iter(new_records);
        let mut new_bundles = Vec::new();
        for (kind, own) in by_kind {
            let bundle = segment.outputs.get(&kind).and_then(|output| output.bundle);
            // The blobs of a bundle that is gone for good come back as lost ones.
            let exists =
                |bundle: &Blob| !self.parts.replica.state().copy_locations(&bundle.digest).is_empty();
            let Some(bundle) = bundle.filter(exists) else { continue };
            let bytes = self.read_to_vec(bundle, 0..bundle.size).await?;
            let store = self.parts.blobs.clone();
            new_blobs.extend(own.iter().map(|one| one.blob));
            let unbundle = move || {
                let rest = unbundle(bytes, &own, &store)?;
                new_records.map(|_| store.put(rest.as_slice())).transpose()
            };
            if let Some(rest) = blocking(unbundle).await? {
                new_bundles.push((kind, rest));
                new_blobs.push(rest);
            }
        }
        let copies = self.copy_new_blobs(&new_blobs).await?;
        Ok(RestoreRuns {
            segment: key,
            old_records,
            group: archived.group,
            single,
            new_records,
            new_bundles,
            copies,
        })
    }
}

/// Stores a segment's records without one group. Returns None if that was the last.
fn store_others(records: &[u8], taken: &ArchivedGroup, store: &Blobs) -> io::Result<Option<Blob>> {
    let mut others = Vec::new();
    for frame in segment::split(records)? {
        if ArchivedGroup::from_frame(frame)? != *taken {
            others.push(frame);
        }
    }
    (!others.is_empty()).then(|| store.put(segment::join(others).as_slice())).transpose()
}

/// Stores some blobs of a bundle on their own. Returns the bundle with zeros in their place, so all others keep their
/// offsets.
fn unbundle(mut bundle: Vec<u8>, taken: &[BundledBlob], store: &Blobs) -> io::Result<Vec<u8>> {
    for BundledBlob { blob, offset, .. } in taken {
        let bytes = bundle.get_mut(*offset as usize..(offset + blob.size) as usize);
        let bytes = bytes.ok_or_else(|| damaged_blob_error(*blob))?;
        if store.put(&*bytes)? != *blob {
            return Err(damaged_blob_error(*blob));
        }
        bytes.fill(0);
    }
    Ok(bundle)
}
