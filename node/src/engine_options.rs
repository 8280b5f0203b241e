//! Turns the configuration into the options of the Docker engine.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use containers::eviction::Budget;
use containers::{DockerOptions, Reachable};

use crate::config::Config;
use crate::live_config::LiveConfig;

pub(crate) fn reachable(config: &Config) -> Vec<Reachable> {
    // Skipping parse errors is safe here, because `Config::load` has already rejected invalid values.
    config.runner.reachable.iter().filter_map(|text| text.parse().ok()).collect()
}

pub(crate) fn docker_options(config: &Config, live: &Arc<LiveConfig>, data: &Path) -> DockerOptions {
    let user = &config.runner.user;
    let reachable = reachable(config);
    DockerOptions {
        pull_after: Duration::from_secs(config.runner.pull_after_seconds),
        registries: live.part(|now| registries(&now.config)),
        user: (!user.is_empty()).then(|| user.clone()),
        reachable: (!reachable.contains(&Reachable::Everything)).then_some(reachable),
        network_guard: config.runner.network_guard.then(|| data.join("network-guard")),
        own_images: live.part(|now| own_images(&now.config)),
        engine_capabilities: config.runner.engine_capabilities.clone(),
        private_images: Some(data.join("private-images")),
        confirmations: Some(data.join("confirmed-images")),
        ledger: Some(data.join("brought")),
        own_folders: Some(containers::OwnFolders { data: data.to_owned(), attempts: data.join("attempts") }),
        budget: disk_budget(config),
        ..DockerOptions::default()
    }
}

pub(crate) fn registries(config: &Config) -> BTreeMap<String, containers::Registry> {
    let all = config.runner.registries.clone().into_iter().map(|(host, one)| {
        (host, containers::Registry { mirror: one.mirror, user: one.user, password_file: one.password_file })
    });
    all.collect()
}

fn own_images(Config { runner, .. }: &Config) -> Vec<String> {
    runner.images.values().chain([&runner.default_image]).cloned().collect()
}

pub(crate) fn disk_budget(config: &Config) -> Budget {
    Budget {
        bytes: Some(config.runner.disk_budget_mib << 20).filter(|bytes| *bytes > 0),
        low: Some(config.runner.disk_low_mib << 20).filter(|bytes| *bytes > 0),
        // Start evicting well before free space drops to `raft.min_free_mib`, where the node refuses blobs.
        reserve: 4 * (config.raft.min_free_mib << 20),
        ..Budget::default()
    }
}
