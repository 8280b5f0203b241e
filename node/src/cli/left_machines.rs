//! Names the pool machines that a restored or recovered cluster leaves at their providers.
//!
//! They belong to the old cluster's id, so the new cluster neither uses nor deletes them.

use std::collections::BTreeSet;
use std::time::Duration;

use actors::providers::Provider;
use cluster_state::ClusterState;
use common::shell::quote_if_needed;
use domain::NodeName;
use serde::Serialize;

use super::{Failure, output, table};
use crate::config::Config;

const LIST_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Serialize)]
pub struct LeftMachines {
    /// The old cluster's id, as providers get it.
    cluster: String,
    machines: Vec<LeftMachine>,
    /// Why providers could not be asked. They may have machines that the state does not know.
    unasked: Vec<String>,
}

#[derive(Debug, Serialize)]
struct LeftMachine {
    name: String,
    pool: String,
    provider: String,
    /// The shell command that deletes it, if the provider is a command on this machine.
    delete: Option<String>,
}

impl LeftMachines {
    /// Asks the providers too, because the old cluster may have created machines since `state`.
    pub async fn find(state: &ClusterState, config: &Config) -> Self {
        let cluster = state.cluster.map(|id| id.to_string().to_lowercase()).unwrap_or_default();
        let providers = config.pools.parsed();
        let mut found = BTreeSet::<(String, String, NodeName)>::new();
        for (name, machine) in state.machines.iter() {
            let provider = machine.settings.provider.as_deref().unwrap_or_default().to_owned();
            found.insert((machine.settings.name().clone(), provider, name.clone()));
        }
        let mut unasked = Vec::new();
        for (pool, settings) in state.pools.iter().map(|(name, pool)| (name, &pool.settings)) {
            let Some(provider) = settings.provider.as_deref() else { continue };
            let listed = if providers.by_name.contains_key(provider) {
                let listed =
                    tokio::time::timeout(LIST_TIMEOUT, providers.list_machines(state.cluster, settings));
                match listed.await {
                    Ok(listed) => listed.map_err(|error| error.to_string()),
                    Err(_) => Err("timed out".to_owned()),
                }
            } else {
                Err(format!("this machine has no pools.providers.{provider}"))
            };
            match listed {
                Ok(names) => {
                    found.extend(names.into_iter().map(|name| (pool.clone(), provider.to_owned(), name)))
                }
                Err(why) => unasked.push(format!("cannot list the machines of the pool {pool}: {why}")),
            }
        }
        let describe = |(pool, provider, name): (String, String, NodeName)| {
            let variables = format!(
                "TROUPE_CLUSTER={cluster} TROUPE_POOL={} TROUPE_MACHINE={name}",
                quote_if_needed(&pool)
            );
            let delete = match providers.by_name.get(&provider) {
                Some(Provider::Command { program, arguments }) => {
                    let words = Vec::from_iter(
                        [program].into_iter().chain(arguments).map(|word| quote_if_needed(word)),
                    );
                    Some(format!("{variables} {} delete", words.join(" ")))
                }
                Some(Provider::Webhook { .. }) | None => None,
            };
            LeftMachine { name: name.to_string(), pool, provider, delete }
        };
        let machines = found.into_iter().map(describe).collect();
        Self { cluster, machines, unasked }
    }

    pub fn print(&self) -> Result<(), Failure> {
        let cluster = &self.cluster;
        for why in &self.unasked {
            output::warn([format!("{why}\nlook at its provider for more machines of the cluster {cluster}")]);
        }
        if self.machines.is_empty() {
            return Ok(());
        }
        let row = |machine: &LeftMachine| {
            vec![machine.name.clone(), machine.pool.clone(), machine.provider.clone()]
        };
        table::print(&["left-over machine", "pool", "provider"], self.machines.iter().map(row))?;
        let commands = self.machines.iter().filter_map(|machine| machine.delete.as_ref());
        output::notice(&format!(
            "these machines belong to the old cluster {cluster}, and the new one neither uses nor deletes them. Once \
             the old cluster is gone for good, delete them at their providers{}",
            String::from_iter(commands.map(|command| format!("\n{command}")))
        ));
        Ok(())
    }
}
