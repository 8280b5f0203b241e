//! What a node and its child send each other: frames of a length and an encoded value.
//!
//! The node sends a task. The child sends requests, and the node answers each lookup with one frame.

use std::io;

use domain::ActionSource;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use workflow::Remote;

use super::tasks::Repository;

/// From the child to the node.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Lookup(Lookup),
    /// The next frame is the task's output.
    Done,
    /// The output has this many bytes, and fits into no frame.
    TooLarge(u64),
}

/// A call of a method of [`Repository`].
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(super) enum Lookup {
    File(String),
    Pin(Remote),
    RemoteFile(ActionSource, String),
    PrefersJavascript(Remote),
    Changed,
}

impl Lookup {
    /// The frame with the answer. Blocking.
    pub(super) fn answer(&self, repository: &dyn Repository) -> io::Result<Vec<u8>> {
        match self {
            Self::File(uses) => encode_frame(&repository.file(uses)),
            Self::Pin(at) => encode_frame(&repository.pin(at)),
            Self::RemoteFile(source, path) => encode_frame(&repository.remote_file(source, path)),
            Self::PrefersJavascript(at) => encode_frame(&repository.prefers_javascript(at)),
            Self::Changed => encode_frame(&repository.changed()),
        }
    }
}

/// The length of a frame's value.
pub(super) type Header = [u8; 4];

/// The size of a value, if it is too large for a frame.
pub(super) fn oversize<T: Serialize>(value: &T) -> Option<u64> {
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
