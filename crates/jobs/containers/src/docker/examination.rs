//! Answers the questions of `troupe doctor` about an engine and its host. Changes no rule of the host's firewall.

use std::path::PathBuf;

use bollard::models::SystemInfo;
use network_guard::{Bridge, BridgeUse};

use super::classify_error::{error_text, request_error, status};
use super::labels::NODE;
use super::registries::{Registries, with_url_safe_auth};
use super::{DockerEngine, address, firewall};
use crate::Error;

/// Prints the rules that decide about connections on one line, because only the last lines of a script are read.
/// Docker's chain outlasts a flush, and so tells lost rules from unreadable ones. Jobs use IPv4, so rules for
/// IPv6 alone, such as ufw's, are left out.
const HOST_RULES: &str = "{ iptables -w 2 -S; iptables -w 2 -t nat -S; \
    nft list ruleset | sed '/^table ip6 /,/^}/d'; } 2>/dev/null |\n\
    grep -iE 'drop|reject|dport|masquerade|snat|^-N DOCKER$' | grep -vE 'TROUPE-|DOCKER-ISOLATION|KUBE-' | tr '\\n' '|'";

/// What an engine says about itself.
#[derive(Debug, Clone, Default)]
pub struct EngineFacts {
    pub version: String,
    pub is_podman: bool,
    pub storage_driver: String,
    pub directory: PathBuf,
    /// Such as `rootless`, `userns` and `selinux`.
    pub security: Vec<String>,
    /// The resources that the engine cannot limit.
    pub unlimited: Vec<&'static str>,
    /// The URLs of the engine's own proxies and mirrors.
    pub intermediaries: Vec<String>,
}

fn engine_facts(about: SystemInfo, is_podman: bool) -> EngineFacts {
    let limits =
        [("memory", about.memory_limit), ("CPU", about.cpu_cfs_quota), ("processes", about.pids_limit)];
    // Podman's answers about limits do not hold for cgroup v2.
    let unlimited = limits.into_iter().filter(|(_, works)| !is_podman && *works == Some(false));
    let name = |option: &String| Some(option.strip_prefix("name=")?.split(',').next()?.to_owned());
    let mirrors = about.registry_config.and_then(|config| config.mirrors).unwrap_or_default();
    EngineFacts {
        intermediaries: about.http_proxy.into_iter().chain(about.https_proxy).chain(mirrors).collect(),
        version: about.server_version.unwrap_or_default(),
        is_podman,
        storage_driver: about.driver.unwrap_or_default(),
        directory: about.docker_root_dir.unwrap_or_default().into(),
        security: about.security_options.iter().flatten().filter_map(name).collect(),
        unlimited: unlimited.map(|(resource, _)| resource).collect(),
    }
}

impl DockerEngine {
    /// Returns the URL at which a node looks for its engine.
    #[must_use]
    pub fn address() -> String {
        address::find()
    }

    pub async fn facts(&self) -> Result<EngineFacts, Error> {
        let engine = self.engine()?;
        let about = match engine.docker.info().await {
            // A proxy in front of the engine may block this request, and a node works without it.
            Err(e) if matches!(status(&e), Some(403 | 404)) => SystemInfo::default(),
            about => about.map_err(|e| request_error("report its settings", &e))?,
        };
        Ok(engine_facts(about, engine.images.is_podman().await?))
    }

    /// Returns the name of an image without files, which is made if it is missing.
    pub async fn empty_image(&self) -> Result<String, Error> {
        self.engine()?.empty_image().await
    }

    /// Lists the host's firewall rules that block, open ports or translate addresses, as iptables and nft print them.
    pub async fn host_rules(&self) -> Result<Vec<String>, Error> {
        let output = self.run_script(HOST_RULES.to_owned(), "host", "start a container").await?;
        Ok(output.split_terminator('|').map(|rule| rule.trim().to_owned()).collect())
    }

    /// Sets a node's firewall rules in a network of their own.
    pub async fn try_firewall(&self) -> Result<(), Error> {
        self.run_script(firewall::script(&[]), "none", "set firewall rules").await.map(drop)
    }

    /// Sets the network guard's rules in a network of their own.
    pub async fn try_guard_rules(&self) -> Result<(), Error> {
        self.run_script(network_guard::trial_script(), "none", "set firewall rules").await.map(drop)
    }

    async fn run_script(&self, script: String, network: &str, action: &'static str) -> Result<String, Error> {
        let engine = self.engine()?;
        let mut body = engine.host_script_body(script, &["NET_ADMIN", "NET_RAW"]);
        body.labels = Some([(NODE.to_owned(), self.node.to_string())].into());
        body.host_config.get_or_insert_default().network_mode = Some(network.to_owned());
        engine.run_host_script(&format!("troupe-{}-doctor-{network}", self.node), action, body).await
    }

    /// Creates the network of a slot, as its first job would.
    pub async fn create_slot_network(&self, slot: u16) -> Result<(), Error> {
        let bridge = Bridge { node: self.node, used_by: BridgeUse::Slot(slot), is_restricted: false };
        Box::pin(self.engine()?.network(bridge)).await.map(drop)
    }

    /// Lets the engine ask for an image where a pull would ask first, with the same login. Downloads no layer.
    /// Returns false if the engine has no such request.
    pub async fn find_in_registry(&self, image: &str) -> Result<bool, Error> {
        let engine = self.engine()?;
        if engine.images.is_podman().await? {
            return Ok(false);
        }
        let registries = Registries::new(&self.options);
        let image = registries.mirrored(image).unwrap_or_else(|| image.to_owned());
        let credentials = registries.credentials(&image).await?;
        let docker = with_url_safe_auth(engine.docker.clone());
        match docker.inspect_registry_image(&image, credentials).await {
            // The registry has answered, even if the answer does not fit bollard's type.
            Ok(_) | Err(bollard::errors::Error::JsonDataError { .. }) => Ok(true),
            Err(error) if status(&error).is_some() => {
                Err(Error::ImageMissing { image, why: error_text(&error) })
            }
            Err(error) => Err(request_error("ask a registry", &error)),
        }
    }
}
