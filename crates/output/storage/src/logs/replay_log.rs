//! Stores an attempt's events next to its log: reports from the container's init process, workflow commands,
//! and the node's own data. A restarted node replays them to restore the attempt's state. Never shown to
//! users.
//!
//! Entry format, little endian: `[length u32][crc32 u32][position in the spool u64][kind u8][content]`. An
//! entry is written once all output before its position is in the log. Commands are the exception: they are
//! written before their output, and are discarded on replay if that output is missing. The content follows
//! the codec's versioning, and a new type of data needs a new `kind`.

use std::fs::{File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use job_protocol::wire;
use serde::{Deserialize, Serialize};
use workflow::steps::commands::Command;

use super::newer_release_error;

const HEADER_BYTES: usize = 8;
const FIXED_PAYLOAD_BYTES: usize = 9;
/// Maximum size of the replay log. A limit is needed because the job controls the number of entries.
pub(super) const MAX_BYTES: u64 = 32 * 1024 * 1024;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A frame from the container's init process, other than output.
    InitFrame(wire::Frame),
    /// A workflow command that a step printed.
    Command(Command),
    /// State that the node needs after a restart.
    NodeData(Vec<u8>),
}

/// The stored form of a command.
#[derive(Serialize, Deserialize)]
enum StoredCommand {
    Annotate(domain::Annotation),
    Mask(String),
    Stop(String),
    Output(String, String),
    State(String, String),
    Refused(bool),
    Env(String, String),
    Path(String),
    Matchers { add: String, remove: Vec<String> },
}

#[derive(Debug)]
pub(super) struct ReplayLog {
    file: File,
    bytes: u64,
}

impl ReplayLog {
    /// Reads the replay log, and truncates entries whose output never reached the attempt's log.
    /// `spool_position` is how far that log has copied the spool. Returns the events and the spool position
    /// from which to resume.
    pub(super) fn open(path: &Path, mut spool_position: u64) -> io::Result<(Self, Vec<Event>, u64)> {
        let mut file = OpenOptions::new().read(true).append(true).create(true).mode(0o600).open(path)?;
        let mut bytes = Vec::new();
        (&mut file).take(MAX_BYTES * 2).read_to_end(&mut bytes)?;
        let mut found = Vec::new();
        let mut used = 0;
        while let Some((at, event, len)) = decode(&bytes[used..]) {
            used += len;
            if !matches!(event, Event::Command(_)) {
                spool_position = spool_position.max(at);
            }
            found.push((at, event, used));
        }
        if payload(&bytes[used..]).is_some() {
            return Err(newer_release_error());
        }
        let counts = found.iter().rposition(|(at, ..)| *at <= spool_position).map_or(0, |last| last + 1);
        found.truncate(counts);
        let bytes = found.last().map_or(0, |(_, _, end)| *end) as u64;
        file.set_len(bytes)?;
        Ok((Self { file, bytes }, found.into_iter().map(|(_, event, _)| event).collect(), spool_position))
    }

    /// Adds events with their spool positions. Returns false and writes nothing if the replay log is full.
    pub(super) fn add(&mut self, events: &[(u64, Event)]) -> io::Result<bool> {
        let mut out = Vec::new();
        for (spool_position, event) in events {
            encode(*spool_position, event, &mut out);
        }
        if self.bytes + out.len() as u64 > MAX_BYTES {
            return Ok(false);
        }
        if let Err(error) = self.file.write_all(&out) {
            // Remove the partial entry, which would make all later entries unreadable. The write error is
            // returned even if the removal fails.
            let _stays = self.file.set_len(self.bytes);
            return Err(error);
        }
        self.bytes += out.len() as u64;
        Ok(true)
    }
}

fn encode(spool_position: u64, event: &Event, out: &mut Vec<u8>) {
    let (kind, content) = match event {
        Event::InitFrame(frame) => (0, frame.encode()),
        // Cannot fail: every field can be encoded.
        Event::Command(command) => (1, codec::encode(&to_stored(command)).unwrap_or_default()),
        Event::NodeData(bytes) => (2, bytes.clone()),
    };
    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    out.extend_from_slice(&spool_position.to_le_bytes());
    out.push(kind);
    out.extend_from_slice(&content);
    let payload = &out[start + HEADER_BYTES..];
    let len = payload.len() as u32;
    let crc = crc32fast::hash(payload);
    out[start..start + 4].copy_from_slice(&len.to_le_bytes());
    out[start + 4..start + HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the first entry's payload if it is complete and its checksum matches.
fn payload(bytes: &[u8]) -> Option<&[u8]> {
    let len = u32::from_le_bytes(bytes.get(..4)?.try_into().ok()?) as usize;
    let crc = u32::from_le_bytes(bytes.get(4..HEADER_BYTES)?.try_into().ok()?);
    let payload = bytes.get(HEADER_BYTES..HEADER_BYTES.checked_add(len)?)?;
    (len >= FIXED_PAYLOAD_BYTES && crc32fast::hash(payload) == crc).then_some(payload)
}

/// Decodes the first entry into its spool position, event and length. None if the entry is incomplete or was
/// written by a later release.
fn decode(bytes: &[u8]) -> Option<(u64, Event, usize)> {
    let payload = payload(bytes)?;
    let spool_position = u64::from_le_bytes(payload.get(..8)?.try_into().ok()?);
    let content = &payload[FIXED_PAYLOAD_BYTES..];
    let event = match payload[8] {
        0 => Event::InitFrame(wire::Frame::decode(content).ok()??.0),
        1 => Event::Command(from_stored(codec::decode(content, content.len()).ok()?)),
        2 => Event::NodeData(content.to_vec()),
        _ => return None,
    };
    Some((spool_position, event, HEADER_BYTES + payload.len()))
}

fn to_stored(command: &Command) -> StoredCommand {
    match command.clone() {
        Command::Annotate(annotation) => StoredCommand::Annotate(annotation),
        Command::Mask(secret) => StoredCommand::Mask(secret),
        Command::Stop(token) => StoredCommand::Stop(token),
        Command::Output(name, value) => StoredCommand::Output(name, value),
        Command::State(name, value) => StoredCommand::State(name, value),
        Command::Refused(name) => StoredCommand::Refused(name == "set-env"),
        Command::Env(name, value) => StoredCommand::Env(name, value),
        Command::Path(path) => StoredCommand::Path(path),
        Command::Matchers { add, remove } => StoredCommand::Matchers { add, remove },
        // These commands are never stored: they have no effect on the attempt, or are converted to `Matchers`
        // first.
        Command::Debug | Command::DisplayOnly | Command::AddMatcher(_) | Command::RemoveMatcher { .. } => {
            StoredCommand::Stop(String::new())
        }
    }
}

fn from_stored(stored: StoredCommand) -> Command {
    match stored {
        StoredCommand::Annotate(annotation) => Command::Annotate(annotation),
        StoredCommand::Mask(secret) => Command::Mask(secret),
        StoredCommand::Stop(token) => Command::Stop(token),
        StoredCommand::Output(name, value) => Command::Output(name, value),
        StoredCommand::State(name, value) => Command::State(name, value),
        StoredCommand::Refused(set_env) => Command::Refused(if set_env { "set-env" } else { "add-path" }),
        StoredCommand::Env(name, value) => Command::Env(name, value),
        StoredCommand::Path(path) => Command::Path(path),
        StoredCommand::Matchers { add, remove } => Command::Matchers { add, remove },
    }
}
