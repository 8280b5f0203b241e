//! What each release has added that other nodes must understand (docs/adr/0080).
//!
//! Add a capability under the unreleased release. Never move one to another release, because old logs must apply
//! as they did. Capabilities are not stored, so their names and order may change, and one goes when nothing asks for it.

use crate::Release;

macro_rules! capabilities {
    ($($release:ident { $($(#[$doc:meta])+ $name:ident,)* })*) => {
        /// Something that a cluster may use once it has agreed on the release that added it.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Capability {
            $($($(#[$doc])+ $name,)*)*
        }

        impl Capability {
            /// Returns the first release that has the capability.
            #[must_use]
            pub const fn release(self) -> Release {
                match self {
                    $($(Self::$name)|* => Release::$release,)*
                }
            }
        }
    };
}

capabilities! {
    SECOND {
        /// The state records which nodes have a copy of each blob.
        BlobCopies,
        /// The deliveries of a ref become runs in the order in which they were accepted.
        DeliveryOrder,
        /// Jobs use JavaScript actions, Docker actions and actions of other repositories.
        ExternalActions,
        /// A person's command carries that person's token, and runs record who asked for them.
        ForwardedTokens,
        /// The state records why a job was skipped or did not succeed.
        JobReasons,
        /// Rules send notifications about failed and recovered workflows.
        Notifications,
        /// The queue has a policy, fair shares and reservations.
        QueuePolicy,
        /// An environment can forbid self-review, and a new review rule also holds queued jobs.
        ReviewRules,
        /// Runs keep the warnings of their expansion.
        RunWarnings,
        /// A repository loses its secrets when its source changes.
        SecretsBoundToSource,
        /// Each workflow numbers its own runs.
        WorkflowRunNumbers,
        /// Triggers list the workflows and their events, and `workflow_run` takes patterns.
        WorkflowTriggers,
    }
    THIRD {
        /// Changes and refusals enter the audit log.
        AuditLog,
        /// The state records each repository's last webhook, fetch and commit status.
        Contacts,
        /// Runs have a numeric `github.run_id` and GitHub's paths.
        GitHubRunIds,
        /// Runs may have more jobs and larger specifications.
        LargeRuns,
        /// The policy sets the sizes of jobs, the labels that no node has, and who may use a pool.
        MachinePolicy,
        /// A push that was found without its webhook does not run again when the webhook arrives.
        RecoveredPushes,
        /// A repository with a new source is a new repository, and the old runs cannot run again.
        RepoReplacement,
        /// All reruns of a run share its number, and count their attempts together.
        RerunFamilies,
        /// Removing a token also removes its sessions.
        SessionsEndWithToken,
    }
    FOURTH {
        /// The cluster has a default for how long artifacts are kept.
        ArtifactRetention,
        /// Labels match in any case.
        CaseInsensitiveLabels,
        /// Nodes compare their clocks, and a jump of time counts towards no deadline.
        ClusterTime,
        /// Forges are told of deployments.
        Deployments,
        /// Nodes run jobs on the machines of a driver.
        Drivers,
        /// The cluster and its repositories record which defaults they have.
        Presets,
        /// Connections track a forge's names and group ids, and renew roles when their groups change.
        ForgeIdentities,
        /// A disabled, archived or moved repository keeps its data, and single workflows can be disabled.
        InactiveRepos,
        /// The state records what makes an attempt less trusted than its run.
        Influences,
        /// Pools have a trust level, and only administrators choose the images of jobs.
        MachineTrust,
        /// Each process says who it is, so that a second copy of a node is refused.
        OneProcessPerNode,
        /// People get mail about their failed runs, and reviewers are told of waiting jobs.
        PersonalMail,
        /// Pools learn what their machines offer, and whether they work.
        PoolLessons,
        /// Refs are compared with the forge or polled, so that a push is built without its webhook.
        RefComparison,
        /// A worker that a person has removed cannot come back.
        RemovedWorkersStayOut,
        /// Attempts report what they have used, and the state sums that by workflow and month.
        ResourceUsage,
        /// Settings that name a repository follow its owner's rename, and end when it is removed.
        SettingsFollowRepos,
        /// The right to open a shell depends on the job's `permissions` and on where its workflow comes from.
        StatedPermissions,
        /// Only an approval releases a job that waits for review, and more people count as its authors.
        StrictReviews,
        /// Commit statuses account for jobs without a node and for broken workflows, and ignore side runs.
        StrictStatuses,
    }
    FIFTH {
        /// Audit records say which settings have changed, and maintainers change more options of a repository.
        AuditedSettings,
        /// Blobs stay as long as a backup needs them.
        BackupsKeepBlobs,
        /// Jobs can use SHA-256 commits and actions named with `$/`, and runs record their workflow's commit.
        CommitFeatures,
        /// Runs record their base commit, the state records flaky tests, and a repository can have them retried.
        FailureKinds,
        /// Allow-lists limit where jobs connect, and attempts record where they did.
        NetworkRules,
        /// Workers may stay behind the agreed release.
        OlderWorkers,
        /// Each ref has a history of its moves, and an unknown pusher satisfies no rule about people.
        RefHistory,
        /// Each workflow has a verdict on each branch and tag, which outlives its runs.
        RefVerdicts,
        /// The rules of a removed repository's environments still hold back the jobs of its open runs.
        RulesOutlastRepos,
        /// Runs have a place in their repository's order, can be moved forward, and can be cancelled when they are replaced.
        RunOrder,
        /// A shell keeps its user from approving, also after its job was retried.
        ShellsOutlastRetries,
        /// Statements can be deleted.
        StatementDeletion,
        /// Every new default depends on the preset. Earlier releases gave some to all repositories.
        StrictPresets,
        /// Runs in shadow skip what is behind a deployment, start followers, and share nothing with real runs.
        StrictShadows,
        /// Nodes report their background tasks, and obstacles that only health shows.
        TaskReports,
        /// Usage counts the attempts that have succeeded, and those that have failed.
        UsageOutcomes,
        /// A commit's verdict outlives its runs and has a status of its own, and a run can fail before its end.
        Verdicts,
        /// A job that has started cold can cause a warm-up of its base branch.
        WarmUps,
    }
    SIXTH {
        /// With a preset before 0.5, a webhook's body counts as repeated for a day only.
        BodiesExpire,
        /// People get mail about their runs with every preset.
        MailForEverybody,
        /// A repository stores the options that have no field of their own.
        OptionTable,
        /// Peers test their links with large messages, and nodes report the faults of links and their overdue proofs.
        Proofs,
        /// A ref's verdict comes from its checks, and nothing excuses a job that its environment has refused.
        SeparateDeployments,
        /// A rollback is a run of its own kind.
        Rollbacks,
        /// A job's record says whether it may have effects outside the cluster.
        JobEffects,
        /// The queue's policy maps what jobs ask for in `runs-on`, and a job without a node says so in its status.
        RunsOnTable,
        /// Deleting a log sends the statuses again that may have quoted it.
        QuotedFailures,
    }
    SEVENTH {
        /// Every repository has today's behaviour, and no old rule applies.
        OneBehaviour,
        /// An attempt's mark decides whether its job is repeated, and the leader can give up single attempts.
        Marks,
        /// A job that has lost borrowed memory reserves it for its next attempt.
        ReclaimedMemory,
        /// A rollback repeats the jobs, checkouts, inputs, artifacts and matrix values of its deployment.
        RecordedDeployments,
        /// A run records that its cancel was forced.
        ForcedCancels,
        /// A commit's status is sent again when its delivery waits for a git server, or for that of an action.
        ActionWaits,
        /// Jobs with GitHub's hosted labels get empty named volumes.
        EmptyVolumes,
        /// Hidden work runs only set-ups, and gives way to every other job. Forks get warm-ups with their own rights.
        HiddenWork,
        /// A run whose deployment was rejected can tell of that and of its ref's recovery in one entry.
        RecoveryAfterRejection,
        /// A run can ask for the approval of a dropped workflow, and a review's run does not count while it is held.
        DroppedWorkflows,
        /// A pattern of the table `runs_on` does not map a label to another system, processor or device.
        StrictPatterns,
        /// Deleting a log also deletes the same job's logs in the run's other attempts.
        WholeLogDeletion,
        /// The statuses that a forge has refused under a repository's old name are sent again under the new one.
        StatusesFollowRenames,
        /// A person's schedule stops when the token that has made it is revoked.
        SchedulesEndWithTokens,
        /// A peer records in how many days its disk will be full.
        DiskForecasts,
        /// An enabled repository gets the rules that its environments have in the forge.
        ForgeEnvironments,
        /// A tag that was deleted is built when a webhook creates it again, also at the same commit.
        RecreatedTags,
        /// Peers announce their URLs, and a connection's webhooks and application follow them.
        PeerUrls,
    }
}

impl Release {
    #[inline]
    #[must_use]
    pub fn has(self, capability: Capability) -> bool {
        self >= capability.release()
    }
}
