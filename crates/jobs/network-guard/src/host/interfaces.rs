//! Finds the names and addresses of the machine's bridges.

use std::collections::{HashMap, HashSet};
use std::io::{self, Read};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use socket2::Socket;

use crate::wire::netlink::{self, Message};

/// The kernel sends at most 32 KiB of a list at once.
pub(super) const BUFFER_BYTES: usize = 64 * 1024;

pub(super) struct Interface {
    pub(super) name: String,
    /// The machine's own addresses, each with the length of its network.
    addresses: Vec<IpNet>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Scope {
    /// Another container of the job.
    Neighbour,
    /// Everybody on the bridge, which includes the machine.
    Group,
    /// The machine's address on the bridge.
    Gateway,
    Outside,
}

impl Interface {
    pub(super) fn scope(&self, to: IpAddr) -> Scope {
        let network = self.addresses.iter().find(|network| network.contains(&to));
        let is_broadcast = matches!(to, IpAddr::V4(to) if to.is_broadcast());
        match network {
            _ if self.addresses.iter().any(|own| own.addr() == to) => Scope::Gateway,
            _ if to.is_multicast() || is_broadcast => Scope::Group,
            Some(network) if to == network.broadcast() || to == network.network() => Scope::Group,
            // The machine can get its link-local address after the bridge was listed.
            _ if matches!(to, IpAddr::V6(to) if to.is_unicast_link_local()) => Scope::Group,
            Some(_) => Scope::Neighbour,
            None => Scope::Outside,
        }
    }
}

pub(super) struct Interfaces {
    /// A socket of `NETLINK_ROUTE`.
    socket: Socket,
    /// By index, which the kernel does not reuse.
    known: HashMap<u32, Arc<Interface>>,
    /// The interfaces that have had a packet.
    used: HashSet<u32>,
}

impl Interfaces {
    pub(super) fn new(socket: Socket) -> io::Result<Self> {
        let mut interfaces = Self { socket, known: HashMap::new(), used: HashSet::new() };
        interfaces.list()?;
        Ok(interfaces)
    }

    /// Returns None if the interface is gone.
    pub(super) fn get(&mut self, index: u32) -> io::Result<Option<Arc<Interface>>> {
        // Docker may still have been setting a bridge up when it was listed along with another.
        if self.used.insert(index) {
            self.list()?;
            self.used.retain(|index| self.known.contains_key(index));
        }
        Ok(self.known.get(&index).cloned())
    }

    pub(super) fn find(&mut self, name: &str) -> io::Result<Option<Arc<Interface>>> {
        self.list()?;
        Ok(self.known.values().find(|one| one.name == name).cloned())
    }

    /// Lists the interfaces whose networks have this container.
    pub(super) fn around(&self, client: IpAddr) -> impl Iterator<Item = &Arc<Interface>> {
        self.known.values().filter(move |one| one.scope(client) == Scope::Neighbour)
    }

    /// Never waits, because the kernel prepares each part of the list during the call before.
    fn list(&mut self) -> io::Result<()> {
        self.socket.send(&netlink::list_addresses())?;
        let mut all = HashMap::<u32, Vec<IpNet>>::new();
        let mut buffer = vec![0; BUFFER_BYTES];
        'list: loop {
            let length = self.socket.read(&mut buffer)?;
            for message in netlink::parse(&buffer[..length]) {
                match message {
                    Message::Address { interface, address } => {
                        all.entry(interface).or_default().push(address)
                    }
                    Message::Done(result) => break 'list result?,
                    _ => {}
                }
            }
        }
        let named = |(index, addresses)| {
            let name = rustix::net::netdevice::index_to_name(&self.socket, index).ok()?;
            Some((index, Arc::new(Interface { name, addresses })))
        };
        self.known = all.into_iter().filter_map(named).collect();
        Ok(())
    }
}
