//! Installs the shipped drivers and the agents for a node, and watches whether its driver works.

use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

use actors::fitness::{Fitness, Obstacle};
use machines::{Driver, Program};

use crate::config;
use crate::server::Services;

const CHECK_INTERVAL: Duration = Duration::from_secs(15);
const AGENT_PREFIX: &str = "troupe-agent-";
const SHARED_SCRIPT: (&str, &str) = ("common.sh", include_str!("../../config/drivers/common.sh"));

pub(crate) struct ShippedDriver {
    pub(crate) name: &'static str,
    pub(crate) reuses_machines: bool,
    /// Whether its machines take their processors and memory from the node's own computer.
    pub(crate) is_local: bool,
    script: &'static str,
}

const SHIPPED: [ShippedDriver; 4] = [
    ShippedDriver {
        name: "ssh",
        reuses_machines: true,
        is_local: false,
        script: include_str!("../../config/drivers/ssh"),
    },
    ShippedDriver {
        name: "qemu",
        reuses_machines: false,
        is_local: true,
        script: include_str!("../../config/drivers/qemu"),
    },
    ShippedDriver {
        name: "tart",
        reuses_machines: false,
        is_local: false,
        script: include_str!("../../config/drivers/tart"),
    },
    // A jail is fresh, but shares the addresses of its host with all others.
    ShippedDriver {
        name: "jail",
        reuses_machines: true,
        is_local: false,
        script: include_str!("../../config/drivers/jail"),
    },
];

pub(crate) fn shipped(name: &str) -> Option<&'static ShippedDriver> {
    SHIPPED.iter().find(|driver| driver.name == name)
}

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("unknown driver {name:?}: expected ssh, qemu, tart, jail, or the absolute path of a program")]
    Unknown { name: String },
    #[error("cannot install the driver below {}: {source}", path.display())]
    Install { path: PathBuf, source: io::Error },
}

/// Prepares `DATA/driver` for a driver that is set. Blocking.
///
/// # Errors
/// Fails if the driver is unknown, or the directory cannot be written.
pub fn install(config: &config::Driver, data: &Path) -> Result<Driver, Error> {
    let (name, arguments) =
        config.command.split_first().ok_or_else(|| Error::Unknown { name: String::new() })?;
    if shipped(name).is_none() && !name.starts_with('/') {
        return Err(Error::Unknown { name: name.clone() });
    }
    let install = || {
        let data = std::path::absolute(data)?;
        let [scripts, agents, state] =
            ["scripts", "agents", "state"].map(|name| data.join("driver").join(name));
        for directory in [&scripts, &agents, &state] {
            fs::DirBuilder::new().recursive(true).mode(0o700).create(directory)?;
        }
        link_agents(&config.agents, &init_binary::install(&data)?, &agents)?;
        for (name, text) in
            shipped(name).iter().flat_map(|driver| [(driver.name, driver.script), SHARED_SCRIPT])
        {
            // A full disk must not keep a node from starting again.
            if fs::read_to_string(scripts.join(name)).ok().as_deref() != Some(text) {
                crate::managed_keys::replace_file(&scripts.join(name), text, 0o700)?;
            }
        }
        // An absolute name replaces the directory.
        let program =
            Program { path: scripts.join(name).display().to_string(), arguments: arguments.to_vec() };
        Ok(Driver::new(program, state, agents))
    };
    install().map_err(|source| Error::Install { path: data.to_owned(), source })
}

/// Links each platform's agent into one directory. A link may lead to a file that is added later.
fn link_agents(given: &Path, own: &Path, into: &Path) -> io::Result<()> {
    let own_platform = if cfg!(target_arch = "aarch64") { "linux-arm64" } else { "linux-x64" };
    let platforms = [
        "linux-x64",
        "linux-arm64",
        "windows-x64.exe",
        "macos-x64",
        "macos-arm64",
        "freebsd-x64",
        "freebsd-arm64",
    ];
    for platform in platforms {
        let name = format!("{AGENT_PREFIX}{platform}");
        let target =
            if platform == own_platform { own.to_owned() } else { std::path::absolute(given.join(&name))? };
        let link = into.join(name);
        if fs::read_link(&link).ok().as_ref() != Some(&target) {
            drop(fs::remove_file(&link));
            symlink(target, link)?;
        }
    }
    Ok(())
}

/// Adds a failing driver, a full host and the folders that jobs have left there to a node's `other` obstacles. Also
/// starts the task that asks the driver.
pub(crate) fn watch(other: Fitness, driver: Driver, services: &Services) -> Fitness {
    let asked = driver.clone();
    services.add("driver", move || ask_regularly(asked.clone()));

    other.with_check(move || {
        let failure = driver.failure().or_else(|| driver.host().lack_of_room()).map(Obstacle::Driver);
        failure.into_iter().chain(driver.host().leftovers().map(Obstacle::Leftovers))
    })
}

async fn ask_regularly(driver: Driver) {
    loop {
        // The driver keeps the result.
        drop(driver.list().await);
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
