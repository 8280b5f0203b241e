//! The frames of the spool, in which the init reports output and results.
//!
//! A frame is `length: u32, crc32: u32, body`, little-endian. An incomplete last frame means "not written
//! yet". Anything else that cannot be decoded is an error.

use super::{COMMAND_FILES, Error, Reader};

/// Maximum size of the output in one frame, in bytes.
pub const MAX_CHUNK: usize = 32 * 1024;
/// Maximum size of a frame's body, in bytes.
pub const MAX_BODY: usize = 64 * 1024;
const HEADER_BYTES: usize = 8;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    /// The process exited with a non-zero code, was killed, or could not start.
    Failed,
    Cancelled,
    TimedOut,
    Skipped,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameKind {
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    OrderStarted {
        order: u32,
    },
    /// A chunk of one of [`COMMAND_FILES`], sent before the order ends. A file's chunks are consecutive.
    File {
        /// Index in [`COMMAND_FILES`].
        file: u8,
        /// At most [`MAX_CHUNK`] bytes.
        bytes: Vec<u8>,
    },
    OrderOver {
        order: u32,
        /// The exit code of the process, or the one reported by the node. `None` if there is neither.
        exit_code: Option<i32>,
        /// The signal that ended the process, if any.
        signal: Option<i32>,
        /// `Skipped` means that the job is stopping, and the node did not know that when it gave the order.
        outcome: Outcome,
        /// A bit mask of the [`COMMAND_FILES`] that were unreadable or larger than [`super::MAX_FILE`].
        bad_files: u8,
    },
    /// The job is cancelled or out of time. From now on, only orders with `stopping` are run.
    Stopping {
        /// `Cancelled` or `TimedOut`.
        outcome: Outcome,
    },
    /// A line of a background step that may be an `add-mask`. It comes at once, and again with that step's output.
    Mask(Vec<u8>),
}

/// An entry of the spool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// Milliseconds since 1970.
    pub at_ms: u64,
    /// Index of the step, from 0.
    pub step: u16,
    pub kind: FrameKind,
}

impl Frame {
    /// Encodes the frame. The caller must split content above [`MAX_CHUNK`].
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        body.extend(self.at_ms.to_le_bytes());
        body.extend(self.step.to_le_bytes());
        match &self.kind {
            FrameKind::Stdout(bytes) => tagged(&mut body, 0, bytes),
            FrameKind::Stderr(bytes) => tagged(&mut body, 1, bytes),
            FrameKind::OrderStarted { order } => tagged(&mut body, 2, &order.to_le_bytes()),
            FrameKind::OrderOver { order, exit_code, signal, outcome, bad_files } => {
                tagged(&mut body, 3, &order.to_le_bytes());
                body.extend([*outcome as u8, *bad_files]);
                put_option(&mut body, *exit_code);
                put_option(&mut body, *signal);
            }
            FrameKind::File { file, bytes } => {
                body.extend([4, *file]);
                body.extend(bytes);
            }
            FrameKind::Stopping { outcome } => body.extend([5, *outcome as u8]),
            FrameKind::Mask(line) => tagged(&mut body, 6, line),
        }
        let mut out = Vec::with_capacity(HEADER_BYTES + body.len());
        out.extend((body.len() as u32).to_le_bytes());
        out.extend(crc32fast::hash(&body).to_le_bytes());
        out.extend(body);
        out
    }

    /// Decodes the first frame and returns it with its length, or `None` if it is incomplete.
    ///
    /// # Errors
    /// Fails if the frame's length, checksum or content is invalid.
    pub fn decode(bytes: &[u8]) -> Result<Option<(Self, usize)>, Error> {
        if bytes.len() < HEADER_BYTES {
            return Ok(None);
        }
        let mut head = Reader(bytes);
        let len = head.u32()? as usize;
        let crc = head.u32()?;
        if !(11..=MAX_BODY).contains(&len) {
            return Err(Error::Length { found: len, limit: MAX_BODY });
        }
        let Some(body) = bytes.get(HEADER_BYTES..HEADER_BYTES + len) else { return Ok(None) };
        if crc32fast::hash(body) != crc {
            return Err(Error::Checksum);
        }
        Ok(Some((Self::decode_body(Reader(body))?, HEADER_BYTES + len)))
    }

    fn decode_body(mut r: Reader<'_>) -> Result<Self, Error> {
        let at_ms = r.u64()?;
        let step = r.u16()?;
        let kind = match r.u8()? {
            0 => FrameKind::Stdout(r.rest().to_vec()),
            1 => FrameKind::Stderr(r.rest().to_vec()),
            2 => FrameKind::OrderStarted { order: r.u32()? },
            3 => FrameKind::OrderOver {
                order: r.u32()?,
                outcome: r.outcome()?,
                bad_files: r.u8()?,
                exit_code: r.option()?,
                signal: r.option()?,
            },
            4 => FrameKind::File { file: r.file()?, bytes: r.rest().to_vec() },
            5 => FrameKind::Stopping { outcome: r.outcome()? },
            6 => FrameKind::Mask(r.rest().to_vec()),
            _ => return Err(Error::Malformed("unknown kind of frame")),
        };
        r.end()?;
        Ok(Self { at_ms, step, kind })
    }
}

fn tagged(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    out.extend(bytes);
}

fn put_option(out: &mut Vec<u8>, value: Option<i32>) {
    out.push(u8::from(value.is_some()));
    out.extend(value.unwrap_or(0).to_le_bytes());
}

impl Reader<'_> {
    fn option(&mut self) -> Result<Option<i32>, Error> {
        let some = self.u8()?;
        let value = self.array().map(i32::from_le_bytes)?;
        Ok((some == 1).then_some(value))
    }
    fn outcome(&mut self) -> Result<Outcome, Error> {
        use Outcome::{Cancelled, Failed, Skipped, Succeeded, TimedOut};
        let all = [Succeeded, Failed, Cancelled, TimedOut, Skipped];
        all.get(usize::from(self.u8()?)).copied().ok_or(Error::Malformed("unknown outcome"))
    }
    fn file(&mut self) -> Result<u8, Error> {
        let file = self.u8()?;
        if usize::from(file) < COMMAND_FILES.len() { Ok(file) } else { Err(Error::Malformed("unknown file")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_and_a_partial_one_is_not_yet_there() {
        let over = FrameKind::OrderOver {
            order: 9,
            exit_code: None,
            signal: Some(9),
            outcome: Outcome::Cancelled,
            bad_files: 3,
        };
        let kinds = [
            FrameKind::Stderr(b"x".to_vec()),
            FrameKind::OrderStarted { order: 1 << 20 },
            FrameKind::File { file: 4, bytes: b"a=b".to_vec() },
            FrameKind::Stopping { outcome: Outcome::TimedOut },
            FrameKind::Mask(b"::add-mask::x".to_vec()),
            over,
        ];
        for kind in kinds {
            let frame = Frame { at_ms: 7, step: 3, kind };
            let bytes = frame.encode();
            for cut in 0..bytes.len() {
                assert_eq!(Frame::decode(&bytes[..cut]), Ok(None));
            }
            let mut flipped = bytes.clone();
            flipped[HEADER_BYTES + 1] ^= 1;
            assert_eq!(Frame::decode(&flipped), Err(Error::Checksum));
            assert_eq!(Frame::decode(&bytes), Ok(Some((frame, bytes.len()))));
        }
        assert!(Frame::decode(&[0xFF; 64]).is_err());
        assert!(Frame::decode(&[0; 64]).is_err());
    }
}
