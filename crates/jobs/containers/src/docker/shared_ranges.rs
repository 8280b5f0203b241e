//! Creates networks that share an address range, because Docker's default pools have only 31 (docs/adr/0089).

use bollard::models::{Ipam, IpamConfig, NetworkCreateRequest};
use bollard::query_parameters::ListNetworksOptions;

use super::classify_error::{request_error, start_error, status};
use super::engine::Engine;
use super::routes;
use super::subnets::Subnet;
use crate::Error;

/// The label that names the range of which a network has a part. All nodes on the engine use the rest.
const RANGE: &str = "troupe.range";
/// How often others may take a part first, before the network gets a whole range.
const MAX_TRIES: usize = 5;
const ACTION: &str = "create the network";

#[derive(Default)]
struct Addresses {
    shared_ranges: Vec<Subnet>,
    /// The subnets of all networks, and the destinations of this machine's routes.
    taken: Vec<Subnet>,
}

fn subnets(ipam: Option<Ipam>) -> impl Iterator<Item = Subnet> {
    let all = ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    all.into_iter().filter_map(|one| Subnet::parse(one.subnet.as_deref()?))
}

impl Engine {
    /// Lets the engine choose the addresses. Returns the network's id.
    pub(super) async fn create_network(&self, request: NetworkCreateRequest) -> Result<String, Error> {
        Ok(self.docker.create_network(request).await.map_err(|e| start_error(ACTION, &e))?.id)
    }

    /// Nothing may use the network before this returns, because it can be created twice.
    pub(super) async fn create_in_shared_range(&self, request: NetworkCreateRequest) -> Result<(), Error> {
        for _ in 0..MAX_TRIES {
            let Addresses { shared_ranges, taken } = self.addresses().await?;
            let with_part = |range: Subnet| range.free_part(&taken).map(|part| (range, part));
            let (range, part) = match shared_ranges.into_iter().find_map(with_part) {
                Some(free) => free,
                None => {
                    // Only the engine knows its pools, and a node in a container does not see the machine's routes.
                    let id = self.create_network(request.clone()).await?;
                    let created = self.docker.inspect_network(&id, None).await;
                    let ipam = created.map_err(|e| request_error("inspect the network", &e))?.ipam;
                    let Some(free) = subnets(ipam).find_map(with_part) else { return Ok(()) };
                    let removed = self.docker.remove_network(&id).await;
                    removed.map_err(|e| request_error("remove the network", &e))?;
                    free
                }
            };
            let config = IpamConfig { subnet: Some(part.to_string()), ..Default::default() };
            let mut request = request.clone();
            request.labels.get_or_insert_default().insert(RANGE.to_owned(), range.to_string());
            request.ipam = Some(Ipam { config: Some(vec![config]), ..Default::default() });
            match self.docker.create_network(request).await {
                // Engines have no common status for a subnet that is taken. Any other cause shows in the last request.
                Err(error) if status(&error).is_some() => {
                    tracing::debug!(%part, %error, "the engine refused a subnet")
                }
                created => return created.map(drop).map_err(|e| start_error(ACTION, &e)),
            }
        }
        self.create_network(request).await.map(drop)
    }

    async fn addresses(&self) -> Result<Addresses, Error> {
        let mut addresses = Addresses::default();
        match tokio::task::spawn_blocking(routes::destinations).await.map_err(std::io::Error::other).flatten()
        {
            Ok(destinations) => addresses.taken.extend(destinations),
            Err(error) => tracing::warn!(%error, "cannot read this machine's routes"),
        }
        let networks = self.docker.list_networks(None::<ListNetworksOptions>).await;
        for network in networks.map_err(|e| request_error("list networks", &e))? {
            let range = network.labels.and_then(|labels| Subnet::parse(labels.get(RANGE)?));
            let new = range.filter(|range| !addresses.shared_ranges.contains(range));
            addresses.shared_ranges.extend(new);
            addresses.taken.extend(subnets(network.ipam));
        }
        Ok(addresses)
    }
}
