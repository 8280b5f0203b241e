//! Checks the value of one option, and puts it into a container's settings.

use std::net::IpAddr;

use super::catalog::{self, Treatment};
use super::mount;
use super::refusals::{invalid, not_allowed, unknown};
use super::settings::{ContainerOptions, Health};
use super::values::{
    HOST_GATEWAY, capability_name, is_domain_name, is_one_word, parse_boolean, parse_cpus, parse_go_duration,
    parse_host_entry, parse_host_name, parse_size, parse_ulimit,
};
use crate::NotAllowed;

pub(super) fn apply(
    options: &mut ContainerOptions,
    name: &str,
    treatment: Treatment,
    value: String,
) -> Result<(), NotAllowed> {
    let is_off = catalog::is_flag(name)
        && !parse_boolean(&value).ok_or_else(|| invalid(name, &value, "is neither true nor false"))?;
    if is_off || catalog::is_given(name, &value) {
        return Ok(());
    }
    match treatment {
        Treatment::Health => set_health(&mut options.health, name, value)?,
        Treatment::Network => set_network(options, name, value)?,
        Treatment::Limit => set_limit(options, name, &value)?,
        Treatment::Rights => set_rights(options, name, value)?,
        Treatment::Process => set_process(options, name, value)?,
        Treatment::Files => set_files(options, name, value)?,
        Treatment::Given => {}
        Treatment::Ignored(why) => options.ignore(name, why),
        Treatment::Refused(why) => return Err(not_allowed(name, why)),
    }
    Ok(())
}

impl ContainerOptions {
    /// Notes that an option has no effect. Warnings never quote a value, which may come from a secret.
    fn ignore(&mut self, option: &str, why: &str) {
        self.warn(format!("{option} has no effect: {why}"));
    }

    fn warn(&mut self, warning: String) {
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }
}

fn set_health(health: &mut Health, name: &str, value: String) -> Result<(), NotAllowed> {
    let bad = |why: &str| invalid(name, &value, why);
    let time = || parse_go_duration(&value).ok_or_else(|| bad("is not a time such as 500ms, 10s or 1m30s"));
    match name {
        "--health-cmd" => health.command = Some(value),
        "--health-interval" => health.interval = Some(time()?),
        "--health-timeout" => health.timeout = Some(time()?),
        "--health-start-period" => health.start_period = Some(time()?),
        "--health-start-interval" => health.start_interval = Some(time()?),
        "--health-retries" => health.retries = Some(value.parse().map_err(|_| bad("is not a number"))?),
        "--no-healthcheck" => health.none = true,
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn set_network(options: &mut ContainerOptions, name: &str, value: String) -> Result<(), NotAllowed> {
    let bad = |why: &str| invalid(name, &value, why);
    let host_name = || parse_host_name(&value).ok_or_else(|| bad("is not a host name"));
    match name {
        "--hostname" => options.hostname = Some(host_name()?),
        // Treat `--name` as a network alias, because concurrent jobs may ask for the same container name.
        "--name" => options.aliases.insert(0, host_name()?),
        "--network-alias" | "--net-alias" => options.aliases.push(host_name()?),
        "--publish" => options.ports.push(value),
        "--add-host" => {
            let (host, address) = parse_host_entry(&value).ok_or_else(|| bad("is not NAME:ADDRESS"))?;
            if address == HOST_GATEWAY {
                let what = "leads to the node, not to the job or its services; use the name of a service";
                options.warn(format!("--add-host with {HOST_GATEWAY} {what}"));
            }
            options.network.hosts.push(format!("{host}:{address}"));
        }
        "--dns" if value.parse::<IpAddr>().is_err() => return Err(bad("is not an IP address")),
        "--dns" => options.network.dns_servers.push(value),
        "--dns-search" | "--domainname" if !is_domain_name(&value) => {
            return Err(bad("is not a domain name"));
        }
        "--dns-search" => options.network.dns_search.push(value),
        "--domainname" => options.network.domain_name = Some(value),
        "--dns-option" | "--dns-opt" if !is_one_word(&value) => return Err(bad("is not one word")),
        "--dns-option" | "--dns-opt" => options.network.dns_options.push(value),
        "--sysctl" => {
            let (key, setting) = value.split_once('=').ok_or_else(|| bad("is not NAME=VALUE"))?;
            if !catalog::SYSCTLS.contains(&key) {
                return Err(not_allowed(
                    name,
                    &format!("a job can set only {}", catalog::SYSCTLS.join(", ")),
                ));
            }
            options.network.sysctls.push((key.to_owned(), setting.to_owned()));
        }
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn set_limit(options: &mut ContainerOptions, name: &str, value: &str) -> Result<(), NotAllowed> {
    let bad = |why: &str| invalid(name, value, why);
    let size = || parse_size(value).ok_or_else(|| bad("is not a size such as 64m or 2g"));
    match name {
        "--shm-size" => options.shm_bytes = Some(size()?),
        "--memory" => options.memory = Some(size()?),
        "--cpus" => {
            options.cpu_millis = Some(parse_cpus(value).ok_or_else(|| bad("is not a number such as 0.5"))?)
        }
        "--pids-limit" => match value.parse::<i64>().map_err(|_| bad("is not a number"))? {
            ..=0 => options.ignore(name, "the node limits the processes of every container"),
            limit => options.pids = Some(u32::try_from(limit).unwrap_or(u32::MAX)),
        },
        "--ulimit" => {
            let limit = parse_ulimit(value).ok_or_else(|| bad("is not NAME=SOFT or NAME=SOFT:HARD"))?;
            if !catalog::ULIMITS.contains(&limit.0.as_str()) {
                return Err(bad(&format!("is not one of {}", catalog::ULIMITS.join(", "))));
            }
            options.ulimits.push(limit);
        }
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn set_rights(options: &mut ContainerOptions, name: &str, value: String) -> Result<(), NotAllowed> {
    match name {
        "--user" => options.user = Some(value),
        "--group-add" => options.groups.push(value),
        "--cap-drop" => options.capabilities.dropped.push(capability_name(&value)),
        "--cap-add" => match capability_name(&value) {
            usual if catalog::USUAL_CAPABILITIES.contains(&usual.as_str()) => {
                options.capabilities.added.push(usual);
            }
            optional if catalog::OPTIONAL_CAPABILITIES.contains(&optional.as_str()) => {
                options.ignore(&format!("{name} {optional}"), "jobs get no further capabilities");
            }
            _ => return Err(not_allowed(name, "this capability would weaken the isolation of jobs")),
        },
        "--security-opt" => match value.split_once(['=', ':']).unwrap_or((&value, "true")) {
            ("no-new-privileges", setting) if parse_boolean(setting) == Some(true) => {
                options.no_new_privileges = true;
            }
            ("no-new-privileges", _) => options.ignore(name, "the node decides whether sudo works"),
            _ => return Err(not_allowed(name, "the node chooses the security profiles of jobs")),
        },
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn set_process(options: &mut ContainerOptions, name: &str, value: String) -> Result<(), NotAllowed> {
    let bad = |why: &str| invalid(name, &value, why);
    match name {
        "--workdir" if !value.starts_with('/') => return Err(bad("is not an absolute path")),
        "--workdir" => options.workdir = Some(value),
        "--entrypoint" => options.entrypoint = Some(value),
        "--env" => match value.split_once('=') {
            Some((variable, text)) => options.env.push((variable.to_owned(), text.to_owned())),
            None => options.ignore("--env without a value", "it would copy a variable of the node"),
        },
        "--label" => {
            let (label, text) = value.split_once('=').unwrap_or((&value, ""));
            if label.starts_with("troupe.") || label.is_empty() {
                return Err(bad(
                    "is not for a job to set: Troupe uses labels of troupe.* to find its containers",
                ));
            }
            options.labels.push((label.to_owned(), text.to_owned()));
        }
        _ => return Err(unknown(name)),
    }
    Ok(())
}

fn set_files(options: &mut ContainerOptions, name: &str, value: String) -> Result<(), NotAllowed> {
    match name {
        "--read-only" => options.read_only = true,
        "--volume" => options.volumes.push(value),
        "--mount" => match mount::parse(&value) {
            Ok(mount::Mount::Tmpfs { path, settings }) => options.tmpfs.push((path, settings)),
            Ok(mount::Mount::Volume(volume)) => options.volumes.push(volume),
            Err(error @ mount::InvalidMount::Setting) => return Err(not_allowed(name, &error.to_string())),
            Err(error) => return Err(invalid(name, &value, &error.to_string())),
        },
        "--tmpfs" => {
            let (path, settings) = value.split_once(':').unwrap_or((&value, ""));
            if !path.starts_with('/') {
                return Err(invalid(name, &value, "is not an absolute path"));
            }
            options.tmpfs.push((path.to_owned(), settings.to_owned()));
        }
        _ => return Err(unknown(name)),
    }
    Ok(())
}
