//! Checks the ports between nodes: the way to each peer, and the address that this node gives to the others.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use api::dto::NodeView;
use api::operations::probes::Health;
use client::api_client::ApiRequest;
use futures::future::join_all;
use transport::{Dialer, Identity, Protocol};

use super::clock::Reading;
use super::finding::{Check, Finding, PATIENCE, read_text, within};
use super::reach::{self, Contact};
use super::subject::{Stage, Subject};
use crate::cli::Client;
use crate::config::{Config, Role};

pub struct Peer {
    pub contact: Contact,
    http_addr: Option<String>,
}

/// Connects to the given peers, and to the cluster's. Without `nodes`, takes those that the node's files name.
pub async fn contact_all(config: &Config, given: &[String], nodes: Option<Vec<NodeView>>) -> Vec<Peer> {
    let saved = read_text(workers::Uplink::peers_file(&config.node.data_dir));
    let of_files = config.cluster.seeds.iter().map(String::as_str).chain(saved.lines());
    let named = given.iter().map(String::as_str).chain(of_files.filter(|_| nodes.is_none()));
    let usual_http = |addr: &str| Some(format!("{}:7070", addr.strip_suffix(":7071")?));
    let mut all = BTreeMap::from_iter(named.map(|addr| (addr.to_owned(), usual_http(addr))));
    let others = nodes.into_iter().flatten().filter(|node| !node.worker && node.name != config.node.name);
    all.extend(others.map(|node| (node.cluster_addr, Some(node.http_addr))));
    all.remove(&config.cluster.advertise);
    let contacts = all
        .into_iter()
        .map(|(addr, http_addr)| async move { Peer { contact: reach::contact(addr).await, http_addr } });
    join_all(contacts).await
}

pub async fn check(config: &Config, peers: &[Peer]) -> (Vec<Finding>, Vec<Reading>) {
    if peers.is_empty() {
        return (
            vec![Check::Ports.unchecked("no other peer is known; name one with --peer HOST:PORT")],
            Vec::new(),
        );
    }
    let identity = Identity::load(crate::server::certificate_files(config)).ok();
    let (findings, readings) = tokio::join!(
        join_all(peers.iter().map(|peer| check_link(&peer.contact, identity.clone()))),
        join_all(peers.iter().map(|peer| read_clock(config, peer)))
    );
    (findings, readings.into_iter().flatten().collect())
}

async fn check_link(Contact { server, result, .. }: &Contact, identity: Option<Identity>) -> Finding {
    if let Err(obstacle) = result {
        return Check::Ports
            .failed(format!("cannot reach the peer at {server}: {obstacle}"), obstacle.remedy());
    }
    let Some(identity) = identity else {
        return Check::Ports.passed(format!("{server} accepts connections"));
    };
    let protocol = if identity.is_worker() { Protocol::Worker } else { Protocol::Bulk };
    match Dialer::new(identity).dial(server, protocol, None, PATIENCE).await {
        Ok(link) => Check::Ports.passed(format!("reached the peer {} at {server}", link.peer)),
        Err(error @ transport::Error::TimedOut { .. }) => Check::Ports.failed(
            format!("the port is open, but TLS stalls: {error}"),
            "check that the peer does not hang, and that no link on the way has a smaller MTU",
        ),
        Err(error) => Check::Ports.failed(
            error,
            "check that this is the cluster port of a peer of this cluster, and that both clocks are right",
        ),
    }
}

async fn read_clock(config: &Config, peer: &Peer) -> Option<Reading> {
    let addr = peer.http_addr.as_ref()?;
    let scheme = if config.http.is_tls() { "https" } else { "http" };
    let client = Client::new(&[format!("{scheme}://{addr}")], "").ok()?;
    let answer = within(PATIENCE / 2, client.send_unchecked(&ApiRequest::new(&Health {}))).await.ok()?;
    Reading::from_answer(addr, answer.headers())
}

pub async fn check_advertised(Subject { config, stage, .. }: &Subject) -> Vec<Finding> {
    let Config { http, cluster, .. } = config;
    let both = [("http", &http.advertise, &http.listen), ("cluster", &cluster.advertise, &cluster.listen)];
    let set =
        both.into_iter().filter(|(_, address, _)| !address.is_empty() && config.node.role == Role::Peer);
    let checks = set.map(|(section, address, listen)| async move {
        judge_advertised(section, listen, &reach::contact(address.clone()).await, *stage)
    });
    join_all(checks).await.into_iter().flatten().collect()
}

pub fn judge_advertised(section: &str, listen: &str, contact: &Contact, stage: Stage) -> Option<Finding> {
    let name = format!("{section}.advertise is {}", contact.server);
    let is_on_loopback = listen.parse::<SocketAddr>().is_ok_and(|address| address.ip().is_loopback());
    let remedy = format!("set {section}.advertise to an address at which the others reach this machine");
    match &contact.result {
        Ok(address) if address.ip().is_loopback() && !is_on_loopback => {
            Some(Check::Ports.warning(format!("{name}, which is loopback here"), remedy))
        }
        Ok(_) => None,
        // Behind a NAT, the address may work only from outside.
        Err(obstacle) if !contact.is_local => Some(
            Check::Ports.warning(format!("{name}, which is no address of this machine: {obstacle}"), remedy),
        ),
        Err(obstacle) => (stage == Stage::Running).then(|| {
            Check::Ports.failed(
                format!("{name}, but {obstacle}; the node listens on {listen}"),
                format!("make {section}.listen cover that address, and open the port in the firewall"),
            )
        }),
    }
}
