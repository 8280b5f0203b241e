//! Old rules, which remain only so that old logs replay as they did (docs/adr/0051).
//!
//! Releases up to 0.6 kept an older set of defaults for an upgraded repository, and called it an edition. Agreeing on
//! release 0.7 gives everybody [`Preset::TODAY`]. Add nothing here: a better default applies to everybody.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{Release, Repo};

/// An edition: the defaults that came with a release. The variant order is part of the stored format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Preset {
    /// The defaults of releases 0.1 and 0.2.
    V0_2,
    V0_3,
    V0_4,
    V0_5,
    V0_6,
}

impl Preset {
    pub const ALL: [Self; 5] = [Self::V0_2, Self::V0_3, Self::V0_4, Self::V0_5, Self::V0_6];

    /// Has no old rule. Records still name it, because workers of 0.6 read it.
    pub const TODAY: Self = Self::V0_6;

    /// Returns the newest edition that the nodes of a release know.
    #[must_use]
    pub fn newest_in(release: Release) -> Self {
        Self::ALL.into_iter().rfind(|preset| preset.release() <= release).unwrap_or(Self::V0_2)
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

    #[must_use]
    pub fn follows(self, rule: OldRule) -> bool {
        self < rule.ended_by()
    }
}

impl fmt::Display for Preset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.release().fmt(f)
    }
}

/// A behaviour of an old edition that decides what an entry of the log does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OldRule {
    /// A job waits for ever for labels that no node has.
    EndlessWaitForLabels,
    /// A job without a size gets one CPU and 1 GiB.
    FixedJobSize,
    /// A deployment that is lost after its start is tried again.
    RetriedDeployments,
    /// A service token counts as a developer, who may push.
    PushingTokens,
    /// Somebody who cannot be told from the pusher may approve.
    UnknownReviewers,
    /// The forge's protected branches and its visibility do not count.
    IgnoredForgeState,
    /// The forge does not hear of deployments.
    UnreportedDeployments,
    /// A branch that a job checks out by name lowers only the trust of its artifacts.
    TrustedNamedRefs,
    /// Two workflows of one name get further statuses under their paths.
    PathStatuses,
    /// Any number of tags may start runs at once.
    UnlimitedTags,
    /// A second webhook for a push starts runs if its body differs.
    RepeatedPushes,
    /// A deleted ref that returns at its commit starts runs.
    RunsForReturningRefs,
    /// Path filters forget the changes of skipped pushes.
    ForgottenSkippedPushes,
    /// A signed statement outlives its deleted artifact.
    LastingStatements,
    /// A run's failure is reported only at its end.
    LateFailures,
    /// Runs start in the order of their arrival.
    ArrivalOrder,
    /// A cold job causes no warm-up, and a failed job stores no set-up.
    NoWarmUps,
    /// Forks and outside events reach private addresses.
    OutsidersReachPrivate,
    /// A job runs without rules if the name of its environment is empty.
    EmptyEnvironments,
}

impl OldRule {
    fn ended_by(self) -> Preset {
        match self {
            Self::EndlessWaitForLabels | Self::FixedJobSize => Preset::V0_3,
            Self::RetriedDeployments
            | Self::PushingTokens
            | Self::UnknownReviewers
            | Self::IgnoredForgeState
            | Self::UnreportedDeployments
            | Self::TrustedNamedRefs
            | Self::PathStatuses => Preset::V0_4,
            Self::UnlimitedTags
            | Self::RepeatedPushes
            | Self::RunsForReturningRefs
            | Self::ForgottenSkippedPushes
            | Self::LastingStatements
            | Self::LateFailures
            | Self::ArrivalOrder
            | Self::NoWarmUps
            | Self::OutsidersReachPrivate => Preset::V0_5,
            Self::EmptyEnvironments => Preset::V0_6,
        }
    }
}

impl Repo {
    /// Returns the repository's edition.
    #[must_use]
    pub fn preset(&self) -> Preset {
        // Releases before 0.4 recorded no edition. Only a repository of 0.2 or earlier can lack a list of submodules.
        let unrecorded = if self.trust.submodules.is_some() { Preset::V0_3 } else { Preset::V0_2 };
        self.recorded_defaults.unwrap_or(unrecorded)
    }
}
