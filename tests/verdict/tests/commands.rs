//! Says for each command whether the histories play it.

/// The cluster must accept each of these in some history.
pub const PLAYED: &str = "
    AcceptDelivery AcceptForgeDispatch AcceptPossibleRepeat AcceptTrial MoveRefs Tick SubmitRun
    AssignExpansion ExpandDelivery DeferDelivery CancelDelivery
    StartRerun StartRollback Rerun RerunJobs RerunFromForge RerunFresh RerunDebug RebuildJob ContinueRunNumbers
    CancelRun PauseRun ResumeRun PrioritizeRun ApproveRun ReviewJob ClosePullRequest
    DecideJob Place Unplace Reserve EndReservation EndBackoff ExpireJobs Report FreeSlot FinishAttempt
    KeepAttempt ReleaseJob EnterJob AddInfluences MountVolumes
    NoticeSent JobStatusSent CommitStatusSent DeploymentSent ReportStatus PutRule ReportNotification
    DeleteRun DeleteLogs DeleteRunArtifact ForgetRuns ArchiveRuns RestoreRuns ExpireHistory
    PutArtifact DeleteArtifact ExpireArtifacts SealLogs ExpireLogs PutCache UseCache RemoveCaches
    AddCopies DropCopies DropObjects ForgetLostOutput RelieveDisk RecordBackup ReportBackups ArchiveAudit
    AddStatements ReplaceSegments StatementsErased ReportImage
    PutRepo RemoveRepo EnableRepo DisableRepo SwitchRepo UpdateLinkedRepo SwitchWorkflow SetShadow SetProtectedBranches
    PutEnvironment RemoveEnvironment PutPolicy PutConnection RemoveConnection
    CreateToken RevokeToken CreateOwnToken RevokeOwnToken SignIn RenewPerson RemovePerson PutRole RemoveRole
    InitCluster RaiseRelease SetTime AnnounceKeys AnnounceSettings AdoptSettings
    RegisterNode AnnounceTraits SetDrain AbandonAttempts LoseNode RemoveMember
    PutPool RemovePool AddMachines Join LinkWorker RemoveWorker RetireMachine ForgetMachine
";

/// These touch no run, ref, status, approval or stored file. Each comes with what it does instead.
pub const NOT_PLAYED: &[(&str, &str)] = &[
    ("DisplaceHiddenWork", "stops the build of a snapshot, which has no result and is queued again"),
    ("CopyEnvironments", "is PutEnvironment for the rules in the forge"),
    ("SwitchPreset", "is refused from release 0.7 on"),
    ("StoreSecret", "stores a sealed value, which a node reads when it starts a job"),
    ("DeleteSecret", "removes a sealed value, and leaves the jobs that use it as they are"),
    ("StoreVariable", "stores a value that only expressions read"),
    ("DeleteVariable", "removes a value that only expressions read"),
    ("PutSecret", "is StoreSecret for a repository"),
    ("PutLimitedSecret", "is StoreSecret for some refs"),
    ("PutEnvironmentSecret", "is StoreSecret for an environment, whose rules stay"),
    ("PutPrefixSecret", "is StoreSecret for a prefix of names"),
    ("RemoveSecret", "is DeleteSecret for a repository"),
    ("RemoveEnvironmentSecret", "is DeleteSecret for an environment"),
    ("RemovePrefixSecret", "is DeleteSecret for a prefix of names"),
    ("PutVariable", "is StoreVariable for a repository"),
    ("PutEnvironmentVariable", "is StoreVariable for an environment, whose rules stay"),
    ("PutPrefixVariable", "is StoreVariable for a prefix of names"),
    ("RemoveVariable", "is DeleteVariable for a repository"),
    ("RemoveEnvironmentVariable", "is DeleteVariable for an environment"),
    ("RemovePrefixVariable", "is DeleteVariable for a prefix of names"),
    ("Reseal", "stores a repository's secrets again under another key"),
    ("ResealShared", "stores the cluster's secrets again under another key"),
    ("CreateIdentityKey", "adds the key that signs identity tokens"),
    ("RotateIdentityKey", "schedules the next key for identity tokens"),
    ("CreateProvenanceKey", "adds the key that signs statements, but no statement"),
    ("RotateProvenanceKey", "changes the key for later statements, and keeps the public half of the old one"),
    ("PutWorkflowPolicy", "stores limits for workflow files, whose breach arrives as a failed run or job"),
    ("ChangeNetworkList", "limits where jobs connect and run, whose breach arrives as a failed job"),
    ("RemoveWorkflowPolicy", "lifts those limits for later runs"),
    ("CreateLocalToken", "adds a service token for root, as CreateToken does for others"),
    ("CreateJoinToken", "lets a peer ask to join"),
    ("CreateWorkerToken", "lets a worker ask to join"),
    ("OpenSession", "lets a browser act with a token that exists"),
    ("CloseSession", "signs a browser out"),
    ("ReplaceCredentials", "stores a person's tokens for their provider"),
    ("BindGroups", "remembers the forge's ids of groups, which sign-in compares"),
    ("SetRepoOptions", "is PutRepo for the options that maintainers may change"),
    ("SetPublic", "changes only who may read"),
    ("ChooseMail", "stores a person's address and choice of mail"),
    ("RemoveRule", "drops a notification rule and its unsent messages"),
    ("RereadRun", "is StartRerun of all jobs, with the jobs of a new expansion"),
    ("StoreConfig", "stores settings of the nodes"),
    ("RecordAddresses", "stores where a forge sends webhooks and people"),
    ("ReportConnection", "stores the result of a connection's check"),
    ("ReportContact", "stores the last contact with a forge, for the repository's page"),
    ("ReportPool", "stores a provider's failure"),
    ("AnnounceContents", "tells the planner which images and mirrors a node has"),
    ("KeepDownload", "holds the blob of an action or of Node.js, as ReportImage does for an image"),
    ("PutJobSchedule", "stores an ad hoc job and its times"),
    ("RemoveJobSchedule", "removes them, and leaves their runs"),
    ("TickJobSchedule", "is SubmitRun for a schedule"),
    ("RefreshImages", "asks for new runner images, which ReportImage then stores"),
    ("RecordAction", "adds an audit record of a request without a command"),
    ("RecordRefusedSignIn", "adds an audit record of a failed sign-in"),
    ("RecordJobSecrets", "adds an audit record with the names of a job's secrets"),
];
