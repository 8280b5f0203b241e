//! Lets a job's engine and its builders pull through the node, which has the mirrors and their logins.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::os::unix::net::UnixStream;

use init_system::{forward, relay};
use job_protocol::docker_wire::{NODE_SOCKET, REGISTRY_PATH, REGISTRY_PORT};
use job_protocol::tar::{self, Entry};

use super::http::{self, Head};

const CONFIG_FILE: &str = "etc/buildkit/buildkitd.toml";

/// Starts to pass pulls on to the node, whose socket is in the directory `node`.
pub fn listen(address: Ipv4Addr, node: &File) -> io::Result<()> {
    let listener = TcpListener::bind((address, REGISTRY_PORT))?;
    let node = node.try_clone()?;
    relay::serve(move || listener.accept(), move |(client, _)| pass_on(client, &node)).map(drop)
}

/// Passes on one head and nothing after it. Every container reaches this port, and the node's socket also serves
/// requests about the job's services.
fn pass_on(mut client: TcpStream, node: &File) -> io::Result<()> {
    let mut input = BufReader::new(&client);
    // A client that tries TLS first may never send the end of a line.
    if !input.fill_buf()?.first().is_some_and(u8::is_ascii_uppercase) {
        return client.write_all(b"HTTP/1.1 400 Bad Request\r\n\r\n");
    }
    let head = Head::read(input)?;
    if !head.target.starts_with(REGISTRY_PATH) {
        return client.write_all(b"HTTP/1.1 404 Not Found\r\n\r\n");
    }
    let mut server = forward::connect_to_node(node, NODE_SOCKET)?;
    server.write_all(&head.encode_as_last())?;
    relay::copy_and_end(server, &mut client);
    Ok(())
}

/// Adds the node as a mirror of `hosts` to the configuration of a builder that is about to start.
pub fn configure_builder(
    connect: impl Fn() -> io::Result<UnixStream>,
    name: &str,
    hosts: &[String],
    node: &File,
) -> io::Result<()> {
    let bridge = http::request(connect()?, "GET", "/networks/bridge", "")?.json()?;
    // A new daemon may report no gateway. It is the subnet's first address.
    let mut ranges = bridge["IPAM"]["Config"].as_array().into_iter().flatten();
    let subnet = ranges.find_map(|range| range["Subnet"].as_str()?.split('/').next()?.parse().ok());
    let subnet: Ipv4Addr = subnet.ok_or(io::ErrorKind::AddrNotAvailable)?;
    let gateway = Ipv4Addr::from_bits(subnet.to_bits() | 1);
    // Only a rootful engine has its gateway in this network. A rootless one mirrors the job's ports there.
    let _listens = listen(gateway, node);

    let root = format!("/containers/{name}/archive?path=/");
    let found = http::request(connect()?, "GET", &format!("{root}{CONFIG_FILE}"), "")?;
    let mut content = found.body.as_bytes();
    let own = match found.status {
        404 => "",
        _ => {
            let entry = Entry::read(&mut content)?.filter(|entry| entry.kind == tar::FILE);
            let text = entry.and_then(|entry| str::from_utf8(content.get(..entry.size as usize)?).ok());
            text.ok_or(io::ErrorKind::InvalidData)?
        }
    };
    let config = with_mirrors(own, hosts, gateway);
    let size = config.len() as u64;
    let entry = Entry { path: CONFIG_FILE.into(), kind: tar::FILE, mode: 0o644, size, ..Entry::default() };
    let mut archive = Vec::new();
    entry.write(config.as_bytes(), &mut archive)?;
    archive.extend(tar::END);
    let written = http::request(connect()?, "PUT", &root, archive)?;
    if written.is_success() { Ok(()) } else { Err(io::Error::other(written.body)) }
}

/// Leaves a registry alone that the workflow has configured. Buildx writes each one as a table of its own.
fn with_mirrors(own: &str, hosts: &[String], gateway: Ipv4Addr) -> String {
    let address = format!("{gateway}:{REGISTRY_PORT}");
    let mirrors = hosts.iter().map(|host| (host, format!("mirrors = [\"{address}/{host}\"]")));
    let unquoted = own.replace(['"', '\'', ' '], "");
    let mut config = own.to_owned();
    for (host, setting) in mirrors.chain([(&address, "http = true".to_owned())]) {
        if !unquoted.contains(&format!("[registry.{host}]")) {
            config += &format!("\n[registry.\"{host}\"]\n{setting}\n");
        }
    }
    config
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn builder_keeps_its_own_registries_and_gets_each_other_once() {
        let hosts = ["docker.io", "far.example"].map(str::to_owned);
        let gateway = Ipv4Addr::new(172, 17, 0, 1);
        let own = "[registry]\n  [registry.'docker.io']\n  mirrors = ['own.example']";
        let config = with_mirrors(own, &hosts, gateway);
        let added = "\n[registry.\"far.example\"]\nmirrors = [\"172.17.0.1:61099/far.example\"]\n\
                     \n[registry.\"172.17.0.1:61099\"]\nhttp = true\n";
        assert_eq!(config.strip_prefix(own), Some(added));
        assert_eq!(with_mirrors(&config, &hosts, gateway), config);
    }
}
