//! A netlink socket of netfilter. The node reads it, and the helper writes to it.

use std::io;
use std::os::fd::OwnedFd;

use job_protocol::message::Bytes;
use job_protocol::packet_wire::Request;
use tokio::net::UnixDatagram;

use super::error::{GuardError, failed_to};
use super::helper::Helper;
use super::interfaces::BUFFER_BYTES;
use crate::wire::netlink::{self, Captured, Message};

/// How many numbers are tried if other programs have the first ones.
const NUMBERS_TO_TRY: u16 = 16;

pub(super) struct Channel {
    /// tokio has no type for netlink. This one reads datagrams, and asks for no addresses.
    pub(super) socket: UnixDatagram,
    /// Counts the netfilter sockets that the helper has opened before this one.
    index: u8,
    /// The log group or the queue, once it is bound.
    pub(super) number: u16,
}

pub(super) fn is_overflow(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::ENOBUFS)
}

impl Channel {
    pub(super) async fn open(helper: &Helper, index: u8) -> Result<Self, GuardError> {
        let socket = helper.open(libc::AF_NETLINK, libc::SOCK_RAW, libc::NETLINK_NETFILTER).await?;
        let socket =
            UnixDatagram::from_std(OwnedFd::from(socket).into()).map_err(failed_to("wait for packets"))?;
        Ok(Self { socket, index, number: 0 })
    }

    pub(super) async fn bind(
        &mut self,
        helper: &Helper,
        first: u16,
        request: fn(u16) -> Vec<u8>,
    ) -> Result<io::Result<()>, GuardError> {
        self.number = first;
        loop {
            match self.ask(helper, request(self.number), |_| {}).await? {
                Err(_) if self.number < first + NUMBERS_TO_TRY => self.number += 1,
                answer => return Ok(answer),
            }
        }
    }

    pub(super) async fn send(&self, helper: &Helper, bytes: Vec<u8>) -> Result<(), GuardError> {
        helper.send(&Request::Send { socket: self.index, bytes: Bytes(bytes) }).await
    }

    /// Returns the kernel's answer. `take` gets the items of a list.
    pub(super) async fn ask(
        &self,
        helper: &Helper,
        request: Vec<u8>,
        mut take: impl FnMut(Message<'_>),
    ) -> Result<io::Result<()>, GuardError> {
        self.send(helper, request).await?;
        let mut buffer = vec![0; BUFFER_BYTES];
        loop {
            let length = tokio::select! {
                received = self.receive(&mut buffer) => received?,
                error = helper.stopped() => return Err(error),
            };
            for message in netlink::parse(&buffer[..length]) {
                match message {
                    Message::Done(result) => return Ok(result),
                    // The rules of the node's last run are still there.
                    Message::Packet(Captured { id: id @ 1.., .. }) => {
                        self.send(helper, netlink::verdict(self.number, id, None)).await?;
                    }
                    item => take(item),
                }
            }
        }
    }

    pub(super) async fn receive(&self, buffer: &mut [u8]) -> Result<usize, GuardError> {
        match self.socket.recv(buffer).await {
            // The kernel has dropped those packets, and their senders try again.
            Err(error) if is_overflow(&error) => Ok(0),
            received => received.map_err(failed_to("read from netfilter")),
        }
    }
}
