//! Recognises the installations of Docker on which no job can run.

use bollard::models::SystemInfo;

use super::classify_error::{request_error, status};
use super::engine::Engine;
use crate::Error;
use crate::start_ledger::RequestKind;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Unsuitable {
    #[error(
        "Docker is installed as a snap, whose confinement keeps the node's containers from starting; \
         replace it with the package docker.io or docker-ce"
    )]
    Snap,
    /// A permit counts the time since boot, and FIFOs and sockets in shared folders connect within one kernel only.
    #[error(
        "Docker runs on another kernel ({0}), as Docker Desktop and Colima do, so jobs would share neither clock \
         nor pipes with their node; run Troupe on Docker's machine, or install Docker Engine on this one"
    )]
    OtherKernel(String),
}

fn check(about: &SystemInfo, own_kernel: &str) -> Result<(), Unsuitable> {
    // Docker reports the release 6.12-amd64 as 6.12.0-amd64.
    let normalize = |release: &str| release.replace(".0", "");
    if about.docker_root_dir.as_ref().is_some_and(|path| path.starts_with("/var/snap/docker/")) {
        return Err(Unsuitable::Snap);
    }
    match about.kernel_version.as_deref().filter(|release| release.starts_with(|c: char| c.is_ascii_digit()))
    {
        Some(release) if normalize(release) != normalize(own_kernel) => {
            Err(Unsuitable::OtherKernel(release.to_owned()))
        }
        _ => Ok(()),
    }
}

impl Engine {
    /// Asks the engine until it has passed once, so that the node notices when it is replaced.
    pub(super) async fn check_installation(&self) -> Result<(), Error> {
        let ask = || async {
            let about = match self.starts.observe(RequestKind::Query, self.docker.info()).await {
                // A proxy in front of the engine may block this request.
                Err(e) if matches!(status(&e), Some(403 | 404)) => return Ok(()),
                about => about.map_err(|e| request_error("report its settings", &e))?,
            };
            check(&about, &rustix::system::uname().release().to_string_lossy())
                .map_err(|why| Error::Machine { action: "run jobs", why: why.into() })
        };
        self.suitable.get_or_try_init(ask).await.copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn engine_must_share_the_kernel_and_be_no_snap() {
        for (kernel, root, expected) in [
            ("6.12.0-amd64", "/var/lib/docker", Ok(())),
            ("<unknown>", "/data", Ok(())),
            ("6.12-amd64", "/var/snap/docker/common/var-lib-docker", Err(Unsuitable::Snap)),
            ("6.10.14-linuxkit", "/data", Err(Unsuitable::OtherKernel("6.10.14-linuxkit".to_owned()))),
        ] {
            let about = SystemInfo {
                kernel_version: Some(kernel.to_owned()),
                docker_root_dir: Some(root.to_owned()),
                ..SystemInfo::default()
            };
            assert_eq!(check(&about, "6.12-amd64"), expected);
        }
    }
}
