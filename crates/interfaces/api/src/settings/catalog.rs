//! Describes every stored setting, except the options in `cluster_state::options`.
//! docs/internals/add-a-setting.md says how to add one.

use cluster_state::options::LABELS;
use domain::WebhookFormat;

use super::Editor::Nobody;
use super::Shape::{Choice, Flag, List, Number, Secret, Table, Text};
use super::{Field, Kind, Shape, Topic};
use crate::dto::STATUS_FORGES;

macro_rules! kinds {
    ($($name:ident: $pattern:literal, $topic:ident, $noun:literal, $groups:expr;)*) => {
        $(pub static $name: Kind = Kind { pattern: $pattern, topic: Topic::$topic, noun: $noun, own_groups: &$groups };)*
        pub static KINDS: &[&Kind] = &[$(&$name),*];
    };
}

kinds! {
    CONFIG: "config.*.*", Config, "setting of the cluster", [("", CONFIG_VALUE)];
    CONNECTION: "connections.*", Connection, "connection", [("", CONNECTION_FIELDS)];
    ROLE: "roles.*.*", Role, "role", [("", GRANT)];
    POOL: "pools.*", Pool, "pool", [("", POOL_SIZE), ("Each machine", POOL_MACHINE), ("Trust and timing", POOL_RULES)];
    WORKFLOW_POLICY: "workflow_policies.*", WorkflowPolicy, "workflow policy", [("", WORKFLOW_LIMITS)];
    NETWORK_LIST: "network.lists.*", NetworkList, "allow-list", [("", ALLOWED_HOSTS)];
    NETWORK_ENVIRONMENT: "network.environments.*.lists.*", NetworkList, "allow-list of an environment", [("", ALLOWED_HOSTS)];
    NETWORK_OUTSIDERS: "network.outsiders.*", NetworkList, "private hosts for forks", [("", PRIVATE_HOSTS)];
    NOTIFICATION: "notifications.*", NotificationRule, "notification rule", [("", RULE_REPOS), ("", RULE)];
    QUEUE: "queue", Queue, "order of the queue", [("", QUEUE_ORDER)];
    QUEUE_CLUSTER: "queue.cluster", Queue, "limits of the cluster", [("", LIMITS)];
    QUEUE_DEFAULTS: "queue.defaults", Queue, "default limits", [("", WEIGHT), ("", LIMITS), ("", JOB_SIZE)];
    QUEUE_AD_HOC: "queue.ad_hoc", Queue, "limits of ad hoc jobs", [("", WEIGHT), ("", LIMITS)];
    QUEUE_MISSING_LABELS: "queue.missing_labels", Queue, "missing labels", [("", MISSING_LABELS)];
    QUEUE_REPO: "queue.repos.*", Queue, "repository limits", [("", WEIGHT), ("", LIMITS), ("", JOB_SIZE)];
    QUEUE_GROUP: "queue.groups.*", Queue, "group limits", [("", MEMBERS), ("", WEIGHT), ("", LIMITS), ("", JOB_SIZE)];
    QUEUE_LABEL: "queue.labels.*", Queue, "label limits", [("", &[JOBS_AT_ONCE, STARTS]), ("", JOB_SIZE)];
    QUEUE_POOL: "queue.pools.*", Queue, "pool placement", [("", PLACEMENT)];
    QUEUE_RUNS_ON: "queue.runs_on.*", Queue, "label mapping", [("", RUNS_ON)];
    REPO: "repos.*", Repo, "repository",
        [("Runs", RUNS), ("Checks", &[]), ("Trust", &[]), ("Registration", REGISTRATION), ("", REPO_STATE)];
    REPO_VARIABLE: "repos.*.variables.*", Variable, "variable", [("", VARIABLE)];
    REPO_SECRET: "repos.*.secrets.*", Secret, "secret", [("", SECRET)];
    REPO_NOTIFICATION: "repos.*.notifications.*", NotificationRule, "notification rule", [("", RULE)];
    ENVIRONMENT: "repos.*.environments.*", Environment, "environment", [("", ENVIRONMENT_RULES)];
    ENVIRONMENT_VARIABLE: "repos.*.environments.*.variables.*", Variable, "variable", [("", VARIABLE)];
    ENVIRONMENT_SECRET: "repos.*.environments.*.secrets.*", Secret, "secret", [("", SECRET)];
    SHARED_VARIABLE: "shared.*.variables.*", Variable, "variable", [("", VARIABLE)];
    SHARED_SECRET: "shared.*.secrets.*", Secret, "secret", [("", SECRET)];
}

const COUNT: Shape = Number(u32::MAX as u64);
const REFS: &str = "Branches or full refs, such as main or refs/tags/v*. Empty allows all.";
const PATTERNS: &str = "Names such as acme/web, or prefixes such as acme/*.";

/// The audit log lists fields in this order, in which release 0.5 has put the labels here.
const RUNS: &[Field] =
    &[Field::new("enabled", Flag, "Enabled", "The repository starts runs."), LABELS.row.field];

/// A repository that was enabled through a connection gets these from there.
pub const REGISTRATION: &[Field] = &[
    Field::new("clone_url", Text, "Clone URL", "It must have no password."),
    Field::new(
        "cloned_with",
        Choice(&["nothing", "token", "ssh_key"]),
        "Cloned with",
        "The kind of credential.",
    ),
    Field::new("token", Secret, "Token", "It fetches over HTTP."),
    Field::new("ssh_key", Secret, "SSH key", "A private key without a passphrase."),
    Field::new("webhook_secret", Secret, "Webhook secret", "The forge signs its webhooks with it."),
    Field::new("poll_seconds", Number(86_400), "Seconds between polls", "0 turns polling off."),
    Field::new("status_forge", Choice(&STATUS_FORGES), "Commit statuses", "By default, none are sent.")
        .optional(),
    Field::new("status_api_url", Text, "API for statuses", "Such as https://api.github.com.").optional(),
    Field::new("status_token", Secret, "Token for statuses", "It may set commit statuses."),
    Field::new("forge_id", Number(u64::MAX), "Id in the forge", "Jobs see it as github.repository_id."),
    Field::new(
        "forge_owner_id",
        Number(u64::MAX),
        "Owner's id",
        "Jobs see it as github.repository_owner_id.",
    ),
];

const REPO_STATE: &[Field] = &[
    Field::new("connection", Text, "Connection", "The repository is enabled through it.").edited_by(Nobody),
    Field::new("public", Flag, "Public", "Anyone can read its runs.").safe_if(false).edited_by(Nobody),
    Field::new("shadow", Choice(&["off", "on", "with_secrets"]), "Shadow", "It reports and deploys nothing.")
        .edited_by(Nobody),
    Field::new("disabled_workflows", List, "Disabled workflows", "The paths of their files.")
        .edited_by(Nobody),
];

const ENVIRONMENT_RULES: &[Field] = &[
    Field::new("approval", Flag, "Needs approval", "Jobs wait for a reviewer."),
    Field::new(
        "reviewers",
        List,
        "Reviewers",
        "People who have signed in, group:NAME or token:NAME. Naming one turns approval on. Empty allows all developers.",
    ),
    Field::new(
        "prevent_self_review",
        Flag,
        "No self-review",
        "Whoever pushed, dispatched or reran a run cannot approve it.",
    ),
    Field::new("refs", List, "Only for these refs", REFS),
    Field::new("wait_seconds", COUNT, "Seconds to wait", "Each job is held for this time."),
];

const VARIABLE: &[Field] = &[Field::new("value", Text, "Value", "Write it as NAME = \"value\".")];

const CONFIG_VALUE: &[Field] = &[
    Field::new(
        "value",
        Text,
        "Value",
        "Write it as config.queue.log_days = 30, with a name that `troupe cluster config` shows.",
    ),
    Field::new(
        "secret",
        Secret,
        "Secret",
        "Write it as config.mail.password = \"...\", and the empty table [config.mail.password] in the settings.",
    ),
];

const SECRET: &[Field] = &[
    Field::new("value", Secret, "Value", "Jobs read it from the context secrets."),
    Field::new("refs", List, "Only for these refs", REFS),
    Field::new("events", List, "Only for these events", "Such as push or release. Empty allows all."),
    Field::new("workflows", List, "Only for these workflow files", "Such as deploy.yml. Empty allows all."),
];

const RULE_REPOS: &[Field] = &[Field::new("repos", List, "Repositories", "Empty covers all.")];

const RULE: &[Field] = &[
    Field::new("on", List, "Occasions", "Any of failure, recovery and approval."),
    Field::new(
        "branches",
        List,
        "Branches",
        "Such as main or release/*. Empty covers all branches and tags.",
    ),
    Field::new("pull_requests", Flag, "Pull requests", "Their runs count too."),
    Field::new("mail", List, "Mail addresses", "Leave them empty for a webhook."),
    Field::new("url", Secret, "Webhook URL", "Only its server is shown later."),
    Field::new("server", Text, "Server", "The scheme, host and port of the URL.").edited_by(Nobody),
    Field::new("format", Choice(&WebhookFormat::NAMES), "Format", "What the webhook's receiver expects."),
    Field::new("secret", Secret, "Signing secret", "It begins with whsec_, and signs the standard format."),
];

const CONNECTION_FIELDS: &[Field] = &[
    Field::new(
        "kind",
        Choice(&["github", "gitea", "forgejo", "gitlab", "oidc"]),
        "Kind",
        "It cannot change.",
    ),
    Field::new("url", Text, "Address", "The forge's web address, or the provider's issuer."),
    Field::new("api_url", Text, "API", "By default, it follows from the address."),
    Field::new(
        "groups",
        List,
        "Who may sign in",
        "The members of these organisations, teams or groups, such as acme or partner/builders.",
    ),
    Field::new(
        "enable_all",
        List,
        "Enable all repositories of",
        "Names of organisations. Other repositories are enabled one by one.",
    ),
    Field::new(
        "groups_claim",
        Text,
        "Groups claim",
        "An identity provider lists groups in it. It is usually named groups.",
    ),
    Field::new("scopes", List, "Scopes", "An identity provider is also asked for these."),
    Field::new("forge_names", Flag, "Same names", "Its people have the same names in the forges."),
    Field::new("token", Secret, "Access token", "Gitea, Forgejo and GitLab need it."),
    Field::new("client_id", Secret, "Client id", "Without it, the token creates an OAuth application."),
    Field::new("client_secret", Secret, "Client secret", "It belongs to the client id."),
    Field::new("private_key", Secret, "Private key", "A GitHub App needs it."),
    Field::new("webhook_secret", Secret, "Webhook secret", "A GitHub App needs it."),
];

const GRANT: &[Field] = &[
    Field::new(
        "repos",
        List,
        "Repositories",
        "For a viewer, developer or maintainer, such as acme/web or acme/*. They replace the role's earlier ones.",
    ),
    Field::new("ad_hoc", Flag, "Ad hoc jobs", "The role also covers them."),
];

const POOL_SIZE: &[Field] = &[
    Field::new("provider", Text, "Provider", "A name from pools.providers in the peers' configuration. Without one, something else adds the machines.").optional(),
    Field::new("min", COUNT, "Fewest machines", "They stay while nothing runs."),
    Field::new("max", COUNT, "Most machines", "The pool grows no further."),
    Field::new("labels", List, "Labels", "Jobs ask for them in runs-on."),
];

const POOL_MACHINE: &[Field] = &[
    Field::new("slots", Number(1024), "Slots", "It runs this many jobs at once."),
    Field::new("cpu_millis", COUNT, "Milli-CPUs", "1000 stands for one CPU."),
    Field::new("memory_mib", COUNT, "Memory in MiB", "Its jobs share this much."),
    Field::new("disk_mib", COUNT, "Disk in MiB", "Its jobs can reserve this much."),
    Field::new("attributes", Table(&Text), "Attributes", "Such as os=linux."),
    Field::new("taints", List, "Taints", "Jobs must tolerate all of them."),
    Field::new("devices", Table(&Number(255)), "Devices", "Such as gpu=2."),
];

const POOL_RULES: &[Field] = &[
    Field::new("single_job", Flag, "One job per machine", "This needs a provider and one slot."),
    Field::new("forks", Flag, "Takes forks", "The jobs of forks then run only in such pools."),
    Field::new(
        "trust",
        Choice(&["fork", "branch", "protected_ref"]),
        "Trust",
        "The most trusted jobs that it takes.",
    )
    .optional(),
    Field::new("cooldown_seconds", COUNT, "Cooldown seconds", "The time between two rounds of new machines."),
    Field::new("idle_seconds", COUNT, "Idle seconds", "The time until a machine without jobs is deleted."),
    Field::new("start_seconds", COUNT, "Start seconds", "The time within which a new machine must work."),
];

const WORKFLOW_LIMITS: &[Field] = &[
    Field::new("events", List, "Events", "Only these start runs, such as push.").optional(),
    Field::new("actions", List, "Actions", "Only these may be used, such as actions/*.").optional(),
    Field::new("pinned", Flag, "Pinned actions", "A commit id or actions.lock must name each action."),
    Field::new(
        "permissions",
        Table(&Choice(&["read", "write"])),
        "Permissions",
        "Jobs get at most these, such as contents=read.",
    )
    .optional(),
    Field::new("report_only", Flag, "Only report", "Runs get a warning and go on."),
];

const ALLOWED_HOSTS: &[Field] = &[
    Field::new(
        "mode",
        Choice(&["block", "warn", "off"]),
        "Mode",
        "What happens to connections to other hosts. A new list blocks.",
    ),
    Field::new(
        "hosts",
        List,
        "Hosts",
        "Such as example.com, *.example.com:443 or 10.0.0.0/8. Empty allows none.",
    ),
];

const PRIVATE_HOSTS: &[Field] = &[
    Field::new(
        "mode",
        Choice(&["inherit", "block", "warn", "off"]),
        "Mode",
        "What happens when forks and outside events connect to other private addresses. By default, they are blocked.",
    ),
    Field::new("hosts", List, "Hosts", "They may reach these, such as nexus.acme.internal:443."),
];

const QUEUE_ORDER: &[Field] = &[
    Field::new("aging_seconds", COUNT, "Aging seconds", "This wait raises a job's priority by one."),
    Field::new("preemptions_per_hour", COUNT, "Preemptions per hour", "0 turns preemption off."),
];

const JOBS_AT_ONCE: Field =
    Field::new("jobs_at_once", COUNT, "Jobs at once", "With 0, no job starts.").optional();
const STARTS: Field =
    Field::new("starts_per_minute", COUNT, "Starts per minute", "Further jobs wait.").optional();
const LIMITS: &[Field] = &[
    JOBS_AT_ONCE,
    STARTS,
    Field::new("open_jobs", COUNT, "Unfinished jobs", "Further jobs are refused.").optional(),
];
const WEIGHT: &[Field] =
    &[Field::new("weight", COUNT, "Weight", "The size of the fair share. The default is 1.").optional()];
const MEMBERS: &[Field] = &[Field::new("repos", List, "Repositories", PATTERNS)];

const JOB_SIZE: &[Field] = &[
    Field::new("cpu_millis", COUNT, "Milli-CPUs", "Thousandths of a CPU, for jobs that request no size.")
        .optional(),
    Field::new("memory_mib", COUNT, "Memory in MiB", "For jobs that request no size.").optional(),
    Field::new("image", Text, "Image", "For jobs that name no container.").optional(),
];

const RUNS_ON: &[Field] = &[
    Field::new("labels", List, "Labels", "They replace the label in runs-on, such as ubuntu-latest.")
        .optional(),
    Field::new("pool", Text, "Pool", "The pool that runs these jobs.").optional(),
    JOB_SIZE[0],
    JOB_SIZE[1],
];

const MISSING_LABELS: &[Field] = &[
    Field::new("skip", List, "Skip", "Jobs with these labels are skipped, such as macos-*.").optional(),
    Field::new("fail", List, "Fail", "Jobs with these labels fail at once.").optional(),
];

const PLACEMENT: &[Field] = &[
    Field::new(
        "strategy",
        Choice(&["spread", "pack"]),
        "Strategy",
        "Whether the emptiest or the fullest node goes first.",
    ),
    Field::new("repos", List, "Repositories", "The pool takes only their jobs.").optional(),
];
