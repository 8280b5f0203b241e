//! One entry of a list of allowed hosts.

use core::net::IpAddr;
use std::fmt;
use std::str::FromStr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

const MAX_NAME_BYTES: usize = 253;
const MAX_LABEL_BYTES: usize = 63;

/// Such as `example.com`, `*.example.com:443`, `10.0.0.0/8` or `[fd00::1]:22`. It is stored as that text.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct HostRule {
    hosts: Hosts,
    /// None allows every port, and also protocols without ports.
    port: Option<u16>,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Hosts {
    Name(String),
    /// The names below this one, at any depth, but not the name itself.
    Subdomains(String),
    Range(IpNet),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("cannot use {text:?} as a host: {fault}")]
pub struct InvalidHostRule {
    pub text: String,
    pub fault: HostRuleFault,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HostRuleFault {
    #[error("leave out the URL's scheme and path, as in example.com:443")]
    Url,
    #[error("expected a port from 1 to 65535 after the colon")]
    Port,
    #[error("write a wildcard as *.example.com")]
    Wildcard,
    #[error("write the name in its ASCII form, which has xn--")]
    NotAscii,
    #[error("expected an address or a range, such as 10.1.2.3, 10.0.0.0/8 or [fd00::/8]:443")]
    Address,
    #[error("write the range as {0}, or leave out the slash for one address")]
    InsideRange(IpNet),
    #[error("expected one name, such as example.com, *.example.com or example.com:443")]
    Name,
}

/// Returns whether the text is a host name without a final dot. Upper case and underscores are allowed.
#[must_use]
pub fn is_host_name(text: &str) -> bool {
    let is_label = |label: &str| {
        (1..=MAX_LABEL_BYTES).contains(&label.len())
            && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    };
    text.len() <= MAX_NAME_BYTES && text.split('.').all(is_label) && !ends_in_number(text)
}

/// Resolvers take `10.1` and `0x0a000001` for addresses.
fn ends_in_number(text: &str) -> bool {
    let last = text.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
    match last.strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => !last.is_empty() && last.bytes().all(|byte| byte.is_ascii_digit()),
    }
}

impl HostRule {
    /// Takes a name in any case, or an address as text. Ignores the rule's port.
    #[must_use]
    pub fn matches_host(&self, host: &str) -> bool {
        match &self.hosts {
            Hosts::Name(name) => name.eq_ignore_ascii_case(host),
            Hosts::Subdomains(parent) => {
                let is_parent = |(dot, _): (usize, &str)| host[dot + 1..].eq_ignore_ascii_case(parent);
                host.match_indices('.').any(is_parent) && is_host_name(host)
            }
            Hosts::Range(range) => host.parse().is_ok_and(|one: IpAddr| range.contains(&one.to_canonical())),
        }
    }

    /// `port` is 0 for a protocol without ports.
    #[must_use]
    pub fn matches(&self, host: &str, port: u16) -> bool {
        self.port.is_none_or(|own| own == port) && self.matches_host(host)
    }

    /// Returns whether this rule allows everything that `other` does.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        self.covers_hosts(other) && (self.port.is_none() || self.port == other.port)
    }

    /// Returns the rule that allows what both allow, if there is any such thing.
    #[must_use]
    pub fn intersect(&self, other: &Self) -> Option<Self> {
        if self.port.zip(other.port).is_some_and(|(own, port)| own != port) {
            return None;
        }
        let narrower =
            if self.covers_hosts(other) { other } else { other.covers_hosts(self).then_some(self)? };
        Some(Self { hosts: narrower.hosts.clone(), port: self.port.or(other.port) })
    }

    fn covers_hosts(&self, other: &Self) -> bool {
        match (&self.hosts, &other.hosts) {
            (Hosts::Range(own), Hosts::Range(range)) => own.contains(range),
            (_, Hosts::Name(name)) => self.matches_host(name),
            (Hosts::Subdomains(own), Hosts::Subdomains(parent)) => own == parent || self.matches_host(parent),
            _ => false,
        }
    }

    /// Returns whether the rule is an address or a range, and not a name.
    #[must_use]
    pub fn is_address(&self) -> bool {
        matches!(self.hosts, Hosts::Range(_))
    }

    /// Returns the rule's labels from right to left, or the whole bytes of its range. The path of each host that the
    /// rule matches begins with these parts, so an index can find it.
    #[must_use]
    pub fn index_path(&self) -> Vec<String> {
        match &self.hosts {
            Hosts::Name(name) | Hosts::Subdomains(name) => name.rsplit('.').map(str::to_owned).collect(),
            Hosts::Range(range) => {
                let bytes = match range.addr() {
                    IpAddr::V4(address) => address.octets().to_vec(),
                    IpAddr::V6(address) => address.octets().to_vec(),
                };
                let fixed = bytes.iter().take(usize::from(range.prefix_len() / 8)).map(u8::to_string);
                std::iter::once(bytes.len().to_string()).chain(fixed).collect()
            }
        }
    }

    fn parse(text: &str) -> Result<Self, HostRuleFault> {
        if text.contains("://") {
            return Err(HostRuleFault::Url);
        }
        let (hosts, port) = match text.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((hosts, "")) => (hosts, None),
            Some((hosts, rest)) => (hosts, Some(rest.strip_prefix(':').ok_or(HostRuleFault::Address)?)),
            None => match text.split_once(':') {
                Some((hosts, port)) if !port.contains(':') => (hosts, Some(port)),
                _ => (text, None),
            },
        };
        let parse_port = |text: &str| text.parse().ok().filter(|port| *port > 0).ok_or(HostRuleFault::Port);
        Ok(Self { hosts: Hosts::parse(hosts)?, port: port.map(parse_port).transpose()? })
    }
}

impl Hosts {
    fn parse(text: &str) -> Result<Self, HostRuleFault> {
        if let Ok(address) = text.parse::<IpAddr>() {
            return Ok(Self::Range(address.to_canonical().into()));
        }
        match text.parse::<IpNet>() {
            Ok(range) if range == range.trunc() => return Ok(Self::Range(range)),
            Ok(range) => return Err(HostRuleFault::InsideRange(range.trunc())),
            Err(_) => {}
        }
        let name = text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase();
        let before_slash = name.split('/').next().unwrap_or_default().trim_end_matches(['.', '*']);
        match name.strip_prefix("*.") {
            Some(parent) if is_host_name(parent) => Ok(Self::Subdomains(parent.to_owned())),
            _ if is_host_name(&name) => Ok(Self::Name(name)),
            _ if name.contains([' ', ',']) => Err(HostRuleFault::Name),
            _ if name.contains(':') || ends_in_number(before_slash) => Err(HostRuleFault::Address),
            _ if name.contains('/') => Err(HostRuleFault::Url),
            _ if !name.is_ascii() => Err(HostRuleFault::NotAscii),
            _ if name.contains('*') || name.starts_with('.') => Err(HostRuleFault::Wildcard),
            _ => Err(HostRuleFault::Name),
        }
    }
}

impl FromStr for HostRule {
    type Err = InvalidHostRule;

    fn from_str(text: &str) -> Result<Self, InvalidHostRule> {
        Self::parse(text.trim())
            .map_err(|fault| InvalidHostRule { text: common::text::shorten(text, MAX_NAME_BYTES), fault })
    }
}

impl TryFrom<String> for HostRule {
    type Error = InvalidHostRule;

    fn try_from(text: String) -> Result<Self, InvalidHostRule> {
        text.parse()
    }
}

impl From<HostRule> for String {
    fn from(rule: HostRule) -> Self {
        rule.to_string()
    }
}

impl fmt::Display for HostRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let hosts = match &self.hosts {
            Hosts::Name(name) => name.clone(),
            Hosts::Subdomains(parent) => format!("*.{parent}"),
            Hosts::Range(range) if range.prefix_len() == range.max_prefix_len() => range.addr().to_string(),
            Hosts::Range(range) => range.to_string(),
        };
        f.write_str(&host_with_port(&hosts, self.port.unwrap_or_default()))
    }
}

/// Writes a host and a port as a rule has them. Leaves out port 0.
#[must_use]
pub fn host_with_port(host: &str, port: u16) -> String {
    match port {
        0 => host.to_owned(),
        _ if host.contains(':') => format!("[{host}]:{port}"),
        _ => format!("{host}:{port}"),
    }
}
