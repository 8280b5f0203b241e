//! What can make an attempt less trusted than its run (docs/adr/0061).

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{Event, TokenId, TrustLevel};

/// Something that has reached an attempt, directly or through another one, and is not its run's own code.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Influence {
    pub cause: InfluenceCause,
    /// How far the cause is trusted.
    pub level: TrustLevel,
}

/// The variant order is part of the stored format.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum InfluenceCause {
    /// `by` is as in [`crate::Shell`].
    Shell { token: TokenId, by: Arc<str> },
    /// A checkout of the run's repository that is not on the run's ref. Holds the commit, or the name of the
    /// fork that it comes from.
    Source(Arc<str>),
    /// An artifact of a run that built other code, or was less trusted. Holds that run's ref.
    OtherRun(Arc<str>),
    /// An artifact of a trial.
    Trial,
    /// An artifact of a job that has not succeeded.
    FailedJob,
    /// A named volume that branches can write.
    SharedVolume,
    /// A machine of this pool.
    Pool(Arc<str>),
    /// Like `Source`, for a step that has named an unprotected branch or tag. Since release 0.5.
    NamedRef(Arc<str>),
}

impl Influence {
    #[must_use]
    pub fn is_named_ref(&self) -> bool {
        matches!(self.cause, InfluenceCause::NamedRef(_))
    }

    /// Returns whether whoever chose it could not have chosen the code of this event's runs, or has left no commit.
    #[must_use]
    pub fn is_foreign_to(&self, event: &Event) -> bool {
        self.level < event.privilege()
            || matches!(self.cause, InfluenceCause::Shell { .. } | InfluenceCause::Trial)
    }
}

/// Writes a sentence without a subject of its own, for a job or for its files.
impl fmt::Display for Influence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let level = self.level;
        match &self.cause {
            InfluenceCause::Shell { by, .. } => {
                write!(f, "{by} had a shell in it, or in a job whose files or outputs it has got")
            }
            InfluenceCause::Source(commit) | InfluenceCause::NamedRef(commit) => {
                write!(f, "it depends on a checkout of {commit}, which is not on its own ref")
            }
            InfluenceCause::OtherRun(name) => {
                write!(
                    f,
                    "it depends on an artifact of another run, of {name} with the trust level `{level}`"
                )
            }
            InfluenceCause::Trial => f.write_str("it depends on an artifact of a trial"),
            InfluenceCause::FailedJob => {
                f.write_str("it depends on an artifact of a job that did not succeed")
            }
            InfluenceCause::SharedVolume => f.write_str("it depends on a volume that every branch can write"),
            InfluenceCause::Pool(pool) => {
                write!(f, "it depends on a machine of the pool {pool}, which has the trust level `{level}`")
            }
        }
    }
}
