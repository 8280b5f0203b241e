//! Forwards ports on the job's `localhost` to its services, where jobs without a container of their own
//! expect them. Also forwards one port to the node's cache and artifact socket.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use job_protocol::wire::{FORWARDS_FILE, TOOLKIT, TOOLKIT_ADDRESS, TOOLKIT_SOCKET, parse_forward};

use crate::relay;

/// How long a connection waits for a node that is restarting.
const NODE_RESTART_TIMEOUT: Duration = Duration::from_secs(30);

enum Target {
    Service {
        port: u16,
        list: PathBuf,
    },
    /// The directory with the node's socket.
    Node(File),
}

/// Starts forwarding the ports that the node has listed. Returns a message for each port that failed.
pub fn start(control: &Path) -> Vec<String> {
    let list = control.join(TOOLKIT).join(FORWARDS_FILE);
    let text = std::fs::read_to_string(&list).unwrap_or_default();
    let mut refused = Vec::new();
    for line in text.lines() {
        let Some((port, _)) = parse_forward(line) else {
            refused.push(format!("{line:?} is not a port with an address"));
            continue;
        };
        if let Err(error) = listen(port, &list) {
            refused.push(format!("localhost:{port} cannot be forwarded: {error}"));
        }
    }
    refused.extend(forward_to_node(control).err());
    refused
}

/// Starts forwarding connections to the node's cache and artifact services, if the job has them.
pub fn forward_to_node(control: &Path) -> Result<(), String> {
    let directory = control.join(TOOLKIT);
    let Ok(text) = std::fs::read_to_string(directory.join(TOOLKIT_ADDRESS)) else { return Ok(()) };
    let listen = || {
        let address: SocketAddr = text.parse().map_err(io::Error::other)?;
        serve(TcpListener::bind(address)?, Target::Node(File::open(&directory)?))
    };
    listen().map_err(|error| format!("cannot forward {text} to the node: {error}"))
}

/// Returns None for a service that is stopped.
fn current_address(port: u16, list: &Path) -> io::Result<Option<SocketAddr>> {
    let text = std::fs::read_to_string(list)?;
    Ok(text
        .lines()
        .filter_map(parse_forward)
        .find_map(|(listed, address)| (listed == port).then_some(address)))
}

fn listen(port: u16, list: &Path) -> io::Result<()> {
    let target = || Target::Service { port, list: list.to_owned() };
    serve(TcpListener::bind((Ipv4Addr::LOCALHOST, port))?, target())?;
    // Ignore a failure to bind, because the machine may have no IPv6.
    TcpListener::bind((Ipv6Addr::LOCALHOST, port)).map_or(Ok(()), |listener| serve(listener, target()))
}

fn serve(listener: TcpListener, to: Target) -> io::Result<()> {
    let answer = move |(from, _)| match &to {
        Target::Service { port, list } => relay::join_with(from, current_address(*port, list)?.as_slice()),
        Target::Node(directory) => relay::join(from, connect_to_node(directory, TOOLKIT_SOCKET)?),
    };
    relay::serve(move || listener.accept(), answer).map(drop)
}

/// Connects to one of the node's sockets in `directory`, and waits for a node that does not listen yet.
pub fn connect_to_node(directory: &File, name: &str) -> io::Result<UnixStream> {
    // Connect through `/proc/self/fd`, because a socket path is limited to 107 bytes.
    let path = format!("/proc/self/fd/{}/{name}", directory.as_raw_fd());
    let began = Instant::now();
    loop {
        match UnixStream::connect(&path) {
            Err(error)
                if matches!(error.kind(), ErrorKind::ConnectionRefused | ErrorKind::NotFound)
                    && began.elapsed() < NODE_RESTART_TIMEOUT =>
            {
                thread::park_timeout(relay::RETRY_DELAY)
            }
            connected => return connected,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::{Read, Write};
    use std::net::{Shutdown, TcpStream};

    use super::*;

    #[test]
    fn localhost_port_is_forwarded_both_ways() -> io::Result<()> {
        let service = TcpListener::bind("127.0.0.1:0")?;
        let at = service.local_addr()?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();

        let dir = std::env::temp_dir().join(format!("troupe-forward-{}", std::process::id()));
        let list = dir.join(TOOLKIT).join(FORWARDS_FILE);
        serve(listener, Target::Service { port, list: list.clone() })?;
        std::fs::create_dir_all(dir.join(TOOLKIT))?;
        std::fs::write(list, format!("nonsense\n{port} {at}\n"))?;
        let refused = start(&dir);
        assert!(refused.len() == 2 && refused[1].starts_with(&format!("localhost:{port} ")), "{refused:?}");

        let mut client = TcpStream::connect((Ipv4Addr::LOCALHOST, port))?;
        let (mut served, _) = service.accept()?;
        client.write_all(b"ping")?;
        client.shutdown(Shutdown::Write)?;
        let mut text = String::new();
        served.read_to_string(&mut text)?;
        served.write_all(b"pong")?;
        drop(served);
        client.read_to_string(&mut text)?;
        assert_eq!(text, "pingpong");
        std::fs::remove_dir_all(&dir)
    }
}
