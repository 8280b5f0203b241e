//! The protocol between a node and its child process. Each frame is a length followed by an encoded value.
//!
//! The node sends a task. The child sends requests, and the node answers each lookup with one frame.

use std::io;

use domain::ActionSource;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use workflow::Remote;

use super::tasks::Repository;

/// A message from the child to the node.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Lookup(Lookup),
    /// The next frame is the task's output.
    Done,
    /// The task's output is too large for a frame. Holds its size in bytes.
    TooLarge(u64),
}

/// A [`Repository`] method call that the child forwards to the node.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Lookup {
    File(String),
    Pin(Remote),
    RemoteFile(ActionSource, String),
    PrefersJavascript(Remote),
    Changed,
    ChangedFor(String),
    FullRef(ActionSource),
}

impl Lookup {
    /// Performs the lookup and returns the encoded response frame. May block.
    pub(super) fn answer(&self, repository: &dyn Repository) -> io::Result<Vec<u8>> {
        match self {
            Self::File(uses) => encode_frame(&repository.file(uses)),
            Self::FullRef(source) => encode_frame(&repository.full_ref(source)),
            Self::Pin(at) => encode_frame(&repository.pin(at)),
            Self::RemoteFile(source, path) => encode_frame(&repository.remote_file(source, path)),
            Self::PrefersJavascript(at) => encode_frame(&repository.prefers_javascript(at)),
            Self::Changed => encode_frame(&repository.changed()),
            Self::ChangedFor(workflow) => encode_frame(&repository.changed_for(workflow)),
        }
    }
}

/// A frame's header: the value's length as a little-endian `u32`.
pub(super) type Header = [u8; 4];

/// Returns a value's encoded size if it is too large for a frame, and otherwise None.
pub(super) fn size_if_too_large<T: Serialize>(value: &T) -> Option<u64> {
    Some(codec::size_of(value)).filter(|bytes| *bytes > codec::MAX_BYTES as u64)
}

pub(super) fn encode_frame<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    let mut bytes = Header::default().to_vec();
    codec::encode_into(value, &mut bytes)?;
    let (header, value) = bytes.split_at_mut(size_of::<Header>());
    header.copy_from_slice(&(value.len() as u32).to_le_bytes());
    Ok(bytes)
}

/// Allocates a buffer for the value that follows this header.
pub(super) fn allocate_buffer(header: Header) -> io::Result<Vec<u8>> {
    match u32::from_le_bytes(header) as usize {
        length if length <= codec::MAX_BYTES => Ok(vec![0; length]),
        length => Err(io::Error::new(io::ErrorKind::InvalidData, format!("a frame of {length} bytes"))),
    }
}

pub(super) fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    Ok(codec::decode(bytes, codec::MAX_BYTES)?)
}
