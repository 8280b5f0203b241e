//! What a warm container must have in common with the container that a job asks for.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::SystemTime;

use containers::ContainerSpec;
use containers::sidecar::Volume;

use super::warm_directory;

/// A job's container without what differs between attempts. Paths of the attempt are relative to its directory.
#[derive(Clone)]
pub(crate) struct Template {
    pub(super) spec: ContainerSpec,
    pub(super) image_id: String,
    /// Of the mounts from outside the attempt's directory, with the times of their creation.
    inodes: Vec<(u64, Option<SystemTime>)>,
}

impl Template {
    /// Returns None for a container that cannot be started ahead. Blocking.
    pub(super) fn new(mut spec: ContainerSpec, image_id: String, attempt: &Path) -> Option<Self> {
        let can_pass =
            |(name, value): (&String, &String)| !name.contains(['=', '\0']) && !value.contains('\0');
        if !spec.extras.devices.is_empty() || !spec.env.iter().all(can_pass) {
            return None;
        }
        spec.env.clear();
        let mut inodes = Vec::new();
        for path in warm_directory::mount_sources(&mut spec) {
            match path.strip_prefix(attempt) {
                Ok(inside) => *path = inside.to_owned(),
                // A mount keeps showing a directory that was replaced since, such as a damaged mirror.
                Err(_) => inodes.push(path.metadata().ok().map(|found| (found.ino(), found.created().ok()))?),
            }
        }
        Some(Self { spec, image_id, inodes })
    }

    /// Returns whether containers of the two can stand in for each other.
    pub(super) fn is_like(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|Self { spec, image_id, inodes }| {
            (image_id, inodes, &spec.mounts, spec.resources, spec.pids, spec.slot, &spec.extras)
        });
        own == other
    }

    /// Returns whether the two would be alike in the same slot. Some volumes have their slot in their name.
    pub(super) fn is_like_in_any_slot(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|template| {
            let mut template = template.clone().with_volumes(|volume| Volume { name: None, ..volume });
            template.spec.slot = 0;
            template
        });
        own.is_like(&other)
    }

    pub(crate) fn with_volumes(mut self, change: impl FnMut(Volume) -> Volume) -> Self {
        self.spec.extras.volumes = self.spec.extras.volumes.into_iter().map(change).collect();
        self
    }
}
