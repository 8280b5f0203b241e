//! Turns the configuration into the options of the Docker engine.

use std::path::Path;
use std::time::Duration;

use containers::eviction::Budget;
use containers::{DockerOptions, Reachable};

use crate::config::Config;

pub(crate) fn reachable(config: &Config) -> Vec<Reachable> {
    // Skipping parse errors is safe here, because `Config::load` has already rejected invalid values.
    config.runner.reachable.iter().filter_map(|text| text.parse().ok()).collect()
}

pub(crate) fn docker_options(config: &Config, data: &Path) -> DockerOptions {
    let user = &config.runner.user;
    let reachable = reachable(config);
    let registries = config.runner.registries.clone().into_iter().map(|(host, one)| {
        (host, containers::Registry { mirror: one.mirror, user: one.user, password_file: one.password_file })
    });
    DockerOptions {
        pull_after: Duration::from_secs(config.runner.pull_after_seconds),
        registries: registries.collect(),
        user: (!user.is_empty()).then(|| user.clone()),
        reachable: (!reachable.contains(&Reachable::Everything)).then_some(reachable),
        network_guard: config.runner.network_guard.then(|| data.join("network-guard")),
        own_images: config.runner.images.values().chain([&config.runner.default_image]).cloned().collect(),
        engine_capabilities: config.runner.engine_capabilities.clone(),
        private_images: Some(data.join("private-images")),
        confirmations: Some(data.join("confirmed-images")),
        ledger: Some(data.join("brought")),
        own_folders: Some(containers::OwnFolders { data: data.to_owned(), attempts: data.join("attempts") }),
        budget: disk_budget(config),
        ..DockerOptions::default()
    }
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
