//! Moves old audit records into blobs, so that the replicated state stays bounded, indexes them, and reads them back.

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use common::tasks::Task;
use domain::limits::AUDIT_ARCHIVE_RECORDS;
use domain::{AuditRecord, Blob, LogIndex, Reply};
use history::{Entries, KeyMatch};
use state_machine::ArchiveAudit;
use storage::blobs::Source as _;
use traced::blocking;

use crate::{ClusterStorage, IndexKind};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The fastest regular level, because a busy cluster archives several times a second.
const ZSTD_LEVEL: i32 = 1;

/// Audit records with the indexes of their entries, oldest first.
pub type AuditRecords = Vec<(LogIndex, Arc<AuditRecord>)>;

/// What audit records are searched by.
#[derive(Debug, Clone, Copy)]
pub struct AuditKey<'a> {
    pub actor: &'a str,
    pub action: &'a str,
    pub repo: Option<&'a str>,
    pub prefix: Option<&'a str>,
}

type StoredKey = (String, String, Option<String>, Option<String>);

impl<'a> From<&'a AuditRecord> for AuditKey<'a> {
    fn from(record: &'a AuditRecord) -> Self {
        let repo = record.repo.as_ref().map(|name| name.as_str());
        let prefix = record.prefix.as_deref();
        Self { actor: &record.actor.name, action: &record.action, repo, prefix }
    }
}

fn index_entries(archive: Vec<u8>) -> io::Result<Entries> {
    let mut keys = BTreeSet::new();
    for (_, record) in decode(archive.as_slice())? {
        let AuditKey { actor, action, repo, prefix } = AuditKey::from(&*record);
        keys.insert(codec::encode(&(actor, action, repo, prefix))?);
    }
    Ok(Entries::Keys(keys))
}

impl ClusterStorage {
    pub(crate) async fn index_audit(&self) -> Infallible {
        self.keep_index(IndexKind::Audit, index_entries).await
    }

    /// Returns the archives that are known to have no wanted record.
    pub async fn audit_archives_without(
        &self,
        is_wanted: impl Fn(AuditKey<'_>) -> bool + Send + 'static,
    ) -> BTreeSet<Blob> {
        let passes = move |stored: &[u8]| {
            let Ok((actor, action, repo, prefix)) = codec::decode::<StoredKey>(stored, codec::MAX_BYTES)
            else {
                return true;
            };
            is_wanted(AuditKey {
                actor: &actor,
                action: &action,
                repo: repo.as_deref(),
                prefix: prefix.as_deref(),
            })
        };
        self.blobs_without(IndexKind::Audit, KeyMatch::Passing(Box::new(passes))).await
    }

    pub(crate) async fn archive_audit_regularly(&self) -> Infallible {
        loop {
            let archived = self.parts.tasks.watch(Task::AuditArchiving, self.archive_audit()).await;
            self.parts.tasks.record(Task::AuditArchiving, &archived);
            if matches!(archived, Ok(true)) {
                continue;
            }
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
    }

    /// Archives the oldest records if this node leads and there are enough. Returns whether it did.
    async fn archive_audit(&self) -> io::Result<bool> {
        let replica = &self.parts.replica;
        let audit = replica.state().audit.clone();
        if audit.len() < 2 * AUDIT_ARCHIVE_RECORDS || !replica.leadership().borrow().is_me {
            return Ok(false);
        }
        let oldest = audit.iter().take(AUDIT_ARCHIVE_RECORDS);
        let records: AuditRecords = oldest.map(|(index, record)| (*index, Arc::clone(record))).collect();
        let first = records[0].0;
        let last = records[records.len() - 1].0;
        let blobs = self.parts.blobs.clone();
        let blob = blocking(move || blobs.put(encode(&records)?.as_slice())).await?;
        // The records leave the replicated state, so copy the blob first.
        let places = self.copy_unlisted(blob).await?;
        let command = ArchiveAudit { node: self.parts.node, first, last, blob, places };
        Ok(replica.propose(command.into()).await.map_err(io::Error::other)? == Reply::Done)
    }

    pub async fn read_audit_archive(&self, blob: Blob) -> io::Result<AuditRecords> {
        let bytes = self.read_to_vec(blob, 0..blob.size).await?;
        blocking(move || decode(bytes.as_slice())).await
    }
}

/// Writes each record as its length in four bytes, little endian, and its stored form. Compresses the whole.
fn encode(records: &AuditRecords) -> io::Result<Vec<u8>> {
    let mut archive = zstd::Encoder::new(Vec::new(), ZSTD_LEVEL)?;
    for record in records {
        let bytes = codec::encode(record).map_err(io::Error::other)?;
        archive.write_all(&(bytes.len() as u32).to_le_bytes())?;
        archive.write_all(&bytes)?;
    }
    archive.finish()
}

fn decode(archive: impl Read) -> io::Result<AuditRecords> {
    let mut archive = BufReader::new(zstd::Decoder::new(archive)?);
    let mut records = Vec::new();
    while !archive.fill_buf()?.is_empty() {
        let mut length = [0; 4];
        let mut bytes = Vec::new();
        archive.read_exact(&mut length)?;
        archive.by_ref().take(u32::from_le_bytes(length).into()).read_to_end(&mut bytes)?;
        records.push(codec::decode(&bytes, codec::MAX_BYTES).map_err(io::Error::other)?);
    }
    Ok(records)
}
