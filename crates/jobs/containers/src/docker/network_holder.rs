//! An idle container whose network the steps of a restricted build share. A build cannot name its own name server, and
//! Docker would ask the machine's where the guard cannot stop it.

use bollard::models::{ContainerCreateBody, HostConfig};
use bollard::query_parameters::AttachContainerOptions;
use job_protocol::packet_wire::IDLE_SUBCOMMAND;

use super::body::{INIT, bind};
use super::classify_error::{request_error, start_error};
use super::engine::Engine;
use crate::Error;

const ACTION: &str = "prepare the network of a build";

/// The container ends with its input: when this is dropped, or when the node dies.
pub(super) struct NetworkHolder {
    name: String,
    _attachment: bollard::container::AttachContainerResults,
}

impl NetworkHolder {
    pub(super) fn network_mode(&self) -> String {
        format!("container:{}", self.name)
    }
}

impl Engine {
    pub(super) async fn hold_network(
        &self,
        network: &str,
        loan: &network_guard::BridgeLoan,
    ) -> Result<NetworkHolder, Error> {
        let name = format!("{network}-holder");
        let body = ContainerCreateBody {
            entrypoint: Some([INIT, IDLE_SUBCOMMAND].map(str::to_owned).into()),
            open_stdin: Some(true),
            stdin_once: Some(true),
            stop_signal: Some("SIGKILL".to_owned()),
            host_config: Some(HostConfig {
                binds: Some(vec![bind(&self.init, INIT, "ro")?]),
                network_mode: Some(network.to_owned()),
                cap_drop: Some(vec!["ALL".to_owned()]),
                auto_remove: Some(true),
                ..Default::default()
            }),
            ..Default::default()
        };
        self.remove_interrupted_helper(&name).await?;
        loan.confirm_rules().await.map_err(|error| Error::Machine { action: ACTION, why: error.into() })?;
        self.create_helper(&name, ACTION, body).await?;
        let options =
            AttachContainerOptions { stream: true, stdin: true, stdout: true, ..Default::default() };
        let attached = self.docker.attach_container(&name, Some(options)).await;
        let attachment = attached.map_err(|error| request_error(ACTION, &error))?;
        self.start_container(&name).await.map_err(|error| start_error(ACTION, &error))?;
        Ok(NetworkHolder { name, _attachment: attachment })
    }
}
