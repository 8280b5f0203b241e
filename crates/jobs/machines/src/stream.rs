//! Starts a driver's `connect`, and makes a link of its standard input and output.

use std::io::{self, BufRead, BufReader, ErrorKind, Read};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, ChildStdout, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::thread;
use std::time::Duration;

use job_protocol::agent_wire::{GONE, GREETING};
use job_protocol::link::{Channel, Link, Side};

use crate::driver::Driver;
use crate::program::{Program, kill_group};

/// How much a login script may print before the agent greets.
const MAX_NOISE_BYTES: u64 = 64 * 1024;
const MAX_ERROR_BYTES: usize = 4096;
/// How long the driver's last words may take after its stream has ended.
const LAST_WORDS_TIMEOUT: Duration = Duration::from_millis(500);

/// Ends the driver's process when it is dropped. The link fails with `NotFound` if the machine is gone.
pub(crate) struct Stream {
    pub(crate) link: Link,
    process: Child,
    errors: Receiver<String>,
}

impl Stream {
    /// Also returns the channels that the agent opens.
    pub(crate) fn start(driver: &Driver, machine: &str) -> io::Result<(Self, Receiver<Channel>)> {
        let mut command = driver.connect_command(machine);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).process_group(0);
        let mut process =
            command.spawn().map_err(|error| io::Error::other(driver.program.start_error(error)))?;
        let pipes = (process.stdin.take(), process.stdout.take(), process.stderr.take());
        let (Some(to), Some(from), Some(mut stderr)) = pipes else {
            return Err(ErrorKind::BrokenPipe.into());
        };
        let (last_words, errors) = mpsc::channel();
        thread::Builder::new().spawn(move || last_words.send(read_end(&mut stderr)))?;
        let from = AfterGreeting { from: BufReader::new(from), has_greeted: false };
        // The owner of the stream watches the link, and drops the stream once it is closed.
        let (link, channels) = Link::start(Side::Node, from, to, || {})?;
        Ok((Self { link, process, errors }, channels))
    }

    /// Ends the stream, and adds what the driver has said to the link's error.
    pub(crate) fn explain(self, error: &io::Error) -> io::Error {
        let said = self.errors.recv_timeout(LAST_WORDS_TIMEOUT).unwrap_or_default();
        let why = if said.trim().is_empty() {
            error.to_string()
        } else {
            format!("{error}: {}", Program::quote(&said))
        };
        io::Error::new(error.kind(), why)
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        self.link.close(&io::Error::new(ErrorKind::ConnectionAborted, "the node has closed the stream"));
        kill_group(self.process.id());
        drop(self.process.wait());
    }
}

fn read_end(from: &mut impl Read) -> String {
    let mut end = Vec::new();
    let mut buffer = [0; MAX_ERROR_BYTES];
    while let Ok(count @ 1..) = from.read(&mut buffer) {
        end.extend(&buffer[..count]);
        end.drain(..end.len().saturating_sub(MAX_ERROR_BYTES));
    }
    String::from_utf8_lossy(&end).into_owned()
}

struct AfterGreeting {
    from: BufReader<ChildStdout>,
    has_greeted: bool,
}

impl Read for AfterGreeting {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        let mut start = self.from.by_ref().take(MAX_NOISE_BYTES);
        while !self.has_greeted {
            let mut line = Vec::new();
            if start.read_until(b'\n', &mut line)? == 0 {
                return Err(io::Error::new(ErrorKind::ConnectionAborted, "no agent has answered"));
            }
            if line.ends_with(GONE.as_bytes()) {
                return Err(io::Error::new(ErrorKind::NotFound, "the machine is gone"));
            }
            self.has_greeted = line.ends_with(GREETING.as_bytes());
        }
        self.from.read(to)
    }
}
