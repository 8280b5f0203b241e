//! Tracks which attempts still need statements, and the blobs that hold the signed ones (docs/adr/0046).

use cluster_state::ClusterState;
use domain::{
    AttemptId, Blob, Capability, CopyLocation, FileCounts, LogIndex, NodeId, Refusal, Reply, StatementScope,
    StatementSegment,
};
use serde::{Deserialize, Serialize};

use super::copies::{add_copy, use_blob};
use super::history::first_placement;
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewSegment {
    pub segment: StatementSegment,
    /// The node that wrote the blob.
    pub node: NodeId,
    /// Where the blob has been copied to.
    pub places: Vec<CopyLocation>,
}

/// Adds statements. Refused if an attempt has its statements already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddStatements {
    /// The attempts that have all their statements now. A rebuild comes with how its files compare.
    pub attempts: Vec<(AttemptId, Option<FileCounts>)>,
    /// None if their artifacts are gone.
    pub segment: Option<NewSegment>,
}

impl ApplyCommand for AddStatements {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        if let Some((id, _)) = self.attempts.iter().find(|(id, _)| !context.state.unsigned.contains(id)) {
            return Err(Refusal::AlreadyDone { what: format!("signing the artifacts of {id}") });
        }
        for (id, files) in &self.attempts {
            context.state.unsigned.remove(id);
            if let Some(files) = files {
                context.conclude_rebuild(id.job.run, *files);
            }
        }
        if let Some(new) = &self.segment {
            add_segment(context.state, context.fence.0, new);
        }
        Ok(Reply::Done)
    }
}

/// Replaces segments by one that has all their statements but the deleted ones, or removes expired ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplaceSegments {
    /// Oldest first. Refused if one of them has changed.
    pub old: Vec<(LogIndex, Blob)>,
    pub merged: Option<NewSegment>,
}

impl ApplyCommand for ReplaceSegments {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let is_current = |(id, blob): &(LogIndex, Blob)| {
            state.statement_segments.get(id).is_some_and(|one| one.blob == *blob)
        };
        let Some((newest, _)) = self.old.last().filter(|_| self.old.iter().all(is_current)) else {
            return Err(Refusal::AlreadyDone { what: "replacing these segments".to_owned() });
        };
        self.old.iter().for_each(|(id, _)| remove_segment(state, *id));
        if let Some(merged) = &self.merged {
            add_segment(state, *newest, merged);
            state.note_replacement(merged.segment.blob.digest, context.fence.0);
            self.old
                .iter()
                .for_each(|(id, blob)| state.keep_for_backups([blob.digest], *id..context.fence.0));
        }
        Ok(Reply::Done)
    }
}

/// Records that no segment holds these deleted statements any more.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatementsErased {
    pub scopes: Vec<StatementScope>,
}

impl ApplyCommand for StatementsErased {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        for scope in &self.scopes {
            context.state.deleted_statements.remove(scope);
        }
        Ok(Reply::Done)
    }
}

/// Hides statements at once. The leader then writes their segments again without them.
pub(super) fn delete_statements(state: &mut ClusterState, scope: StatementScope) {
    if state.release.has(Capability::StatementDeletion)
        && let Some(first) = first_placement(state, scope.0)
    {
        state.deleted_statements.insert(scope, first);
    }
}

pub(super) fn queue_statements(state: &mut ClusterState, id: AttemptId) {
    if state.materials(id).is_some()
        && (state.purpose(id.job.run).rebuild_origin().is_some()
            || state.has_artifacts(id)
                && state.can_sign()
                && !matches!(state.purpose(id.job.run), domain::RunPurpose::WarmUp(_)))
    {
        state.unsigned.insert(id, state.now);
    }
}

fn add_segment(state: &mut ClusterState, id: LogIndex, NewSegment { segment, node, places }: &NewSegment) {
    state.statement_segments.insert(id, *segment);
    use_blob(state, segment.blob, *node);
    places.iter().for_each(|place| add_copy(state, &segment.blob.digest, *place));
}

pub(super) fn remove_segment(state: &mut ClusterState, id: LogIndex) {
    if let Some(segment) = state.statement_segments.remove(&id) {
        state.release_blob(segment.blob);
    }
}
