//! A frame of a log and its encoding:
//! `[payload length u32][crc32 of payload u32][payload]`, little endian, payload =
//! `[at ms u64][step u16][kind u8][spool position u64][output offset u64][content]`.

use domain::{Outcome, Timestamp};

/// Maximum size of a frame's content, in bytes.
pub const MAX_FRAME_BYTES: usize = 64 * 1024;
const HEADER_BYTES: usize = 8;
const FIXED_PAYLOAD_BYTES: usize = 8 + 2 + 1 + 8 + 8;
pub(super) const MAX_ENCODED_BYTES: usize = HEADER_BYTES + FIXED_PAYLOAD_BYTES + MAX_FRAME_BYTES + 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stream {
    Stdout,
    Stderr,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    Output(Stream, Vec<u8>),
    StepStarted,
    StepFinished {
        /// None if a signal ended the step.
        exit_code: Option<i32>,
        signal: Option<i32>,
        outcome: Outcome,
    },
    /// The output cap was reached, and this many bytes were dropped here.
    Dropped(u64),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// When the output was written, by the node's clock.
    pub at: Timestamp,
    pub step: u16,
    /// The spool position after this frame. The highest bit is set if the next frame must be kept together
    /// with this one.
    pub spool_end: u64,
    /// Number of output bytes before this frame, both streams together.
    pub offset: u64,
    pub content: Content,
}

impl Frame {
    /// Returns the number of output bytes in this frame, or 0 for a marker frame.
    #[must_use]
    pub fn output_len(&self) -> u64 {
        match &self.content {
            Content::Output(_, bytes) => bytes.len() as u64,
            _ => 0,
        }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(&[0; HEADER_BYTES]);
        out.extend_from_slice(&self.at.0.to_le_bytes());
        out.extend_from_slice(&self.step.to_le_bytes());
        out.push(self.content.kind());
        out.extend_from_slice(&self.spool_end.to_le_bytes());
        out.extend_from_slice(&self.offset.to_le_bytes());
        self.content.encode(out);
        let payload = &out[start + HEADER_BYTES..];
        let len = payload.len() as u32;
        let crc = crc32fast::hash(payload);
        out[start..start + 4].copy_from_slice(&len.to_le_bytes());
        out[start + 4..start + HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    }

    /// Decodes the first frame in `bytes` and returns it with its encoded length. None if it is incomplete or
    /// damaged. At the end of a file this means an interrupted write, unless [`Frame::is_from_newer_release`].
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<(Frame, usize)> {
        let FrameRef { at, step, offset, encoded, .. } = FrameRef::parse(bytes)?;
        let payload = &encoded[HEADER_BYTES..];
        let content = Content::decode(payload[10], &payload[FIXED_PAYLOAD_BYTES..])?;
        Some((Frame { at, step, spool_end: read_u64(payload, 11)?, offset, content }, encoded.len()))
    }

    /// Returns whether `bytes` starts with an intact frame that only a later release can decode. A log must
    /// not be truncated at such a frame.
    #[must_use]
    pub fn is_from_newer_release(bytes: &[u8]) -> bool {
        payload(bytes).is_some() && Self::decode(bytes).is_none()
    }
}

/// A checksum-verified view of an encoded frame. It borrows the output instead of copying it.
#[derive(Debug, Clone)]
pub struct FrameRef<'a> {
    pub at: Timestamp,
    pub step: u16,
    pub offset: u64,
    /// The stdout or stderr bytes. Empty for a marker frame.
    pub output: &'a [u8],
    /// The content of a marker frame: a step's start or end, or dropped output. None for an output frame.
    pub note: Option<Content>,
    pub encoded: &'a [u8],
}

impl<'a> FrameRef<'a> {
    /// Iterates over the frames in `bytes`, and stops at the first incomplete or damaged frame.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Self> {
        std::iter::from_fn(move || Self::parse(bytes).inspect(|frame| bytes = &bytes[frame.encoded.len()..]))
    }

    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let payload = payload(bytes)?;
        let (output, note) = match payload[10] {
            0 | 1 => (&payload[FIXED_PAYLOAD_BYTES..], None),
            kind => (&[][..], Some(Content::decode(kind, &payload[FIXED_PAYLOAD_BYTES..])?)),
        };
        Some(Self {
            at: Timestamp(read_u64(payload, 0)?),
            step: u16::from_le_bytes([payload[8], payload[9]]),
            offset: read_u64(payload, 19)?,
            output,
            note,
            encoded: &bytes[..HEADER_BYTES + payload.len()],
        })
    }

    /// Returns the output offset just after this frame.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.offset + self.output.len() as u64
    }
}

fn read_u64(payload: &[u8], at: usize) -> Option<u64> {
    payload.get(at..)?.first_chunk().copied().map(u64::from_le_bytes)
}

/// Returns the first frame's payload if it is complete and its checksum matches.
fn payload(bytes: &[u8]) -> Option<&[u8]> {
    let len = u32::from_le_bytes(bytes.get(..4)?.try_into().ok()?) as usize;
    let crc = u32::from_le_bytes(bytes.get(4..HEADER_BYTES)?.try_into().ok()?);
    if !(FIXED_PAYLOAD_BYTES..=MAX_ENCODED_BYTES - HEADER_BYTES).contains(&len) {
        return None;
    }
    bytes.get(HEADER_BYTES..HEADER_BYTES + len).filter(|payload| crc32fast::hash(payload) == crc)
}

impl Content {
    fn kind(&self) -> u8 {
        match self {
            Self::Output(Stream::Stdout, _) => 0,
            Self::Output(Stream::Stderr, _) => 1,
            Self::StepStarted => 2,
            Self::StepFinished { .. } => 3,
            Self::Dropped(_) => 4,
        }
    }

    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Self::Output(_, bytes) => out.extend_from_slice(bytes),
            Self::Dropped(bytes) => out.extend_from_slice(&bytes.to_le_bytes()),
            Self::StepStarted => {}
            Self::StepFinished { exit_code, signal, outcome } => {
                for number in [exit_code, signal] {
                    out.push(u8::from(number.is_some()));
                    out.extend_from_slice(&number.unwrap_or(0).to_le_bytes());
                }
                out.push(outcome_code(*outcome));
            }
        }
    }

    fn decode(kind: u8, bytes: &[u8]) -> Option<Self> {
        let optional = |at: usize| -> Option<Option<i32>> {
            let value = i32::from_le_bytes(bytes.get(at + 1..at + 5)?.try_into().ok()?);
            Some((bytes[at] != 0).then_some(value))
        };
        Some(match kind {
            0 => Self::Output(Stream::Stdout, bytes.to_vec()),
            1 => Self::Output(Stream::Stderr, bytes.to_vec()),
            2 => Self::StepStarted,
            3 => Self::StepFinished {
                exit_code: optional(0)?,
                signal: optional(5)?,
                outcome: outcome_from_code(*bytes.get(10)?)?,
            },
            4 => Self::Dropped(u64::from_le_bytes(bytes.try_into().ok()?)),
            _ => return None,
        })
    }
}

const OUTCOMES: [Outcome; 6] = [
    Outcome::Succeeded,
    Outcome::Failed,
    Outcome::Cancelled,
    Outcome::TimedOut,
    Outcome::Skipped,
    Outcome::Lost,
];

fn outcome_code(outcome: Outcome) -> u8 {
    OUTCOMES.iter().position(|o| *o == outcome).unwrap_or(0) as u8
}

fn outcome_from_code(code: u8) -> Option<Outcome> {
    OUTCOMES.get(usize::from(code)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_content_survives_encoding_and_a_cut_or_flipped_frame_does_not_decode() {
        let contents = [
            Content::Output(Stream::Stdout, b"a\0\xff\n".to_vec()),
            Content::Output(Stream::Stderr, Vec::new()),
            Content::StepStarted,
            Content::StepFinished { exit_code: Some(3), signal: None, outcome: Outcome::Failed },
            Content::StepFinished { exit_code: None, signal: Some(9), outcome: Outcome::TimedOut },
            Content::Dropped(9),
        ];
        for content in contents {
            let frame = Frame { at: Timestamp(5), step: 2, spool_end: 77, offset: 1 << 40, content };
            let mut bytes = Vec::new();
            frame.encode(&mut bytes);
            assert_eq!(Frame::decode(&bytes), Some((frame, bytes.len())));
            for cut in 0..bytes.len() {
                assert_eq!(Frame::decode(&bytes[..cut]), None);
            }
            for flip in 0..bytes.len() {
                let mut bad = bytes.clone();
                bad[flip] ^= 1;
                assert_eq!(Frame::decode(&bad), None, "flipped byte {flip}");
            }
        }
    }
}
