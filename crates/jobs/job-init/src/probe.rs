//! Is the step and the service of the job that `troupe doctor` runs, so that this job needs no image (docs/adr/0096).
//!
//! `probe --serve` is the service. `probe FILE` answers each line of the file, `read PATH`, `reach HOST:PORT`
//! or `signal child`, with lines of the form `QUESTION => ANSWER`.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

use job_protocol::packet_wire::IDLE_SUBCOMMAND;
use rustix::process::{Pid, Signal, kill_process};

const SERVICE_ADDRESS: &str = "0.0.0.0:8080";
/// Long enough for a resolver to give up on its first server.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(6);
/// Long enough for a lost packet to be sent twice more.
const TIMEOUT: Duration = Duration::from_secs(4);
/// Fills several packets, and stays below the limits that servers have for a header.
const PADDING_BYTES: usize = 4000;

pub fn run(argument: Option<OsString>) -> io::Result<()> {
    let argument = argument.ok_or_else(|| io::Error::other("expected --serve or a file"))?;
    if argument == "--serve" {
        return serve();
    }
    let questions = fs::read_to_string(argument)?;
    thread::scope(|scope| {
        for question in questions.lines() {
            scope.spawn(move || answer(question).lines().for_each(|line| println!("{question} => {line}")));
        }
    });
    Ok(())
}

/// Closes each connection once it has brought something.
fn serve() -> io::Result<()> {
    for stream in TcpListener::bind(SERVICE_ADDRESS)?.incoming() {
        hears_from(&stream?);
    }
    Ok(())
}

fn answer(question: &str) -> String {
    match question.split_once(' ') {
        Some(("read", path)) => fs::read_to_string(path).unwrap_or_default(),
        Some(("reach", server)) => match look_up(server.to_owned()) {
            Some(address) => format!("{} {}", reach(address), address.ip()),
            None => "unresolved".to_owned(),
        },
        Some(("signal", "child")) => signal_child().unwrap_or_else(|error| format!("untried {error}")),
        _ => String::new(),
    }
}

/// Sends TERM to another process, as the init does to stop a step.
fn signal_child() -> io::Result<String> {
    let mut child =
        Command::new(std::env::current_exe()?).arg(IDLE_SUBCOMMAND).stdin(Stdio::piped()).spawn()?;
    let sent = kill_process(Pid::from_child(&child), Signal::TERM);

    // This closes the child's input, so it ends without the signal too.
    child.wait()?;
    Ok(sent.map_or_else(|error| format!("refused {error}"), |()| "sent".to_owned()))
}

fn look_up(server: String) -> Option<SocketAddr> {
    let (sender, found) = mpsc::channel();
    thread::spawn(move || sender.send(server.to_socket_addrs()));
    // Few networks of jobs have IPv6.
    found.recv_timeout(LOOKUP_TIMEOUT).ok()?.ok()?.min_by_key(SocketAddr::is_ipv6)
}

fn reach(address: SocketAddr) -> &'static str {
    match reacts(address, 1).map_err(|error| error.kind()) {
        Err(ErrorKind::TimedOut) => "silent",
        Err(ErrorKind::ConnectionRefused) => "refused",
        Err(_) => "unreachable",
        Ok(false) => "connected",
        Ok(true) => match reacts(address, PADDING_BYTES) {
            Ok(true) => "answered",
            Ok(false) => "stalled",
            Err(_) => "connected",
        },
    }
}

/// A server that expects TLS reacts too: it ends the connection.
fn reacts(address: SocketAddr, padding: usize) -> io::Result<bool> {
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
    stream.set_write_timeout(Some(TIMEOUT))?;
    let request = format!("HEAD / HTTP/1.0\r\nX-Padding: {}\r\n\r\n", "x".repeat(padding));
    Ok(stream.write_all(request.as_bytes()).is_ok() && hears_from(&stream))
}

fn hears_from(mut stream: &TcpStream) -> bool {
    let read = stream.set_read_timeout(Some(TIMEOUT)).and_then(|()| stream.read_exact(&mut [0]));
    !read.is_err_and(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::TimedOut))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn server_that_misses_only_the_large_request_has_stalled() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let question = format!("reach {}", listener.local_addr().unwrap());
        thread::scope(|scope| {
            scope.spawn(|| listener.incoming().take(3).all(|stream| hears_from(&stream.unwrap())));
            assert_eq!(answer(&question), "answered 127.0.0.1");
            assert_eq!(answer(&question), "stalled 127.0.0.1");
        });
    }
}
