//! Forwards ports on the job's `localhost` to its services, where jobs without a container of their own
//! expect them. Also forwards one port to the node's cache and artifact socket.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use init::wire::{FORWARDS_FILE, TOOLKIT, TOOLKIT_ADDRESS, TOOLKIT_SOCKET};

/// Stack size of a thread that only copies data.
const COPY_STACK_BYTES: usize = 256 * 1024;
const COPY_BUFFER_BYTES: usize = 64 * 1024;
/// Pause after a connection could not be accepted or made.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a connection waits for a node that is restarting.
const NODE_RESTART_TIMEOUT: Duration = Duration::from_secs(30);

trait Socket: Send + Sync + 'static {
    fn end_writing(&self) -> io::Result<()>;
}

impl Socket for TcpStream {
    fn end_writing(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Write)
    }
}

impl Socket for UnixStream {
    fn end_writing(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Write)
    }
}

#[derive(Clone)]
enum Target {
    Service(SocketAddr),
    /// The directory with the node's socket.
    Node(Arc<File>),
}

/// Starts forwarding the ports listed in the control directory. Returns a message for each port that failed.
pub fn start(control: &Path) -> Vec<String> {
    let text = std::fs::read_to_string(control.join(FORWARDS_FILE)).unwrap_or_default();
    let mut refused = Vec::new();
    for line in text.lines() {
        let Some((Ok(port), Ok(to))) = line.split_once(' ').map(|(port, to)| (port.parse(), to.parse()))
        else {
            refused.push(format!("{line:?} is not a port with an address"));
            continue;
        };
        if let Err(error) = listen(port, to) {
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
        serve(TcpListener::bind(address)?, Target::Node(Arc::new(File::open(&directory)?)))
    };
    listen().map_err(|error| format!("cannot forward {text} to the node: {error}"))
}

fn listen(port: u16, to: SocketAddr) -> io::Result<()> {
    serve(TcpListener::bind((Ipv4Addr::LOCALHOST, port))?, Target::Service(to))?;
    // Ignore a failure to bind, because the machine may have no IPv6.
    TcpListener::bind((Ipv6Addr::LOCALHOST, port))
        .map_or(Ok(()), |listener| serve(listener, Target::Service(to)))
}

fn serve(listener: TcpListener, to: Target) -> io::Result<()> {
    spawn(move || {
        loop {
            let to = to.clone();
            match listener.accept() {
                // If no thread can be started, the connection is closed, as an overloaded server would do.
                Ok((from, _)) => drop(spawn(move || drop(connect(from, &to)))),
                // For example too many open files, which may be temporary.
                Err(_) => thread::park_timeout(RETRY_DELAY),
            }
        }
    })
}

fn connect(from: TcpStream, to: &Target) -> io::Result<()> {
    from.set_nodelay(true)?;
    match to {
        Target::Service(address) => {
            let to = TcpStream::connect(address)?;
            to.set_nodelay(true)?;
            join(from, to)
        }
        Target::Node(directory) => join(from, connect_to_node(directory)?),
    }
}

fn connect_to_node(directory: &File) -> io::Result<UnixStream> {
    // Connect through `/proc/self/fd`, because a socket path is limited to 107 bytes.
    let (path, began) = (format!("/proc/self/fd/{}/{TOOLKIT_SOCKET}", directory.as_raw_fd()), Instant::now());
    loop {
        match UnixStream::connect(&path) {
            Err(error)
                if error.kind() == ErrorKind::ConnectionRefused && began.elapsed() < NODE_RESTART_TIMEOUT =>
            {
                thread::park_timeout(RETRY_DELAY)
            }
            connected => return connected,
        }
    }
}

/// Copies data in both directions until both ends are closed.
fn join<S: Socket>(from: TcpStream, to: S) -> io::Result<()>
where
    for<'a> &'a S: Read + Write,
{
    let ends = Arc::new((from, to));
    let back = Arc::clone(&ends);
    spawn(move || copy::<TcpStream>(&back.1, &back.0))?;
    copy::<S>(&ends.0, &ends.1);
    Ok(())
}

fn copy<S: Socket>(from: impl Read, mut to: &S)
where
    for<'a> &'a S: Write,
{
    // Tell the other side that there is no more data, whatever the reason.
    let _ended = io::copy(&mut io::BufReader::with_capacity(COPY_BUFFER_BYTES, from), &mut to);
    let _closed = to.end_writing();
}

fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    thread::Builder::new().stack_size(COPY_STACK_BYTES).spawn(work).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn localhost_port_is_forwarded_both_ways() -> io::Result<()> {
        let service = TcpListener::bind("127.0.0.1:0")?;
        let at = service.local_addr()?;
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let port = listener.local_addr()?.port();
        serve(listener, Target::Service(at))?;

        let dir = std::env::temp_dir().join(format!("troupe-forward-{}", std::process::id()));
        std::fs::create_dir_all(&dir)?;
        std::fs::write(dir.join(FORWARDS_FILE), format!("nonsense\n{port} {at}\n"))?;
        let refused = start(&dir);
        std::fs::remove_dir_all(&dir)?;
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
        Ok(())
    }
}
