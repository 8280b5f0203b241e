//! Chooses the slots of a node whose configuration names none (docs/adr/0089).

use std::path::Path;

use cluster_state::ClusterState;
use domain::{Capacity, NewDefault};

use super::error::Error;
use crate::config::Config;
use crate::{headroom, managed_keys, open_files, wiring};

/// The empty file in the data directory of a node whose slots follow its machine.
const MARK: &str = "slots-follow-machine";

/// Returns the configuration with which a peer runs. Call before it opens its store.
pub fn choose_for_peer(config: &Config) -> Result<Box<Config>, Error> {
    // A peer with a token has learned the edition when it joined.
    let follows = config.cluster.edition.is_none_or(|edition| edition.has(NewDefault::SlotsFollowMachine));
    if follows && can_only_found_cluster(config) {
        mark_if_new(&config.node.data_dir)?;
    }
    let mut config = Box::new(config.clone());
    apply(&mut config);
    Ok(config)
}

/// Call before the worker installs its init.
pub fn choose_for_worker(config: &mut Config, state: &ClusterState) -> Result<(), Error> {
    if state.cluster_has(NewDefault::SlotsFollowMachine) {
        mark_if_new(&config.node.data_dir)?;
    }
    apply(config);
    Ok(())
}

/// Lets the slots follow the machine from now on, unless a node has already run in this directory.
pub(crate) fn mark_if_new(data_dir: &Path) -> Result<(), Error> {
    // Nodes of every release install their init there. A restored peer has only its log.
    if init_binary::path(data_dir).parent().is_some_and(Path::exists) || data_dir.join("log").exists() {
        return Ok(());
    }
    managed_keys::replace_file(&data_dir.join(MARK), "", 0o644)
        .map_err(|source| Error::DataDir { path: data_dir.to_owned(), source })
}

/// Other seeds may belong to a cluster of any edition.
fn can_only_found_cluster(Config { cluster, node, .. }: &Config) -> bool {
    cluster.bootstrap_expect == 1
        && cluster.seeds.iter().all(|seed| *seed == cluster.listen || *seed == cluster.advertise)
        && matches!(raft_store::joined_cluster(&node.data_dir), Ok(None))
}

fn apply(config: &mut Config) {
    if let Some(slots) = chosen(config) {
        tracing::info!(slots, "node.slots is not set, so it follows this node's CPUs and memory");
        config.node.slots = slots;
        open_files::fit_connection_limit(config);
    } else if may_choose(config) && slots_of_machine(config) > config.node.slots {
        tracing::info!(
            slots = config.node.slots,
            room = slots_of_machine(config),
            "this machine has room for more jobs; to use it, set node.slots"
        );
    }
}

/// Returns the slots of a node on which they follow the machine.
pub(crate) fn chosen(config: &Config) -> Option<u16> {
    let follows = may_choose(config) && config.node.data_dir.join(MARK).exists();
    follows.then(|| headroom::fit_slots(slots_of_machine(config), config.runner.pids))
}

/// The jobs of a driver may share one host's ports and files.
fn may_choose(config: &Config) -> bool {
    config.node.chooses_slots && !config.driver.is_set()
}

fn slots_of_machine(config: &Config) -> u16 {
    Capacity::of_new_node(wiring::capacity(&config.node).resources).slots
}
