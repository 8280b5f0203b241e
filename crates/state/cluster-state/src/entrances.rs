//! The URLs at which forges, browsers and the command line reach the cluster (docs/adr/0107).

use domain::NodeId;
use domain::settings::{PEER_URL, Value};

use crate::ClusterState;

impl ClusterState {
    /// Returns None until the peer has announced its URL.
    #[must_use]
    pub fn peer_url(&self, id: NodeId) -> Option<&str> {
        match self.announced_settings.get(&id)?.get(PEER_URL.name)? {
            Value::Text(url) => Some(url),
            _ => None,
        }
    }

    /// Returns the peer to which a URL leads, with either scheme. None for that of a load balancer.
    #[must_use]
    pub fn peer_at(&self, url: &str) -> Option<NodeId> {
        let is_at = |id: &NodeId| self.peer_url(*id).is_some_and(|own| domain::is_same_address(own, url));
        self.peers().map(|(id, _)| *id).find(is_at)
    }

    /// Returns the URLs of all peers, ordered by their names. Leaves out those that other machines cannot reach.
    #[must_use]
    pub fn peer_urls(&self) -> Vec<String> {
        let mut peers = Vec::from_iter(self.peers());
        peers.sort_by_key(|(_, node)| &node.name);
        let mut urls = Vec::from_iter(peers.into_iter().filter_map(|(id, _)| self.peer_url(*id)));

        urls.retain(|url| !["0.0.0.0", "[::]"].contains(&host_of(url)));
        let is_on_one_machine = urls.iter().all(|url| domain::is_loopback_host(host_of(url)));
        urls.retain(|url| is_on_one_machine || !domain::is_loopback_host(host_of(url)));
        urls.into_iter().map(str::to_owned).collect()
    }

    /// Returns the URLs that a forge needs. `base_url` is the one in links. If that is a load balancer's, it is enough.
    #[must_use]
    pub fn entrances(&self, base_url: &str) -> Vec<String> {
        let urls = self.peer_urls();
        if urls.is_empty() || self.peer_at(base_url).is_none() {
            return vec![base_url.to_owned()];
        }

        let as_in_links =
            |url: String| if domain::is_same_address(&url, base_url) { base_url.to_owned() } else { url };
        urls.into_iter().map(as_in_links).collect()
    }
}

/// A peer's URL is `SCHEME://HOST:PORT`.
fn host_of(url: &str) -> &str {
    let address = url.split_once("://").map_or(url, |(_, address)| address);
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}
