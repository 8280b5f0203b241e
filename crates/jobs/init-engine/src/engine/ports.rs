//! Makes `localhost` look the same in the networks of a job and of its rootless engine: a port that is open in one
//! is forwarded from the other.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, Shutdown, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::mpsc;
use std::thread::JoinHandle;

use init_system::relay;
use init_system::sys::namespaces::{self, NETWORK};

use super::listeners::{Listeners, Protocol};
use super::note;
use super::root::in_engine;

/// Where the daemon keeps the network namespaces of its containers.
const CONTAINER_NETWORKS: &str = "/run/docker/netns";
const LOOPBACK: [IpAddr; 2] = [IpAddr::V4(Ipv4Addr::LOCALHOST), IpAddr::V6(Ipv6Addr::LOCALHOST)];

type Port = (Protocol, u16);
type Task = Box<dyn FnOnce() + Send>;

/// A thread that stays in a network namespace. This process has no right to return to the job's.
#[derive(Clone)]
struct Resident(mpsc::Sender<Task>);

impl Resident {
    /// Starts in `namespace`, or in that of the calling thread.
    fn start(namespace: Option<File>) -> io::Result<Self> {
        let (sender, tasks) = mpsc::channel::<Task>();
        relay::spawn(move || {
            if namespace.is_none_or(|namespace| namespaces::enter(namespace, NETWORK).is_ok()) {
                tasks.into_iter().for_each(|task| task());
            }
        })?;
        Ok(Self(sender))
    }

    /// Runs `work` in the namespace, on a thread of its own, because it may block.
    fn run<T: Send + 'static>(&self, work: impl FnOnce() -> io::Result<T> + Send + 'static) -> io::Result<T> {
        let (sender, result) = mpsc::channel();
        let _sent = self.0.send(Box::new(move || drop(relay::spawn(move || drop(sender.send(work()))))));
        result.recv().map_err(|_| io::Error::other("cannot start a thread in a network namespace"))?
    }
}

/// A port that is forwarded until this value is dropped.
struct Forward {
    /// A copy of the listening socket. Only this type of socket offers `shutdown`.
    listener: TcpStream,
    thread: Option<JoinHandle<()>>,
}

impl Forward {
    /// Listens at the first of `addresses` that is possible in `from`, and connects to the port in `to`.
    fn start(
        from: &Resident,
        addresses: [IpAddr; 2],
        to: Resident,
        (protocol, port): Port,
    ) -> io::Result<Self> {
        let addresses = addresses.map(|address| SocketAddr::new(address, port));
        let targets = LOOPBACK.map(|address| SocketAddr::new(address, port));
        let copy =
            |socket: &dyn AsFd| socket.as_fd().try_clone_to_owned().map(<TcpStream as From<OwnedFd>>::from);
        let (listener, thread) = match protocol {
            Protocol::Tcp => {
                let listener = from.run(move || TcpListener::bind(&addresses[..]))?;
                let answer = move |(client, _)| {
                    let server = to.run(move || TcpStream::connect(&targets[..]))?;
                    server.set_nodelay(true)?;
                    relay::join(client, server)
                };
                (copy(&listener)?, relay::serve(move || listener.accept(), answer)?)
            }
            Protocol::Udp => {
                let listener = from.run(move || UdpSocket::bind(&addresses[..]))?;
                let connect = move || to.run(move || relay::connect_datagrams(targets[0]));
                (copy(&listener)?, relay::serve_datagrams(listener, connect)?)
            }
        };
        Ok(Self { listener, thread: Some(thread) })
    }
}

impl Drop for Forward {
    /// Returns only when the port is free again.
    fn drop(&mut self) {
        // For UDP this reports an error, but wakes the thread all the same.
        let _woken = self.listener.shutdown(Shutdown::Read);
        let _ended = self.thread.take().map(JoinHandle::join);
    }
}

/// One of the two networks.
struct Side {
    resident: Resident,
    listeners: Listeners,
    /// The ports of the other side that are open here.
    forwards: BTreeMap<Port, Forward>,
}

impl Side {
    fn new(namespace: Option<File>) -> io::Result<Self> {
        let resident = Resident::start(namespace)?;
        let listeners = resident.run(Listeners::open)?;
        Ok(Self { resident, listeners, forwards: BTreeMap::new() })
    }

    /// Lists the ports that programs of this side have opened.
    fn own_ports(&mut self, protocols: &[Protocol]) -> io::Result<BTreeSet<Port>> {
        let mut ports = BTreeSet::new();
        for protocol in protocols {
            ports.extend(self.listeners.ports(*protocol)?.into_iter().map(|port| (*protocol, port)));
        }
        ports.retain(|port| !self.forwards.contains_key(port));
        Ok(ports)
    }

    /// Opens the ports on all addresses, so that containers reach them at their gateway.
    fn forward(&mut self, ports: &BTreeSet<Port>, to: &Resident) {
        self.forwards.retain(|port, _| ports.contains(port));
        for port in ports {
            let everywhere = [Ipv6Addr::UNSPECIFIED.into(), Ipv4Addr::UNSPECIFIED.into()];
            // A port that is taken here is tried again the next time.
            if !self.forwards.contains_key(port)
                && let Ok(forward) = Forward::start(&self.resident, everywhere, to.clone(), *port)
            {
                self.forwards.insert(*port, forward);
            }
        }
    }
}

pub struct PortMirror {
    job: Side,
    engine: Side,
    protocols: Vec<Protocol>,
    /// The device of every file that is a namespace.
    namespace_device: u64,
    /// The port of the cache and artifact services, whose address is the same in every container.
    toolkit_port: Option<u16>,
    containers: BTreeMap<PathBuf, Forward>,
}

impl PortMirror {
    /// The calling thread must be in the job's network.
    pub fn new(engine: &File, toolkit_port: Option<u16>) -> io::Result<Self> {
        let mut job = Side::new(None)?;
        let mut protocols = Vec::new();
        for (protocol, module) in [(Protocol::Tcp, "tcp_diag"), (Protocol::Udp, "udp_diag")] {
            match job.listeners.ports(protocol) {
                Ok(_) => protocols.push(protocol),
                Err(error) => {
                    note(format!("cannot forward published ports without the kernel's {module}: {error}"))
                }
            }
        }
        let namespace_device = engine.metadata()?.dev();
        let engine = Side::new(Some(engine.try_clone()?))?;
        Ok(Self { job, engine, protocols, namespace_device, toolkit_port, containers: BTreeMap::new() })
    }

    pub fn update(&mut self) -> io::Result<()> {
        let of_job = self.job.own_ports(&self.protocols)?;
        let of_engine = self.engine.own_ports(&self.protocols)?;
        self.engine.forward(&of_job, &self.job.resident);
        self.job.forward(&of_engine, &self.engine.resident);
        if let Some(port) = self.toolkit_port {
            self.forward_from_containers(port);
        }
        Ok(())
    }

    /// Buildx runs BuildKit in a container, and gives it the job's address of the cache.
    fn forward_from_containers(&mut self, port: u16) {
        let entries = fs::read_dir(in_engine(CONTAINER_NETWORKS)).into_iter().flatten().flatten();
        let paths = entries.filter(|entry| entry.file_name() != "default").map(|entry| entry.path());
        // The daemon leaves a plain file for a while when a container has ended.
        let is_namespace =
            |path: &PathBuf| path.metadata().is_ok_and(|found| found.dev() == self.namespace_device);
        let paths = BTreeSet::from_iter(paths.filter(is_namespace));
        self.containers.retain(|path, _| paths.contains(path));
        for path in paths {
            if self.containers.contains_key(&path) {
                continue;
            }
            let resident = File::open(&path).and_then(|namespace| Resident::start(Some(namespace)));
            let start = |from| {
                Forward::start(&from, [LOOPBACK[0]; 2], self.job.resident.clone(), (Protocol::Tcp, port))
            };
            // A container that is still starting is tried again the next time.
            self.containers.extend(resident.and_then(start).ok().map(|forward| (path, forward)));
        }
    }
}
