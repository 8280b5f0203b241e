//! Reads and writes what passes over the network. Pure.

pub(crate) mod dns;
pub(crate) mod greeting;
pub(crate) mod netlink;
pub(crate) mod packet;
