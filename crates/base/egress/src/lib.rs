//! Protects against server-side request forgery when the node contacts a user-supplied host. The host name is
//! resolved once, its addresses are checked, and callers connect only to those addresses.

pub mod http;
mod java;
mod network;
mod tls;

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};

pub use network::{
    Network, NetworkError, NetworkSettings, Route, certificates_in, network, read_certificates,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// An administrator named the server, for example when registering a repository. Private addresses are
    /// allowed.
    Registered,
    /// Someone else named the server, for example in a repository's file. Only public addresses are allowed.
    Others,
}

/// Why a server is not contacted.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("cannot find the address of {host}: {source}")]
    NotFound { host: String, source: std::io::Error },
    /// The address is always forbidden, such as a link-local, multicast or cloud metadata address.
    #[error(
        "{host} is {address}, which is never called: it is not a server's address, or it may reveal a machine's credentials"
    )]
    Never { host: String, address: IpAddr },
    /// The address is private or loopback, and the server was not named by an administrator.
    #[error(
        "{host} is {address}, an address of this machine or of a private network: only the server of the repository's own URL may have one"
    )]
    Private { host: String, address: IpAddr },
    /// Only a proxy knows the address, and the server was not named by an administrator.
    #[error("cannot check the address of {host}, because it is behind the proxy: use https")]
    Unchecked { host: String },
    #[error("this cluster is a drill, and calls no other server")]
    Drill,
}

static IS_DRILL: AtomicBool = AtomicBool::new(false);

/// Refuses every server from now on, in the whole process. A drill has the living cluster's credentials.
pub fn begin_drill() {
    IS_DRILL.store(true, Ordering::Relaxed);
}

fn check_drill() -> Result<(), Refused> {
    if IS_DRILL.load(Ordering::Relaxed) { Err(Refused::Drill) } else { Ok(()) }
}

/// Resolves a host name and returns its addresses, at least one.
///
/// # Errors
/// [`Refused`] if any of the addresses is not allowed.
pub async fn resolve(host: &str, port: u16, trust: Trust) -> Result<Vec<SocketAddr>, Refused> {
    check_drill()?;
    let name = host.trim_start_matches('[').trim_end_matches(']');
    let not_found = |source| Refused::NotFound { host: name.to_owned(), source };
    let found: Vec<SocketAddr> = match name.parse::<IpAddr>() {
        Ok(address) => vec![SocketAddr::new(address, port)],
        Err(_) => tokio::net::lookup_host((name, port)).await.map_err(not_found)?.collect(),
    };
    if found.is_empty() {
        return Err(not_found(std::io::ErrorKind::NotFound.into()));
    }
    for address in &found {
        check(name, address.ip(), trust)?;
    }
    Ok(found)
}

fn check(host: &str, address: IpAddr, trust: Trust) -> Result<(), Refused> {
    let host = host.to_owned();
    match classify(address) {
        AddressClass::Never => Err(Refused::Never { host, address }),
        AddressClass::Private if trust == Trust::Others => Err(Refused::Private { host, address }),
        AddressClass::Private | AddressClass::Public => Ok(()),
    }
}

/// The cloud metadata addresses outside the link-local range: Azure, Alibaba Cloud and Oracle Cloud.
pub const METADATA_V4: [Ipv4Addr; 3] =
    [Ipv4Addr::new(168, 63, 129, 16), Ipv4Addr::new(100, 100, 100, 200), Ipv4Addr::new(192, 0, 0, 192)];
/// The IPv6 metadata addresses of AWS and Google Cloud.
pub const METADATA_V6: [Ipv6Addr; 2] = [
    Ipv6Addr::new(0xfd00, 0x0ec2, 0, 0, 0, 0, 0, 0x0254),
    Ipv6Addr::new(0xfd20, 0x00ce, 0, 0, 0, 0, 0, 0x0254),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum AddressClass {
    Public,
    Private,
    Never,
}

/// Returns whether an address belongs to the internet, and not to a private network or a cloud's metadata service.
#[must_use]
pub fn is_public(address: IpAddr) -> bool {
    classify(address) == AddressClass::Public
}

/// Classifies an address using the special-purpose ranges of RFC 6890 and the known cloud metadata addresses.
fn classify(address: IpAddr) -> AddressClass {
    match address {
        IpAddr::V4(address) => classify_v4(address),
        IpAddr::V6(address) => classify_v6(address),
    }
}

fn classify_v4(address: Ipv4Addr) -> AddressClass {
    let [a, b, c, _] = address.octets();
    if METADATA_V4.contains(&address) || address.is_link_local() || a == 0 || a >= 224 {
        return AddressClass::Never;
    }
    let private = address.is_private()
        || address.is_loopback()
        || address.is_documentation()
        || (a == 100 && (64..128).contains(&b))
        || (a, b, c) == (192, 0, 0)
        || (a == 198 && (18..20).contains(&b));
    if private { AddressClass::Private } else { AddressClass::Public }
}

fn classify_v6(address: Ipv6Addr) -> AddressClass {
    let [a, b, ..] = address.segments();
    // An embedded IPv4 address is classified as that address.
    if let Some(inner) = embedded_ipv4(address) {
        return classify_v4(inner);
    }
    if METADATA_V6.contains(&address)
        || address.is_unspecified()
        || address.is_multicast()
        || address.is_unicast_link_local()
    {
        return AddressClass::Never;
    }
    // 2000::/3 is the public range. Exclude its tunnel and documentation addresses.
    let public =
        (0x2000..0x4000).contains(&a) && a != 0x2002 && !(a == 0x2001 && (b < 0x0200 || b == 0x0db8));
    if public { AddressClass::Public } else { AddressClass::Private }
}

/// Extracts the IPv4 address from `::ffff:a.b.c.d`, `::a.b.c.d` or `64:ff9b::a.b.c.d`.
fn embedded_ipv4(address: Ipv6Addr) -> Option<Ipv4Addr> {
    let [a, b, c, d, e, f, g, h] = address.segments();
    let inner = Ipv4Addr::from((u32::from(g) << 16) | u32::from(h));
    let compatible = (a, b, c, d, e, f) == (0, 0, 0, 0, 0, 0) && g != 0;
    let translated = (a, b, c, d, e, f) == (0x64, 0xff9b, 0, 0, 0, 0);
    address.to_ipv4_mapped().or_else(|| (compatible || translated).then_some(inner))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The driver is a shell script, so it has a copy of the list.
    #[test]
    fn qemu_driver_lists_every_metadata_address() {
        let driver = include_str!("../../../../config/drivers/qemu");
        let list = driver.lines().find_map(|line| line.strip_prefix("readonly CLOSED_ADDRESSES=")).unwrap();
        let closed = Vec::from_iter(list.split(['(', ' ', ')']));
        for address in METADATA_V4 {
            assert!(closed.contains(&address.to_string().as_str()), "{address}");
        }
    }

    /// Row 24 of docs/internals/bad-input.md: each kind of address, in all notations.
    #[test]
    fn addresses_are_classified_in_every_notation() {
        for (address, wanted) in [
            ("140.82.121.4", AddressClass::Public),
            ("2606:50c0:8000::153", AddressClass::Public),
            ("10.1.2.3", AddressClass::Private),
            ("172.31.0.1", AddressClass::Private),
            ("192.168.1.1", AddressClass::Private),
            ("127.0.0.1", AddressClass::Private),
            ("127.9.9.9", AddressClass::Private),
            ("100.64.0.1", AddressClass::Private),
            ("198.18.0.1", AddressClass::Private),
            ("192.0.2.1", AddressClass::Private),
            ("::1", AddressClass::Private),
            ("fd12::1", AddressClass::Private),
            ("::ffff:10.0.0.1", AddressClass::Private),
            ("::7f00:1", AddressClass::Private),
            ("::127.0.0.1", AddressClass::Private),
            ("64:ff9b::10.0.0.1", AddressClass::Private),
            ("2002:7f00:1::", AddressClass::Private),
            ("2001:db8::1", AddressClass::Private),
            ("169.254.169.254", AddressClass::Never),
            ("::ffff:169.254.169.254", AddressClass::Never),
            ("64:ff9b::a9fe:a9fe", AddressClass::Never),
            ("fd00:ec2::254", AddressClass::Never),
            ("fe80::1", AddressClass::Never),
            ("100.100.100.200", AddressClass::Never),
            ("168.63.129.16", AddressClass::Never),
            ("fd20:ce::254", AddressClass::Never),
            ("0.0.0.0", AddressClass::Never),
            ("::", AddressClass::Never),
            ("224.0.0.1", AddressClass::Never),
            ("255.255.255.255", AddressClass::Never),
            ("ff02::1", AddressClass::Never),
        ] {
            let parsed: Option<IpAddr> = address.parse().ok();
            assert_eq!(parsed.map(classify), Some(wanted), "{address}");
        }
    }

    #[tokio::test]
    async fn host_name_is_checked_by_the_addresses_it_resolves_to() {
        for host in ["127.0.0.1", "[::1]", "localhost"] {
            let others = resolve(host, 80, Trust::Others).await.map(drop).unwrap_err();
            assert!(matches!(others, Refused::Private { .. }), "{host}: {others}");
            let known = resolve(host, 80, Trust::Registered).await.map(|all| all.len());
            assert!(known.is_ok_and(|number| number > 0), "{host}");
        }
        let never = resolve("169.254.169.254", 80, Trust::Registered).await.map(drop).unwrap_err();
        assert!(never.to_string().contains("never called"), "{never}");
        let absent = resolve("no-such-host.invalid", 80, Trust::Registered).await.map(drop).unwrap_err();
        assert!(matches!(absent, Refused::NotFound { .. }), "{absent}");
    }
}
