//! Makes one Docker socket out of two engines. Requests about the job's services go to the node, and all others
//! to the job's own engine.

use std::fs::{self, File, Permissions};
use std::io::{self, BufRead, BufReader, Write};
use std::net::{Ipv4Addr, Shutdown};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::sync::{Arc, Once};

use init_system::{forward, relay};
use job_protocol::docker_wire::{NODE_SOCKET, SERVICE_EXEC_PREFIX, Settings};
use serde_json::json;
use serde_json::value::RawValue;

use super::builder_event::{BuilderAction, BuilderEvent};
use super::http::{self, Head, Response};
use super::json::Object;
use super::ulimits::HardLimits;
use super::{mtu, registries};

const NO_SHARED_NETWORK: &str = "cannot share or change the network of a service, because it runs on the node's \
                                 engine; containers reach it by its name on every network";

/// The job's own engine, as the router sees it.
pub trait Engine: Send + Sync + 'static {
    /// Connects to the engine, and starts it first if necessary. The error is the answer for the client.
    fn connect(&self) -> Result<UnixStream, Response>;
    fn hard_limits(&self) -> HardLimits;
    /// Returns once the kept layers are ready for a request that is a [`BuilderEvent`].
    fn prepare_builder(&self, request: &Head);
    /// Returns once `localhost` has the same ports for the job as for the engine.
    fn mirror_ports(&self) {}
}

struct Router<E> {
    engine: E,
    settings: Settings,
    /// The directory with the node's socket.
    node: Option<File>,
    prepared: Once,
}

#[derive(Debug, PartialEq, Eq)]
enum Destination {
    Engine,
    Node,
    /// The list of containers.
    Both,
}

/// Starts to serve at `socket`, for every user. `node` is the directory with the node's socket.
pub fn listen(socket: &Path, engine: impl Engine, settings: Settings, node: &Path) -> io::Result<()> {
    let listener = UnixListener::bind(socket)?;
    fs::set_permissions(socket, Permissions::from_mode(0o666))?;
    let router = Arc::new(Router { engine, settings, node: File::open(node).ok(), prepared: Once::new() });
    relay::serve(move || listener.accept(), move |(client, _)| router.answer(client)).map(drop)
}

fn destination(head: &Head, settings: &Settings) -> Destination {
    match head.path()[..] {
        _ if settings.services.is_empty() => Destination::Engine,
        ["containers", "json"] => Destination::Both,
        ["containers", name, ..] if settings.services.iter().any(|one| one.is_called(name)) => {
            Destination::Node
        }
        ["exec", id, ..] if id.starts_with(SERVICE_EXEC_PREFIX) => Destination::Node,
        _ => Destination::Engine,
    }
}

impl<E: Engine> Router<E> {
    fn answer(&self, mut client: UnixStream) -> io::Result<()> {
        let mut input = BufReader::new(&client);
        let mut head = Head::read(&mut input)?;
        let server = match destination(&head, &self.settings) {
            Destination::Engine => self.connect_to_engine(),
            Destination::Node => self.connect_to_node(),
            Destination::Both => {
                return respond(&client, &self.list_containers(&head).unwrap_or_else(|error| error));
            }
        };
        let mut server = match server {
            Ok(server) => server,
            Err(response) => return respond(&client, &response),
        };
        let mut body = Vec::new();
        match (head.method.as_str(), &head.path()[..]) {
            ("POST", ["containers", "create"]) => {
                body = head.read_body(&mut input, &client)?;
                if self.is_service(network_owner(&body)) {
                    return respond(&client, &Response::error(403, NO_SHARED_NETWORK));
                }
                if let Some(lowered) = self.engine.hard_limits().lower(&String::from_utf8_lossy(&body)) {
                    let Response { status, body } =
                        http::request(server, "POST", &head.target, &lowered.body)?;
                    return respond(
                        &client,
                        &Response { status, body: lowered.add_warnings(&body).unwrap_or(body) },
                    );
                }
                head.set_body_length(body.len());
            }
            ("POST", ["networks", "create"]) => {
                body = with_mtu(head.read_body(&mut input, &client)?);
                head.set_body_length(body.len());
            }
            ("POST", ["networks", _, "connect" | "disconnect"]) => {
                body = head.read_body(&mut input, &client)?;
                if self.is_service(connected_container(&body)) {
                    return respond(&client, &Response::error(403, NO_SHARED_NETWORK));
                }
                head.set_body_length(body.len());
            }
            _ => self.prepare_builder(&head),
        }
        // A push may need a port that the job has just opened, and the next command one that this request opens.
        let may_need_ports = !matches!(head.method.as_str(), "GET" | "HEAD");
        if may_need_ports {
            self.engine.mirror_ports();
        }
        server.write_all(&[&head.encode_as_last(), &body, input.buffer()].concat())?;
        relay::copy_in_background(client.try_clone()?, server.try_clone()?)?;
        let mut output = BufReader::new(&server);
        if output.fill_buf().is_ok() && may_need_ports {
            self.engine.mirror_ports();
        }
        relay::copy_and_end(output, &mut client);
        Ok(())
    }

    fn is_service(&self, name: Option<String>) -> bool {
        name.is_some_and(|name| self.settings.services.iter().any(|one| one.is_called(&name)))
    }

    fn connect_to_engine(&self) -> Result<UnixStream, Response> {
        let server = self.engine.connect()?;
        self.prepared.call_once(|| self.prepare_engine());
        Ok(server)
    }

    fn prepare_engine(&self) {
        if let Some(name) = &self.settings.network {
            // All networks of the engine resolve the names of services, so this one only has to exist. If it does
            // not, the command that needs it says so.
            let body = with_mtu(json!({ "Name": name }).to_string().into_bytes());
            let _created =
                self.engine.connect().map(|server| http::request(server, "POST", "/networks/create", body));
        }
        if let Some(node) = self.node_with_registries()
            && let Err(error) = registries::listen(Ipv4Addr::LOCALHOST, node)
        {
            eprintln!("troupe-init: the engine pulls without the node's mirrors: {error}");
        }
    }

    fn node_with_registries(&self) -> Option<&File> {
        self.node.as_ref().filter(|_| !self.settings.registries.is_empty())
    }

    fn prepare_builder(&self, head: &Head) {
        let Some(event) = BuilderEvent::from_request(head) else { return };
        if event.action == BuilderAction::Start {
            self.configure_builder(event.name);
        }
        if self.settings.max_builder_bytes.is_some() {
            self.engine.prepare_builder(head);
        }
    }

    fn configure_builder(&self, name: &str) {
        let Some(node) = self.node_with_registries() else { return };
        let connect = || self.engine.connect().map_err(|response| io::Error::other(response.body));
        if let Err(error) = registries::configure_builder(connect, name, &self.settings.registries, node) {
            eprintln!("troupe-init: {name} pulls without the node's mirrors: {error}");
        }
    }

    fn connect_to_node(&self) -> Result<UnixStream, Response> {
        let directory = self.node.as_ref().ok_or_else(|| io::ErrorKind::NotFound.into());
        let connected = directory.and_then(|directory| forward::connect_to_node(directory, NODE_SOCKET));
        connected.map_err(|error| Response::unavailable(&format!("cannot reach the job's node: {error}")))
    }

    fn list_containers(&self, head: &Head) -> Result<Response, Response> {
        let list = |server| match http::request(server, &head.method, &head.target, "") {
            Ok(response) if response.is_success() => Ok(response.body),
            Ok(response) => Err(response),
            Err(error) => Err(Response::unavailable(&format!("cannot list containers: {error}"))),
        };
        let own = list(self.connect_to_engine()?)?;
        let services = list(self.connect_to_node()?)?;
        let limit = head.parameter("limit").and_then(|text| text.parse().ok()).filter(|limit| *limit > 0);
        // The newest come first, and services are older than all others.
        match concatenate_arrays(&own, &services, limit) {
            Ok(body) => Ok(Response { status: 200, body }),
            Err(error) => Err(Response::unavailable(&format!("cannot list containers: {error}"))),
        }
    }
}

/// Returns the NAME of `--network container:NAME` in a request to create a container.
fn network_owner(request: &[u8]) -> Option<String> {
    let host: Object = Object::parse(&String::from_utf8_lossy(request))?.get("HostConfig")?;
    host.get::<String>("NetworkMode")?.strip_prefix("container:").map(str::to_owned)
}

fn connected_container(request: &[u8]) -> Option<String> {
    Object::parse(&String::from_utf8_lossy(request))?.get("Container")
}

fn with_mtu(network: Vec<u8>) -> Vec<u8> {
    mtu::add_to_network(&String::from_utf8_lossy(&network), mtu::of_job()).map_or(network, String::into_bytes)
}

fn concatenate_arrays(first: &str, second: &str, limit: Option<usize>) -> serde_json::Result<String> {
    let mut items: Vec<&RawValue> = Vec::new();
    for array in [first, second] {
        // Go writes an empty list as `null`.
        items.extend(serde_json::from_str::<Option<Vec<&RawValue>>>(array)?.unwrap_or_default());
    }
    items.truncate(limit.unwrap_or(usize::MAX));
    serde_json::to_string(&items)
}

fn respond(mut client: &UnixStream, response: &Response) -> io::Result<()> {
    client.write_all(&response.encode())?;
    client.shutdown(Shutdown::Write)?;
    // A client that cannot send its body reports that, instead of the response.
    io::copy(&mut client, &mut io::sink()).map(drop)
}

#[cfg(test)]
mod tests {
    use job_protocol::docker_wire::{Access, Service};

    use super::*;

    #[test]
    fn only_requests_about_services_go_to_the_node() -> io::Result<()> {
        let services = vec![Service { id: "0123456789abcdef".to_owned(), names: vec!["db".to_owned()] }];
        let settings = Settings {
            access: Access::Rootless,
            network: None,
            services,
            registries: Vec::new(),
            max_builder_bytes: None,
        };
        for (target, expected) in [
            ("/v1.45/containers/db/logs?follow=1", Destination::Node),
            ("/containers/0123456789ab", Destination::Node),
            ("/exec/service-12/start", Destination::Node),
            ("/containers/json?all=1", Destination::Both),
            ("/containers/web/json", Destination::Engine),
            ("/containers/create?name=db", Destination::Engine),
            ("/exec/12/start", Destination::Engine),
            ("/images/db/json", Destination::Engine),
        ] {
            let head = Head::read(format!("GET {target} HTTP/1.1\r\n\r\n").as_bytes())?;
            assert_eq!(destination(&head, &settings), expected, "{target}");
        }
        Ok(())
    }

    #[test]
    fn lists_of_containers_become_one() -> serde_json::Result<()> {
        assert_eq!(concatenate_arrays("[{\"a\":[]}]\n", "[{},{}]", None)?, "[{\"a\":[]},{},{}]");
        assert_eq!(concatenate_arrays("[]\n", "[{},{}]", Some(1))?, "[{}]");
        assert_eq!(concatenate_arrays("[]", "null", None)?, "[]");
        assert!(concatenate_arrays("[{}", "[]", None).is_err());
        Ok(())
    }

    #[test]
    fn container_of_a_request_is_read_as_the_daemon_reads_it() {
        let create = br#"{"hostconfig":{"NetworkMode":"none","networkmode":"container:\u0064b"}}"#;
        assert_eq!(network_owner(create).as_deref(), Some("db"));
        assert_eq!(network_owner(br#"{"HostConfig":null}"#), None);
        assert_eq!(connected_container(br#"{"container":"web","Container":"db"}"#).as_deref(), Some("db"));
    }
}
