//! Decides which Docker engine a job gets (docs/adr/0024).

use domain::{DockerAccess, DockerDenial, Event, Repo, Resource};

use crate::options::{DOCKER, ROOTLESS_DOCKER};

#[must_use]
pub fn docker_access(repo: &Repo, event: &Event) -> DockerAccess {
    let is_trusted = event.may_use(Resource::Engine);
    let name = repo.name.clone();

    DockerAccess::Denied(match ROOTLESS_DOCKER.get(repo).as_str() {
        _ if DOCKER.get(repo) && is_trusted => return DockerAccess::Rootful,
        "all" => return DockerAccess::Rootless,
        "trusted" if is_trusted => return DockerAccess::Rootless,
        _ if !is_trusted => DockerDenial::LowTrust { repo: name, level: event.trust() },
        _ => DockerDenial::TurnedOff { repo: name },
    })
}
