//! Commands that were added after the first release. Each is a struct in its own file, and implements
//! [`Later`]. Add new commands only at the end of the list below, because their position determines their
//! encoding.

use serde::{Deserialize, Serialize};

use super::announcing::{AnnounceContents, AnnounceTraits};
use super::artifacts::{DeleteArtifact, ExpireArtifacts, PutArtifact};
use super::backups::RecordBackup;
use super::cancel_delivery::CancelDelivery;
use super::copies::{AddCopies, DropCopies};
use super::environment_secrets::{PutEnvironmentSecret, RemoveEnvironmentSecret};
use super::environment_variables::{PutEnvironmentVariable, RemoveEnvironmentVariable};
use super::finishing::{FinishAttempt, FreeSlot};
use super::keys::AnnounceKeys;
use super::logs::SealLogs;
use super::lost_output::ForgetLostOutput;
use super::missing_labels::ExpireJobs;
use super::notifications::ReportNotification;
use super::outbox::{JobStatusSent, ReportStatus};
use super::partial_reruns::RerunJobs;
use super::policy::PutPolicy;
use super::releases::RaiseRelease;
use super::resealing::Reseal;
use super::reserving::{EndReservation, Reserve};
use super::rules::{PutRule, RemoveRule, ResealRule};
use super::secret_limits::PutLimitedSecret;
use super::sessions::{CloseSession, OpenSession};
use super::settings::{AdoptSettings, AnnounceSettings};
use super::{Answer, Applying};
use crate::{Authority, Command, Release};

/// The properties of a command, and what it does.
pub(super) trait Later {
    /// The release that introduced the command. Until the cluster has agreed on that release, the command is
    /// refused, because older nodes cannot read it.
    fn since(&self) -> Release;
    /// Who may propose the command.
    fn authority(&self) -> Authority;
    /// Must check everything first, and change the state only when nothing can be refused any more.
    fn apply(&self, applying: &mut Applying<'_>) -> Answer;
}

macro_rules! later {
    ($($name:ident),* $(,)?) => {
        /// A command added after the first release.
        #[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
        pub enum LaterCommand {
            $(#[doc = concat!("See [`", stringify!($name), "`].")] $name($name),)*
        }

        impl LaterCommand {
            fn payload(&self) -> &dyn Later {
                match self {
                    $(Self::$name(payload) => payload,)*
                }
            }

            /// The name used in tests and logs.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => stringify!($name),)*
                }
            }
        }

        $(impl From<$name> for Command {
            fn from(payload: $name) -> Self {
                Self::Later(LaterCommand::$name(payload))
            }
        })*
    };
}

later! {
    RaiseRelease, Reseal, AnnounceKeys, PutEnvironmentSecret, RemoveEnvironmentSecret,
    AddCopies, DropCopies, SealLogs, FreeSlot, FinishAttempt, PutArtifact, DeleteArtifact, ExpireArtifacts,
    OpenSession, CloseSession,
    RerunJobs, PutRule, RemoveRule, ResealRule, ReportNotification,
    PutPolicy, AnnounceTraits, AnnounceContents, Reserve, EndReservation,
    CancelDelivery, ForgetLostOutput,
    AnnounceSettings, AdoptSettings, ReportStatus, RecordBackup,
    ExpireJobs, JobStatusSent, PutEnvironmentVariable, RemoveEnvironmentVariable,
    PutLimitedSecret,
}

impl LaterCommand {
    pub(crate) fn since(&self) -> Release {
        self.payload().since()
    }

    pub(crate) fn authority(&self) -> Authority {
        self.payload().authority()
    }

    pub(super) fn apply(&self, applying: &mut Applying<'_>) -> Answer {
        self.payload().apply(applying)
    }
}
