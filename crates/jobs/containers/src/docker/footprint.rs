//! Asks the engine where it keeps its data, and that of a container.

use std::fs;
use std::path::{Path, PathBuf};

use bollard::models::ContainerInspectResponse;
use bollard::query_parameters as query;
use rustix::process::Pid;

use super::body::{INIT, bind};
use super::classify_error::request_error;
use super::engine::Engine;
use super::labels::NODE;
use super::responses::parse_leniently;
use crate::first_process::visible_process;
use crate::{ContainerId, Error, Footprint};

/// How the engine names the containerd image store.
pub(super) const SNAPSHOTTER: &str = "io.containerd.snapshotter.v1";
const DEFAULT_STORE: &str = "/var/lib/containerd";

impl Engine {
    pub(super) async fn data_directories(&self) -> Result<Vec<PathBuf>, Error> {
        let ask = || async {
            let about = self.docker.info().await.map_err(|e| request_error("report its settings", &e))?;
            let uses_containerd =
                about.driver_status.iter().flatten().flatten().any(|word| word == SNAPSHOTTER);
            let store = if uses_containerd { self.containerd_directory().await } else { None };
            Ok(store.into_iter().chain(about.docker_root_dir.map(PathBuf::from)).collect())
        };
        self.directories.get_or_try_init(ask).await.cloned()
    }

    /// `data-root` does not move containerd's folder, and the engine does not say where that is. Returns None for a
    /// snapshotter without overlays.
    async fn containerd_directory(&self) -> Option<PathBuf> {
        match self.root_mount_of_new_container().await {
            Ok(mount) => store_of(&upper_directory(&mount)?),
            // On a disk that is full already, no container starts.
            Err(error) => {
                tracing::warn!(%error, "cannot find containerd's folder; assuming {DEFAULT_STORE}");
                Some(DEFAULT_STORE.into())
            }
        }
    }

    async fn root_mount_of_new_container(&self) -> Result<String, Error> {
        let mut body = self.host_script_body(String::new(), &[]);
        body.entrypoint = Some(vec![INIT.to_owned(), "root-mount".to_owned()]);
        body.labels = Some([(NODE.to_owned(), self.node.to_string())].into());
        body.host_config.get_or_insert_default().binds = Some(vec![bind(&self.init, INIT, "ro")?]);
        self.run_host_script(&format!("troupe-{}-store", self.node), "find its layers", body).await
    }

    pub(super) async fn footprint(&self, id: &ContainerId) -> Result<Footprint, Error> {
        let inspected = self.inspect_size(id, false).await?;
        let process = inspected.state.and_then(|state| visible_process(state.pid?, id));
        let named = inspected.graph_driver.and_then(|mut driver| driver.data.remove("UpperDir"));
        let layer = named.map(PathBuf::from).or_else(|| mounted_layer(process?));
        let layer = layer.filter(|layer| fs::read_dir(layer).is_ok());
        let hidden_bytes = match layer {
            Some(_) => 0,
            None => self.inspect_size(id, true).await?.size_rw.unwrap_or(0).try_into().unwrap_or(0),
        };
        // Only volumes have names.
        let volumes = inspected.mounts.into_iter().flatten().filter(|mount| {
            mount.rw == Some(true) && mount.name.as_ref().is_some_and(|name| !name.is_empty())
        });
        let directories = volumes.filter_map(|mount| mount.source).map(PathBuf::from).chain(layer).collect();
        Ok(Footprint { directories, hidden_bytes, process })
    }

    /// With `size`, the engine walks the container's layer.
    async fn inspect_size(&self, id: &ContainerId, size: bool) -> Result<ContainerInspectResponse, Error> {
        let inspected = self.docker.inspect_container(&id.0, Some(query::InspectContainerOptions { size }));
        parse_leniently(inspected.await).map_err(|e| request_error("inspect the container", &e))
    }
}

/// The containerd image store does not say where a layer is, but the container's root mount does.
fn mounted_layer(process: Pid) -> Option<PathBuf> {
    upper_directory(&fs::read_to_string(format!("/proc/{}/mountinfo", process.as_raw_nonzero())).ok()?)
}

fn upper_directory(mounts: &str) -> Option<PathBuf> {
    let root = mounts.lines().find(|line| line.split(' ').nth(4) == Some("/"))?;
    let escaped = root.split([' ', ',']).find_map(|option| option.strip_prefix("upperdir="))?;
    Some(escaped.replace("\\040", " ").into())
}

/// Returns the snapshotter's folder. It outlasts the layer, and a node without root can measure its disk.
fn store_of(layer: &Path) -> Option<PathBuf> {
    layer.ancestors().find(|folder| folder.ends_with("snapshots"))?.parent().map(PathBuf::from)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn store_is_found_from_the_root_mount() {
        let mount = r"9 8 0:5 / / rw - overlay overlay rw,lowerdir=1/fs,upperdir=/snapshots/my\040store/snapshots/2/fs";
        assert_eq!(store_of(&upper_directory(mount).unwrap()), Some("/snapshots/my store".into()));
        assert_eq!(upper_directory("9 8 0:5 /2 / rw - btrfs /dev/sda rw"), None);
    }
}
