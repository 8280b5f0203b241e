//! Lends a node the rights that its network guard needs, so that the node need not be root or in the machine's network.

use std::ffi::OsString;
use std::io::{self, BufReader};
use std::num::NonZeroU32;
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::thread;

use init_system::sys::namespaces::send_descriptor;
use job_protocol::message;
use job_protocol::packet_wire::{MAX_MESSAGE_BYTES, Reply, Request, SOCKET};
use rustix::net::{self, AddressFamily, Protocol, SocketFlags, SocketType, sockopt};

use crate::machine;

/// Holds the packets that come while the node is busy.
const NETLINK_BUFFER_BYTES: usize = 8 * 1024 * 1024;

/// Serves the node until it closes the connection.
pub fn run(root: Option<OsString>) -> io::Result<i32> {
    let node = UnixStream::connect(SOCKET)?;
    let resolv_conf = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    machine::enter(root.ok_or(io::ErrorKind::InvalidInput)?)?;
    let mut at_exit = String::new();
    let served = serve(&node, &resolv_conf, &mut at_exit);
    machine::shell(at_exit).output()?;
    served.map(|()| 0)
}

fn serve(node: &UnixStream, resolv_conf: &str, at_exit: &mut String) -> io::Result<()> {
    let mut requests = BufReader::new(node);
    let mut of_netfilter = Vec::new();
    thread::scope(|scope| {
        while let Ok(request) = message::receive(&mut requests, MAX_MESSAGE_BYTES) {
            match request {
                Request::ResolvConf => reply(node, Ok(resolv_conf.to_owned()))?,
                Request::Open { family, kind, protocol } => {
                    let family = AddressFamily::from_raw(family);
                    match open(family, kind, protocol) {
                        Ok(socket) => {
                            reply(node, Ok(String::new()))?;
                            send_descriptor(node, &socket)?;
                            if family == AddressFamily::NETLINK && protocol == libc::NETLINK_NETFILTER as u32
                            {
                                of_netfilter.push(socket);
                            }
                        }
                        Err(error) => reply(node, Err(error))?,
                    }
                }
                Request::Send { socket, bytes } => {
                    rustix::io::write(
                        of_netfilter.get(usize::from(socket)).ok_or(io::ErrorKind::NotConnected)?,
                        &bytes.0,
                    )?;
                }
                // Verdicts must not wait for a script.
                Request::Run { script } => drop(scope.spawn(move || reply(node, run_script(script)))),
                Request::RunAtExit { script } => *at_exit = script,
            }
        }
        Ok(())
    })
}

fn open(family: AddressFamily, kind: u32, protocol: u32) -> io::Result<OwnedFd> {
    let protocol = NonZeroU32::new(protocol).map(Protocol::from_raw);
    let flags = SocketFlags::CLOEXEC | SocketFlags::NONBLOCK;
    let socket = net::socket_with(family, SocketType::from_raw(kind), flags, protocol)?;
    if family == AddressFamily::NETLINK {
        // The root of a rootless engine cannot exceed the machine's limit.
        sockopt::set_socket_recv_buffer_size_force(&socket, NETLINK_BUFFER_BYTES)
            .or_else(|_| sockopt::set_socket_recv_buffer_size(&socket, NETLINK_BUFFER_BYTES))?;
    }
    Ok(socket)
}

fn run_script(script: String) -> io::Result<String> {
    let output = machine::shell(script).output()?;
    match output.status.success() {
        true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
        false => Err(io::Error::other(String::from_utf8_lossy(&output.stderr))),
    }
}

fn reply(mut node: &UnixStream, result: io::Result<String>) -> io::Result<()> {
    let is_success = result.is_ok();
    message::send(&mut node, &Reply { is_success, output: result.unwrap_or_else(|error| error.to_string()) })
}
