//! The kinds of prerequisites.

use serde::{Deserialize, Serialize};

/// Something that a workflow needs and that its file cannot bring along. Ordered as a report lists them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Prerequisite {
    /// A Docker engine in the job.
    Docker,
    /// Running programs of another architecture.
    Emulation,
    /// A value for `github.token`.
    ForgeToken,
    IdentityToken,
    /// A secret, by its name in upper case.
    Secret(String),
    /// A variable, by its name in upper case.
    Variable(String),
    Environment(String),
    /// A node with this label, in lower case.
    Label(String),
    System(OtherSystem),
    GitHub(GitHubFeature),
}

impl Prerequisite {
    pub(super) fn secret(name: &str) -> Self {
        match name.to_ascii_uppercase() {
            name if name == "GITHUB_TOKEN" => Self::ForgeToken,
            name => Self::Secret(name),
        }
    }
}

/// An operating system whose jobs need a node with a driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OtherSystem {
    MacOs,
    Windows,
}

impl OtherSystem {
    /// Returns the system that a job's labels name, as in `windows-latest` or `large-macos-15`.
    pub fn from_labels<'a>(labels: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut words = labels.into_iter().flat_map(|label| label.split(|c: char| !c.is_ascii_alphabetic()));
        words.find_map(|word| {
            [Self::MacOs, Self::Windows].into_iter().find(|one| one.name().eq_ignore_ascii_case(word))
        })
    }

    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::MacOs => "macOS",
            Self::Windows => "Windows",
        }
    }
}

/// Something that only GitHub's service or its virtual machines have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GitHubFeature {
    /// What GitHub's API does with runs, artifacts and caches, beyond the reads that a job's node answers.
    RunApi,
    /// The page of a run on the forge.
    RunPage,
    CodeScanning,
    DependencyGraph,
    Pages,
    /// Services that trust only GitHub's identity tokens.
    Attestations,
    /// Changes to the kernel: its settings, modules, mounts, swap and firewall.
    Kernel,
    Snap,
    Kvm,
    /// `github.token` as the credential for GitHub Packages.
    Packages,
    /// `github-actions[bot]` as the login of `github.token`.
    BotLogin,
}

impl GitHubFeature {
    /// Returns a name for programs, which does not change.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::RunApi => "run-api",
            Self::RunPage => "run-page",
            Self::CodeScanning => "code-scanning",
            Self::DependencyGraph => "dependency-graph",
            Self::Pages => "pages",
            Self::Attestations => "attestations",
            Self::Kernel => "kernel",
            Self::Snap => "snap",
            Self::Kvm => "kvm",
            Self::Packages => "packages",
            Self::BotLogin => "bot-login",
        }
    }

    /// Says why the feature is missing here.
    #[must_use]
    pub fn reason(self) -> &'static str {
        match self {
            Self::RunApi => {
                "Troupe answers only reads of runs, jobs and artifacts, and only at $GITHUB_API_URL"
            }
            Self::RunPage => "the forge has no page for a run of Troupe",
            Self::CodeScanning => "code scanning reports to a run on GitHub",
            Self::DependencyGraph => "other forges have no dependency graph",
            Self::Pages => "Pages deploys an artifact that GitHub stores",
            Self::Attestations => {
                "attestations and trusted publishing do not trust a cluster's identity tokens"
            }
            Self::Kernel => "a job cannot change the kernel of its node",
            Self::Snap => "snapd does not run in a container",
            Self::Kvm => "a job has no /dev/kvm of its own",
            Self::Packages => "the registries of GitHub Packages refuse an App's token, also for reading",
            Self::BotLogin => {
                "github.token has another login here, so a step does not find its earlier comments by this one"
            }
        }
    }

    /// Says what to do instead.
    #[must_use]
    pub fn remedy(self) -> &'static str {
        match self {
            Self::RunApi => {
                "read with actions/github-script, and otherwise use `concurrency` or Troupe's API"
            }
            Self::RunPage => "link to the commit, whose status leads to the run",
            Self::CodeScanning => "keep this job on GitHub",
            Self::DependencyGraph => "leave the step out, unless the repository stays on GitHub",
            Self::Pages => "push the site to a branch that Pages serves",
            Self::Attestations => "use a key or a token in a secret",
            Self::Kernel => "make the change on the node, or leave it out",
            Self::Snap => "install the program with apt-get or from its release",
            Self::Kvm => "offer it in node.devices, and ask for it with x-troupe.resources.devices",
            Self::Packages => {
                "use a personal access token (classic) with read:packages or write:packages, from `troupe secret set REPO NAME`"
            }
            Self::BotLogin => "find the comment by a marker in its text",
        }
    }
}
