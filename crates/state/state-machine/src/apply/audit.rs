//! Commands that exist only for the audit log, and the one that moves old records into a blob. `crate::audit`
//! writes the record of every command.

use core::net::IpAddr;
use std::sync::Arc;

use domain::limits::MAX_AUDIT_ARCHIVES;
use domain::{AttemptId, AuditArchive, Blob, CopyLocation, LogIndex, NodeId, Refusal, Reply, Right, Subject};
use serde::{Deserialize, Serialize};

use super::copies::{add_copy, use_blob};
use super::{ApplyCommand, ApplyContext, ApplyResult};
use crate::Authority;

/// Records something that a person did, or was refused, without another log entry, such as a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordAction {
    pub action: String,
    pub target: String,
    pub repo: Option<domain::RepoName>,
    pub refusal: Option<String>,
}

impl ApplyCommand for RecordAction {
    fn authority(&self) -> Authority {
        Authority::Person(Right::Read, Subject::Own)
    }

    fn apply(&self, _: &mut ApplyContext<'_>) -> ApplyResult {
        Ok(Reply::Done)
    }
}

/// Records a sign-in that failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordRefusedSignIn {
    /// Empty for a sign-in with a token.
    pub connection: Arc<str>,
    /// Empty if nobody was identified.
    pub name: String,
    pub address: Option<IpAddr>,
    pub refusal: String,
}

impl ApplyCommand for RecordRefusedSignIn {
    fn authority(&self) -> Authority {
        Authority::Member
    }

    fn apply(&self, _: &mut ApplyContext<'_>) -> ApplyResult {
        Ok(Reply::Done)
    }
}

/// Records the names of the secrets that an attempt is about to get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordJobSecrets {
    pub node: NodeId,
    pub attempt: AttemptId,
    pub names: Vec<String>,
}

impl ApplyCommand for RecordJobSecrets {
    fn authority(&self) -> Authority {
        Authority::Node(self.node)
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        context.note_limited_secrets(self.attempt.job, &self.names);
        Ok(Reply::Done)
    }
}

/// Replaces the oldest audit records with a blob that holds them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveAudit {
    /// The node that wrote the blob.
    pub node: NodeId,
    /// The blob holds all records from `first` to `last`. Refused unless `first` is the oldest record.
    pub first: LogIndex,
    pub last: LogIndex,
    pub blob: Blob,
    /// Where the blob has been copied to.
    pub places: Vec<CopyLocation>,
}

impl ApplyCommand for ArchiveAudit {
    fn authority(&self) -> Authority {
        Authority::Leader
    }

    fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
        let state = &mut *context.state;
        let is_oldest = state.audit.first().is_some_and(|(index, _)| *index == self.first);
        let Some(until) = state.audit.get(&self.last).filter(|_| is_oldest).map(|record| record.at) else {
            return Err(Refusal::AlreadyDone { what: "archiving these audit records".to_owned() });
        };
        for index in Vec::from_iter(state.audit.range(..=self.last).map(|(index, _)| *index)) {
            state.audit.remove(&index);
        }
        state.audit_archives.insert(self.last, AuditArchive { blob: self.blob, first: self.first, until });
        use_blob(state, self.blob, self.node);
        self.places.iter().for_each(|place| add_copy(state, &self.blob.digest, *place));
        if state.audit_archives.len() > MAX_AUDIT_ARCHIVES
            && let Some((&index, &oldest)) = state.audit_archives.first()
        {
            state.audit_archives.remove(&index);
            state.release_blob(oldest.blob);
        }
        Ok(Reply::Done)
    }
}
