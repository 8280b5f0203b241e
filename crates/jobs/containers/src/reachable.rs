//! Addresses of the node itself, or link-local ones, that jobs may reach over the network. Pure.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reachable {
    /// A port of the node, `:5000`.
    Port(u16),
    /// An address, `169.254.169.254`, or one port of it, `169.254.169.254:80`.
    Address(IpAddr, Option<u16>),
    /// Everything, `*`.
    Everything,
}

impl FromStr for Reachable {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let port = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0);
        let found = match text.strip_prefix(':') {
            _ if text == "*" => Some(Self::Everything),
            Some(own) => port(own).map(Self::Port),
            None => text
                .parse::<IpAddr>()
                .map(|address| Self::Address(address, None))
                .or_else(|_| {
                    text.parse::<std::net::SocketAddr>().map(|at| Self::Address(at.ip(), Some(at.port())))
                })
                .ok()
                .filter(|found| !matches!(found, Self::Address(_, Some(0)))),
        };
        found.ok_or_else(|| format!("{text:?}: expected :PORT (of the node), ADDRESS, ADDRESS:PORT or *"))
    }
}

impl fmt::Display for Reachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Port(port) => write!(f, ":{port}"),
            Self::Address(address, None) => write!(f, "{address}"),
            Self::Address(address, Some(port)) => write!(f, "{}", std::net::SocketAddr::new(*address, *port)),
            Self::Everything => f.write_str("*"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reachable_parses_its_own_display_and_refuses_the_rest() {
        for text in [":5000", "10.0.0.1", "169.254.169.254:80", "[fd00::1]:80", "fd00::1", "*"] {
            assert_eq!(text.parse::<Reachable>().map(|found| found.to_string()), Ok(text.to_owned()));
        }
        for bad in ["", ":", ":0", "5000", "localhost", "10.0.0.0/8", ":x", "10.0.0.1:70000", "10.0.0.1:0"] {
            let why = bad.parse::<Reachable>().expect_err(bad);
            assert!(why.starts_with(&format!("{bad:?}: expected :PORT")), "{why}");
        }
    }
}
