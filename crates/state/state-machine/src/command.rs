//! The list of commands: every possible change of the replicated state. Each is a struct in `apply/`.

use core::net::IpAddr;
use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{KeyTarget, Release, SinceFormat, Timestamp, TokenId};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::apply::{ApplyCommand, ApplyContext, ApplyResult};
use crate::{
    AbandonAttempts, AcceptDelivery, AcceptForgeDispatch, AcceptPossibleRepeat, AcceptTrial, AddCopies,
    AddInfluences, AddMachines, AddStatements, AdoptSettings, AnnounceContents, AnnounceKeys,
    AnnounceSettings, AnnounceTraits, ApproveRun, ArchiveAudit, ArchiveRuns, AssignExpansion, Authority,
    BindGroups, CancelDelivery, CancelRun, ChangeNetworkList, ChooseMail, ClosePullRequest, CloseSession,
    CommitStatusSent, ContinueRunNumbers, CopyEnvironments, CreateIdentityKey, CreateJoinToken,
    CreateLocalToken, CreateOwnToken, CreateProvenanceKey, CreateToken, CreateWorkerToken, DecideJob,
    DeferDelivery, DeleteArtifact, DeleteLogs, DeleteRun, DeleteRunArtifact, DeleteSecret, DeleteVariable,
    DeploymentSent, DisableRepo, DisplaceHiddenWork, DropCopies, DropObjects, EnableRepo, EndBackoff,
    EndReservation, EnterJob, ExpandDelivery, ExpireArtifacts, ExpireHistory, ExpireJobs, ExpireLogs,
    FinishAttempt, ForgetLostOutput, ForgetMachine, ForgetRuns, FreeSlot, InitCluster, JobStatusSent, Join,
    KeepAttempt, KeepDownload, LinkWorker, LoseNode, MountVolumes, MoveRefs, NoticeSent, OpenSession,
    PauseRun, Place, PrioritizeRun, PutArtifact, PutCache, PutConnection, PutEnvironment,
    PutEnvironmentSecret, PutEnvironmentVariable, PutJobSchedule, PutLimitedSecret, PutPolicy, PutPool,
    PutPrefixSecret, PutPrefixVariable, PutRepo, PutRole, PutRule, PutSecret, PutVariable, PutWorkflowPolicy,
    RaiseRelease, RebuildJob, RecordAction, RecordAddresses, RecordBackup, RecordJobSecrets,
    RecordRefusedSignIn, RefreshImages, ReleaseJob, RelieveDisk, RemoveCaches, RemoveConnection,
    RemoveEnvironment, RemoveEnvironmentSecret, RemoveEnvironmentVariable, RemoveJobSchedule, RemoveMember,
    RemovePerson, RemovePool, RemovePrefixSecret, RemovePrefixVariable, RemoveRepo, RemoveRole, RemoveRule,
    RemoveSecret, RemoveVariable, RemoveWorker, RemoveWorkflowPolicy, RenewPerson, ReplaceCredentials,
    ReplaceSegments, ReportBackups, ReportConnection, ReportContact, ReportImage, ReportNotification,
    ReportPool, ReportStatus, RereadRun, Rerun, RerunDebug, RerunFresh, RerunFromForge, RerunJobs, Reseal,
    ResealShared, Reserve, RestoreRuns, ResumeRun, RetireMachine, ReviewJob, RevokeOwnToken, RevokeToken,
    RotateIdentityKey, RotateProvenanceKey, SealLogs, SetDrain, SetProtectedBranches, SetPublic,
    SetRepoOptions, SetShadow, SetTime, SignIn, StartRerun, StartRollback, StatementsErased, StoreConfig,
    StoreSecret, StoreVariable, SubmitRun, SwitchPreset, SwitchRepo, SwitchWorkflow, Tick, TickJobSchedule,
    Unplace, UpdateLinkedRepo, UseCache,
};

/// A Raft log entry: a command and the time it was proposed. `apply` advances the replicated time to `at`,
/// but only [`SetTime`] moves it back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The proposer's clock.
    pub at: Timestamp,
    /// The API token of the person who asked for the command. Written only once all nodes can read this
    /// field. It precedes the long `command` field, so that the encoder finds out early which format version
    /// the entry needs.
    pub by: SinceFormat<2, Option<TokenId>>,
    /// The address from which that person sent the request, for the audit log.
    pub from: SinceFormat<3, Option<IpAddr>>,
    /// In an `Arc` because the proposer keeps the command for retries.
    pub command: Arc<Command>,
}

impl Entry {
    /// Creates an entry without an API token, for commands that a node proposes on its own.
    #[must_use]
    pub fn new(at: Timestamp, command: Command) -> Self {
        Self { at, command: Arc::new(command), by: SinceFormat::default(), from: SinceFormat::default() }
    }
}

type RegisterNode = crate::NodeRegistration;
type Report = crate::AttemptReport;

/// Defines [`Command`] and its encoding. A `one_tag` command is encoded as its index in that list, then its
/// fields. A `two_tags` command begins with an escape tag, the first index past the `one_tag` list, followed
/// by its index among the `two_tags` commands.
macro_rules! commands {
    (one_tag { $($short:ident,)* } two_tags { $($release:ident { $($long:ident,)* })* }) => {
        commands!(@type $(FIRST $short)* $($($release $long)*)*);
        commands!(@encoding [$($short)*] [$($($long)*)*]);
    };
    (@type $($release:ident $name:ident)*) => {
        /// A change of the state. Changes that must happen together are one command.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($name($name),)*
        }

        $(impl From<$name> for Command {
            fn from(command: $name) -> Self {
                Self::$name(command)
            }
        })*

        impl Command {
            /// The names of all commands.
            pub const NAMES: &[&str] = &[$(stringify!($name),)*];

            /// Returns the command's name, for logs and tests.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self { $(Self::$name(_) => stringify!($name),)* }
            }

            /// Returns the first release that can read this command. The command is refused until the cluster
            /// has agreed on that release.
            #[must_use]
            pub fn since(&self) -> Release {
                match self { $(Self::$name(command) => command.since().max(Release::$release),)* }
            }

            /// Returns who may propose this command.
            #[must_use]
            pub fn authority(&self) -> Authority {
                match self { $(Self::$name(command) => command.authority(),)* }
            }

            /// Returns whether the command adds new work. Other commands only continue or end accepted work.
            #[must_use]
            pub fn adds_work(&self) -> bool {
                match self { $(Self::$name(_) => $name::ADDS_WORK,)* }
            }

            /// Returns what the command creates, if the command is safe to repeat: a second copy then creates
            /// nothing, and its reply names what the first has created.
            #[must_use]
            pub fn target_if_repeatable(&self) -> Option<KeyTarget> {
                match self { $(Self::$name(command) => command.target_if_repeatable(),)* }
            }

            pub(crate) fn apply(&self, context: &mut ApplyContext<'_>) -> ApplyResult {
                match self { $(Self::$name(command) => command.apply(context),)* }
            }
        }
    };
    (@encoding [$($short:ident)*] [$($long:ident)*]) => {
        impl Serialize for Command {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                #[derive(Serialize)]
                enum FirstTag<'a> { $($short(&'a $short),)* SecondTag(SecondTag<'a>) }
                #[derive(Serialize)]
                enum SecondTag<'a> { $($long(&'a $long),)* }
                let tagged = match self {
                    $(Self::$short(command) => FirstTag::$short(command),)*
                    $(Self::$long(command) => FirstTag::SecondTag(SecondTag::$long(command)),)*
                };
                tagged.serialize(serializer)
            }
        }

        impl<'de> Deserialize<'de> for Command {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                #[derive(Deserialize)]
                enum FirstTag { $($short($short),)* SecondTag(SecondTag) }
                #[derive(Deserialize)]
                enum SecondTag { $($long($long),)* }
                Ok(match FirstTag::deserialize(deserializer)? {
                    $(FirstTag::$short(command) => Self::$short(command),)*
                    $(FirstTag::SecondTag(SecondTag::$long(command)) => Self::$long(command),)*
                })
            }
        }
    };
}

// The order of this list determines the encoding, which golden tests in raft-store check. Add a command only
// at the very end, under the release that introduces it.
commands! {
    one_tag {
        InitCluster, RegisterNode, SetDrain, LoseNode, PutRepo, RemoveRepo, CreateToken, RevokeToken,
        AcceptDelivery, AssignExpansion, ExpandDelivery, DeferDelivery, SubmitRun, Rerun, CancelRun,
        Place, Unplace, Report, NoticeSent, ForgetRuns, CreateJoinToken, Join, RemoveMember, PauseRun,
        ResumeRun, DecideJob, ApproveRun, PutSecret, RemoveSecret, PutCache, UseCache, RemoveCaches,
        Tick, PutVariable, RemoveVariable, PutEnvironment, RemoveEnvironment, ReviewJob, EndBackoff,
    }
    two_tags {
        // `RaiseRelease` needs no prior agreement: it is proposed only once every node can read it.
        FIRST { RaiseRelease, }
        SECOND {
            Reseal, AnnounceKeys, PutEnvironmentSecret, RemoveEnvironmentSecret, AddCopies, DropCopies,
            SealLogs, FreeSlot, FinishAttempt, PutArtifact, DeleteArtifact, ExpireArtifacts, OpenSession,
            CloseSession, RerunJobs, PutRule, RemoveRule, ResealShared, ReportNotification, PutPolicy,
            AnnounceTraits, AnnounceContents, Reserve, EndReservation,
        }
        THIRD {
            CancelDelivery, ForgetLostOutput, AnnounceSettings, AdoptSettings, ReportStatus, RecordBackup,
            ExpireJobs, JobStatusSent, PutEnvironmentVariable, RemoveEnvironmentVariable, PutLimitedSecret,
            PutConnection, RemoveConnection, ReportConnection, SignIn, RenewPerson,
            ReplaceCredentials, RemovePerson, CreateOwnToken, RevokeOwnToken, PutRole,
            RemoveRole, EnableRepo, DisableRepo, UpdateLinkedRepo, SetPublic,
            ReportContact, RerunFromForge, PutPrefixSecret, RemovePrefixSecret, PutPrefixVariable,
            RemovePrefixVariable, RecordAction, RecordRefusedSignIn, RecordJobSecrets, ArchiveAudit, RerunFresh,
            AcceptTrial, RerunDebug, KeepAttempt, ReleaseJob, EnterJob, CreateIdentityKey, RotateIdentityKey,
            PutWorkflowPolicy, RemoveWorkflowPolicy, CreateProvenanceKey, RotateProvenanceKey, AddStatements,
            ReplaceSegments, RebuildJob, CreateWorkerToken, LinkWorker, RemoveWorker, PutPool, RemovePool, AddMachines,
            RetireMachine, ForgetMachine, ReportPool,
        }
        FOURTH {
            SwitchPreset, ReportImage, RefreshImages, CreateLocalToken, ReportBackups, SetTime, StartRerun,
            StoreSecret, DeleteSecret, StoreVariable, DeleteVariable, AddInfluences, SwitchRepo, SwitchWorkflow,
            MountVolumes, BindGroups, AcceptForgeDispatch, MoveRefs, SetProtectedBranches, SetShadow, ContinueRunNumbers,
            DeleteRun, DeleteLogs, DeleteRunArtifact, ChooseMail, ClosePullRequest, DeploymentSent,
            ArchiveRuns, RestoreRuns, ExpireHistory, ExpireLogs,
        }
        FIFTH {
            RelieveDisk,
            DropObjects,
            StatementsErased,
            AcceptPossibleRepeat,
            CommitStatusSent,
            PrioritizeRun,
            SetRepoOptions,
            ChangeNetworkList,
        }
        SIXTH {
            StartRollback,
            KeepDownload,
            PutJobSchedule,
            RemoveJobSchedule,
            TickJobSchedule,
        }
        SEVENTH {
            AbandonAttempts,
            DisplaceHiddenWork,
            CopyEnvironments,
            RecordAddresses,
            StoreConfig,
            RereadRun,
        }
    }
}

/// Fails if the command needs a later release than the cluster has agreed on. The error holds the needed
/// release and the agreed release.
pub fn check_release(state: &ClusterState, command: &Command) -> Result<(), (Release, Release)> {
    let needed = command.since();
    if state.release < needed { Err((needed, state.release)) } else { Ok(()) }
}
