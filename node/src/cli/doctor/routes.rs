//! Reads the text of `/proc/net/route`, of the machine or of a job. Pure.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use ipnet::Ipv4Net;
use network_guard::BRIDGE_PREFIX;

use super::finding::{Check, Finding};

pub const FILE: &str = "/proc/net/route";
pub const OVERLAP_REMEDY: &str = "choose unused ranges with bip and default-address-pools in daemon.json, remove \
    the Docker network that overlaps, and restart Docker";

pub struct Route {
    device: String,
    range: Ipv4Net,
}

/// Leaves out the routes that lead everywhere, also as the two halves that VPNs add.
pub fn parse(table: &str) -> Vec<Route> {
    let route = |line: &str| {
        let fields = Vec::from_iter(line.split_whitespace());
        let address =
            |at: usize| Some(Ipv4Addr::from(u32::from_str_radix(fields.get(at)?, 16).ok()?.to_ne_bytes()));
        let range = Ipv4Net::with_netmask(address(1)?, address(7)?).ok()?;
        Some(Route { device: (*fields.first()?).to_owned(), range })
    };
    table.lines().filter_map(route).filter(|route| route.range.prefix_len() > 1).collect()
}

impl Route {
    pub fn contains(&self, address: IpAddr) -> bool {
        matches!(address, IpAddr::V4(address) if self.range.contains(&address))
    }

    pub fn is_of_node(&self) -> bool {
        self.device.starts_with(BRIDGE_PREFIX)
    }

    /// Takes a range such as `10.0.0.0/8`. False for other text.
    pub fn lies_in(&self, range: &str) -> bool {
        range.parse::<Ipv4Net>().is_ok_and(|range| range.contains(&self.range))
    }

    pub fn is_of_docker(&self) -> bool {
        let id = self.device.strip_prefix("br-").unwrap_or_default();
        ["docker0", "podman", BRIDGE_PREFIX].iter().any(|name| self.device.starts_with(name))
            || id.len() == 12 && id.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.range, self.device)
    }
}

pub fn judge_overlaps(routes: &[Route]) -> Vec<Finding> {
    let overlap = |own: &Route| {
        let overlaps = |other: &&Route| own.range.contains(&other.range) || other.range.contains(&own.range);
        let other = routes.iter().filter(|other| !other.is_of_docker()).find(overlaps)?;
        Some(
            Check::Network
                .warning(format!("Docker's network {own} overlaps the route {other}"), OVERLAP_REMEDY),
        )
    };
    routes.iter().filter(|route| route.is_of_docker()).filter_map(overlap).collect()
}
