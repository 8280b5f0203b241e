//! The messages between the node and a shell in a job.
//!
//! The node creates two FIFOs in the control directory and sends `shell N`. A message is `kind: u8, length: u32,
//! body`, little-endian. The shell is hung up when the node closes the FIFOs, also by dying.
//!
//! Like the formats of [`crate::wire`], these must never change.

use crate::wire::{Error, Order, Run, Work};

pub const HEADER_BYTES: usize = 5;
/// Maximum size of the input or output in one message, in bytes.
pub const MAX_CHUNK: usize = 32 * 1024;

/// Returns the names of the FIFOs for requests and for replies.
#[must_use]
pub fn fifo_names(number: u32) -> [String; 2] {
    ["requests", "replies"].map(|name| format!("shell-{number}-{name}"))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    pub rows: u16,
    pub columns: u16,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Request {
    /// Comes first, and only once. Without `argv`, runs `bash`, or `sh` if there is none.
    Start {
        run: Run,
        terminal: Option<Size>,
    },
    Input(Vec<u8>),
    /// Ignored by a terminal, which has a key for that.
    EndInput,
    Resize(Size),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Started,
    /// Also everything that a terminal shows.
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    /// The exit code, or 128 + n after signal n.
    Exited(u8),
    /// Says why the program did not start or was given up.
    Failed(String),
}

/// Returns a message's kind and the length of its body.
///
/// # Errors
/// Fails if the body is longer than `limit`.
pub fn parse_header([kind, length @ ..]: [u8; HEADER_BYTES], limit: usize) -> Result<(u8, usize), Error> {
    let found = u32::from_le_bytes(length) as usize;
    if found > limit { Err(Error::Length { found, limit }) } else { Ok((kind, found)) }
}

fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind][..], &(body.len() as u32).to_le_bytes(), body].concat()
}

impl Size {
    fn encode(self) -> Vec<u8> {
        [self.rows.to_le_bytes(), self.columns.to_le_bytes()].concat()
    }

    /// Also returns the bytes that follow.
    fn decode(bytes: &[u8]) -> Result<(Self, &[u8]), Error> {
        let [a, b, c, d, rest @ ..] = bytes else { return Err(Error::Malformed("no size")) };
        Ok((Self { rows: u16::from_le_bytes([*a, *b]), columns: u16::from_le_bytes([*c, *d]) }, rest))
    }
}

impl Request {
    #[must_use]
    pub fn encode(self) -> Vec<u8> {
        match self {
            Self::Start { run, terminal } => {
                let order = Order { step: 0, stopping: false, timeout_ms: 0, work: Work::Run(run) }.encode();
                match terminal {
                    None => message(0, &order),
                    Some(size) => message(1, &[size.encode(), order].concat()),
                }
            }
            Self::Input(bytes) => message(2, &bytes),
            Self::EndInput => message(3, &[]),
            Self::Resize(size) => message(4, &size.encode()),
        }
    }

    /// # Errors
    /// Fails if the kind is unknown or the body does not fit it.
    pub fn decode(kind: u8, body: Vec<u8>) -> Result<Self, Error> {
        let start = |order: &[u8], terminal| match Order::decode(order)?.work {
            Work::Run(run) => Ok(Self::Start { run, terminal }),
            _ => Err(Error::Malformed("no program")),
        };
        match kind {
            0 => start(&body, None),
            1 => Size::decode(&body).and_then(|(size, order)| start(order, Some(size))),
            2 => Ok(Self::Input(body)),
            3 => Ok(Self::EndInput),
            4 => Size::decode(&body).map(|(size, _)| Self::Resize(size)),
            _ => Err(Error::Malformed("unknown kind of request")),
        }
    }
}

impl Reply {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Started => message(0, &[]),
            Self::Stdout(bytes) => message(1, bytes),
            Self::Stderr(bytes) => message(2, bytes),
            Self::Exited(code) => message(3, &[*code]),
            Self::Failed(why) => message(4, &why.as_bytes()[..why.len().min(MAX_CHUNK)]),
        }
    }

    /// # Errors
    /// Fails if the kind is unknown or the body does not fit it.
    pub fn decode(kind: u8, body: Vec<u8>) -> Result<Self, Error> {
        match (kind, body.as_slice()) {
            (0, []) => Ok(Self::Started),
            (1, _) => Ok(Self::Stdout(body)),
            (2, _) => Ok(Self::Stderr(body)),
            (3, [code]) => Ok(Self::Exited(*code)),
            (4, why) => Ok(Self::Failed(String::from_utf8_lossy(why).into_owned())),
            _ => Err(Error::Malformed("unknown kind of reply")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(bytes: &[u8]) -> (u8, Vec<u8>) {
        let (header, body) = bytes.split_first_chunk().unwrap();
        let (kind, length) = parse_header(*header, MAX_CHUNK).unwrap();
        assert_eq!(length, body.len());
        (kind, body.to_vec())
    }

    #[test]
    fn messages_are_decoded_and_their_bytes_stay() {
        let size = Size { rows: 300, columns: 2 };
        let run = Run { cwd: "a".into(), ..Run::default() };
        let start = |terminal| Request::Start { run: run.clone(), terminal };
        for request in [start(None), start(Some(size)), Request::Input(vec![0, 255]), Request::EndInput] {
            let (kind, body) = split(&request.clone().encode());
            assert_eq!(Request::decode(kind, body), Ok(request));
        }
        for reply in
            [Reply::Started, Reply::Stdout(vec![1]), Reply::Stderr(vec![]), Reply::Failed("x".into())]
        {
            let (kind, body) = split(&reply.encode());
            assert_eq!(Reply::decode(kind, body), Ok(reply));
        }
        assert_eq!(Request::Resize(size).encode(), [4, 4, 0, 0, 0, 44, 1, 2, 0]);
        assert_eq!(Reply::Exited(130).encode(), [3, 1, 0, 0, 0, 130]);
        assert!(parse_header([1, 255, 255, 255, 255], MAX_CHUNK).is_err());
        assert!(Reply::decode(3, Vec::new()).is_err() && Request::decode(4, vec![1]).is_err());
    }
}
