//! Joins a driver's stream to the server of a machine, over a port on loopback that a secret guards.

use std::fs;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::thread;
use std::time::Duration;

use job_protocol::agent_wire::{GONE, GREETING};

use super::directories::AgentDirectory;

/// Holds the port and the secret. Only the agent's user can enter the machine's directory.
const ADDRESS_FILE: &str = "address";
const SECRET_BYTES: usize = 32;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(30);
const COPY_BUFFER_BYTES: usize = 128 * 1024;

pub struct StreamListener {
    pub listener: TcpListener,
    pub secret: String,
}

impl StreamListener {
    pub fn bind(directory: &Path) -> io::Result<Self> {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        // The keys of this hasher are the only randomness of the system that std offers.
        let random = RandomState::new();
        let secret = format!("{:016x}{:016x}", random.hash_one(0), random.hash_one(1));
        fs::write(directory.join(ADDRESS_FILE), format!("{} {secret}", listener.local_addr()?.port()))?;
        Ok(Self { listener, secret })
    }
}

/// Greets a connection that begins with the secret.
pub fn admit(mut stream: &TcpStream, secret: &str) -> io::Result<()> {
    let mut given = [0; SECRET_BYTES];
    stream.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
    stream.read_exact(&mut given)?;
    // Takes the same time wherever the first difference is.
    if given.iter().zip(secret.bytes()).fold(0, |differences, (a, b)| differences | (a ^ b)) != 0 {
        return Err(ErrorKind::PermissionDenied.into());
    }
    stream.set_read_timeout(None)?;
    stream.set_nodelay(true)?;
    stream.write_all(GREETING.as_bytes())
}

/// Copies the standard input and output until either side ends.
pub fn connect(root: &AgentDirectory, name: &str) -> io::Result<()> {
    let Some(server) = reach_server(root, name)? else { return io::stdout().write_all(GONE.as_bytes()) };
    let to_server = server.try_clone()?;
    thread::spawn(move || {
        drop(copy(io::stdin(), &to_server));
        to_server.shutdown(Shutdown::Both)
    });
    copy(GREETING.as_bytes().chain(server), io::stdout())
}

/// Returns None if the server has ended, as it has after a reboot. Its port may then be another program's.
fn reach_server(root: &AgentDirectory, name: &str) -> io::Result<Option<TcpStream>> {
    let Some(directory) = root.find(name)? else { return Ok(None) };
    let handshake = || {
        let address = fs::read_to_string(directory.join(ADDRESS_FILE))?;
        let (port, secret) = address.split_once(' ').ok_or(ErrorKind::NotFound)?;
        let mut server = TcpStream::connect((Ipv4Addr::LOCALHOST, port.parse().map_err(io::Error::other)?))?;
        server.set_nodelay(true)?;
        server.write_all(secret.as_bytes())?;
        let mut greeting = [0; GREETING.len()];
        server.set_read_timeout(Some(HANDSHAKE_TIMEOUT))?;
        server.read_exact(&mut greeting)?;
        server.set_read_timeout(None)?;
        Ok::<_, io::Error>((greeting == GREETING.as_bytes()).then_some(server))
    };
    use ErrorKind::{ConnectionRefused, ConnectionReset, NotFound, UnexpectedEof};
    match handshake() {
        Err(error)
            if matches!(error.kind(), NotFound | ConnectionRefused | ConnectionReset | UnexpectedEof) =>
        {
            Ok(None)
        }
        reached => reached,
    }
}

/// Unlike `io::copy`, leaves nothing in the buffer of the standard output.
fn copy(mut from: impl Read, mut to: impl Write) -> io::Result<()> {
    let mut buffer = vec![0; COPY_BUFFER_BYTES];
    loop {
        match from.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => to.write_all(&buffer[..count]).and_then(|()| to.flush())?,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}
