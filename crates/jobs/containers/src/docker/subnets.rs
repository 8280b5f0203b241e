//! Divides an address range that the engine has given out among many networks. Pure.

use std::fmt;
use std::net::Ipv4Addr;

/// Each part has room for 253 containers.
const PART_BITS: u8 = 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Subnet {
    first: u32,
    prefix_bits: u8,
}

impl Subnet {
    /// None for the whole address space, and for a prefix that is too long.
    pub(super) fn new(address: Ipv4Addr, prefix_bits: u8) -> Option<Self> {
        let mask = u32::MAX.checked_shl(32_u32.checked_sub(prefix_bits.into())?)?;
        Some(Self { first: address.to_bits() & mask, prefix_bits })
    }

    pub(super) fn parse(text: &str) -> Option<Self> {
        let (address, prefix_bits) = text.split_once('/')?;
        Self::new(address.parse().ok()?, prefix_bits.parse().ok()?)
    }

    fn contains(self, other: Self) -> bool {
        self.prefix_bits <= other.prefix_bits && Self::new(other.first.into(), self.prefix_bits) == Some(self)
    }

    /// Returns the first part that overlaps nothing in `taken`. None if this range is too small to divide.
    ///
    /// A route that is wider than the range does not count: the engine has chosen the range in spite of it.
    pub(super) fn free_part(self, taken: &[Self]) -> Option<Self> {
        let index_bits = PART_BITS.checked_sub(self.prefix_bits).filter(|bits| *bits > 0)?;
        let inside = Vec::from_iter(taken.iter().copied().filter(|other| self.contains(*other)));
        (0..1_u32 << index_bits)
            .map(|index| Self { first: self.first | (index << (32 - PART_BITS)), prefix_bits: PART_BITS })
            .find(|part| !inside.iter().any(|other| other.contains(*part) || part.contains(*other)))
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", Ipv4Addr::from_bits(self.first), self.prefix_bits)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn part_avoids_the_networks_and_routes_in_its_range() {
        for (range, taken, expected) in [
            ("172.22.0.0/16", "172.21.0.0/16 128.0.0.0/1", Some("172.22.0.0/24")),
            ("172.22.0.0/16", "172.22.0.0/23 172.22.2.9/32 172.22.4.0/24", Some("172.22.3.0/24")),
            ("172.22.0.0/16", "172.22.0.0/16", None),
            ("10.89.0.0/24", "", None),
            ("10.1.0.16/28", "", None),
        ] {
            let taken = Vec::from_iter(taken.split_whitespace().map(|text| Subnet::parse(text).unwrap()));
            let part = Subnet::parse(range).unwrap().free_part(&taken);
            assert_eq!(part.map(|part| part.to_string()).as_deref(), expected, "{range}");
        }
    }

    #[test]
    fn default_ranges_of_docker_hold_many_networks() {
        for (range, count) in [("172.31.0.0/16", 256), ("192.168.240.0/20", 16)] {
            let mut taken = Vec::new();
            while let Some(part) = Subnet::parse(range).unwrap().free_part(&taken) {
                taken.push(part);
            }
            assert_eq!(taken.len(), count);
        }
    }

    #[test]
    fn other_text_is_no_subnet() {
        assert_eq!(["fd00::/64", "10.0.0.0", "10.0.0.0/33", "0.0.0.0/0"].map(Subnet::parse), [None; 4]);
    }
}
