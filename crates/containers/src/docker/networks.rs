//! The networks of jobs and builds: each has its own, so that none can reach another's ports.

use std::collections::HashMap;

use bollard::models::NetworkCreateRequest;
use bollard::query_parameters as query;
use domain::NodeId;

use super::super::Error;
use super::classify_error::{ignore_missing, is_in_use, request_error, start_error, status};
use super::engine::Engine;
use super::firewall;
use super::labels::NODE;

/// On a network behind the firewall guard: the name of its bridge.
const BRIDGE: &str = "troupe.bridge";
/// The engine's own option for the name of a bridge.
const BRIDGE_NAME: &str = "com.docker.network.bridge.name";

pub(super) fn slot_network(node: NodeId, slot: u16) -> String {
    format!("troupe-{node}-slot-{slot}")
}

/// The network for the steps of a build. Builds that run at the same time have different numbers.
pub(super) fn build_network(node: NodeId, number: u16) -> String {
    format!("troupe-{node}-build-{number}")
}

/// The number of a slot or build, read from the name of its network.
fn parse_network_number(name: &str, node: NodeId) -> Option<u16> {
    let rest = name.strip_prefix(&format!("troupe-{node}-"))?;
    rest.strip_prefix("slot-").or_else(|| rest.strip_prefix("build-"))?.parse().ok()
}

impl Engine {
    /// Returns the name of a network after creating it, if needed, behind the firewall guard.
    pub(super) async fn network(&self, name: String) -> Result<String, Error> {
        self.guard().await?;
        let bridge = self.reachable.is_some().then(|| firewall::bridge_name(&name));
        match self.docker.inspect_network(&name, None).await {
            Ok(there) if there.labels.as_ref().and_then(|labels| labels.get(BRIDGE)) == bridge.as_ref() => {
                return Ok(name);
            }
            // Left from an earlier start of this node with other rules.
            Ok(_) => match self.docker.remove_network(&name).await {
                Err(e) if is_in_use(&e) => {
                    tracing::warn!(name, error = %e, "cannot replace a network that is in use; it keeps its old firewall rules");
                    return Ok(name);
                }
                removed => ignore_missing(removed, "remove the network")?,
            },
            Err(e) if status(&e) == Some(404) => {}
            Err(e) => return Err(request_error("inspect the network", &e)),
        }
        let mut labels = HashMap::from([(NODE.to_owned(), self.node.to_string())]);
        labels.extend(bridge.clone().map(|bridge| (BRIDGE.to_owned(), bridge)));
        let request = NetworkCreateRequest {
            name: name.clone(),
            driver: Some("bridge".into()),
            options: bridge.map(|bridge| HashMap::from([(BRIDGE_NAME.to_owned(), bridge)])),
            labels: Some(labels),
            ..Default::default()
        };
        let created = self.docker.create_network(request).await;
        created.map_err(|e| start_error("create the network", &e))?;
        Ok(name)
    }

    /// Removes the networks of slots and builds from this number on. A job waits for its build, so
    /// there are no more builds than slots.
    pub(super) async fn forget_networks(&self, from: u16) -> Result<(), Error> {
        let options = query::ListNetworksOptions { filters: Some(self.mine()) };
        let all = self.docker.list_networks(Some(options)).await;
        for name in all.map_err(|e| request_error("list networks", &e))?.into_iter().filter_map(|n| n.name) {
            if parse_network_number(&name, self.node).is_none_or(|number| number < from) {
                continue;
            }
            match self.docker.remove_network(&name).await {
                Ok(()) => tracing::info!(name, "removed the network of a slot that no longer exists"),
                Err(e) if is_in_use(&e) || status(&e) == Some(404) => {
                    tracing::debug!(name, error = %e, "cannot remove a network yet");
                }
                Err(e) => return Err(request_error("remove the network", &e)),
            }
        }
        Ok(())
    }
}
