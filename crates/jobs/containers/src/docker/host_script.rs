//! Runs a script on the engine's host, with the host's own programs.
//!
//! A helper container runs it, so a node need not be root and may itself run in a container. The helper uses an
//! empty image created here, because no file from a job's image may run with its rights.

use std::sync::Arc;

use bollard::models::{ContainerCreateBody, HostConfig, HostConfigLogConfig};
use bollard::query_parameters as query;
use futures::TryStreamExt;

use super::classify_error::{excerpt, start_error};
use super::engine::Engine;
use crate::Error;
use crate::start_ledger::RequestKind;

/// Where the helper container sees the host's files.
pub(super) const HOST_ROOT: &str = "/machine";
/// Maximum lines of the helper container's output that are read.
const OUTPUT_LINES: u32 = 100;

/// Name and tag of the helper container's empty image.
const EMPTY_IMAGE: (&str, &str) = ("troupe-empty", "1");
/// A tar archive without files.
const EMPTY_TAR: [u8; 1024] = [0; 1024];

impl Engine {
    /// Describes a container in the host's network that can write only to the host's `/run`.
    pub(super) fn host_script_body(&self, script: String, capabilities: &[&str]) -> ContainerCreateBody {
        let init = self.init.display();
        let binds =
            [format!("{init}:/troupe-init:ro"), format!("/:{HOST_ROOT}:ro"), format!("/run:{HOST_ROOT}/run")];
        ContainerCreateBody {
            user: Some("0:0".to_owned()),
            entrypoint: Some(["/troupe-init", "machine", HOST_ROOT].map(str::to_owned).into()),
            cmd: Some(vec![script]),
            host_config: Some(HostConfig {
                binds: Some(binds.into()),
                network_mode: Some("host".to_owned()),
                // Without this, an engine with user namespaces cannot use the host's network.
                userns_mode: Some("host".to_owned()),
                // The output is read back, which not every log driver supports.
                log_config: Some(HostConfigLogConfig { typ: Some("local".to_owned()), config: None }),
                cap_drop: Some(vec!["ALL".to_owned()]),
                cap_add: Some(capabilities.iter().chain(&["SYS_CHROOT"]).map(ToString::to_string).collect()),
                security_opt: Some(vec!["no-new-privileges".to_owned()]),
                ..Default::default()
            }),
            ..Default::default()
        }
    }

    /// Runs the helper container under this name, and returns its output. `action` says what the script does.
    pub(super) async fn run_host_script(
        &self,
        name: &str,
        action: &'static str,
        body: ContainerCreateBody,
    ) -> Result<String, Error> {
        self.remove(name).await?;
        self.create_helper(name, action, body).await?;
        let output = self.run_helper(name, action).await;
        self.remove(name).await?;
        output
    }

    /// Creates a container from the empty image.
    pub(super) async fn create_helper(
        &self,
        name: &str,
        action: &'static str,
        mut body: ContainerCreateBody,
    ) -> Result<(), Error> {
        body.image = Some(self.empty_image().await?);
        self.adapt(&mut body, None).await?;
        let options = query::CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
        // The engine goes on if the caller is dropped. The task tells a later removal when the container exists.
        let docker = self.docker.clone();
        let starts = Arc::clone(&self.starts);
        let creation = self.helper_creations.spawn(async move {
            starts.observe(RequestKind::Creation, docker.create_container(Some(options), body)).await
        });
        let created = creation.await.map_err(|error| Error::Unreachable(error.into()))?;
        created.map(drop).map_err(|e| start_error(action, &e))
    }

    /// Removes the container of a script whose caller was dropped.
    pub(super) async fn remove_interrupted_helper(&self, name: &str) -> Result<(), Error> {
        // A closed tracker still takes tasks.
        self.helper_creations.close();
        self.helper_creations.wait().await;
        self.remove(name).await
    }

    async fn run_helper(&self, name: &str, action: &'static str) -> Result<String, Error> {
        self.start_container(name).await.map_err(|e| start_error(action, &e))?;
        let exit = self.wait_for_exit(name.to_owned()).await?;
        let output = String::from_utf8_lossy(&self.tail_output(name, OUTPUT_LINES).await?).into_owned();
        match exit.code {
            0 => Ok(output),
            code => Err(Error::Refused { action, why: format!("code {code}: {}", excerpt(&output)) }),
        }
    }

    pub(super) async fn empty_image(&self) -> Result<String, Error> {
        let (repo, tag) = EMPTY_IMAGE;
        let name = format!("{repo}:{tag}");
        if self.images.local_id(&name).await?.is_some() {
            return Ok(name);
        }
        let options = query::CreateImageOptions {
            from_src: Some("-".to_owned()),
            repo: Some(repo.to_owned()),
            tag: Some(tag.to_owned()),
            ..Default::default()
        };
        let files = bollard::body_full(EMPTY_TAR.to_vec().into());
        let created: Result<Vec<_>, _> =
            self.docker.create_image(Some(options), Some(files), None).try_collect().await;
        created.map_err(|e| start_error("make an empty image", &e))?;
        Ok(name)
    }
}
