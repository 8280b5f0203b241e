//! What root may do in the containers of a job (docs/adr/0071). Pure.

use domain::{Edition, NewDefault, Resource, TrustLevel};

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
    pub fn for_run(edition: Edition, level: TrustLevel) -> Self {
        let is_ordinary = edition.has(NewDefault::OrdinaryRights) && level.allows(Resource::OrdinaryRights);
        if is_ordinary { Self::Ordinary } else { Self::Strict }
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
    fn outsiders_and_older_editions_keep_the_strict_rights() {
        let by_level = |edition| TrustLevel::ALL.map(|level| Rights::for_run(edition, level));
        assert_eq!(by_level(Edition::V0_5), [Strict, Strict, Ordinary, Ordinary]);
        assert_eq!(by_level(Edition::V0_4), [Strict; 4]);
    }
}
