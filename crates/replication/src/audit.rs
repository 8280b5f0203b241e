//! Moves old audit records into blobs, so that the replicated state stays bounded, and reads them back.

use std::convert::Infallible;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::sync::Arc;
use std::time::Duration;

use domain::limits::AUDIT_ARCHIVE_RECORDS;
use domain::{ArchiveAudit, AuditRecord, Blob, LogIndex, Reply};
use storage::traced::blocking;

use crate::ClusterStorage;

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The fastest regular level, because a busy cluster archives several times a second.
const ZSTD_LEVEL: i32 = 1;

/// Audit records with the indexes of their entries, oldest first.
pub type AuditRecords = Vec<(LogIndex, Arc<AuditRecord>)>;

impl ClusterStorage {
    pub(crate) async fn archive_audit_regularly(&self) -> Infallible {
        loop {
            match self.archive_audit().await {
                Ok(true) => continue,
                Ok(false) => {}
                Err(error) => tracing::warn!(%error, "cannot archive old audit records; trying again"),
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
        let (first, last, blobs) = (records[0].0, records[records.len() - 1].0, self.parts.blobs.clone());
        let blob = blocking(move || blobs.put(encode(&records)?.as_slice())).await?;
        // The records leave the replicated state, so copy the blob first.
        let places = self.copy_unlisted(blob).await?;
        let command = ArchiveAudit { node: self.parts.node, first, last, blob, places };
        Ok(replica.propose(command.into()).await.map_err(io::Error::other)? == Reply::Done)
    }

    pub async fn read_audit_archive(&self, blob: Blob) -> io::Result<AuditRecords> {
        let file = self.fetch_and_open(blob).await?;
        blocking(move || decode(file)).await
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
    let (mut archive, mut records) = (BufReader::new(zstd::Decoder::new(archive)?), Vec::new());
    while !archive.fill_buf()?.is_empty() {
        let (mut length, mut bytes) = ([0; 4], Vec::new());
        archive.read_exact(&mut length)?;
        archive.by_ref().take(u32::from_le_bytes(length).into()).read_to_end(&mut bytes)?;
        records.push(codec::decode(&bytes, codec::MAX_BYTES).map_err(io::Error::other)?);
    }
    Ok(records)
}
