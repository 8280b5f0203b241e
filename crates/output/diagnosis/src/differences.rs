//! The list of ways in which a job's containers differ from those of a plain `docker run`.
//!
//! node/tests/docker_reference.rs fails for any other difference, and checks the manual against this list.

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Difference {
    DeviceFiles,
    StrictRights,
    FirstProcess,
    Limits,
    OwnFiles,
    MountedWorkspace,
    UdpPorts,
    ServiceRequests,
}

impl Difference {
    pub const ALL: [Self; 8] = [
        Self::DeviceFiles,
        Self::StrictRights,
        Self::FirstProcess,
        Self::Limits,
        Self::OwnFiles,
        Self::MountedWorkspace,
        Self::UdpPorts,
        Self::ServiceRequests,
    ];

    /// Says what a program observes.
    #[must_use]
    pub fn effect(self) -> &'static str {
        match self {
            Self::DeviceFiles => "Root lacks the capability `MKNOD`, so it cannot create device files.",
            Self::StrictRights => {
                "For forks and outside events, root also lacks `AUDIT_WRITE`, `FSETID`, `NET_BIND_SERVICE`, \
                 `NET_RAW`, `SETFCAP`, `SETPCAP` and `SYS_CHROOT`, and sudo works only in runner images."
            }
            Self::FirstProcess => {
                "The command of a service or container step is not process 1, which s6-overlay and systemd need. Start \
                 such an image with `docker run` in a step."
            }
            Self::Limits => {
                "Memory and the number of processes (`runner.pids`) are limited, and `/dev/shm` may take half of the \
                 memory."
            }
            Self::OwnFiles => "Paths that begin with `/troupe` are mounts, which cannot be moved or deleted.",
            Self::MountedWorkspace => {
                "In some jobs, the workspace and `RUNNER_TEMP` are mounts. Renames and hard links to other folders then \
                 fail, and so does deleting these two. Use `mv` or `cp`."
            }
            Self::UdpPorts => "A service's UDP ports are reached by its name, not at `localhost`.",
            Self::ServiceRequests => {
                "Docker refuses some commands on services, such as `rename` and `update`."
            }
        }
    }

    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::DeviceFiles => {
                "The node reads a job's files, and a device among them could be its own disk."
            }
            Self::StrictRights => "Strangers should reach less of the node's kernel.",
            Self::FirstProcess => "Troupe's init must be able to end the container when its node is lost.",
            Self::Limits => "Jobs share their node.",
            Self::OwnFiles => "They hold the init and its link to the node.",
            Self::MountedWorkspace => {
                "A job needs mounts for container steps, a local action that its commit lacks, volumes of the \
                 workspace, a rootful engine, a read-only container, \
                 a user other than root or `runner`, or a node without root."
            }
            Self::UdpPorts => "No port is opened on the node, and the init relays only TCP.",
            Self::ServiceRequests => "Services run on the node's own engine.",
        }
    }

    /// Returns the difference that a line of output, without colours, complains about. The node names UDP ports,
    /// refused requests and a lack of memory itself, when they occur.
    #[must_use]
    pub fn from_line(line: &str) -> Option<Self> {
        let line = line.to_ascii_lowercase();
        let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| line.contains(phrase));
        let is_forbidden = has_any(&["operation not permitted"]);
        if is_forbidden && has_any(&["mknod", "special file"]) {
            Some(Self::DeviceFiles)
        } else if is_forbidden || has_any(&["no new privileges", "effective uid is not 0", "(are you root?)"])
        {
            Some(Self::StrictRights)
        } else if has_any(&[
            "run as pid 1",
            "must be pid 1",
            "--user argument required to run as user manager",
        ]) {
            Some(Self::FirstProcess)
        } else if has_any(&["fork: retry", "can't fork", "cannot fork", "unable to create native thread"]) {
            Some(Self::Limits)
        } else if has_any(&["cross-device link"])
            || has_any(&["'/home/runner/work/"]) && has_any(&["resource busy"])
        {
            Some(Self::MountedWorkspace)
        } else {
            (has_any(&["'/troupe"]) && has_any(&["resource busy", "read-only file system"]))
                .then_some(Self::OwnFiles)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Difference::{
        self, DeviceFiles, FirstProcess, Limits, MountedWorkspace, OwnFiles, StrictRights,
    };

    #[test]
    fn complaints_lead_to_their_difference() {
        for (line, expected) in [
            ("tar: dev/null: Cannot mknod: Operation not permitted", Some(DeviceFiles)),
            ("troupe-init: cannot run /opt/server: Operation not permitted (os error 1)", Some(StrictRights)),
            ("sudo: The \"no new privileges\" flag is set", Some(StrictRights)),
            ("s6-overlay-suexec: fatal: can only run as pid 1", Some(FirstProcess)),
            ("bash: fork: retry: Resource temporarily unavailable", Some(Limits)),
            ("rm: cannot remove '/troupe-init': Device or resource busy", Some(OwnFiles)),
            ("/troupe/script-1: line 1: /etc/x: Read-only file system", None),
            ("Error: EXDEV: cross-device link not permitted, rename 'a' -> 'b'", Some(MountedWorkspace)),
            ("mknod: null: File exists", None),
        ] {
            assert_eq!(Difference::from_line(line), expected, "{line}");
        }
    }
}
