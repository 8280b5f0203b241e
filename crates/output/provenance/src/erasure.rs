//! Writes segments again without the statements that somebody has deleted. Runs on the leader, never beside a merge.

use std::io;
use std::sync::Arc;

use replication::ClusterStorage;
use state_machine::{ReplaceSegments, StatementsErased};
use storage::blobs::Source as _;
use traced::blocking;

use crate::{compaction, segment};

/// Keeps a command small.
const MAX_SCOPES: usize = 1024;

pub(crate) async fn erase_deleted(storage: &ClusterStorage) -> io::Result<()> {
    let state = storage.parts().replica.state();
    // The leader may be signing an artifact that was deleted meanwhile.
    let is_signed = |run| state.unsigned.iter().all(|(id, _)| id.job.run != run);
    let due = state.deleted_statements.iter().filter(|((run, _), _)| is_signed(*run));
    let (scopes, firsts): (Vec<_>, Vec<_>) = due.map(|(scope, first)| (scope.clone(), *first)).unzip();
    let Some(first) = firsts.into_iter().min() else { return Ok(()) };
    let segments = Vec::from_iter(state.statement_segments.range(first..).map(|(id, one)| (*id, *one)));
    // Otherwise each try would read all the others again.
    if segments.iter().any(|(_, one)| !storage.has_live_copy(one.blob)) {
        return Err(io::Error::other(
            "cannot erase deleted statements while a segment has no reachable copy",
        ));
    }
    for (id, old) in segments {
        let bytes = storage.read_to_vec(old.blob, 0..old.blob.size).await?;
        let state = Arc::clone(&state);
        let erase =
            move || segment::without(&bytes, |one| state.is_statement_deleted(one.attempt, &one.artifact));
        let Some((rest, statements)) = blocking(erase).await? else { continue };
        let merged = match statements {
            0 => None,
            _ => Some(compaction::store(storage, statements, old.signed_at, || Ok(rest)).await?),
        };
        let replace = ReplaceSegments { old: vec![(id, old.blob)], merged };
        storage.propose_and_apply(replace.into()).await.map_err(io::Error::other)?;
    }
    for scopes in scopes.chunks(MAX_SCOPES) {
        let erased = StatementsErased { scopes: scopes.to_vec() };
        storage.propose_and_apply(erased.into()).await.map_err(io::Error::other)?;
    }
    Ok(())
}
