//! Binary formats of the plan and orders, which the node writes, and of the spool's frames, which the init
//! writes.
//!
//! A frame is `length: u32, crc32: u32, body`, little-endian. An incomplete last frame means "not written
//! yet". Anything else that cannot be decoded is an error.
//!
//! An init is as old as its container, and the node may be older or newer. So these formats never change. The
//! last byte of the magic is the version. A later version may only be used with an init whose plan has that
//! version too. Kinds of orders may be added for jobs that no earlier release can have started.

use std::fmt;

/// File in the control directory with the services to forward to the job's `localhost`.
/// Has a line `PORT ADDRESS:PORT` for each port.
pub const FORWARDS: &str = "forwards";
/// Directory in the control directory with the node's socket for caches and artifacts, and a file with the
/// `ADDRESS:PORT` to forward to it. Empty if the job has no such services.
pub const TOOLKIT: &str = "toolkit";
pub const TOOLKIT_SOCKET: &str = "socket";
pub const TOOLKIT_ADDRESS: &str = "address";

/// Maximum size of the output in one frame, in bytes.
pub const MAX_CHUNK: usize = 32 * 1024;
/// Maximum size of a frame's body, in bytes.
pub const MAX_BODY: usize = 64 * 1024;
/// Maximum size of a plan or an order, in bytes.
pub const MAX_ORDER: usize = 64 * 1024 * 1024;
/// Maximum size of one of [`FILES`], in bytes.
pub const MAX_FILE: usize = 1024 * 1024;
const HEAD: usize = 8;
const PLAN_MAGIC: &[u8; 8] = b"troupe\x00\x02";
const ORDER_MAGIC: &[u8; 8] = b"troupe\x01\x02";

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Error {
    Length {
        /// In bytes.
        found: usize,
        /// In bytes.
        limit: usize,
    },
    Checksum,
    /// The content is too short or invalid.
    Malformed(&'static str),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Length { found, limit } => {
                write!(f, "invalid length of {found} bytes, the limit is {limit}")
            }
            Self::Checksum => f.write_str("the checksum does not match the content"),
            Self::Malformed(what) => write!(f, "malformed content: {what}"),
        }
    }
}

impl std::error::Error for Error {}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Succeeded,
    /// Any other exit code, or it could not start.
    Failed,
    Cancelled,
    TimedOut,
    Skipped,
}

/// Settings for the whole job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Absolute path of the workspace, as the init sees it.
    pub workspace: String,
    /// Time limit of the job in milliseconds. 0 means no limit.
    pub timeout_ms: u64,
    /// Milliseconds between TERM and KILL, and for all orders after a cancel.
    pub grace_ms: u64,
    /// Milliseconds to wait for output after a step has ended, if a process keeps its pipes open.
    pub drain_ms: u64,
}

/// One task from the node. It is in the file `order-N` of the control directory, with N from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Index of the step.
    pub step: u16,
    /// Whether the node knew that the job was cancelled or out of time. After that, only such orders are run.
    pub stopping: bool,
    /// Time limit in milliseconds. 0 means that only the job's limit applies.
    pub timeout_ms: u64,
    pub work: Work,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Work {
    /// Run a process.
    Run(Run),
    /// Wait for the node, which does the work itself and reports `host N CODE`. The init enforces the time
    /// limits.
    Host,
    /// End the init with exit code 0 or 1.
    Finish { success: bool },
    /// Start a process beside later orders. The order ends at once. Since release 0.3.
    Detach(Run),
    /// Report the output, files and result of that process as this order's, with the times at which they came.
    Join {
        /// The number of the order that has started it.
        detached: u32,
        /// If true, the process is ended first.
        cancel: bool,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Run {
    /// Program and arguments. `{0}` stands for the script file. If empty, `bash -e {0}` is used, or
    /// `sh -e {0}` without bash.
    pub argv: Vec<String>,
    pub script: Vec<u8>,
    /// Absolute, or relative to the workspace. Empty means the workspace.
    pub cwd: String,
    /// Added to the init's environment, in order. Later values win.
    pub env: Vec<(String, String)>,
    /// Directories to put before the PATH. The last one comes first.
    pub path: Vec<String>,
    /// Whether the step gets [`FILES`] and their content is reported.
    pub files: bool,
    /// Whether this is the last order. The init ends with it, whatever its outcome.
    pub last: bool,
}

/// Files through which a step sets outputs and the like, with the environment variables that name them.
pub const FILES: [(&str, &str); 5] = [
    ("output", "GITHUB_OUTPUT"),
    ("env", "GITHUB_ENV"),
    ("path", "GITHUB_PATH"),
    ("summary", "GITHUB_STEP_SUMMARY"),
    ("state", "GITHUB_STATE"),
];

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FrameKind {
    Stdout(Vec<u8>),
    Stderr(Vec<u8>),
    OrderStarted {
        order: u32,
    },
    /// A part of one of [`FILES`], reported before the end of the order. Parts of a file follow each other.
    File {
        /// Index in [`FILES`].
        file: u8,
        /// At most [`MAX_CHUNK`] bytes.
        bytes: Vec<u8>,
    },
    OrderOver {
        order: u32,
        /// From the process, or from the node's answer. None if there is neither.
        exit_code: Option<i32>,
        /// The signal that ended the process, if any.
        signal: Option<i32>,
        /// `Skipped` means that the job is stopping, and the node did not know that when it gave the order.
        outcome: Outcome,
        /// Has a bit for each of [`FILES`] that could not be read or is larger than [`MAX_FILE`].
        bad_files: u8,
    },
    /// The job is cancelled or out of time. From now on, only orders with `stopping` are run.
    Stopping {
        /// `Cancelled` or `TimedOut`.
        outcome: Outcome,
    },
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
        }
        let mut out = Vec::with_capacity(HEAD + body.len());
        out.extend((body.len() as u32).to_le_bytes());
        out.extend(crc32(&body).to_le_bytes());
        out.extend(body);
        out
    }

    /// Decodes the first frame and returns it with its length. None if it is incomplete.
    ///
    /// # Errors
    /// The bytes are not a frame.
    pub fn decode(bytes: &[u8]) -> Result<Option<(Self, usize)>, Error> {
        if bytes.len() < HEAD {
            return Ok(None);
        }
        let mut head = Reader(bytes);
        let (len, crc) = (head.u32()? as usize, head.u32()?);
        if !(11..=MAX_BODY).contains(&len) {
            return Err(Error::Length { found: len, limit: MAX_BODY });
        }
        let Some(body) = bytes.get(HEAD..HEAD + len) else { return Ok(None) };
        if crc32(body) != crc {
            return Err(Error::Checksum);
        }
        Ok(Some((Self::decode_body(Reader(body))?, HEAD + len)))
    }

    fn decode_body(mut r: Reader<'_>) -> Result<Self, Error> {
        let (at_ms, step) = (r.u64()?, r.u16()?);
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
            _ => return Err(Error::Malformed("unknown kind of frame")),
        };
        r.end()?;
        Ok(Self { at_ms, step, kind })
    }
}

impl Plan {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, self.workspace.as_bytes());
        for n in [self.timeout_ms, self.grace_ms, self.drain_ms] {
            out.extend(n.to_le_bytes());
        }
        sealed(PLAN_MAGIC, &out)
    }

    /// # Errors
    /// The bytes are not a plan, or are larger than [`MAX_ORDER`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut r = unsealed(PLAN_MAGIC, bytes)?;
        let workspace = text(r.bytes()?)?;
        let plan = Self { workspace, timeout_ms: r.u64()?, grace_ms: r.u64()?, drain_ms: r.u64()? };
        r.end()?;
        Ok(plan)
    }
}

impl Order {
    /// File name in the control directory.
    #[must_use]
    pub fn file(number: u32) -> String {
        format!("order-{number}")
    }

    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = self.step.to_le_bytes().to_vec();
        out.push(u8::from(self.stopping));
        out.extend(self.timeout_ms.to_le_bytes());
        match &self.work {
            Work::Host => out.push(0),
            Work::Finish { success } => out.extend([1, u8::from(*success)]),
            Work::Join { detached, cancel } => {
                out.extend([4, u8::from(*cancel)]);
                out.extend(detached.to_le_bytes());
            }
            Work::Run(run) | Work::Detach(run) => {
                let tag = if matches!(self.work, Work::Run(_)) { 2 } else { 3 };
                out.extend([tag, u8::from(run.files), u8::from(run.last)]);
                put(&mut out, &run.script);
                put(&mut out, run.cwd.as_bytes());
                for list in [&run.argv, &run.path] {
                    out.extend((list.len() as u32).to_le_bytes());
                    list.iter().for_each(|word| put(&mut out, word.as_bytes()));
                }
                out.extend((run.env.len() as u32).to_le_bytes());
                for (key, value) in &run.env {
                    put(&mut out, key.as_bytes());
                    put(&mut out, value.as_bytes());
                }
            }
        }
        sealed(ORDER_MAGIC, &out)
    }

    /// # Errors
    /// The bytes are not an order, or are larger than [`MAX_ORDER`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut r = unsealed(ORDER_MAGIC, bytes)?;
        let (step, stopping, timeout_ms) = (r.u16()?, r.u8()? == 1, r.u64()?);
        let work = match r.u8()? {
            0 => Work::Host,
            1 => Work::Finish { success: r.u8()? == 1 },
            2 => Work::Run(r.run()?),
            3 => Work::Detach(r.run()?),
            4 => Work::Join { cancel: r.u8()? == 1, detached: r.u32()? },
            _ => return Err(Error::Malformed("unknown kind of order")),
        };
        r.end()?;
        Ok(Self { step, stopping, timeout_ms, work })
    }
}

fn sealed(magic: &[u8; 8], content: &[u8]) -> Vec<u8> {
    let mut whole = magic.to_vec();
    whole.extend(crc32(content).to_le_bytes());
    whole.extend(content);
    whole
}

fn unsealed<'a>(magic: &[u8; 8], bytes: &'a [u8]) -> Result<Reader<'a>, Error> {
    if bytes.len() > MAX_ORDER {
        return Err(Error::Length { found: bytes.len(), limit: MAX_ORDER });
    }
    let mut r = Reader(bytes.strip_prefix(magic).ok_or(Error::Malformed("not of this version"))?);
    if r.u32()? != crc32(r.0) {
        return Err(Error::Checksum);
    }
    Ok(r)
}

fn tagged(out: &mut Vec<u8>, tag: u8, bytes: &[u8]) {
    out.push(tag);
    out.extend(bytes);
}

fn put(out: &mut Vec<u8>, bytes: &[u8]) {
    out.extend((bytes.len() as u32).to_le_bytes());
    out.extend(bytes);
}

fn put_option(out: &mut Vec<u8>, value: Option<i32>) {
    out.push(u8::from(value.is_some()));
    out.extend(value.unwrap_or(0).to_le_bytes());
}

fn text(bytes: &[u8]) -> Result<String, Error> {
    String::from_utf8(bytes.to_vec()).map_err(|_| Error::Malformed("text is not UTF-8"))
}

struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, n: usize) -> Result<&'a [u8], Error> {
        let (head, tail) = self.0.split_at_checked(n).ok_or(Error::Malformed("unexpected end of file"))?;
        self.0 = tail;
        Ok(head)
    }
    fn array<const N: usize>(&mut self) -> Result<[u8; N], Error> {
        self.take(N)?.try_into().map_err(|_| Error::Malformed("unexpected end of file"))
    }
    fn u8(&mut self) -> Result<u8, Error> {
        Ok(self.array::<1>()?[0])
    }
    fn u16(&mut self) -> Result<u16, Error> {
        self.array().map(u16::from_le_bytes)
    }
    fn u32(&mut self) -> Result<u32, Error> {
        self.array().map(u32::from_le_bytes)
    }
    fn u64(&mut self) -> Result<u64, Error> {
        self.array().map(u64::from_le_bytes)
    }
    fn bytes(&mut self) -> Result<&'a [u8], Error> {
        let n = self.u32()? as usize;
        self.take(n)
    }
    fn rest(&mut self) -> &'a [u8] {
        std::mem::take(&mut self.0)
    }
    fn end(&self) -> Result<(), Error> {
        if self.0.is_empty() { Ok(()) } else { Err(Error::Malformed("bytes after the end")) }
    }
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
        if usize::from(file) < FILES.len() { Ok(file) } else { Err(Error::Malformed("unknown file")) }
    }
    fn words(&mut self) -> Result<Vec<String>, Error> {
        (0..self.u32()?).map(|_| text(self.bytes()?)).collect()
    }
    fn run(&mut self) -> Result<Run, Error> {
        let (files, last) = (self.u8()? == 1, self.u8()? == 1);
        let (script, cwd) = (self.bytes()?.to_vec(), text(self.bytes()?)?);
        let (argv, path) = (self.words()?, self.words()?);
        let mut env = Vec::new();
        for _ in 0..self.u32()? {
            env.push((text(self.bytes()?)?, text(self.bytes()?)?));
        }
        Ok(Run { argv, script, cwd, env, path, files, last })
    }
}

/// CRC-32 (IEEE). Written here, because the init must not need a crate.
fn crc32(bytes: &[u8]) -> u32 {
    // Slicing-by-16, because all job output passes through here.
    static TABLES: [[u32; 256]; 16] = {
        let mut tables = [[0; 256]; 16];
        let mut i = 0;
        while i < 256 {
            let (mut c, mut bit) = (i as u32, 0);
            while bit < 16 * 8 {
                c = if c & 1 == 1 { 0xEDB8_8320 ^ (c >> 1) } else { c >> 1 };
                tables[bit / 8][i] = c;
                bit += 1;
            }
            i += 1;
        }
        tables
    };
    let (blocks, rest) = bytes.as_chunks::<16>();
    let crc = blocks.iter().fold(!0, |c: u32, block| {
        let block = (u128::from_le_bytes(*block) ^ u128::from(c)).to_le_bytes();
        (0..16).fold(0, |c, n| c ^ TABLES[n][usize::from(block[15 - n])])
    });
    !rest.iter().fold(crc, |c, b| TABLES[0][((c ^ u32::from(*b)) & 0xFF) as usize] ^ (c >> 8))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frames_are_decoded_and_a_partial_one_is_not_yet_there() {
        assert_eq!(crc32(b"123456789"), 0xCBF4_3926);
        assert_eq!(crc32(b"The quick brown fox jumps over the lazy dog"), 0x414F_A339);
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
            over,
        ];
        for kind in kinds {
            let frame = Frame { at_ms: 7, step: 3, kind };
            let bytes = frame.encode();
            for cut in 0..bytes.len() {
                assert_eq!(Frame::decode(&bytes[..cut]), Ok(None));
            }
            let mut flipped = bytes.clone();
            flipped[HEAD + 1] ^= 1;
            assert_eq!(Frame::decode(&flipped), Err(Error::Checksum));
            assert_eq!(Frame::decode(&bytes), Ok(Some((frame, bytes.len()))));
        }
        assert!(Frame::decode(&[0xFF; 64]).is_err());
        assert!(Frame::decode(&[0; 64]).is_err());
    }

    #[test]
    fn plans_and_orders_are_decoded_and_truncated_ones_refused() {
        let plan = Plan { workspace: "/w".into(), timeout_ms: 1, grace_ms: 2, drain_ms: 3 };
        let bytes = plan.encode();
        assert_eq!(Plan::decode(&bytes), Ok(plan));
        for cut in 0..bytes.len() {
            assert!(Plan::decode(&bytes[..cut]).is_err());
        }
        let run = Run {
            argv: vec!["sh".into(), "{0}".into()],
            script: b"\x00\xff".to_vec(),
            cwd: "a".into(),
            env: vec![("A".into(), "b".into())],
            path: vec!["/p".into()],
            files: true,
            last: false,
        };
        for work in [Work::Run(run), Work::Host, Work::Finish { success: true }] {
            let order = Order { step: 7, stopping: true, timeout_ms: 5, work };
            let bytes = order.encode();
            for cut in 0..bytes.len() {
                assert!(Order::decode(&bytes[..cut]).is_err());
            }
            assert_eq!(Order::decode(&bytes), Ok(order));
        }
    }
}
