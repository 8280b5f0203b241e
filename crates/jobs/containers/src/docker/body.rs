//! Builds the request body that creates a container. Every container setting from a workflow file passes
//! through here. A workflow cannot get extra privileges or host namespaces, and gets only the host
//! directories and devices that the node assigns.

use std::collections::HashMap;
use std::path::Path;
use std::time::Duration;

use bollard::models::{
    ContainerCreateBody, EndpointSettings, HealthConfig, HostConfig, HostConfigLogConfig, NetworkingConfig,
    ResourcesUlimits,
};
use domain::{NodeId, RepoId, Resources};

use super::super::options::{ContainerOptions, Health, NetworkOptions};
use super::super::sidecar::Volume;
use super::super::{ContainerExtras, ContainerRole, ContainerSpec, Error, Mount, SidecarSpec};
use super::labels::container_labels;

pub(super) const INIT: &str = "/troupe-init";
pub(super) const PERMIT: &str = "/troupe/permit";

pub(super) fn job_container(
    spec: ContainerSpec,
    init: &Path,
    network: String,
) -> Result<ContainerCreateBody, Error> {
    let mut binds = vec![bind(&spec.control_dir, "/troupe", "rw")?, bind(init, INIT, "ro")?];
    binds.extend(mounts(&spec.mounts)?);
    let mut body = ContainerCreateBody {
        image: Some(spec.image),
        entrypoint: Some(vec![INIT.into()]),
        cmd: Some(vec!["run".into()]),
        working_dir: Some("/".into()),
        env: Some(variables(spec.env.iter(), &spec.extras.options)),
        labels: Some(container_labels(spec.node, spec.attempt, spec.fence, spec.slot, &ContainerRole::Job)),
        host_config: Some(host_config(binds, spec.resources, spec.pids, &network)),
        ..Default::default()
    };
    apply_extras(&mut body, &spec.extras, spec.resources, spec.node)?;
    if spec.extras.is_runner_image && spec.engine.is_none() && Path::new("/proc/sys/net/ipv6").exists() {
        // Packaged daemons listen on `::1`, which Docker before version 26 takes away.
        let sysctls = body.host_config.get_or_insert_default().sysctls.get_or_insert_default();
        sysctls.insert("net.ipv6.conf.lo.disable_ipv6".to_owned(), "0".to_owned());
    }
    set_network_aliases(&mut body, network, spec.extras.options.aliases);
    Ok(body)
}

/// Builds the request body for a service or a container step. The container runs `argv` under
/// `troupe-init guard`.
pub(super) fn sidecar_container(
    spec: SidecarSpec,
    node: NodeId,
    init: &Path,
    network: String,
    argv: Vec<String>,
) -> Result<ContainerCreateBody, Error> {
    let mut binds = vec![bind(&spec.permit, PERMIT, "ro")?, bind(init, INIT, "ro")?];
    binds.extend(mounts(&spec.mounts)?);
    let is_step = matches!(spec.part, ContainerRole::Step(_));
    let guard = if is_step { job_protocol::stopping::STEP_GUARD_SUBCOMMAND } else { "guard" };
    let guarded = [guard, "/troupe"].map(String::from).into_iter().chain(argv).collect();
    let mut body = ContainerCreateBody {
        image: Some(spec.image),
        entrypoint: Some(vec![INIT.into()]),
        cmd: Some(guarded),
        env: Some(variables(spec.env.iter().map(|(name, value)| (name, value)), &spec.extras.options)),
        labels: Some(container_labels(node, spec.attempt, spec.fence, spec.slot, &spec.part)),
        // A service keeps the signal of its image, which `troupe-init guard` forwards to its child.
        stop_signal: (!matches!(spec.part, ContainerRole::Service(_))).then(|| "SIGTERM".into()),
        host_config: Some(host_config(binds, spec.resources, spec.pids, &network)),
        ..Default::default()
    };
    apply_extras(&mut body, &spec.extras, spec.resources, node)?;
    if spec.workdir.is_some() {
        body.working_dir = spec.workdir;
    }
    let mut aliases = spec.extras.options.aliases;
    if let ContainerRole::Service(service) = spec.part {
        aliases.insert(0, service);
    }
    set_network_aliases(&mut body, network, aliases);
    Ok(body)
}

fn variables<'a>(
    env: impl Iterator<Item = (&'a String, &'a String)>,
    options: &'a ContainerOptions,
) -> Vec<String> {
    let from_options = options.env.iter().map(|(name, value)| (name, value));
    from_options.chain(env).map(|(name, value)| format!("{name}={value}")).collect()
}

fn host_config(binds: Vec<String>, resources: Resources, pids: u32, network: &str) -> HostConfig {
    let memory = i64::from(resources.memory_mib) * 1024 * 1024;
    let log = [("max-size", "1m"), ("max-file", "1"), ("compress", "false")];
    let log = HashMap::from(log.map(|(k, v)| (k.to_owned(), v.to_owned())));
    HostConfig {
        binds: Some(binds),
        cap_drop: Some(vec!["ALL".into()]),
        pids_limit: Some(i64::from(pids)),
        memory: Some(memory),
        memory_swap: Some(memory),
        nano_cpus: Some(i64::from(resources.cpu_millis) * 1_000_000),
        ipc_mode: Some("private".into()),
        init: Some(true),
        log_config: Some(HostConfigLogConfig { typ: Some("local".into()), config: Some(log) }),
        network_mode: Some(network.to_owned()),
        ..Default::default()
    }
}

/// Applies the workflow's options, volumes and devices. Fails if the options exceed the container's memory or
/// CPU limit.
fn apply_extras(
    body: &mut ContainerCreateBody,
    extras: &ContainerExtras,
    max: Resources,
    node: NodeId,
) -> Result<(), Error> {
    let ContainerExtras { options, volumes, devices, cpu_weight_millis, .. } = extras;
    body.hostname.clone_from(&options.hostname);
    body.user.clone_from(&options.user);
    // A job's own container keeps its directory. On GitHub, too, `--workdir` does not reach the steps.
    if body.working_dir.is_none() {
        body.working_dir.clone_from(&options.workdir);
    }
    body.domainname.clone_from(&options.network.domain_name);
    body.healthcheck = health(&options.health);
    let labels = body.labels.get_or_insert_default();
    for (label, text) in &options.labels {
        labels.entry(label.clone()).or_insert_with(|| text.clone());
    }
    let host = body.host_config.get_or_insert_default();
    apply_network(host, &options.network);
    apply_rights(host, extras);
    super::devices::add(host, devices);
    // Default to half the memory limit, because Docker's 64 MiB is too small for browsers and databases.
    // Shared memory counts towards the limit.
    let half = (max.memory_mib > 128).then(|| u64::from(max.memory_mib) << 19);
    host.shm_size = options.shm_bytes.or(half).map(saturating_i64);
    host.cpu_shares = cpu_weight_millis.map(cpu_shares);
    if !options.groups.is_empty() {
        host.group_add.get_or_insert_default().extend_from_slice(&options.groups);
    }
    host.readonly_rootfs = options.read_only.then_some(true);
    host.tmpfs = (!options.tmpfs.is_empty()).then(|| options.tmpfs.iter().cloned().collect());
    let limit = |(name, soft, hard): &(String, i64, i64)| ResourcesUlimits {
        name: Some(name.clone()),
        soft: Some(*soft),
        hard: Some(*hard),
    };
    host.ulimits = (!options.ulimits.is_empty()).then(|| options.ulimits.iter().map(limit).collect());
    let over_limit = |option: &str, max: String| Error::NotAllowed {
        action: "create a container with these options",
        why: format!("{option} exceeds the limit of this container: {max}"),
    };
    if let Some(memory) = options.memory {
        let memory = saturating_i64(memory);
        if max.memory_mib > 0 && memory > i64::from(max.memory_mib) << 20 {
            return Err(over_limit("--memory", format!("{} MiB", max.memory_mib)));
        }
        host.memory = Some(memory);
        host.memory_swap = Some(memory);
    }
    if let Some(millis) = options.cpu_millis {
        if max.cpu_millis > 0 && millis > max.cpu_millis {
            return Err(over_limit("--cpus", format!("{}m CPU", max.cpu_millis)));
        }
        host.nano_cpus = Some(i64::from(millis) * 1_000_000);
    }
    let binds = host.binds.get_or_insert_default();
    for Volume { name, path, read_only } in volumes {
        match name {
            Some((repo, name)) => {
                let mode = if *read_only { "ro" } else { "rw" };
                binds.push(format!("{}:{path}:{mode}", volume(node, *repo, name)));
            }
            None => body.volumes.get_or_insert_default().push(path.clone()),
        }
    }
    Ok(())
}

/// One CPU maps to Docker's default weight of 1024. The minimum weight is 2.
pub(super) fn cpu_shares(cpu_millis: u32) -> i64 {
    (i64::from(cpu_millis) * 1024 / 1000).max(2)
}

fn apply_network(host: &mut HostConfig, network: &NetworkOptions) {
    for (setting, values) in [
        (&mut host.extra_hosts, &network.hosts),
        (&mut host.dns, &network.dns_servers),
        (&mut host.dns_search, &network.dns_search),
        (&mut host.dns_options, &network.dns_options),
    ] {
        if !values.is_empty() {
            setting.get_or_insert_default().extend_from_slice(values);
        }
    }
    if !network.sysctls.is_empty() {
        host.sysctls.get_or_insert_default().extend(network.sysctls.iter().cloned());
    }
}

/// Grants the container's rights, without those that its options give up.
fn apply_rights(host: &mut HostConfig, extras: &ContainerExtras) {
    let options = &extras.options;
    let kept = extras.rights.capabilities().filter(|capability| options.capabilities.keeps(capability));
    host.cap_add = Some(kept.chain(extras.is_traced.then_some("SYS_PTRACE")).map(String::from).collect());
    host.security_opt = (!extras.allows_sudo()).then(|| vec!["no-new-privileges".to_owned()]);
    if let Some(pids) = options.pids.map(i64::from) {
        host.pids_limit =
            Some(host.pids_limit.filter(|limit| *limit > 0).map_or(pids, |limit| limit.min(pids)));
    }
}

/// Sets the host names under which other containers on the network reach this container.
fn set_network_aliases(body: &mut ContainerCreateBody, network: String, aliases: Vec<String>) {
    if !aliases.is_empty() {
        let endpoint = EndpointSettings { aliases: Some(aliases), ..Default::default() };
        let endpoints_config = Some(HashMap::from([(network, endpoint)]));
        body.networking_config = Some(NetworkingConfig { endpoints_config });
    }
}

/// Returns the engine's name for a repository's volume. The prefix keeps jobs of other repositories from
/// naming the volume.
pub(super) fn volume(node: NodeId, repo: RepoId, name: &str) -> String {
    format!("troupe-{node}-{repo}-{name}")
}

fn health(health: &Health) -> Option<HealthConfig> {
    if *health == Health::default() {
        return None;
    }
    let nanos = |time: Option<Duration>| time.map(|t| i64::try_from(t.as_nanos()).unwrap_or(i64::MAX));
    let test = match (&health.command, health.none) {
        (_, true) => Some(vec!["NONE".to_owned()]),
        (Some(command), false) => Some(vec!["CMD-SHELL".to_owned(), command.clone()]),
        (None, false) => None,
    };
    Some(HealthConfig {
        test,
        interval: nanos(health.interval),
        timeout: nanos(health.timeout),
        start_period: nanos(health.start_period),
        retries: health.retries.map(i64::from),
        start_interval: nanos(health.start_interval),
    })
}

fn saturating_i64(bytes: u64) -> i64 {
    i64::try_from(bytes).unwrap_or(i64::MAX)
}

fn mounts(all: &[Mount]) -> Result<Vec<String>, Error> {
    let mode = |mount: &Mount| if mount.read_only { "ro" } else { "rw" };
    all.iter().map(|mount| bind(&mount.from, &mount.to, mode(mount))).collect()
}

/// Formats a bind mount as `FROM:TO:MODE`. Fails unless `from` is an absolute UTF-8 path without a colon.
pub(super) fn bind(from: &Path, to: &str, mode: &str) -> Result<String, Error> {
    match from.to_str() {
        Some(path) if path.starts_with('/') && !path.contains(':') => Ok(format!("{path}:{to}:{mode}")),
        _ => {
            let why = format!("the path {} must be absolute, UTF-8 and without a colon", from.display());
            Err(Error::Refused { action: "bind a directory", why })
        }
    }
}
