//! The ports that a service offers to its job.

use std::str::FromStr;

use super::NotAllowed;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServicePort {
    /// The port that the service listens on.
    pub container: u16,
    /// The port on the job's machine, if the workflow file names one.
    pub host: Option<u16>,
    pub udp: bool,
}

impl FromStr for ServicePort {
    type Err = NotAllowed;

    /// Parses `80`, `8080:80`, `127.0.0.1:8080:80` and `80/udp`.
    fn from_str(text: &str) -> Result<Self, NotAllowed> {
        let refused = || NotAllowed {
            action: "read a port",
            why: format!("{text:?} is not PORT or HOST:PORT, optionally followed by /tcp or /udp"),
        };
        let (ports, udp) = match text.split_once('/') {
            None => (text, false),
            Some((ports, protocol @ ("tcp" | "udp"))) => (ports, protocol == "udp"),
            Some(_) => return Err(refused()),
        };
        // Both addresses mean the job's `localhost`, which is where every port is offered.
        let without_address =
            ["127.0.0.1:", "0.0.0.0:"].iter().find_map(|address| ports.strip_prefix(address));
        let ports = without_address.map_or(ports, |rest| rest.strip_prefix(':').unwrap_or(rest));
        let number = |text: &str| text.parse::<u16>().ok().filter(|port| *port > 0).ok_or_else(refused);
        match ports.split_once(':') {
            None => Ok(Self { container: number(ports)?, host: None, udp }),
            Some((host, own)) => Ok(Self { container: number(own)?, host: Some(number(host)?), udp }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_those_of_the_service() -> Result<(), NotAllowed> {
        let port = |text: &str| text.parse::<ServicePort>();
        assert_eq!(port("80")?, ServicePort { container: 80, host: None, udp: false });
        assert_eq!(port("8080:80/tcp")?, ServicePort { container: 80, host: Some(8080), udp: false });
        assert_eq!(port("127.0.0.1:8080:80")?, port("8080:80")?);
        assert_eq!(port("53/udp")?, ServicePort { container: 53, host: None, udp: true });
        for bad in ["", "0", "x", "80:", ":80", "0:80", "192.0.2.1:80:80", "80/sctp", "65536", "80-90"] {
            assert!(port(bad).is_err(), "{bad}");
        }
        Ok(())
    }
}
