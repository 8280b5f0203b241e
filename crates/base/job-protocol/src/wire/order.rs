//! The plan of a job and its orders, which the node writes for the init.

use super::{Error, Reader, put, text};

/// Maximum size of a plan or an order, in bytes.
pub const MAX_ORDER: usize = 64 * 1024 * 1024;
const PLAN_MAGIC: &[u8; 8] = b"troupe\x00\x02";
const ORDER_MAGIC: &[u8; 8] = b"troupe\x01\x02";

/// Settings for the whole job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// Absolute path of the workspace, as the init sees it.
    pub workspace: String,
    /// Time limit of the job in milliseconds. 0 means no limit.
    pub timeout_ms: u64,
    /// The grace period in milliseconds: the time between TERM and KILL.
    pub grace_ms: u64,
    /// Milliseconds to wait for output after a step has ended, if a process keeps its pipes open.
    pub drain_ms: u64,
}

/// One instruction from the node to the init. Stored as `order-N` in the control directory, with N counting
/// from 1.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Order {
    /// Index of the step.
    pub step: u16,
    /// Whether the node issued this order knowing that the job was cancelled or timed out. A stopping job
    /// skips all other orders.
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
    /// Exit the init, with code 0 if `success` is true and 1 otherwise.
    Finish { success: bool },
    /// Start a process in the background. The order ends at once. Requires release 0.3 or later.
    Detach(Run),
    /// Wait for a background process, and report its output, files and result with their original timestamps.
    Join {
        /// The number of the `Detach` order that started the process.
        detached: u32,
        /// Whether to stop the process instead of waiting for it to finish.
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
    /// Directories to prepend to `PATH`. The last entry ends up first.
    pub path: Vec<String>,
    /// Whether the step gets [`super::COMMAND_FILES`] and their content is reported.
    pub files: bool,
    /// Whether this is the last order. The init ends with it, whatever its outcome.
    pub last: bool,
}

impl Plan {
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        put(&mut out, self.workspace.as_bytes());
        for n in [self.timeout_ms, self.grace_ms, self.drain_ms] {
            out.extend(n.to_le_bytes());
        }
        add_header(PLAN_MAGIC, &out)
    }

    /// # Errors
    /// Fails if the bytes are not a valid plan or exceed [`MAX_ORDER`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut r = check_header(PLAN_MAGIC, bytes)?;
        let workspace = text(r.bytes()?)?;
        let plan = Self { workspace, timeout_ms: r.u64()?, grace_ms: r.u64()?, drain_ms: r.u64()? };
        r.end()?;
        Ok(plan)
    }
}

impl Order {
    /// Returns the name of an order's file in the control directory.
    #[must_use]
    pub fn file_name(number: u32) -> String {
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
        add_header(ORDER_MAGIC, &out)
    }

    /// # Errors
    /// Fails if the bytes are not a valid order or exceed [`MAX_ORDER`].
    pub fn decode(bytes: &[u8]) -> Result<Self, Error> {
        let mut r = check_header(ORDER_MAGIC, bytes)?;
        let step = r.u16()?;
        let stopping = r.u8()? == 1;
        let timeout_ms = r.u64()?;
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

fn add_header(magic: &[u8; 8], content: &[u8]) -> Vec<u8> {
    let mut whole = magic.to_vec();
    whole.extend(crc32fast::hash(content).to_le_bytes());
    whole.extend(content);
    whole
}

fn check_header<'a>(magic: &[u8; 8], bytes: &'a [u8]) -> Result<Reader<'a>, Error> {
    if bytes.len() > MAX_ORDER {
        return Err(Error::Length { found: bytes.len(), limit: MAX_ORDER });
    }
    let mut r = Reader(bytes.strip_prefix(magic).ok_or(Error::Malformed("not of this version"))?);
    if r.u32()? != crc32fast::hash(r.0) {
        return Err(Error::Checksum);
    }
    Ok(r)
}

impl Reader<'_> {
    fn words(&mut self) -> Result<Vec<String>, Error> {
        (0..self.u32()?).map(|_| text(self.bytes()?)).collect()
    }
    fn run(&mut self) -> Result<Run, Error> {
        let files = self.u8()? == 1;
        let last = self.u8()? == 1;
        let script = self.bytes()?.to_vec();
        let cwd = text(self.bytes()?)?;
        let argv = self.words()?;
        let path = self.words()?;
        let mut env = Vec::new();
        for _ in 0..self.u32()? {
            env.push((text(self.bytes()?)?, text(self.bytes()?)?));
        }
        Ok(Run { argv, script, cwd, env, path, files, last })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
