//! Labels containers and their mounts, if the engine confines containers with SELinux.

use std::path::Path;
use std::{fs, io};

use bollard::models::HostConfig;
use domain::NodeId;
use rustix::fs::{XattrFlags, setxattr};
use sha2::{Digest, Sha256};

use super::classify_error::{request_error, status};
use super::engine::Engine;
use crate::Error;
use crate::start_ledger::RequestKind;

/// What the option `z` gives to the files of a mount.
const SHARED_LABEL: &str = "system_u:object_r:container_file_t:s0";
/// The number of categories in the policies of all distributions.
const CATEGORIES: u16 = 1024;

impl Engine {
    pub(super) async fn add_selinux_labels(
        &self,
        host: &mut HostConfig,
        slot: Option<u16>,
    ) -> Result<(), Error> {
        let Some(own) = &self.own_folders else { return Ok(()) };
        if !*self.selinux.is_used.get_or_try_init(|| self.uses_selinux()).await? {
            return Ok(());
        }
        add_labels(host, &own.data, slot.map(|slot| level_of(self.node, slot)));
        let label = || {
            let attempts = own.attempts.clone();
            async { tokio::task::spawn_blocking(move || label_folders(&attempts)).await? }
        };
        // The first job creates the folder.
        if let Err(error) = self.selinux.has_labelled_attempts.get_or_try_init(label).await
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot label the folder of attempts: SELinux may keep jobs from their checkouts");
        }
        Ok(())
    }

    async fn uses_selinux(&self) -> Result<bool, Error> {
        match self.starts.observe(RequestKind::Query, self.docker.info()).await {
            Ok(about) => Ok(about.security_options.iter().flatten().any(|option| option == "name=selinux")),
            // A proxy in front of the engine may block this endpoint.
            Err(error) if matches!(status(&error), Some(403 | 404)) => Ok(false),
            Err(error) => Err(request_error("report its settings", &error)),
        }
    }
}

/// Labels a folder and those in it. New files inherit the label of their folder, and keep it when they are moved.
fn label_folders(attempts: &Path) -> io::Result<()> {
    let label =
        |path: &Path| setxattr(path, "security.selinux", SHARED_LABEL.as_bytes(), XattrFlags::empty());
    label(attempts)?;
    for entry in fs::read_dir(attempts)? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            label(&entry.path())?;
        }
    }
    Ok(())
}

fn add_labels(host: &mut HostConfig, data: &Path, level: Option<String>) {
    for bind in host.binds.iter_mut().flatten() {
        // `Z` would take a folder away from the other containers that mount it.
        if bind.split_once(':').is_some_and(|(from, _)| Path::new(from).starts_with(data)) {
            bind.push_str(",z");
        }
    }
    let options = host.security_opt.get_or_insert_default();
    match host.network_mode.as_deref() {
        _ if options.iter().any(|option| option.starts_with("label=")) => {}
        // It sets the firewall rules with the machine's own programs, which keep their labels.
        Some("host") => options.push("label=disable".to_owned()),
        _ => options.extend(level.map(|level| format!("label=level:{level}"))),
    }
}

/// Gives the containers of one job, which share a slot, the same categories. With random ones they could not use
/// each other's files and sockets.
fn level_of(node: NodeId, slot: u16) -> String {
    let digest = Sha256::digest(format!("{node}-{slot}"));
    let half = |at: usize| u16::from_be_bytes([digest[at], digest[at + 1]]) % (CATEGORIES / 2);
    format!("s0:c{},c{}", half(0), CATEGORIES / 2 + half(2))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn labelled(network: &str, binds: &[&str], option: &str) -> HostConfig {
        let mut host = HostConfig {
            binds: Some(binds.iter().map(|bind| (*bind).to_owned()).collect()),
            network_mode: Some(network.to_owned()),
            security_opt: Some(vec![option.to_owned()]),
            ..Default::default()
        };
        add_labels(&mut host, Path::new("/data"), Some(level_of(NodeId(1), 1)));
        host
    }

    #[test]
    fn only_the_folders_of_the_node_are_relabelled() {
        let foreign =
            ["/:/machine:ro", "/run:/machine/run", "/opt/node:/n:ro", "/data2:/data:rw", "volume:/v:rw"];
        assert_eq!(labelled("a", &foreign, "no-new-privileges").binds.unwrap(), foreign);
        let own = labelled("a", &["/data/bin/init:/init:ro", "/data/attempts/1:/w:rw"], "no-new-privileges");
        assert_eq!(own.binds.unwrap(), ["/data/bin/init:/init:ro,z", "/data/attempts/1:/w:rw,z"]);
    }

    #[test]
    fn containers_of_one_slot_share_a_level_unless_they_are_unconfined() {
        let options = |network, option| labelled(network, &[], option).security_opt.unwrap();
        let job = options("slot-1", "no-new-privileges");
        assert!(job[0] == "no-new-privileges" && job[1].starts_with("label=level:s0:c"), "{job:?}");
        assert_eq!(job, options("container:engine", "no-new-privileges"));
        assert_ne!(level_of(NodeId(1), 1), level_of(NodeId(1), 2));
        assert_eq!(options("slot-1", "label=disable"), ["label=disable"]);
        assert_eq!(options("host", "no-new-privileges"), ["no-new-privileges", "label=disable"]);
    }
}
