//! Answers the node's requests for one machine, and ends the job when its permit runs out.

use std::io::{self, BufWriter, ErrorKind};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use init_system::sys::{self, JobProcesses};
use job_protocol::agent_wire::{FIRST_PERMIT_MS, JobStatus, MAX_NODE_MESSAGE, MachineFacts, Request};
use job_protocol::link::{Channel, Link, Side};
use job_protocol::{message, permit};

use super::chunks::ChunkStore;
use super::directories::AgentDirectory;
use super::job::AgentJob;
use super::job_processes::StepProcesses;
use super::stream::{self, StreamListener};
use super::{home_directory, lock, paths, read, supervisor, write};
use crate::spool::millis_since_1970;

pub const SUBCOMMAND: &str = "serve";
/// Sleeps do not count the time in suspend, so one long sleep could outlast the permit.
const PERMIT_CHECK_INTERVAL_MS: u64 = 100;
/// The agent asks for a new permit after a tenth of the last one, within these limits. The node takes longer silence for a
/// broken stream.
const MIN_RENEWAL_MS: u64 = 50;
const MAX_RENEWAL_MS: u64 = 2000;
/// How long the files of a job stay after its permit has run out, so that a node can still get the last lines.
const LINGER_MS: u64 = 5 * 60 * 1000;
/// How long a connection of the job waits for a node that is restarting.
const LINK_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// In milliseconds since boot.
#[derive(Clone, Copy)]
struct Permit {
    asked_at: u64,
    until: u64,
}

struct Server {
    facts: MachineFacts,
    job: Arc<AgentJob>,
    chunks: ChunkStore,
    permit: Mutex<Permit>,
    link: Mutex<Option<Link>>,
    /// Keeps a write that the node repeats over a new link from overlapping with the first try.
    writing: Mutex<()>,
}

/// Returns once the permit has run out. A machine with a last command does not linger, because that command must also end
/// what is no child of the job, such as a service.
pub fn run(root: &AgentDirectory, name: &str, supervisor: u32, has_last_command: bool) -> io::Result<()> {
    sys::raise_open_files_limit();
    let directory = root.find(name)?.ok_or(ErrorKind::NotFound)?;
    let services = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let processes = StepProcesses { all: JobProcesses::open(name), supervisor: Some(supervisor) };
    let now = sys::since_boot_ms();
    let server = Arc::new(Server {
        facts: describe_machine(root, &directory, services.local_addr()?.port())?,
        job: Arc::new(AgentJob::new(&directory, processes)?),
        chunks: ChunkStore::new(root),
        permit: Mutex::new(Permit { asked_at: now, until: now.saturating_add(FIRST_PERMIT_MS) }),
        link: Mutex::default(),
        writing: Mutex::default(),
    });
    let StreamListener { listener, secret } = StreamListener::bind(&directory)?;
    server.accept(listener, move |server, stream| {
        stream::admit(&stream, &secret).and_then(|()| server.serve_link(stream))
    })?;
    server.accept(services, |server, stream| server.forward_to_node(stream))?;
    println!("{}", supervisor::READY);
    server.wait_until_expired_for(0);
    server.job.end(permit::EXPIRED_EXIT_CODE, String::new());
    if !has_last_command {
        server.wait_until_expired_for(LINGER_MS);
    }
    Ok(())
}

fn describe_machine(root: &AgentDirectory, directory: &Path, services_port: u16) -> io::Result<MachineFacts> {
    let text = |path: &Path| String::from_utf8(paths::to_portable(path).0).map_err(io::Error::other);
    let chosen = ["RUNNER_TOOL_CACHE", "AGENT_TOOLSDIRECTORY"].into_iter().find_map(std::env::var_os);
    let tool_cache =
        chosen.filter(|path| Path::new(path).is_absolute()).map_or(root.0.join("tools"), Into::into);
    std::fs::create_dir_all(&tool_cache).map_err(super::cannot("create", &tool_cache))?;
    Ok(MachineFacts {
        system: std::env::consts::OS.to_owned(),
        architecture: std::env::consts::ARCH.to_owned(),
        has_musl: Path::new("/etc/alpine-release").exists(),
        cpus: thread::available_parallelism().map_or(1, usize::from) as u32,
        memory_mib: sys::memory_bytes() >> 20,
        directory: text(directory)?,
        home: text(&home_directory()?)?,
        tool_cache: text(&tool_cache)?,
        services_port,
    })
}

impl Server {
    fn wait_until_expired_for(&self, millis: u64) {
        loop {
            let left = lock(&self.permit).until.saturating_add(millis).saturating_sub(sys::since_boot_ms());
            if left == 0 {
                return;
            }
            thread::park_timeout(Duration::from_millis(left.min(PERMIT_CHECK_INTERVAL_MS)));
        }
    }

    /// Gives each connection a thread. If there is none to be had, the connection is closed.
    fn accept(
        self: &Arc<Self>,
        listener: TcpListener,
        answer: impl Fn(&Arc<Self>, TcpStream) -> io::Result<()> + Clone + Send + 'static,
    ) -> io::Result<()> {
        let server = Arc::clone(self);
        let accept = move || {
            for stream in listener.incoming() {
                let server = Arc::clone(&server);
                let answer = answer.clone();
                if stream
                    .and_then(|stream| thread::Builder::new().spawn(move || answer(&server, stream)))
                    .is_err()
                {
                    thread::park_timeout(RETRY_DELAY);
                }
            }
        };
        thread::Builder::new().spawn(accept).map(drop)
    }

    fn serve_link(self: &Arc<Self>, stream: TcpStream) -> io::Result<()> {
        let from = stream.try_clone()?;
        let to = stream.try_clone()?;
        let (link, channels) =
            Link::start(Side::Agent, from, to, move || drop(stream.shutdown(Shutdown::Both)))?;
        if let Some(earlier) = lock(&self.link).replace(link) {
            earlier.close(&io::Error::new(ErrorKind::ConnectionAborted, "the node has a new link"));
        }
        for channel in channels {
            let server = Arc::clone(self);
            // A request that fails drops its channel, which tells the node.
            drop(thread::Builder::new().spawn(move || server.answer(channel)));
        }
        Ok(())
    }

    fn answer(&self, mut channel: Channel) -> io::Result<()> {
        let request = message::receive(&mut channel.reader, MAX_NODE_MESSAGE)?;
        let handle = channel.handle();
        let Channel { reader, mut writer } = channel;
        match request {
            Request::Permits => self.ask_for_permits(Channel { reader, writer }),
            Request::Instructions => self.job.obey(reader),
            Request::Spool { offset } => self.job.send_spool(offset, writer, &handle),
            Request::Shell => self.job.serve_shell(reader, writer, &handle),
            Request::Inspect { paths } => read::inspect(&paths, BufWriter::new(writer)),
            Request::List { directories } => read::list(&directories, BufWriter::new(writer)),
            Request::Read { paths } => read::send_contents(&paths, writer),
            Request::FindChunks { chunks } => {
                message::send(&mut writer, &Vec::from_iter(chunks.iter().map(|id| self.chunks.has(id))))
            }
            Request::Write => {
                let _only_writer = lock(&self.writing);
                message::send(&mut writer, &write::apply(reader, &self.chunks))
            }
        }
    }

    fn ask_for_permits(&self, Channel { mut reader, mut writer }: Channel) -> io::Result<()> {
        let status = JobStatus {
            has_started: self.job.has_started(),
            is_paused: self.job.is_paused(),
            now_ms: millis_since_1970(SystemTime::now()),
        };
        message::send(&mut writer, &(self.facts.clone(), status))?;
        loop {
            let asked_at = sys::since_boot_ms();
            message::send(&mut writer, &true)?;
            let millis: u64 = message::receive(&mut reader, MAX_NODE_MESSAGE)?;
            let mut permit = lock(&self.permit);
            // An answer over an earlier link may come late.
            if asked_at >= permit.asked_at {
                *permit = Permit { asked_at, until: asked_at.saturating_add(millis) };
            }
            drop(permit);
            thread::park_timeout(Duration::from_millis((millis / 10).clamp(MIN_RENEWAL_MS, MAX_RENEWAL_MS)));
        }
    }

    /// Joins a connection of the job to the node's cache and artifact services.
    fn forward_to_node(&self, stream: TcpStream) -> io::Result<()> {
        let began = Instant::now();
        let Channel { mut reader, mut writer } = loop {
            let link = lock(&self.link).clone();
            match link.map_or(Err(ErrorKind::NotConnected.into()), |link| link.open()) {
                Err(_) if began.elapsed() < LINK_TIMEOUT => thread::park_timeout(RETRY_DELAY),
                opened => break opened?,
            }
        };
        stream.set_nodelay(true)?;
        let mut requests = stream.try_clone()?;
        thread::Builder::new().spawn(move || io::copy(&mut requests, &mut writer))?;
        let copied = io::copy(&mut reader, &mut &stream);
        stream.shutdown(if copied.is_ok() { Shutdown::Write } else { Shutdown::Both })
    }
}
