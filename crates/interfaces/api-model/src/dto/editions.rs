//! Editions, and what switching to one changes.

use cluster_state::ClusterState;
use domain::{Edition, NewDefault, Repo};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The editions of the cluster and its repositories.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionsView {
    /// The edition that new repositories get, such as `0.3`.
    pub cluster: String,
    /// The newest edition that all nodes know.
    pub newest: String,
    /// The repositories that have an older edition than that, with what it would change for them.
    pub behind: Vec<EditionChangesView>,
}

/// A switch to another edition.
#[derive(Debug, Clone, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SwitchEdition {
    /// The edition to switch to. Default: the newest.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// Names of repositories, or prefixes such as `acme/*`. Default: all repositories, and the cluster itself.
    pub repos: Vec<String>,
    /// True to change nothing, and only say what would change.
    pub dry_run: bool,
}

/// What a switch to another edition changes.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionSwitchView {
    /// The edition that is switched to.
    pub to: String,
    /// The edition that the cluster leaves; null if the cluster's edition stays.
    pub cluster_from: Option<String>,
    /// The repositories whose edition changes.
    pub repos: Vec<EditionChangesView>,
}

/// What another edition changes for one repository.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct EditionChangesView {
    /// Name of the repository.
    pub repo: String,
    /// Its edition before the switch.
    pub from: String,
    /// The defaults that change. Settings that have the new value already are left out.
    pub changes: Vec<DefaultChangeView>,
}

/// A default that an edition turns on or off.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DefaultChangeView {
    /// Machine-readable name.
    #[schemars(extend("enum" = NewDefault::ALL.map(NewDefault::as_str).as_slice()))]
    pub name: String,
    /// True if it is turned on.
    pub on: bool,
    /// What holds while it is on.
    pub description: String,
}

impl EditionsView {
    #[must_use]
    pub fn from_state(state: &ClusterState) -> Self {
        let newest = Edition::newest_in(state.release);
        let repos = state.repo_names.iter().filter_map(|(_, id)| state.repos.get(id));
        let behind =
            repos.filter(|repo| repo.edition() < newest).map(|repo| EditionChangesView::new(repo, newest));
        Self { cluster: state.edition().to_string(), newest: newest.to_string(), behind: behind.collect() }
    }
}

impl EditionChangesView {
    #[must_use]
    pub fn new(repo: &Repo, to: Edition) -> Self {
        let change = |(default, on): (NewDefault, bool)| DefaultChangeView {
            name: default.as_str().to_owned(),
            on,
            description: describe(default).to_owned(),
        };
        Self {
            repo: repo.name.to_string(),
            from: repo.edition().to_string(),
            changes: repo.changes_in_edition(to).into_iter().map(change).collect(),
        }
    }
}

fn describe(default: NewDefault) -> &'static str {
    match default {
        NewDefault::BuildMerge => "pull requests are built as merged into their base (--build-merge)",
        NewDefault::ShareStatusNames => {
            "statuses of a merge queue are named like those of pull requests (--share-status-names)"
        }
        NewDefault::SeparateVolumes => {
            "protected refs have their own volumes, which start empty (--separate-volumes)"
        }
        NewDefault::ListedSubmodules => {
            "the stored credentials fetch only the submodules that are listed (--submodule)"
        }
        NewDefault::ListedActionUsers => {
            "only repositories of the same owner may use its actions (--share-with)"
        }
        NewDefault::RunnerImage => {
            "jobs for which nobody has chosen an image run as the user runner, in an image with GitHub's tools"
        }
        NewDefault::RootlessDocker => {
            "jobs get a rootless Docker engine, except those for forks and outside events (--rootless-docker)"
        }
        NewDefault::SafeJobsGoOn => {
            "jobs without an environment or a concurrency group go on while their node has no leader, and may then run twice"
        }
        NewDefault::CombinedStatus => "each commit has one status for all its workflows (--combined-status)",
        NewDefault::CurrentWorkFirst => {
            "runs take turns, and pull requests go before schedules and replaced commits"
        }
        NewDefault::EarlyFailure => "a run's failure is reported as soon as the run can no longer succeed",
        NewDefault::JobStatuses => "each job has a commit status of its own (--job-statuses)",
        NewDefault::TokensReadNoSecrets => {
            "a service token needs the right admin for a shell in a job with secrets, and for code of its own with --docker"
        }
        NewDefault::KnownReviewers => {
            "an environment that prevents self-review refuses approvers who cannot be told from the pusher"
        }
        NewDefault::NetworkInJobs => {
            "jobs get the proxy and the private CAs that their node's environment variables name"
        }
        NewDefault::ForgeStateCounts => {
            "branches that the forge protects are protected here, and members' forks need no approval"
        }
        NewDefault::ForgeTokens => "connections to Gitea, Forgejo and GitLab give jobs their github.token",
        NewDefault::RunApiInJobs => {
            "GITHUB_API_URL leads to the job's node, which also answers for Troupe's runs"
        }
        NewDefault::ChainsStop => {
            "after 25 runs that seem to start each other, the next one waits for approval"
        }
        NewDefault::LongestPathFirst => {
            "of a run's jobs, the one with the longest path to the run's end starts first"
        }
        NewDefault::ReuseSetup => "jobs reuse set-ups and compiled code of the last day (--reuse-setup)",
        NewDefault::KeptDirectories => "with --reuse-setup, Go and Cargo get their directories back whole",
        NewDefault::SlowShortcutsDrop => "a node drops a shortcut that costs a job more time than it saves",
        NewDefault::CompilerCaches => "with --reuse-setup, compilers use the build cache by themselves",
        NewDefault::ForgeDeployments => "a connected GitHub or GitLab hears of the jobs that deploy",
        NewDefault::OrdinaryRights => {
            "containers have Docker's usual rights, except those for forks and outside events"
        }
        NewDefault::IdleMemory => "a job without a size may use memory that other jobs leave idle",
        NewDefault::SlotsFollowMachine => {
            "in a cluster of this edition, the slots of new nodes and pools follow their CPUs and memory"
        }
        NewDefault::BuilderLayers => "a builder of Buildx keeps its layers and cache mounts for the next run",
        NewDefault::ForgeAddress => {
            "GITHUB_API_URL is the forge's own address, except in jobs that ask about runs"
        }
        NewDefault::OneMemoryLimit => {
            "a job and its services draw on one memory limit, instead of dividing it"
        }
        NewDefault::DeploymentTools => "the runner image has aws, helm and similar tools in /usr/local/bin",
        NewDefault::StrictNewestArtifact => {
            "the URL of the newest artifact skips failed pushes, and serves no older build after a deletion"
        }
        NewDefault::MailToMaintainers => "maintainers get mail about a failure whose pusher is unknown",
        NewDefault::StatementsGoWithArtifacts => "deleting an artifact also deletes its signed statement",
        NewDefault::DisabledIsNotRemoved => {
            "the API names a repository that it has disabled in `disabled`, not in `removed`"
        }
        NewDefault::ReadsNeedPermissions => {
            "in a private repository, a job's permissions also limit its checkout and its reads of runs and artifacts"
        }
        NewDefault::HiddenMirror => "git in a job finds only the commits that its checkout has fetched",
        NewDefault::CommittedActions => "all files of an action named with $/ come from the commit",
        NewDefault::RunnerNames => "each job has a runner.name of its own, which begins with its node's name",
        NewDefault::OutsidersStayPublic => {
            "jobs of forks and outside events reach no private address, except the forge, the mirrors and the proxy"
        }
        NewDefault::WideSearch => {
            "a word in --search also finds numbers, people, jobs, tests, errors and dates"
        }
        NewDefault::DetailedMessages => {
            "notifications name the pull request, and quote a line of the failed log"
        }
        NewDefault::OneFileSystem => {
            "workspace, home, temp and tools are folders of one file system, at GitHub's paths"
        }
        NewDefault::DefaultBranchDispatch => {
            "a dispatch without a ref takes the default branch, even if there is a branch main"
        }
        NewDefault::MissingLabelsExpire => "a job fails if no node has had its labels for 24 hours",
        NewDefault::BranchesLowerTrust => {
            "a job of a protected ref that checks out another branch gets another identity, and saves no caches"
        }
        NewDefault::QuietJobTokens => "what a job does with a GitHub App's token starts no runs",
        NewDefault::StatusesOfRefs => "statuses on GitLab name their branch",
        NewDefault::OneStatusPerName => "two workflows of one name get no further statuses under their paths",
        NewDefault::MachineInLog => {
            "the log of a job in a container begins with five lines about its machine"
        }
        NewDefault::FairSize => "a job without a size gets a fair part of its node's memory, and idle CPUs",
        NewDefault::TokenNames => "github.actor has a token's name instead of its id",
        NewDefault::PullRequestBranches => {
            "the filter `branch` also finds the runs of that branch's pull requests"
        }
        NewDefault::ManyTagsWait => {
            "if more than three tags are pushed at once, their runs wait for approval"
        }
        NewDefault::OneBuildPerPush => {
            "a second webhook for the same push starts no run, even if its body differs"
        }
        NewDefault::QuietReturningRefs => {
            "a webhook starts no run for a deleted branch or tag that returns at its commit"
        }
        NewDefault::FiltersSeeSkippedPushes => {
            "path filters also see the changes of skipped pushes, and those made while their workflow was invalid"
        }
        NewDefault::VolumeEviction => "unused volumes are removed under the disk budget",
        NewDefault::WarmContainers => "jobs may start in warm containers",
        NewDefault::ProxyFirst => {
            "in a cluster of this edition, nodes always reach public servers through the proxy that their variables name"
        }
        NewDefault::WarmFirstPushes => {
            "a job that starts cold in a pull request or branch may run again on its base, to fill the caches"
        }
        NewDefault::TokenAliases => {
            "in files for Gitea and Forgejo, secrets.GITEA_TOKEN and similar names hold the job's token"
        }
        NewDefault::PersonalMail => {
            "people get mail about their failed runs and waiting reviews (troupe notify me)"
        }
        NewDefault::LostDeploymentsEnd => {
            "a job with an environment that is lost after its start is not tried again (x-troupe.retry)"
        }
    }
}
