//! Tells whether this machine's kernel allows rootless Docker engines.

use std::fs;
use std::path::Path;

use job_protocol::docker_wire::FUSE_DEVICE;

/// The attribute by which a node announces its [`KernelObstacle`].
pub const OBSTACLE_ATTRIBUTE: &str = "no-rootless-docker";
/// The first version with overlay file systems in user namespaces, and with `mount_setattr`.
const OLDEST_VERSION: (u32, u32) = (5, 12);

/// Why a kernel runs no rootless engine. The message names the remedy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum KernelObstacle {
    #[error("its kernel is older than Linux 5.12; upgrade it")]
    TooOld,
    #[error(
        "its kernel allows no user namespaces; run `sysctl user.max_user_namespaces=15000` there, and restart the node"
    )]
    NoUserNamespaces,
    #[error("its kernel has no FUSE; run `modprobe fuse` there, and restart the node")]
    NoFuse,
}

impl KernelObstacle {
    #[must_use]
    pub fn detect() -> Option<Self> {
        let read = |name: &str| fs::read_to_string(format!("/proc/{name}")).unwrap_or_default();
        // The device loads its module on demand. A node in a container may lack the device that its engine has.
        let has_fuse = Path::new(FUSE_DEVICE).exists() || read("filesystems").contains("\tfuse\n");
        Self::from_settings(&read("sys/kernel/osrelease"), &read("sys/user/max_user_namespaces"), has_fuse)
    }

    fn from_settings(release: &str, max_user_namespaces: &str, has_fuse: bool) -> Option<Self> {
        let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().ok());
        // Without `/proc`, the engine runs on another kernel than this process.
        let version = numbers.next().flatten().zip(numbers.next().flatten())?;
        match max_user_namespaces.trim() {
            _ if version < OLDEST_VERSION => Some(Self::TooOld),
            "" | "0" => Some(Self::NoUserNamespaces),
            _ if !has_fuse => Some(Self::NoFuse),
            _ => None,
        }
    }

    /// Returns the value of [`OBSTACLE_ATTRIBUTE`].
    #[must_use]
    pub fn as_attribute(self) -> &'static str {
        match self {
            Self::TooOld => "old-kernel",
            Self::NoUserNamespaces => "user-namespaces",
            Self::NoFuse => "fuse",
        }
    }

    #[must_use]
    pub fn from_attribute(value: &str) -> Option<Self> {
        [Self::TooOld, Self::NoUserNamespaces, Self::NoFuse]
            .into_iter()
            .find(|one| one.as_attribute() == value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernel_needs_its_version_user_namespaces_and_fuse() {
        for (release, max, expected) in [
            ("5.15.0-91-generic\n", "15000\n", None),
            ("6.1.0\n", "0\n", Some(KernelObstacle::NoUserNamespaces)),
            ("6.1.0\n", "", Some(KernelObstacle::NoUserNamespaces)),
            ("5.4.0\n", "15000\n", Some(KernelObstacle::TooOld)),
            ("", "", None),
        ] {
            assert_eq!(KernelObstacle::from_settings(release, max, true), expected, "{release}");
        }
        assert_eq!(KernelObstacle::from_settings("6.1.0", "1", false), Some(KernelObstacle::NoFuse));
    }
}
