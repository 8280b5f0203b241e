//! Keeps the tools that actions install, in a volume. The init copies tools from the volume and into it.

use std::convert::Infallible;

use attempt::attempt_state::RunningAttempt;
use attempt::disk::directories::CONTROL_MOUNT;
use attempt::published::provider::ActionNeeds;
use containers::SidecarEngine;
use containers::sidecar::Volume;
use domain::{RepoId, Resource};
use job_context::contexts::TOOL_CACHE;
use shortcuts::{Basis, Stamp, Terms};

use super::ContainerReuse;
use super::driver::{Miss, Shortcut};
use crate::container_files::ContainerFiles;
use crate::images::ImageSource;
use crate::machine::ContainerMachine;
use crate::requests::EngineRequests;

pub(super) struct Tools<'a> {
    running: &'a mut RunningAttempt,
    reuse: &'a mut ContainerReuse,
    image: ImageSource<'a>,
    engine: &'a dyn SidecarEngine,
    repo: RepoId,
}

impl<'a> Tools<'a> {
    /// Returns None if the job has no JavaScript action, or mounts another volume at the tool cache's path.
    pub(super) fn new(
        running: &'a mut RunningAttempt,
        image: ImageSource<'a>,
        reuse: &'a mut ContainerReuse,
    ) -> Option<Self> {
        let inputs = &running.inputs;
        let is_taken = inputs.containers.extras.volumes.iter().any(|volume| volume.path == TOOL_CACHE);
        if is_taken || ActionNeeds::from_steps(&inputs.spec.steps).node.is_empty() {
            return None;
        }

        let repo = inputs.repo.as_ref()?.0;
        Some(Self { running, reuse, image, engine: image.executor.engine.sidecars()?, repo })
    }
}

impl Shortcut for Tools<'_> {
    const TERMS: Terms = Terms {
        name: "tools",
        basis: Basis::Content,
        can_be_turned_off: false,
        lowest_trust: Resource::ToolCopies.lowest_level(),
        gauge: None,
    };
    type Found = Volume;
    type Error = Infallible;
    type Work = ();

    /// There is one volume per slot, because a job may replace a tool that another is copying. There is also one per
    /// image, because a tool may need that image's libraries.
    async fn find(&mut self, stamp: &Stamp) -> Result<Volume, Miss<Infallible>> {
        let running = &*self.running;
        let image = self.image;
        let engine = self.engine;
        let id = running
            .retry_engine(|| image.with_repull(|| engine.image_id(image.name)))
            .await
            .map_err(Miss::Fatal)?;

        let state = running.node.replica.view();
        let generation = state.tool_generations().get(&(self.repo, running.node.options.node)).copied();
        let volume = Volume::for_tools(self.repo, running.task.slot, &id, generation, &kept_tools_path());
        Ok(Volume {
            name: volume.name.map(|(repo, name)| (repo, format!("{name}-{}", stamp.as_str()))),
            ..volume
        })
    }

    async fn install(&mut self, volume: Volume) -> Result<Option<String>, Miss<Infallible>> {
        let may_install = self.running.node.replica.view().may_install_tools(self.running.task.attempt);
        self.reuse.keeps_tools = may_install && self.reuse.image.is_none();

        let volume = if self.reuse.keeps_tools { volume } else { for_copying(volume) };
        self.running.inputs.containers.extras.volumes.push(volume);
        Ok(None)
    }
}

/// Lets the init copy tools from a volume, but not add any.
pub(crate) fn for_copying(tools: Volume) -> Volume {
    Volume { read_only: true, ..tools }
}

pub(crate) fn kept_tools_path() -> String {
    format!("{CONTROL_MOUNT}/{}", job_protocol::wire::TOOLS)
}

/// Lets the job's user add tools to their volume, which the engine creates for root. A failure only costs a download.
pub(super) async fn open_volume(machine: &ContainerMachine) {
    let Some(container) = ContainerFiles::open(machine) else { return };
    let opened = container.upload_tar(|to| {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(tar::EntryType::Directory);
        header.set_mode(0o777);
        header.set_size(0);
        let mut tar = tar::Builder::new(to);
        tar.append_data(&mut header, kept_tools_path().trim_start_matches('/'), std::io::empty())?;
        tar.finish()
    });
    if let Err(error) = opened.await {
        tracing::warn!(%error, "cannot let a job keep the tools that it installs");
    }
}
