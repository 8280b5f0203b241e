//! The `[runner.registries]` configuration tables, with mirrors and credentials for image registries.

use std::collections::BTreeMap;
use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// How this node pulls from one registry.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Registry {
    /// Mirror to try before the registry itself, as `HOST[:PORT][/PATH]`.
    pub mirror: String,
    /// User name for the registry, used for jobs that have no credentials of their own.
    pub user: String,
    /// File with the password or token for `user`.
    pub password_file: PathBuf,
}

/// Returns the first invalid value in the registry settings, and a description of what is expected.
pub(super) fn find_invalid(registries: &BTreeMap<String, Registry>) -> Option<(&str, &'static str)> {
    let is_plain =
        |text: &str| !text.contains("://") && !text.contains(|c: char| c.is_whitespace() || c == '@');
    let is_host = |host: &str| {
        is_plain(host) && !host.contains('/') && (host.contains(['.', ':']) || host == "localhost")
    };
    registries.iter().find_map(|(host, Registry { mirror, user, password_file })| {
        if !is_host(host) || host.ends_with(".docker.io") {
            Some((
                host.as_str(),
                "a host as it begins the names of images, such as ghcr.io, or docker.io for Docker Hub",
            ))
        } else if !(mirror.is_empty() || is_plain(mirror) && mirror.split('/').next().is_some_and(is_host)) {
            Some((mirror.as_str(), "a mirror as HOST[:PORT][/PATH], without https://"))
        } else if user.is_empty() != password_file.as_os_str().is_empty() {
            Some((host.as_str(), "both user and password_file for this registry, or neither"))
        } else {
            let is_readable = user.is_empty() || std::fs::File::open(password_file).is_ok();
            (!is_readable)
                .then(|| (password_file.to_str().unwrap_or(host), "a password_file that this user can read"))
        }
    })
}
