//! Keeps a link to one agent. After a break it connects again, repeats the latest instructions, and goes on copying the
//! spool where it had stopped.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::net::Shutdown;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::Receiver;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use common::Backoff;
use common::error::with_context;
use job_protocol::agent_wire::{Instruction, JobStatus, MAX_AGENT_MESSAGE, MachineFacts, Request, SpoolPart};
use job_protocol::link::{Channel, ChannelHandle, Link};
use job_protocol::message;
use job_protocol::wire::Plan;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tokio::sync::{Notify, watch};

use crate::driver::Driver;
use crate::facts::Facts;
use crate::stream::Stream;

/// The longest permit. The node must wait this long for a machine that it cannot reach, before its job may run elsewhere.
const MAX_PERMIT: Duration = Duration::from_secs(5 * 60);
/// Allows for a machine whose clock is slower than the node's, and for the time that its agent needs to end the job.
const PERMIT_MARGIN: Duration = Duration::from_secs(3);
const GREETING_TIMEOUT: Duration = Duration::from_secs(60);
/// An agent asks for a permit at least every two seconds.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(8);
const CHECK_INTERVAL: Duration = Duration::from_millis(100);
const RECONNECT_BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// An agent that was told to kill its job is given up after this time or this much output. An honest one needs less of both.
const KILL_TIMEOUT: Duration = Duration::from_secs(30);
const MAX_BYTES_AFTER_KILL: usize = 32 << 20;
/// Each such amount of output adds a second, because the end comes after the output.
const SLOWEST_BYTES_PER_SECOND: usize = 32 * 1024;
/// Each takes two threads.
const MAX_SERVICE_CONNECTIONS: usize = 128;

pub struct ConnectionOptions {
    pub driver: Driver,
    pub machine: String,
    /// The copy of the agent's spool. It is created with its first byte.
    pub spool: PathBuf,
    /// The Unix socket to which the job's connections lead.
    pub services: PathBuf,
    /// Returns how long the job may run from now on.
    pub permit: Box<dyn Fn() -> Duration + Send + Sync>,
    /// Must not block.
    pub notify: Box<dyn Fn(Notice) + Send + Sync>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Notice {
    SpoolHasGrown,
    /// The link is broken, for this reason. The job goes on while its permit lasts.
    Interrupted(String),
    Resumed,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobEnd {
    /// The whole spool is copied, and the steps no longer run.
    Exited { exit_code: i32, error: String },
    /// The machine is gone, cannot be reached, or does not obey. It must be deleted.
    Lost(String),
}

/// Dropping it ends the link, but not the job.
pub struct Connection(Arc<Shared>);

struct Shared {
    options: ConnectionOptions,
    state: Mutex<State>,
    changed: Condvar,
    greeted_or_closed: Notify,
    end: watch::Sender<Option<JobEnd>>,
    /// Held while the spool is copied, so that the copier of an earlier link cannot write beside a new one.
    copying: Mutex<()>,
}

struct State {
    link: Option<Link>,
    greeting: Option<Greeting>,
    /// The latest instruction of each kind, with rising numbers.
    instructions: Vec<(u64, Instruction)>,
    permitted_until: Instant,
    /// When the last permit that was sent over the current link ends. None before the first.
    sent_until: Option<Instant>,
    killed_at: Option<Instant>,
    bytes_after_kill: usize,
    /// Why there will be no further link.
    closed: Option<String>,
}

/// What the agent has said over the latest link.
#[derive(Clone)]
struct Greeting {
    facts: Facts,
    status: JobStatus,
    clock_offset_ms: i64,
}

/// The node's end of a shell. Dropping it hangs the shell up.
pub struct ShellStream(ChannelHandle);

impl Drop for ShellStream {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl Connection {
    /// # Errors
    /// Fails if no thread can be started.
    pub fn start(options: ConnectionOptions) -> io::Result<Self> {
        // An earlier process of this node may have given a permit, but none that ends later than this one would.
        let permitted_until = Instant::now() + (options.permit)().min(MAX_PERMIT);
        let state = State {
            link: None,
            greeting: None,
            instructions: Vec::new(),
            permitted_until,
            sent_until: None,
            killed_at: None,
            bytes_after_kill: 0,
            closed: None,
        };
        let shared = Arc::new(Shared {
            options,
            state: Mutex::new(state),
            changed: Condvar::new(),
            greeted_or_closed: Notify::new(),
            end: watch::Sender::new(None),
            copying: Mutex::default(),
        });
        let own = Arc::clone(&shared);
        let span = tracing::Span::current();
        thread::Builder::new().spawn(move || span.in_scope(|| own.keep_linked()))?;
        Ok(Self(shared))
    }

    /// Waits until the agent has answered.
    ///
    /// # Errors
    /// Fails if the machine is lost or the connection closed before that.
    pub async fn greeting(&self) -> io::Result<(Facts, JobStatus)> {
        loop {
            let changed = self.0.greeted_or_closed.notified();
            {
                let state = self.0.state.lock();
                if let Some(Greeting { facts, status, .. }) = state.greeting.clone() {
                    return Ok((facts, status));
                } else if state.closed.is_some() {
                    return Err(state.closed_error());
                }
            }
            changed.await;
        }
    }

    /// Returns what to add to a time of the machine to get the node's, in milliseconds.
    #[must_use]
    pub fn clock_offset_ms(&self) -> i64 {
        self.0.state.lock().greeting.as_ref().map_or(0, |greeting| greeting.clock_offset_ms)
    }

    /// Never waits. The instruction reaches the agent over the first link that holds.
    pub fn instruct(&self, instruction: Instruction) {
        let mut state = self.0.state.lock();
        if instruction == Instruction::Kill {
            state.killed_at.get_or_insert_with(Instant::now);
        }
        let number = state.instructions.last().map_or(1, |(last, _)| last + 1);
        state
            .instructions
            .retain(|(_, earlier)| std::mem::discriminant(earlier) != std::mem::discriminant(&instruction));
        state.instructions.push((number, instruction));
        self.0.changed.notify_all();
    }

    pub fn start_job(&self, plan: &Plan, variables: Vec<(String, String)>) {
        self.instruct(Instruction::Start {
            plan: message::Bytes(plan.encode()),
            variables,
            now_ms: now_ms(),
        });
    }

    pub async fn ended(&self) -> JobEnd {
        let mut end = self.0.end.subscribe();
        let end = end.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
        end.unwrap_or_else(|| JobEnd::Lost("the connection is closed".to_owned()))
    }

    /// Ends the link, and all waits for one. Returns the time from which the job surely runs no more.
    pub fn close(&self) -> Instant {
        self.0.close("the node has closed the connection".to_owned());
        let has_ended =
            matches!(&*self.0.end.borrow(), Some(JobEnd::Exited { error, .. }) if error.is_empty());
        if has_ended { Instant::now() } else { self.0.state.lock().permitted_until + PERMIT_MARGIN }
    }

    /// Starts a shell. The socket carries the messages of [`job_protocol::shell`].
    ///
    /// # Errors
    /// Fails while there is no link. A shell does not outlive its link.
    pub fn open_shell(&self) -> io::Result<(UnixStream, ShellStream)> {
        let link = self.0.state.lock().link.clone();
        let link = link.ok_or_else(|| io::Error::other("the node has no connection to the job's machine"))?;
        let channel = send_request(link.open()?, &Request::Shell)?;
        let stream = ShellStream(channel.handle());
        let (own_end, other_end) = UnixStream::pair()?;
        thread::Builder::new().spawn(move || join(channel, &own_end))?;
        Ok((other_end, stream))
    }

    /// Waits for a link. `check` ends the wait by failing. Blocking.
    pub(crate) fn link(&self, check: &dyn Fn() -> io::Result<()>) -> io::Result<Link> {
        let mut state = self.0.state.lock();
        loop {
            check()?;
            if state.closed.is_some() {
                return Err(state.closed_error());
            }
            if let Some(link) = state.link.as_ref().filter(|link| link.check().is_ok()) {
                return Ok(link.clone());
            }
            self.0.changed.wait_for(&mut state, CHECK_INTERVAL);
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.close();
    }
}

impl State {
    fn closed_error(&self) -> io::Error {
        io::Error::new(ErrorKind::NotConnected, self.closed.clone().unwrap_or_default())
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

pub(crate) fn send_request(mut channel: Channel, request: &Request) -> io::Result<Channel> {
    message::send(&mut channel.writer, request)?;
    Ok(channel)
}

impl Shared {
    fn wait_until(&self, holds: impl Fn(&State) -> bool) -> MutexGuard<'_, State> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| !holds(state));
        state
    }

    /// Returns whether the connection was closed before the time had passed.
    fn is_closed_within(&self, time: Duration) -> bool {
        let mut state = self.state.lock();
        self.changed.wait_while_for(&mut state, |state| state.closed.is_none(), time);
        state.closed.is_some()
    }

    fn close(&self, why: String) {
        self.state.lock().closed.get_or_insert(why);
        self.greeted_or_closed.notify_waiters();
        self.changed.notify_all();
    }

    /// Only the first end counts.
    fn set_end(&self, end: JobEnd) {
        self.end.send_if_modified(|known| known.is_none() && known.replace(end).is_none());
    }

    fn give_up(&self, why: String) {
        self.close(why.clone());
        self.set_end(JobEnd::Lost(why));
    }

    /// `new_bytes` counts the output since the last call.
    fn enforce_kill(&self, new_bytes: usize) {
        let mut state = self.state.lock();
        let Some(since) = state.killed_at else { return };
        state.bytes_after_kill += new_bytes;
        let limit =
            KILL_TIMEOUT + Duration::from_secs((state.bytes_after_kill / SLOWEST_BYTES_PER_SECOND) as u64);
        let is_ignored = since.elapsed() > limit || state.bytes_after_kill > MAX_BYTES_AFTER_KILL;
        drop(state);
        if is_ignored && self.end.borrow().is_none() {
            self.give_up("its agent has not confirmed the end of the job".to_owned());
        }
    }

    fn keep_linked(self: &Arc<Self>) {
        let mut delay = None;
        let mut is_interrupted = false;
        loop {
            let mut has_linked = false;
            let error = self.hold_link(|| {
                has_linked = true;
                if std::mem::take(&mut is_interrupted) {
                    (self.options.notify)(Notice::Resumed);
                }
            });
            let mut state = self.state.lock();
            state.link = None;
            self.changed.notify_all();
            if state.closed.is_some() {
                return;
            }
            let has_expired = Instant::now() > state.permitted_until + PERMIT_MARGIN;
            drop(state);
            if error.kind() == ErrorKind::NotFound || has_expired {
                let why = match has_expired {
                    true => format!(
                        "its machine could not be reached in time, and has ended the job itself: {error}"
                    ),
                    false => "its machine is gone: it was switched off or restarted, or its agent was killed"
                        .to_owned(),
                };
                return self.give_up(why);
            }
            if !std::mem::replace(&mut is_interrupted, true) {
                tracing::warn!(machine = self.options.machine, %error, "cannot reach the agent of a machine; retrying");
                (self.options.notify)(Notice::Interrupted(error.to_string()));
            }
            let pause = RECONNECT_BACKOFF.next(delay.filter(|_| !has_linked));
            delay = Some(pause);
            if self.is_closed_within(pause) {
                return;
            }
        }
    }

    /// Returns why the link has ended.
    fn hold_link(self: &Arc<Self>, mut when_linked: impl FnMut()) -> io::Error {
        let (stream, channels) = match Stream::start(&self.options.driver, &self.options.machine) {
            Ok(started) => started,
            Err(error) => return error,
        };
        let link = &stream.link;
        let own = Arc::clone(self);
        // A failure closes the link, which the loop below sees.
        drop(link.spawn(move |link| own.grant_permits(link, channels)));
        let mut is_linked = false;
        while !self.is_closed_within(CHECK_INTERVAL) {
            self.enforce_kill(0);
            if !is_linked && self.state.lock().link.is_some() {
                is_linked = true;
                when_linked();
            }
            if link.silence() > if is_linked { SILENCE_TIMEOUT } else { GREETING_TIMEOUT } {
                link.close(&io::Error::new(ErrorKind::TimedOut, "the agent does not answer"));
            }
            if let Err(error) = link.check() {
                return stream.explain(&error);
            }
        }
        ErrorKind::ConnectionAborted.into()
    }

    /// Also starts the link's other threads, once the agent has greeted.
    fn grant_permits(self: &Arc<Self>, link: &Link, channels: Receiver<Channel>) -> io::Result<()> {
        let Channel { mut reader, mut writer } = send_request(link.open()?, &Request::Permits)?;
        let (facts, status): (MachineFacts, JobStatus) = message::receive(&mut reader, MAX_AGENT_MESSAGE)?;
        let clock_offset_ms = (now_ms() as i64).saturating_sub_unsigned(status.now_ms);
        let facts = Facts::check(facts)?;
        let mut state = self.state.lock();
        link.check()?;
        state.greeting = Some(Greeting { facts, status, clock_offset_ms });
        self.greeted_or_closed.notify_waiters();
        state.link = Some(link.clone());
        state.sent_until = None;
        self.changed.notify_all();
        drop(state);
        let [for_instructions, for_spool, for_services] = std::array::from_fn(|_| Arc::clone(self));
        link.spawn(move |link| for_instructions.send_instructions(link))?;
        link.spawn(move |link| for_spool.copy_spool(link))?;
        link.spawn(move |_| for_services.forward_connections(&channels))?;
        loop {
            message::receive::<bool>(&mut reader, MAX_AGENT_MESSAGE)?;
            let mut state = self.state.lock();
            let permit =
                if state.closed.is_some() { return Ok(()) } else { (self.options.permit)().min(MAX_PERMIT) };
            let until = Instant::now() + permit;
            state.permitted_until = state.permitted_until.max(until);
            drop(state);
            message::send(&mut writer, &(permit.as_millis() as u64))?;
            self.state.lock().sent_until = Some(until);
            self.changed.notify_all();
        }
    }

    fn send_instructions(&self, link: &Link) -> io::Result<()> {
        let mut channel = send_request(link.open()?, &Request::Instructions)?;
        let mut last_sent = 0;
        loop {
            let has_news =
                |state: &State| state.instructions.last().is_some_and(|(last, _)| *last > last_sent);
            let state = self.wait_until(|state| has_news(state) || link.check().is_err());
            let new =
                Vec::from_iter(state.instructions.iter().filter(|(number, _)| *number > last_sent).cloned());
            drop(state);
            link.check()?;
            for (number, instruction) in new {
                if matches!(instruction, Instruction::Order { .. }) {
                    drop(
                        self.wait_until(|state| self.has_sent_current_permit(state) || link.check().is_err()),
                    );
                }
                message::send(&mut channel.writer, &instruction)?;
                last_sent = number;
            }
        }
    }

    /// A job's mark can shorten its permit. The step must not start while the agent still has a longer one.
    fn has_sent_current_permit(&self, state: &State) -> bool {
        let allowed = Instant::now() + (self.options.permit)().min(MAX_PERMIT) + CHECK_INTERVAL;
        state.sent_until.is_some_and(|until| until <= allowed)
    }

    fn copy_spool(&self, link: &Link) -> io::Result<()> {
        let _only_copier = self.copying.lock();
        if self.end.borrow().is_some() {
            return Ok(());
        }
        let path = &self.options.spool;
        let offset = path.metadata().map_or(0, |found| found.len());
        let mut channel = send_request(link.open()?, &Request::Spool { offset })?;
        loop {
            match message::receive(&mut channel.reader, MAX_AGENT_MESSAGE)? {
                SpoolPart::Data { bytes } => {
                    // The agent keeps its spool, so the next link can go on after a write that has failed halfway.
                    let written = OpenOptions::new().append(true).create(true).open(path);
                    let written = written.and_then(|mut file| file.write_all(&bytes.0));
                    written.map_err(|error| {
                        io::Error::other(with_context(format!("cannot write {}", path.display()), error))
                    })?;
                    (self.options.notify)(Notice::SpoolHasGrown);
                    self.enforce_kill(bytes.0.len());
                }
                SpoolPart::Ended { exit_code, error } => {
                    self.set_end(JobEnd::Exited { exit_code, error: crate::Program::quote(&error) });
                    return Ok(());
                }
            }
        }
    }

    /// A connection that cannot be served is closed.
    fn forward_connections(&self, channels: &Receiver<Channel>) -> io::Result<()> {
        let count = Arc::new(());
        for channel in channels.iter().filter(|_| Arc::strong_count(&count) <= MAX_SERVICE_CONNECTIONS) {
            let counted = Arc::clone(&count);
            let spawned = self.connect_to_services().and_then(|socket| {
                thread::Builder::new().spawn(move || {
                    let _counted = counted;
                    join(channel, &socket)
                })
            });
            if let Err(error) = spawned {
                tracing::debug!(%error, "cannot serve a connection of a job");
            }
        }
        Ok(())
    }

    /// Goes through `/proc/self/fd`, because a socket's path is limited to 107 bytes.
    fn connect_to_services(&self) -> io::Result<UnixStream> {
        let socket = &self.options.services;
        let (directory, name) = socket.parent().zip(socket.file_name()).ok_or(ErrorKind::InvalidInput)?;
        let directory = File::open(directory)?;
        UnixStream::connect(PathBuf::from(format!("/proc/self/fd/{}", directory.as_raw_fd())).join(name))
    }
}

/// Copies in both directions, until both have ended.
fn join(Channel { mut reader, mut writer }: Channel, mut socket: &UnixStream) -> io::Result<()> {
    thread::scope(|scope| {
        thread::Builder::new().spawn_scoped(scope, move || io::copy(&mut socket, &mut writer))?;
        let copied = io::copy(&mut reader, &mut socket);
        drop(reader);
        socket.shutdown(if copied.is_ok() { Shutdown::Write } else { Shutdown::Both })
    })
}
