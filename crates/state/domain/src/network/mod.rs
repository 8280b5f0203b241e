//! Where jobs may connect, and where they did (docs/adr/0095).

mod host_rule;
mod record;
mod rules;
mod stored_list;
mod stored_record;

pub use host_rule::*;
pub use record::*;
pub use rules::*;
pub use stored_list::*;
pub use stored_record::*;

/// Returns whether the host of a URL means this machine.
#[must_use]
pub fn is_loopback_host(host: &str) -> bool {
    host == "localhost"
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: core::net::IpAddr| ip.is_loopback())
}
