//! Connects the network of a rootless engine to that of its job.
//!
//! The engine's packets leave with the job's address, so the node's rules for the job apply to them.

use std::fs::{self, File};
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;

use init_system::sys::namespaces::{self, NETWORK};

use super::root::UNMASKED_PROC;
use super::users::Namespaces;
use super::{Context, run_program};
use crate::docker::mtu;

/// The two ends of the link, from the range for benchmarks, which no real network uses.
pub const JOB_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 253);
const ENGINE_ADDRESS: Ipv4Addr = Ipv4Addr::new(198, 19, 255, 254);
const JOB_LINK: &str = "engine0";
const ENGINE_LINK: &str = "eth0";
/// The ports that the engine publishes by itself. The job's outgoing connections use lower ones.
const ENGINE_PORTS: &str = "61100 65535";

/// The addresses of the engine's containers. Each is the second byte of a network `172.x.0.0/16`.
#[derive(Debug, PartialEq, Eq)]
pub struct Subnets {
    bridge: u8,
    others: u8,
}

/// An entry of `/proc/net/route`.
struct Route {
    destination: u32,
    mask: u32,
}

fn parse_routes(table: &str) -> Vec<Route> {
    let parse = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let address = |index: usize| u32::from_str_radix(fields.get(index)?, 16).ok().map(u32::from_be);
        Some(Route { destination: address(1)?, mask: address(7)? })
    };
    table.lines().skip(1).filter_map(parse).collect()
}

impl Subnets {
    /// Takes the first two of Docker's usual networks that the job's own does not overlap. Workflows rely on the
    /// first being 172.17.0.0.
    fn choose(routes: &[Route]) -> Option<Self> {
        let is_free = |byte: &u8| {
            let subnet = u32::from_be_bytes([172, *byte, 0, 0]);
            let overlaps = |route: &Route| (route.destination ^ subnet) & route.mask & 0xFFFF_0000 == 0;
            !routes.iter().any(|route| route.mask != 0 && overlaps(route))
        };
        let mut free = (17..=31).filter(is_free);
        Some(Self { bridge: free.next()?, others: free.next()? })
    }

    pub fn daemon_options(&self) -> [String; 2] {
        [
            format!("--bip=172.{}.0.1/16", self.bridge),
            format!("--default-address-pool=base=172.{}.0.0/16,size=24", self.others),
        ]
    }
}

/// Sets up both ends of the link, and mounts the engine's `/sys` below `root`.
pub fn connect(engine: &Namespaces, root: &Path) -> io::Result<Subnets> {
    let routes = parse_routes(&fs::read_to_string("/proc/self/net/route")?);
    let subnets =
        Subnets::choose(&routes).ok_or_else(|| io::Error::other("the job's network leaves no addresses"))?;
    // The container's own `/proc/sys` is read-only.
    let settings = Path::new(UNMASKED_PROC).join("sys/net/ipv4");
    fs::write(settings.join("ip_forward"), "1")?;
    run_script(&job_script(engine.holder.id(), &subnets)).context("connect the job's network")?;

    let job = File::open("/proc/self/ns/net")?;
    namespaces::enter(&engine.network, NETWORK)?;
    fs::write(settings.join("ip_forward"), "1")?;
    fs::write(settings.join("ip_local_port_range"), ENGINE_PORTS)?;
    run_script(&engine_script()).context("set up the engine's network")?;
    namespaces::mount_new("sysfs", &root.join("sys"), "")?;
    namespaces::enter(&job, NETWORK)?;
    Ok(subnets)
}

/// The job reaches containers and their gateway by address, which Testcontainers relies on. Nobody else reaches them.
fn job_script(holder: u32, Subnets { bridge, others }: &Subnets) -> String {
    let mtu = mtu::of_job();
    format!(
        "iptables-restore --noflush <<END
*filter
:FORWARD DROP [0:0]
-A FORWARD -i {JOB_LINK} -s {ENGINE_ADDRESS} -m conntrack ! --ctstate INVALID -j ACCEPT
-A FORWARD -o {JOB_LINK} -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
COMMIT
*nat
-A POSTROUTING -s {ENGINE_ADDRESS} ! -o {JOB_LINK} -j MASQUERADE
COMMIT
END
ip -batch - <<END
link add {JOB_LINK} mtu {mtu} type veth peer name {ENGINE_LINK} mtu {mtu} netns {holder}
address add {JOB_ADDRESS}/30 dev {JOB_LINK}
link set {JOB_LINK} up
route add 172.{bridge}.0.0/16 via {ENGINE_ADDRESS}
route add 172.{others}.0.0/16 via {ENGINE_ADDRESS}
END"
    )
}

fn engine_script() -> String {
    format!(
        "iptables-restore --noflush <<END
*filter
:DOCKER-USER - [0:0]
-A DOCKER-USER -i {ENGINE_LINK} -j ACCEPT
COMMIT
END
ip -batch - <<END
link set lo up
address add {ENGINE_ADDRESS}/30 dev {ENGINE_LINK}
link set {ENGINE_LINK} up
route add default via {JOB_ADDRESS}
END"
    )
}

fn run_script(script: &str) -> io::Result<()> {
    run_program(Command::new("sh").args(["-ec", script])).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subnets_avoid_the_network_of_the_job() {
        let choose = |network: [u8; 4], mask: [u8; 4]| {
            let [network, mask] = [network, mask].map(u32::from_ne_bytes);
            let table = format!(
                "head\neth0 00000000 010010AC 3 0 0 0 00000000\neth0 {network:08X} 0 1 0 0 0 {mask:08X}\n"
            );
            Subnets::choose(&parse_routes(&table)).map(|subnets| (subnets.bridge, subnets.others))
        };
        assert_eq!(choose([10, 89, 0, 0], [255, 255, 255, 0]), Some((17, 18)));
        assert_eq!(choose([172, 18, 0, 0], [255, 255, 0, 0]), Some((17, 19)));
        assert_eq!(choose([172, 17, 5, 0], [255, 255, 255, 0]), Some((18, 19)));
        assert_eq!(choose([172, 16, 0, 0], [255, 240, 0, 0]), None);
    }
}
