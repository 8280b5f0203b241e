//! The list of background tasks. docs/operations/tasks.md has a row for each.

use std::time::Duration;

use super::PROOF_LIMIT;

/// When the check `tasks` and the node's log name a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Visibility {
    AtOnce,
    /// For a task that fails briefly in every election or restart.
    WhenLasting,
    /// The log names it at once. Health leaves it to another check, which knows more.
    OwnCheck,
    /// For a proof of progress. The log names a lasting failure, and health has the check `progress`.
    Proof,
}

#[derive(Debug, Clone, Copy)]
pub struct TaskRules {
    /// Appears in the API and in metric labels, so it never changes.
    pub name: &'static str,
    /// Completes "failed to ...".
    pub action: &'static str,
    pub advice: &'static str,
    /// A failure lasts, and is a warning, once a try fails this long after the first one.
    pub patience: Duration,
    /// A failure ends if it is not repeated in this time. None for a task that always tries again.
    pub expiry: Option<Duration>,
    /// A watched try that takes longer counts as hung.
    pub longest_try: Duration,
    pub is_of_leader: bool,
    pub visibility: Visibility,
}

const fn task(name: &'static str, action: &'static str, advice: &'static str) -> TaskRules {
    let patience = Duration::from_secs(5 * 60);
    TaskRules {
        name,
        action,
        advice,
        patience,
        expiry: None,
        longest_try: Duration::from_secs(3600),
        is_of_leader: false,
        visibility: Visibility::AtOnce,
    }
}

/// A task that only sends commands or requests to other nodes, and repeats them within seconds while it must.
const fn cluster_task(name: &'static str, action: &'static str) -> TaskRules {
    task(name, action, CHECK_CLUSTER).quiet().expiry_minutes(2)
}

/// A task that a node repeats only to prove that a path of its real work makes progress.
const fn proof(name: &'static str, action: &'static str, advice: &'static str) -> TaskRules {
    TaskRules { patience: PROOF_LIMIT, visibility: Visibility::Proof, ..task(name, action, advice) }
}

impl TaskRules {
    const fn patience_minutes(self, minutes: u64) -> Self {
        Self { patience: Duration::from_secs(minutes * 60), ..self }
    }

    const fn expiry_minutes(self, minutes: u64) -> Self {
        Self { expiry: Some(Duration::from_secs(minutes * 60)), ..self }
    }

    /// For a task whose one try may go through all stored data.
    const fn slow(self) -> Self {
        Self { longest_try: Duration::from_secs(12 * 3600), ..self }
    }

    const fn on_leader(self) -> Self {
        Self { is_of_leader: true, ..self }
    }

    const fn quiet(self) -> Self {
        Self { visibility: Visibility::WhenLasting, ..self }
    }

    const fn with_own_check(self) -> Self {
        Self { visibility: Visibility::OwnCheck, ..self }
    }
}

const CHECK_CLUSTER: &str = "check the links between the nodes with `troupe status`, and the leader's disk";
const CHECK_DISK: &str = "check the space, the permissions and the disk of node.data_dir on that node";
const CHECK_COPIES: &str = "check the peers' disks and the bucket, and start lost peers; `troupe cluster forget-lost` lists what has no copy";
const CHECK_BUCKET: &str = "check that the bucket answers, and that storage.bucket_options allow listing, reading, writing and deleting";
const CHECK_EXECUTOR: &str = "check the Docker engine or the driver of that node, and the permissions and the disk of its node.data_dir";
const CHECK_FORGE: &str =
    "check that the leader reaches the forge, and that the repository and its token are still valid";
const CHECK_FILES: &str =
    "correct the files on that node: it goes on with what it has loaded, but cannot start again like this";

macro_rules! tasks {
    ($($variant:ident => $rules:expr,)*) => {
        /// A kind of work that a node does by itself, so that no caller sees its errors.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum Task {
            $($variant,)*
        }

        impl Task {
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            #[must_use]
            pub const fn rules(self) -> TaskRules {
                match self {
                    $(Self::$variant => const { $rules },)*
                }
            }
        }
    };
}

tasks! {
    // A failed proof can make those after it fail too, so health names only the first.
    FileProof => proof(
        "file_proof",
        "open files",
        "raise the limit of open files on that node, and look for a client that leaks connections",
    ),
    ProcessorProof => proof(
        "processor_proof",
        "get enough processor time",
        "unless that machine was suspended, check its load, its swapping, and any limit on the node's processor time",
    ),
    SyncProof => proof("sync_proof", "sync to disk", "check the disk of node.data_dir on that node"),
    EngineProof => proof(
        "engine_proof",
        "use the container engine",
        "check Docker and containerd on that node, or restart them",
    ),
    ChangeProof => proof(
        "change_proof",
        "make changes",
        "check the links between the cluster ports of the leader and the other peers, also for large packets",
    ),
    ApplyProof => proof(
        "apply_proof",
        "keep up with the log",
        "wait if the node has just started; otherwise check its disk, its load and its link from the leader",
    ),

    CopySurvey => task("copy_survey", "survey the copies of blobs", CHECK_COPIES).slow().quiet(),
    BlobRepair => task("blob_repair", "replace a damaged or missing copy", CHECK_COPIES).expiry_minutes(60),
    BlobReads => task("blob_reads", "read a log, artifact or cache", CHECK_COPIES).expiry_minutes(60),
    LogSealing => task("log_sealing", "seal or remove a log", CHECK_COPIES).slow().quiet().expiry_minutes(15),
    DiskScrub => task("disk_scrub", "verify the blobs on the disk", CHECK_DISK),
    DiskRelief => task("disk_relief", "make room on the disk", CHECK_DISK).slow(),
    BucketUploads => task("bucket_uploads", "store a blob in the bucket", CHECK_BUCKET).expiry_minutes(15),
    BucketScrub => task("bucket_scrub", "verify the objects in the bucket", CHECK_BUCKET).slow().on_leader(),
    BucketCollection => task("bucket_collection", "delete unused objects in the bucket", CHECK_BUCKET).slow()
        .on_leader(),
    AuditArchiving => task("audit_archiving", "archive old audit records", CHECK_COPIES).on_leader(),
    RunIndex => task("run_index", "update the index of old runs", CHECK_COPIES).slow(),
    AuditIndex => task("audit_index", "update the index of audit records", CHECK_COPIES).slow(),
    StatementIndex => task("statement_index", "update the index of statements", CHECK_COPIES).slow(),
    Backups => task("backups", "store a backup", CHECK_DISK).with_own_check(),
    Retention => task("retention", "delete what has expired", CHECK_CLUSTER).on_leader(),
    RunArchiving => task("run_archiving", "move finished runs out of memory", CHECK_COPIES).slow().on_leader(),
    Signing => task(
        "signing",
        "sign statements about artifacts",
        "check secrets.key_file on the leader, and that the artifact can be read",
    ).on_leader(),
    StatementCompaction => task("statement_compaction", "merge or expire statements", CHECK_COPIES)
        .on_leader(),
    Resealing => task(
        "resealing",
        "seal a secret with the first key",
        "put its old key back into secrets.key_file, or set the secret again",
    ).on_leader(),

    Polling => task(
        "polling",
        "poll a repository",
        "check that the leader reaches the git server; correct the URL or the credentials with `troupe repo add`",
    ).patience_minutes(1).on_leader(),
    RepoChecks => task("repo_checks", "check a repository in its forge", CHECK_FORGE).on_leader(),
    MissedWebhooks => task("missed_webhooks", "look for missed webhooks", CHECK_FORGE)
        .patience_minutes(15).on_leader(),
    Connections => task("connections", "check a connection", CHECK_FORGE).with_own_check().on_leader(),
    Statuses => task("statuses", "send a commit status", CHECK_FORGE).patience_minutes(15).on_leader(),
    Deployments => task("deployments", "report a deployment", CHECK_FORGE).patience_minutes(15).on_leader(),
    Notifications => task(
        "notifications",
        "send a notification",
        "find the rule with `troupe notify list`, and try it with `troupe notify test`",
    ).patience_minutes(15).expiry_minutes(120).on_leader(),
    Traces => task("traces", "send traces", "check the collector").with_own_check().on_leader(),

    Leases => cluster_task("leases", "look after the leases of nodes").on_leader(),
    Scheduling => cluster_task("scheduling", "place jobs").on_leader(),
    Dispatching => cluster_task("dispatching", "hand work to a node").on_leader(),
    Expansions => cluster_task("expansions", "assign deliveries to nodes").on_leader(),
    Timers => cluster_task("timers", "start schedules or end waits").on_leader(),
    Decisions => task(
        "decisions",
        "decide whether a job runs",
        "check that the leader has the memory and the right to start processes",
    ).expiry_minutes(2).on_leader(),
    Pools => cluster_task("pools", "record a change of a pool").on_leader(),
    Membership => cluster_task("membership", "change the members or what they agree on").on_leader(),
    Announcements => cluster_task("announcements", "tell the cluster about the node"),
    Settings => task("settings", "use the stored settings", "correct them with `troupe cluster set`, or give that node the key for secrets"),

    LogFiles => task("log_files", "look after the files of the Raft log", CHECK_DISK),
    Snapshots => task("snapshots", "write a snapshot of the state", CHECK_DISK),
    DiskSpace => task("disk_space", "read the free space of the disk", CHECK_DISK),
    CertificateReload => task("certificate_reload", "reload the node's certificate", CHECK_FILES),
    HttpsReload => task("https_reload", "reload the HTTPS certificate", CHECK_FILES),
    KeyReload => task("key_reload", "reload the keys for secrets", CHECK_FILES),
    CertificateRenewal => task(
        "certificate_renewal",
        "renew the node's certificate",
        "check cluster.ca_key on the peers, and that the node may replace its cluster.cert",
    ),
    Listeners => task("listeners", "accept a connection", "raise the limit of open files on that node")
        .expiry_minutes(2),
    Logging => task(
        "logging",
        "write its log",
        "check what takes the standard error of that node, such as journald, the container's runtime or a disk",
    ).patience_minutes(1),
    // A person's roles are renewed only while they are used.
    RoleRenewal => task(
        "role_renewal",
        "renew a person's roles",
        "check that the node reaches the provider, and the person's account and rate limit there",
    ).quiet().patience_minutes(15).expiry_minutes(10),
    PeerAddresses => task("peer_addresses", "save the addresses of the peers", CHECK_DISK),

    Registration => task("registration", "register for jobs", CHECK_EXECUTOR),
    Firewall => task("firewall", "set the firewall rules of jobs", CHECK_EXECUTOR).quiet(),
    Cleanup => task("cleanup", "remove what jobs have left", CHECK_EXECUTOR).expiry_minutes(30),
    Trash => task("trash", "delete the files of ended attempts", CHECK_DISK),
    DiskBudget => task("disk_budget", "keep within the disk budget", CHECK_EXECUTOR).quiet(),
    Eviction => task("eviction", "remove an unused image or volume", CHECK_EXECUTOR).expiry_minutes(30),
    MirrorPacking => task("mirror_packing", "pack the mirrors of repositories", CHECK_DISK).slow(),
    // Jobs only start later without it, and one job's odd image can make it fail.
    Preparation => task("preparation", "prepare for coming jobs", CHECK_EXECUTOR)
        .quiet().patience_minutes(60).expiry_minutes(30),
    RunnerImages => task(
        "runner_images",
        "get a current runner image",
        "see `troupe image`, and check the Docker engine of that node",
    ).expiry_minutes(120),
    Registries => task("registries", "pull from a registry", "check that registry, or store a mirror in runner.mirrors")
        .expiry_minutes(10),
}

impl Task {
    /// Returns None for a task of a later release.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|task| task.rules().name == name)
    }
}
