//! The protocol between a node and its child process. Each frame is a length followed by an encoded value.
//!
//! The node sends a task. The child then sends *lookups*, which ask for data such as a file of the repository, and
//! the node answers each with one frame. At the end the child sends the task's output.

use std::io;

use domain::ActionSource;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use workflow::Remote;

use super::tasks::{AnyTask, Repository};

/// The first message from the node to the child.
#[derive(Serialize, Deserialize)]
pub(super) struct TaskMessage {
    /// Run ids contain the time, so the child must correct the machine's clock as the node does.
    pub(super) clock_error_millis: i64,
    pub(super) task: AnyTask,
}

/// A message from the child to the node.
#[derive(Serialize, Deserialize)]
pub(super) enum Request {
    Lookup(Lookup),
    /// The next frame is the task's output.
    Done,
    /// The task's output is too large for a frame. Holds its size in bytes.
    TooLarge(u64),
}

/// A [`Repository`] method call that the child forwards to the node. Each variant is named after its method, and holds
/// the arguments.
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
    let bytes = codec::size_of(value);
    (bytes > codec::MAX_BYTES as u64).then_some(bytes)
}

pub(super) fn encode_frame<T: Serialize>(value: &T) -> io::Result<Vec<u8>> {
    // Leave room for the header, which is filled in once the length is known.
    let mut frame = Header::default().to_vec();
    codec::encode_into(value, &mut frame)?;

    let (header, encoded) = frame.split_at_mut(size_of::<Header>());
    header.copy_from_slice(&(encoded.len() as u32).to_le_bytes());
    Ok(frame)
}

/// Allocates a buffer for the value that follows this header.
pub(super) fn allocate_buffer(header: Header) -> io::Result<Vec<u8>> {
    let length = u32::from_le_bytes(header) as usize;
    if length > codec::MAX_BYTES {
        return Err(io::Error::new(io::ErrorKind::InvalidData, format!("a frame of {length} bytes")));
    }
    Ok(vec![0; length])
}

pub(super) fn decode_value<T: DeserializeOwned>(bytes: &[u8]) -> io::Result<T> {
    Ok(codec::decode(bytes, codec::MAX_BYTES)?)
}
