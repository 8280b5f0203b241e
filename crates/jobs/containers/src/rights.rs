//! What root may do in the containers of a job (docs/adr/0071). Pure.

use domain::{Resource, TrustLevel};

/// `KILL` adds no power: with `SETUID`, root can become any process's user.
const STRICT_CAPABILITIES: [&str; 6] = ["CHOWN", "DAC_OVERRIDE", "FOWNER", "SETUID", "SETGID", "KILL"];

/// The rest of Docker's defaults, except `MKNOD`. The node and its engine open a running job's files as root, so a
/// device file among them would lead to the machine's disks.
const FURTHER_CAPABILITIES: [&str; 7] =
    ["AUDIT_WRITE", "FSETID", "NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETPCAP", "SYS_CHROOT"];

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Rights {
    /// Few capabilities, and sudo only in a runner image.
    #[default]
    Strict,
    /// Those of a plain `docker run`.
    Ordinary,
}

impl Rights {
    #[must_use]
    pub fn for_run(level: TrustLevel) -> Self {
        if level.allows(Resource::OrdinaryRights) { Self::Ordinary } else { Self::Strict }
    }

    pub fn capabilities(self) -> impl Iterator<Item = &'static str> {
        let further = FURTHER_CAPABILITIES.into_iter().filter(move |_| self == Self::Ordinary);
        STRICT_CAPABILITIES.into_iter().chain(further)
    }
}

#[cfg(test)]
mod tests {
    use super::Rights::{Ordinary, Strict};
    use super::*;

    #[test]
    fn outsiders_get_the_strict_rights() {
        assert_eq!(TrustLevel::ALL.map(Rights::for_run), [Strict, Strict, Ordinary, Ordinary]);
    }
}
