//! Accepts connections, and copies data between sockets, with a thread for each direction.

use std::collections::HashMap;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream, UdpSocket};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Stack size of a thread that only copies data.
const COPY_STACK_BYTES: usize = 256 * 1024;
const COPY_BUFFER_BYTES: usize = 64 * 1024;
/// Pause after a connection could not be accepted or made.
pub const RETRY_DELAY: Duration = Duration::from_millis(50);
/// How long a sender of datagrams can get an answer after the last one.
const DATAGRAM_TIMEOUT: Duration = Duration::from_secs(10);

pub trait Socket: Read + Write + Send + Sized + 'static {
    fn end_writing(&self) -> io::Result<()>;
    fn duplicate(&self) -> io::Result<Self>;
}

impl Socket for TcpStream {
    fn end_writing(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Write)
    }

    fn duplicate(&self) -> io::Result<Self> {
        self.try_clone()
    }
}

impl Socket for UnixStream {
    fn end_writing(&self) -> io::Result<()> {
        self.shutdown(Shutdown::Write)
    }

    fn duplicate(&self) -> io::Result<Self> {
        self.try_clone()
    }
}

/// Starts a thread that gives each connection a thread of its own. It ends when its listener is shut down.
pub fn serve<C: Send + 'static>(
    mut accept: impl FnMut() -> io::Result<C> + Send + 'static,
    answer: impl Fn(C) -> io::Result<()> + Send + Sync + 'static,
) -> io::Result<JoinHandle<()>> {
    let answer = Arc::new(answer);
    spawn(move || {
        loop {
            let answer = Arc::clone(&answer);
            match accept() {
                // If no thread can be started, the connection is closed, as an overloaded server would do.
                Ok(connection) => drop(spawn(move || drop(answer(connection)))),
                Err(error) if error.kind() == ErrorKind::InvalidInput => return,
                // For example too many open files, which may be temporary.
                Err(_) => thread::park_timeout(RETRY_DELAY),
            }
        }
    })
}

/// Copies data in both directions until both ends are closed.
pub fn join(from: TcpStream, to: impl Socket) -> io::Result<()> {
    from.set_nodelay(true)?;
    let mut back = to.duplicate()?;
    copy_in_background(to, from.duplicate()?)?;
    copy_and_end(from, &mut back);
    Ok(())
}

/// Connects to the first of the addresses that accepts, and joins the two connections.
pub fn join_with(from: TcpStream, to: &[SocketAddr]) -> io::Result<()> {
    let to = TcpStream::connect(to)?;
    to.set_nodelay(true)?;
    join(from, to)
}

pub fn copy_in_background(from: impl Socket, mut to: impl Socket) -> io::Result<()> {
    spawn(move || copy_and_end(from, &mut to)).map(drop)
}

pub fn copy_and_end(from: impl Read, to: &mut impl Socket) {
    // Tell the other side that there is no more data, whatever the reason.
    let _ended = io::copy(&mut io::BufReader::with_capacity(COPY_BUFFER_BYTES, from), to);
    let _closed = to.end_writing();
}

/// Starts a thread that passes datagrams on, and their answers back. Each sender gets a socket from `connect`. The
/// thread ends when `listener` is shut down.
pub fn serve_datagrams(
    listener: UdpSocket,
    connect: impl Fn() -> io::Result<UdpSocket> + Send + 'static,
) -> io::Result<JoinHandle<()>> {
    let listener = Arc::new(listener);
    spawn(move || {
        let mut senders = HashMap::<SocketAddr, Weak<UdpSocket>>::new();
        let mut buffer = vec![0; COPY_BUFFER_BYTES];
        // A socket that was shut down returns nothing from nobody, which is an error here.
        while let Ok((length, sender)) = listener.recv_from(&mut buffer) {
            let server = senders.get(&sender).and_then(Weak::upgrade).or_else(|| {
                let server = Arc::new(connect().ok()?);
                senders.retain(|_, server| server.strong_count() > 0);
                senders.insert(sender, Arc::downgrade(&server));
                return_answers(Arc::clone(&server), Arc::downgrade(&listener), sender).ok()?;
                Some(server)
            });
            // Datagrams may get lost.
            let _sent = server.map(|server| server.send(&buffer[..length]));
        }
    })
}

fn return_answers(server: Arc<UdpSocket>, listener: Weak<UdpSocket>, sender: SocketAddr) -> io::Result<()> {
    server.set_read_timeout(Some(DATAGRAM_TIMEOUT))?;
    let work = move || {
        let mut buffer = vec![0; COPY_BUFFER_BYTES];
        while let Ok(length) = server.recv(&mut buffer) {
            let _sent = listener.upgrade().map(|listener| listener.send_to(&buffer[..length], sender));
        }
    };
    spawn(work).map(drop)
}

/// Opens a socket that sends to one address.
pub fn connect_datagrams(to: SocketAddr) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind(if to.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" })?;
    socket.connect(to)?;
    Ok(socket)
}

pub fn spawn(work: impl FnOnce() + Send + 'static) -> io::Result<JoinHandle<()>> {
    thread::Builder::new().stack_size(COPY_STACK_BYTES).spawn(work)
}
