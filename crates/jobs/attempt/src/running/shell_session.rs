//! Talks to the init about one shell.
//!
//! The job can write anything into the channel. That reaches only the person who has entered it.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use domain::TerminalSize;
use job_protocol::shell::{self, HEADER_BYTES, MAX_CHUNK, Reply, Request, Size};
use job_protocol::wire::Run;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;

use crate::machine::{Machine, ShellChannel};
use crate::shells::{ShellEvent, ShellInput};

const START_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Session {
    pub(super) machine: Arc<dyn Machine>,
    pub(super) step: u16,
    pub(super) run: Run,
    pub(super) terminal: Option<TerminalSize>,
    pub(super) inputs: mpsc::Receiver<ShellInput>,
}

impl Session {
    /// Runs the shell until it ends or nobody reads `events` any more. Closing the channel hangs it up.
    pub(super) async fn run(self, events: mpsc::Sender<ShellEvent>) {
        let last = tokio::select! {
            ended = self.talk(&events) => ended,
            () = events.closed() => return,
        };
        let last = last
            .unwrap_or_else(|error| ShellEvent::Failed(format!("cannot talk to the job's init: {error}")));
        let _closed = events.send(last).await;
    }

    /// Returns the last event.
    async fn talk(self, events: &mpsc::Sender<ShellEvent>) -> io::Result<ShellEvent> {
        let Self { machine, step, run, terminal, inputs } = self;
        let ShellChannel { mut requests, mut replies, setup_guard } = machine.open_shell()?;
        let start = async {
            requests.write_all(&Request::Start { run, terminal: terminal.map(to_wire) }.encode()).await?;
            read_reply(&mut replies).await
        };
        let first = tokio::time::timeout(START_TIMEOUT, start).await;
        drop(setup_guard);
        let Ok(first) = first else {
            let why = "timed out waiting for the job's init; it may be out of processes";
            return Ok(ShellEvent::Failed(why.to_owned()));
        };
        let mut reply = first?;
        let copy_output = async {
            loop {
                let event = match reply {
                    Reply::Started => ShellEvent::Opened { step },
                    Reply::Stdout(bytes) => ShellEvent::Stdout(bytes),
                    Reply::Stderr(bytes) => ShellEvent::Stderr(bytes),
                    Reply::Exited(code) => return Ok(ShellEvent::Exited(code)),
                    Reply::Failed(why) => return Ok(ShellEvent::Failed(why)),
                };
                events.send(event).await.map_err(io::Error::other)?;
                reply = read_reply(&mut replies).await?;
            }
        };
        tokio::select! {
            last = copy_output => last,
            Err(error) = copy_input(inputs, &mut requests) => Err(error),
        }
    }
}

async fn copy_input(
    mut inputs: mpsc::Receiver<ShellInput>,
    requests: &mut (impl AsyncWrite + Unpin),
) -> io::Result<()> {
    while let Some(ShellInput { size, bytes, is_last, .. }) = inputs.recv().await {
        let resize = size.map(to_wire).map(Request::Resize);
        let input = (!bytes.is_empty()).then_some(Request::Input(bytes));
        for request in [resize, input, is_last.then_some(Request::EndInput)].into_iter().flatten() {
            requests.write_all(&request.encode()).await?;
        }
    }
    Ok(())
}

async fn read_reply(replies: &mut (impl AsyncRead + Unpin)) -> io::Result<Reply> {
    let mut header = [0; HEADER_BYTES];
    replies.read_exact(&mut header).await?;
    let (kind, length) = shell::parse_header(header, MAX_CHUNK).map_err(io::Error::other)?;
    let mut body = vec![0; length];
    replies.read_exact(&mut body).await?;
    Reply::decode(kind, body).map_err(io::Error::other)
}

fn to_wire(TerminalSize { rows, columns }: TerminalSize) -> Size {
    Size { rows, columns }
}
