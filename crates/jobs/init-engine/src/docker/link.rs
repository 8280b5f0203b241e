//! The sockets between a job's init and its engine. They are abstract, so only the job's network has them.
//!
//! No program that a rootless engine controls runs in that network.

use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener, UnixStream};
use std::time::Duration;

use init_system::relay;
use init_system::sys::namespaces;
use job_protocol::selinux::with_sockets_for_containers;

use super::http::Head;
use super::ulimits::HardLimits;

const JOB: &str = "troupe-job";
const ENGINE: &str = "troupe-engine";
/// How long an engine waits for the job's init.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(30);

/// What the init asks of a rootless engine. The engine closes the connection when it is done.
/// A rootful engine takes only `Finish`, and answers with its reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    MirrorPorts,
    /// End all processes, and prepare the built layers to be kept.
    Finish,
    /// End all processes at once.
    Abort,
    /// Pass the rest of this connection on to the daemon. The engine first answers with one byte.
    Connect,
    /// Answer with the engine's [`HardLimits`].
    Limits,
    /// Prepare the kept layers for a request about a builder, whose head follows.
    Builder,
}

impl Request {
    pub fn send(self, timeout: Duration) -> io::Result<()> {
        let mut engine = self.open()?;
        engine.set_read_timeout(Some(timeout))?;
        engine.read(&mut [0]).map(drop)
    }

    pub fn open(self) -> io::Result<UnixStream> {
        let mut engine = UnixStream::connect_addr(&SocketAddr::from_abstract_name(ENGINE)?)?;
        engine.write_all(&[self as u8])?;
        Ok(engine)
    }

    pub fn read(mut init: &UnixStream) -> io::Result<Self> {
        let mut byte = [0];
        init.read_exact(&mut byte)?;
        let all = [Self::MirrorPorts, Self::Finish, Self::Abort, Self::Connect, Self::Limits, Self::Builder];
        let found = all.into_iter().find(|one| *one as u8 == byte[0]);
        found.ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

pub fn ask_for_limits(timeout: Duration) -> io::Result<HardLimits> {
    let engine = Request::Limits.open()?;
    engine.set_read_timeout(Some(timeout))?;
    io::read_to_string(engine).map(HardLimits)
}

pub fn announce_builder_request(head: &Head, timeout: Duration) -> io::Result<()> {
    let mut engine = Request::Builder.open()?;
    engine.write_all(&head.encode_as_last())?;
    engine.set_read_timeout(Some(timeout))?;
    engine.read(&mut [0]).map(drop)
}

/// Connects to the daemon of a rootless engine.
pub fn connect_to_daemon() -> io::Result<UnixStream> {
    let mut engine = Request::Connect.open()?;
    engine.read_exact(&mut [0]).map_err(|_| io::ErrorKind::ConnectionRefused)?;
    Ok(engine)
}

/// Answers [`Request::Connect`]. It copies only bytes, so the kernel drops any descriptor that either side sends.
pub fn join_with_daemon(mut init: UnixStream, mut daemon: UnixStream) -> io::Result<()> {
    init.write_all(&[0])?;
    relay::copy_in_background(daemon.try_clone()?, init.try_clone()?)?;
    relay::copy_and_end(init, &mut daemon);
    Ok(())
}

pub fn listen_as_engine() -> io::Result<UnixListener> {
    let address = SocketAddr::from_abstract_name(ENGINE)?;
    with_sockets_for_containers(|| UnixListener::bind_addr(&address))
}

/// Starts to give this process's mount namespace to whoever asks. Entering it takes rights that no job has.
pub fn offer_mounts() -> io::Result<()> {
    let listener = UnixListener::bind_addr(&SocketAddr::from_abstract_name(JOB)?)?;
    let hand_over = |(mut engine, _): (UnixStream, _)| {
        namespaces::send_descriptor(&engine, File::open("/proc/self/ns/mnt")?)?;
        // The end of this connection tells the engine that the job is gone.
        engine.read(&mut [0]).map(drop)
    };
    relay::serve(move || listener.accept(), hand_over).map(drop)
}

/// Returns the job's mount namespace, and a connection that ends when the job's init does.
pub fn receive_mounts() -> io::Result<(OwnedFd, UnixStream)> {
    let job = UnixStream::connect_addr(&SocketAddr::from_abstract_name(JOB)?)?;
    job.set_read_timeout(Some(HANDOVER_TIMEOUT))?;
    let namespace = namespaces::receive_descriptor(&job)?;
    job.set_read_timeout(None)?;
    Ok((namespace, job))
}
