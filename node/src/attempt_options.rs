//! Turns a node's configuration into the options of its attempts.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use attempt::nodejs::Runtimes;
use attempt::{ConfiguredImages, PublishedActions};
use domain::{NodeId, NodeName};
use expansion::isolation::Isolation;
use expansion::published::ActionRules;
use storage::artifacts::Limits;
use storage::caches;

use crate::config::{self, Config};
use crate::engine_options::{disk_budget, reachable};
use crate::live_config::LiveConfig;
use crate::wiring::GIT_TIMEOUT;

/// Timeout for downloading one Node.js release.
const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(600);

/// Maximum number of files, directories and links in one cache.
const MAX_CACHE_ENTRIES: u64 = 500_000;
/// Maximum ratio of a cache's unpacked size to its archive size. Guards against decompression bombs.
const MAX_CACHE_RATIO: u64 = 1000;

pub(crate) fn attempt_options(
    config: &Config,
    live: &Arc<LiveConfig>,
    node: NodeId,
    name: NodeName,
    attempts: std::path::PathBuf,
) -> attempt::Options {
    attempt::Options {
        node,
        name,
        attempts,
        budget: disk_budget(config),
        retention: config.queue.retention(),
        images: live.part(|now| configured_images(&now.config)),
        reachable: reachable(config),
        mirror_urls: live.part(|now| now.config.mirror_urls()),
        devices: config.node.device_kinds(),
        grace: Duration::from_millis(config.runner.grace_ms),
        pids: config.runner.pids,
        git_timeout: GIT_TIMEOUT,
        artifacts: Limits { files: config.artifacts.files, bytes: config.artifacts.artifact_mib << 20 },
        artifacts_quota: Some(config.artifacts.repository_mib << 20).filter(|bytes| *bytes > 0),
        cache: caches::Limits {
            entries: MAX_CACHE_ENTRIES,
            bytes: config.caches.cache_mib << 20,
            ratio: MAX_CACHE_RATIO,
        },
        caches_bytes: config.caches.repository_mib << 20,
        public_url: config.http.public_url.trim_end_matches('/').to_owned(),
        snapshot_lifetime: Duration::from_secs(config.caches.snapshot_seconds),
        is_for_local_run: config.image.is_for_local_run,
        preparation: attempt::Preparation {
            spares_bytes: config.runner.spares_mib << 20,
            warm_containers: config.runner.warm_containers.into(),
            slots: config.node.slots.into(),
        },
    }
}

fn configured_images(Config { runner, .. }: &Config) -> ConfiguredImages {
    ConfiguredImages {
        default: runner.default_image.clone(),
        by_label: runner.images.clone(),
        engine: runner.engine_image.clone(),
    }
}

/// Sets up the rules and Node.js runtimes for running actions from other repositories.
pub(crate) fn published_actions(
    config: &config::Actions,
    live: &Arc<LiveConfig>,
    data: &Path,
    program: &Path,
    copies: Option<attempt::DownloadCopies>,
) -> PublishedActions {
    // Released versions start with such a pattern, so it is no error.
    if let Some(pattern) = domain::AllowedActions::malformed_pattern(&config.allowed) {
        tracing::warn!("correct {pattern:?} in actions.allowed: only OWNER/NAME and OWNER/* allow actions");
    }
    let rules = ActionRules {
        source: config.source.clone(),
        sources: config.sources.clone(),
        allowed: config.allowed.clone(),
        commits_only: config.commits_only,
        prefer_javascript: config.prefer_javascript,
    };
    let runtimes = Runtimes::new(attempt::nodejs::Options {
        directory: config.node_directory.clone(),
        url: live.part(|now| now.config.actions.node_url.clone()),
        musl_url: live.part(|now| now.config.actions.node_musl_url.clone()),
        cache: data.join("runtimes"),
        timeout: DOWNLOAD_TIMEOUT,
        copies,
    });
    PublishedActions {
        rules: Arc::new(rules),
        runtimes: Arc::new(runtimes),
        isolation: Isolation::in_children(program),
    }
}
