//! Gives each slot and each build its own network, so that jobs cannot reach each other's ports.

use std::collections::HashMap;
use std::sync::Arc;

use bollard::models::{HostConfig, NetworkCreateRequest, NetworkDisconnectRequest};
use bollard::query_parameters as query;
use domain::{AttemptId, Capacity, NodeId};
use job_protocol::docker_wire::{DEFAULT_MTU, MTU_OPTION};
use network_guard::{Bridge, BridgeUse, NetworkGuard};
use tokio::sync::{OwnedRwLockReadGuard, RwLock};

use super::super::Error;
use super::classify_error::{ignore_missing, is_in_use, request_error, status};
use super::engine::Engine;
use super::labels::NODE;
use super::routes;

/// The label that holds a firewalled network's bridge name.
const BRIDGE: &str = "troupe.bridge";
/// The label that holds a network's MTU, if that is below Docker's default.
const MTU: &str = "troupe.mtu";
/// Docker's network option that sets the bridge name.
const BRIDGE_NAME: &str = "com.docker.network.bridge.name";

const RESTRICTED_SUFFIX: &str = "-restricted";

pub(super) fn network_name(Bridge { node, used_by, is_restricted }: Bridge) -> String {
    let suffix = if is_restricted { RESTRICTED_SUFFIX } else { "" };
    match used_by {
        BridgeUse::Slot(slot) => format!("troupe-{node}-slot-{slot}{suffix}"),
        BridgeUse::Build(number) => format!("troupe-{node}-build-{number}{suffix}"),
    }
}

/// Returns the bridge for an attempt's containers.
pub(super) fn bridge_for(
    node: NodeId,
    guard: Option<&NetworkGuard>,
    attempt: AttemptId,
    used_by: BridgeUse,
) -> Bridge {
    Bridge { node, used_by, is_restricted: guard.is_some_and(|guard| guard.restricts(attempt)) }
}

/// Gives a container in a restricted network the guard's name server. Docker asks a container's own servers from inside
/// its network, where the guard sees the lookups. It may ask the machine's servers from outside.
pub(super) fn restrict_lookups(host: &mut HostConfig) {
    if host.network_mode.as_ref().is_some_and(|network| network.ends_with(RESTRICTED_SUFFIX)) {
        host.dns.get_or_insert_with(|| vec![network_guard::NAME_SERVER.to_string()]);
    }
}

/// The number of a slot or build, read from the name of its network.
fn parse_network_number(name: &str, node: NodeId) -> Option<u16> {
    let rest = name.strip_prefix(&format!("troupe-{node}-"))?.trim_end_matches(RESTRICTED_SUFFIX);
    rest.strip_prefix("slot-").or_else(|| rest.strip_prefix("build-"))?.parse().ok()
}

/// The settings of a network that can change only by replacing it.
#[derive(PartialEq, Eq)]
struct FixedSettings {
    bridge: Option<String>,
    mtu: Option<String>,
}

impl FixedSettings {
    fn from_labels(mut labels: HashMap<String, String>) -> Self {
        Self { bridge: labels.remove(BRIDGE), mtu: labels.remove(MTU) }
    }
}

impl Engine {
    async fn wanted_settings(&self, bridge: Bridge) -> Result<FixedSettings, Error> {
        let mtu = self.reduced_mtu().await?.map(|mtu| mtu.to_string());
        Ok(FixedSettings { bridge: self.reachable.is_some().then(|| bridge.to_string()), mtu })
    }

    /// Returns None if the network does not exist.
    async fn actual_settings(&self, bridge: Bridge) -> Result<Option<FixedSettings>, Error> {
        match self.docker.inspect_network(&network_name(bridge), None).await {
            Ok(network) => Ok(Some(FixedSettings::from_labels(network.labels.unwrap_or_default()))),
            Err(e) if status(&e) == Some(404) => Ok(None),
            Err(e) => Err(request_error("inspect the network", &e)),
        }
    }

    /// Returns whether [`Self::network`] would keep the network as it is.
    pub(super) async fn is_network_current(&self, bridge: Bridge) -> Result<bool, Error> {
        let (wanted, actual) = tokio::try_join!(self.wanted_settings(bridge), self.actual_settings(bridge))?;
        Ok(actual == Some(wanted))
    }

    pub(super) async fn slot_network(&self, attempt: AttemptId, slot: u16) -> Result<String, Error> {
        self.network(bridge_for(self.node, self.guard.as_ref(), attempt, BridgeUse::Slot(slot))).await
    }

    /// Makes sure that the firewall rules are set and the network exists. Returns the network's name.
    pub(super) async fn network(&self, wanted: Bridge) -> Result<String, Error> {
        drop(Box::pin(self.lock_network(wanted)).await?);
        Ok(network_name(wanted))
    }

    pub(super) fn network_lock(&self, bridge: Bridge) -> Arc<RwLock<()>> {
        Arc::clone(self.network_locks.lock().entry(network_name(bridge)).or_default())
    }

    /// Like [`Self::network`], but returns a guard that keeps the network from being replaced.
    pub(super) async fn lock_network(&self, wanted: Bridge) -> Result<OwnedRwLockReadGuard<()>, Error> {
        self.check_installation().await?;
        self.ensure_firewall_rules().await?;
        let lock = self.network_lock(wanted);
        let shared = Arc::clone(&lock).read_owned().await;
        if self.is_network_current(wanted).await? {
            return Ok(shared);
        }
        drop(shared);
        let exclusive = lock.write_owned().await;
        self.create_or_replace_network(wanted).await?;
        Ok(exclusive.downgrade())
    }

    async fn create_or_replace_network(&self, wanted: Bridge) -> Result<(), Error> {
        let name = network_name(wanted);
        let settings = self.wanted_settings(wanted).await?;
        match self.actual_settings(wanted).await? {
            Some(actual) if actual == settings => return Ok(()),
            // The firewall's settings or the routes have changed since the network was created.
            Some(actual) => {
                Box::pin(self.remove_warm_containers(&name)).await?;
                if !self.remove_unused_network(&name).await? {
                    if actual.bridge != settings.bridge {
                        self.accept_other_bridge(wanted)?;
                    }
                    tracing::warn!(
                        name,
                        "cannot replace a network that is in use; it keeps its old firewall rules and MTU"
                    );
                    return Ok(());
                }
            }
            None => {}
        }
        let FixedSettings { bridge, mtu } = settings;
        let mut labels = HashMap::from([(NODE.to_owned(), self.node.to_string())]);
        let mut options = HashMap::new();
        for (label, option, value) in [(BRIDGE, BRIDGE_NAME, bridge), (MTU, MTU_OPTION, mtu)] {
            let Some(value) = value else { continue };
            labels.insert(label.to_owned(), value.clone());
            options.insert(option.to_owned(), value);
        }
        let request = NetworkCreateRequest {
            name: name.clone(),
            driver: Some("bridge".into()),
            options: Some(options),
            labels: Some(labels),
            ..Default::default()
        };
        if wanted.is_restricted || parse_network_number(&name, self.node) >= Some(Capacity::BASE_SLOTS) {
            let _guard = self.shared_ranges.lock().await;
            Box::pin(self.create_in_shared_range(request)).await
        } else {
            self.create_network(request).await.map(drop)
        }
    }

    /// The guard sees nothing of a network whose bridge has another name.
    fn accept_other_bridge(&self, wanted: Bridge) -> Result<(), Error> {
        if wanted.is_restricted {
            let why = format!("the network {} is in use, and has another bridge", network_name(wanted));
            return Err(Error::Machine { action: "restrict the job's network", why: why.into() });
        }
        self.guard.iter().for_each(|guard| guard.note_missing(wanted));
        Ok(())
    }

    /// Returns the MTU for a network, if Docker's default is too large. The engine's own `mtu` counts too, because a
    /// node in a container does not see the machine's routes.
    async fn reduced_mtu(&self) -> Result<Option<u32>, Error> {
        let options = match self.docker.inspect_network("bridge", None).await {
            Err(e) if status(&e) == Some(404) => None,
            found => found.map_err(|e| request_error("inspect the network", &e))?.options,
        };
        let of_engine = options.and_then(|options| options.get(MTU_OPTION)?.parse().ok());
        let of_routes =
            tokio::task::spawn_blocking(routes::smallest_mtu).await.map_err(std::io::Error::other).flatten();
        let of_routes = of_routes
            .inspect_err(|error| tracing::warn!(%error, "cannot read the MTU of this machine's routes"));
        Ok([of_engine, of_routes.unwrap_or_default()]
            .into_iter()
            .flatten()
            .filter(|mtu| (1..DEFAULT_MTU).contains(mtu))
            .min())
    }

    /// Returns whether the network is gone.
    ///
    /// Docker before 28.1 decides by a count of endpoints, which can be wrong until it restarts. Its list of containers
    /// tells a network in use from one that is miscounted.
    async fn remove_unused_network(&self, name: &str) -> Result<bool, Error> {
        if self.disconnect_stale_endpoints(name).await? > 0 {
            return Ok(false);
        }
        match self.docker.remove_network(name).await {
            Err(error) if is_in_use(&error) => {
                tracing::warn!(name, %error, "cannot remove a network in which nothing runs; restart Docker, then use `docker network rm`");
                Ok(false)
            }
            removed => ignore_missing(removed, "remove the network").map(|()| true),
        }
    }

    /// Removes a network's endpoints whose containers are gone. Returns how many endpoints are left.
    pub(super) async fn disconnect_stale_endpoints(&self, name: &str) -> Result<usize, Error> {
        let network = match self.docker.inspect_network(name, None).await {
            Err(e) if status(&e) == Some(404) => return Ok(0),
            found => found.map_err(|e| request_error("inspect the network", &e))?,
        };
        let mut left = 0;
        for (id, endpoint) in network.containers.unwrap_or_default() {
            // The endpoint of a container that is starting has only its name, not its id.
            let container = endpoint.name.unwrap_or_default();
            if container.is_empty()
                || !self.is_container_gone(&id).await
                || !self.is_container_gone(&container).await
            {
                left += 1;
                continue;
            }
            let request = NetworkDisconnectRequest { container, force: Some(true) };
            if let Err(error) = self.docker.disconnect_network(name, request).await {
                tracing::warn!(name, %error, "cannot remove the endpoint of a container that is gone");
                left += 1;
            }
        }
        Ok(left)
    }

    async fn is_container_gone(&self, name: &str) -> bool {
        self.docker.inspect_container(name, None).await.is_err_and(|error| status(&error) == Some(404))
    }

    /// Removes the slot and build networks numbered `from` and higher. A job waits for its build, so there
    /// are never more builds than slots.
    pub(super) async fn remove_networks_from(&self, from: u16) -> Result<(), Error> {
        let options = query::ListNetworksOptions { filters: Some(self.node_label_filter()) };
        let all = self.docker.list_networks(Some(options)).await;
        for name in all.map_err(|e| request_error("list networks", &e))?.into_iter().filter_map(|n| n.name) {
            if parse_network_number(&name, self.node).is_none_or(|number| number < from) {
                continue;
            }
            if self.remove_unused_network(&name).await? {
                tracing::info!(name, "removed the network of a slot that no longer exists");
            }
        }
        Ok(())
    }
}
