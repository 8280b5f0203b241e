//! What a job's Docker clients may reach on the node.

use futures::future::BoxFuture;
use job_protocol::docker_wire::Service;

use crate::sidecar::ServicePort;

#[derive(Clone, Copy)]
pub struct JobClient<'a> {
    pub services: &'a [JobService],
    /// False for a job without an engine. It cannot pull through the node.
    pub may_pull: bool,
    /// Starts the job's rootless engine. The error is a message for the user.
    pub start_engine: &'a (dyn Fn() -> BoxFuture<'a, Result<(), String>> + Sync),
    /// Called when a service has started again, before the client hears of it. It may have another address now.
    pub after_restart: &'a (dyn Fn() -> BoxFuture<'a, ()> + Sync),
    /// Writes a line to the job's log, for what clients do not show.
    pub note: &'a (dyn Fn(String) + Sync),
}

/// A service as its job knows it. The node's engine knows neither its names nor its ports.
#[derive(Debug, Clone)]
pub struct JobService {
    /// The first name is the one to show. The last is `job.services.NAME.id`.
    pub container: Service,
    /// Each port, with the one at which the job reaches it.
    pub ports: Vec<(ServicePort, u16)>,
}
