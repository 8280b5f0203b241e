//! Editions: the defaults that a repository or a cluster has, named after the release that introduced them
//! (docs/adr/0051).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::{NewDefault, Preset, Release, Repo};

/// The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Edition {
    /// The defaults of releases 0.1 and 0.2.
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
}

impl Edition {
    pub const ALL: [Self; 5] = [Self::V0_2, Self::V0_3, Self::V0_4, Self::V0_5, Self::V0_6];

    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::V0_2 => "0.2",
            Self::V0_3 => "0.3",
            Self::V0_4 => "0.4",
            Self::V0_5 => "0.5",
            Self::V0_6 => "0.6",
        }
    }

    /// Returns the newest edition that the nodes of a release know.
    #[must_use]
    pub fn newest_in(release: Release) -> Self {
        Self::ALL.into_iter().rfind(|edition| edition.release() <= release).unwrap_or(Self::V0_2)
    }

    /// Returns the release that has added the edition.
    #[must_use]
    pub fn release(self) -> Release {
        match self {
            Self::V0_2 => Release::SECOND,
            Self::V0_3 => Release::THIRD,
            Self::V0_4 => Release::FOURTH,
            Self::V0_5 => Release::FIFTH,
            Self::V0_6 => Release::SIXTH,
        }
    }

    pub(crate) fn preset(self) -> Preset {
        match self {
            Self::V0_2 => Preset::V0_2,
            Self::V0_3 => Preset::V0_3,
            Self::V0_4 => Preset::V0_4,
            Self::V0_5 => Preset::V0_5,
            Self::V0_6 => Preset::V0_6,
        }
    }

    #[must_use]
    pub fn has(self, default: NewDefault) -> bool {
        self.preset().has(default)
    }
}

impl fmt::Display for Edition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("expected one of the editions {}", Edition::ALL.map(Edition::as_str).join(", "))]
pub struct UnknownEdition;

impl FromStr for Edition {
    type Err = UnknownEdition;

    fn from_str(text: &str) -> Result<Self, UnknownEdition> {
        Self::ALL.into_iter().find(|edition| edition.as_str() == text.trim()).ok_or(UnknownEdition)
    }
}

impl Repo {
    #[must_use]
    pub fn edition(&self) -> Edition {
        // Releases before 0.4 recorded no edition. Only a repository of 0.2 or earlier can lack a list of submodules.
        let unrecorded = if self.trust.submodules.is_some() { Edition::V0_3 } else { Edition::V0_2 };
        self.recorded_edition.unwrap_or(unrecorded)
    }
}
