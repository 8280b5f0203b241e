//! The forge-independent form of a repository event. It has more details than the cluster stores.
//!
//! All texts are untrusted data and must never reach a shell.

use std::collections::BTreeSet;

use crate::activity::Activity;
use crate::json::{Paths, Text};
use crate::refs::CommitId;

/// Titles, logins, display names and labels are truncated to this length.
const MAX_TITLE_CHARS: usize = 200;
/// Maximum number of changed paths kept for one push.
const MAX_PATHS: usize = 3000;
/// Maximum number of labels kept for one pull request.
const MAX_LABELS: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// New commits on a branch, or a new or moved tag.
    Push(Push),
    /// A new branch or tag. The forge also sends a push with its commits.
    Created(RefChange),
    /// A deleted branch or tag.
    Deleted(RefChange),
    /// An action on a pull request (GitLab: merge request).
    PullRequest(Box<PullRequest>),
    Activity(Box<Activity>),
}

/// New commits on a branch, or a new or moved tag.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Push {
    /// The full name, for example `refs/heads/main`.
    pub git_ref: String,
    /// The old target of the ref. Empty for a new ref, or when the forge does not send it.
    pub before: String,
    /// The new target of the ref: 40 or 64 lower-case hexadecimal digits. For an annotated tag, this is the
    /// id of the tag object. Empty when the forge does not send it (Gogs, for tags).
    pub after: String,
    /// The commit to build. Equals `after`, except for an annotated tag whose commit the forge sent. If
    /// `after` is empty, this is empty too and the ref must be resolved with git.
    pub commit: String,
    /// Whether the push created the ref.
    pub created: bool,
    /// Whether this was a force push. None if the forge does not say.
    pub forced: Option<bool>,
    /// Details of `commit`, if the forge sends them.
    pub head: Option<Commit>,
    pub changed: ChangedPaths,
}

/// A commit's message and author. Both are unverified: the committer can write anything there.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Commit {
    /// The message, cut to 4096 bytes.
    pub message: String,
    pub author: Person,
}

/// The paths that a push changed, sorted and without duplicates.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedPaths {
    /// At most 3000 paths are kept.
    pub paths: Vec<String>,
    /// Whether the forge listed every new commit with all its paths. If false, only git has the full list.
    /// Commits that a force push removed are never listed.
    pub is_complete: bool,
}

/// A branch or tag that was created or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefChange {
    /// The full name, for example `refs/tags/v1`.
    pub git_ref: String,
    /// The commit that a new ref points to, or that a deleted ref last pointed to. Empty if the forge does
    /// not send it.
    pub commit: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefKind {
    /// A ref under `refs/heads/`.
    Branch,
    /// A ref under `refs/tags/`.
    Tag,
}

/// A pull request (GitLab: merge request) and the action on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullRequest {
    pub action: Action,
    /// The number of the pull request in its repository.
    pub number: u64,
    /// The first line of the title, cut to 200 characters.
    pub title: String,
    /// The description, cut to 4096 bytes. Empty when the forge does not send it.
    pub body: String,
    /// The names of at most 100 labels, each cut to 200 characters. Empty when the forge does not send them.
    pub labels: Vec<String>,
    /// The added or removed label, for [`Action::Labeled`] and [`Action::Unlabeled`]. Empty when the forge
    /// does not send it.
    pub label: String,
    /// The person who opened the pull request. Empty if unknown: GitLab names the author only when the author
    /// caused the event.
    pub author: Person,
    /// The source branch, with the proposed commits.
    pub head: Side,
    /// The target branch of the merge.
    pub base: Side,
    /// Whether the head is in a different repository from the base, or in an unknown or deleted one. If so,
    /// the authors may lack push access to the base.
    pub from_fork: bool,
    pub draft: bool,
    pub merged: bool,
    /// The previous head, for `synchronize`. Empty when the forge does not send it.
    pub before: String,
    /// The ref in the base repository from which git can fetch the head, even for a fork. Empty if the forge
    /// provides no such ref.
    pub fetch_ref: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Side {
    /// The branch name, without `refs/heads/`.
    pub branch: String,
    /// The branch's latest commit. Gogs leaves it empty, and Bitbucket Cloud sends only the first 12 digits.
    pub commit: String,
    /// The repository's name on the forge. Empty when the repository was deleted.
    pub repository: String,
}

impl Side {
    /// Returns whether this side's repository is unknown or differs from that of `base`. Compares names, so
    /// use it only for forges that identify repositories by name.
    pub(crate) fn is_fork_of(&self, base: &Self) -> bool {
        self.repository.is_empty() || self.repository != base.repository
    }
}

/// The action on a pull request, named as in GitHub's workflow files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    Opened,
    /// The head has moved. Bitbucket Cloud also sends this when only the text has changed.
    Synchronize,
    Reopened,
    /// The pull request was closed. [`PullRequest::merged`] tells whether it was merged.
    Closed,
    /// The title, text or base has changed.
    Edited,
    Labeled,
    Unlabeled,
    /// The pull request stopped being a draft.
    ReadyForReview,
    ConvertedToDraft,
    /// Any other action, under the forge's own name, cut to 100 characters.
    ForgeSpecific(String),
}

impl Action {
    /// Parses an action name as GitHub spells it.
    #[must_use]
    pub fn from_name(name: &str) -> Self {
        match name {
            "opened" => Self::Opened,
            "synchronize" => Self::Synchronize,
            "reopened" => Self::Reopened,
            "closed" => Self::Closed,
            "edited" => Self::Edited,
            "labeled" => Self::Labeled,
            "unlabeled" => Self::Unlabeled,
            "ready_for_review" => Self::ReadyForReview,
            "converted_to_draft" => Self::ConvertedToDraft,
            other => Self::ForgeSpecific(other.chars().take(100).collect()),
        }
    }

    /// Returns the name used in workflow files.
    #[must_use]
    pub fn as_str(&self) -> &str {
        match self {
            Self::Opened => "opened",
            Self::Synchronize => "synchronize",
            Self::Reopened => "reopened",
            Self::Closed => "closed",
            Self::Edited => "edited",
            Self::Labeled => "labeled",
            Self::Unlabeled => "unlabeled",
            Self::ReadyForReview => "ready_for_review",
            Self::ConvertedToDraft => "converted_to_draft",
            Self::ForgeSpecific(name) => name,
        }
    }
}

/// A person as named by a forge or a commit.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Person {
    /// The unique name on the forge, cut to 200 characters. Empty when unknown.
    pub login: String,
    /// The display name, cut to 200 characters.
    pub name: String,
}

impl Person {
    /// Returns the login, or the display name if there is no login.
    #[must_use]
    pub fn login_or_name(&self) -> &str {
        if self.login.is_empty() { &self.name } else { &self.login }
    }

    #[must_use]
    pub fn new(login: &str, name: &str) -> Self {
        Self { login: title_line(login), name: title_line(name) }
    }
}

/// A repository as named by a forge. Unknown fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Repository {
    /// The name with its owner, group or project: `owner/name`, `group/subgroup/name`, `PROJECT/name`.
    pub name: String,
    pub http_url: String,
    pub ssh_url: String,
    pub web_url: String,
    /// The branch name, without `refs/heads/`.
    pub default_branch: String,
}

impl Repository {
    /// Whether the path of a clone URL ends in the repository's name. Ignores case, because Bitbucket Data
    /// Center writes `PROJECT/name` in webhooks but `project/name` in URLs. No forge has two repositories
    /// whose names differ only in case.
    #[must_use]
    pub fn is_cloned_from(&self, url: &str) -> bool {
        let path = url.trim_end_matches('/').trim_end_matches(".git").as_bytes();
        let Some(at) = path.len().checked_sub(self.name.len()) else { return false };
        let (before, end) = path.split_at(at);
        end.eq_ignore_ascii_case(self.name.as_bytes()) && before.ends_with(b"/") | before.ends_with(b":")
    }
}

impl Commit {
    pub(crate) fn new(message: &Text, author: Person) -> Self {
        Self { message: message.to_string(), author }
    }

    /// Returns the first line of the message, at most 200 characters.
    #[must_use]
    pub fn title(&self) -> String {
        title_line(&self.message)
    }
}

impl ChangedPaths {
    /// Collects the changed paths of all commits. `whole` says whether the forge listed every commit. The
    /// result is also marked incomplete if a list was truncated or there are too many paths.
    pub(crate) fn new<'a>(lists: impl Iterator<Item = &'a Paths>, mut whole: bool) -> Self {
        let mut paths = BTreeSet::new();
        for list in lists {
            whole &= !list.is_truncated;
            for path in list.iter() {
                paths.insert(path);
                if paths.len() > MAX_PATHS {
                    paths.pop_last();
                    whole = false;
                }
            }
        }
        Self { paths: paths.into_iter().map(str::to_owned).collect(), is_complete: whole }
    }
}

impl Push {
    /// Creates a push from the ref and its old and new targets, without commit details. An invalid `before`
    /// is stored as an empty string.
    pub(crate) fn new(git_ref: String, before: &CommitId, after: &CommitId) -> Self {
        Self {
            git_ref,
            before: before.or_empty(),
            after: after.or_empty(),
            commit: after.or_empty(),
            created: *before == CommitId::Zero,
            forced: None,
            head: None,
            changed: ChangedPaths::default(),
        }
    }
}

/// Truncates each label name, drops empty names, and keeps the first `MAX_LABELS`.
pub(crate) fn limit_labels(names: impl Iterator<Item = Text>) -> Vec<String> {
    names.map(|name| title_line(&name)).filter(|name| !name.is_empty()).take(MAX_LABELS).collect()
}

/// Returns the first line of `text`, truncated to `MAX_TITLE_CHARS`.
pub(crate) fn title_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(MAX_TITLE_CHARS).collect()
}

/// The result of parsing one event of a webhook.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParsedEvent {
    /// An event that may start workflows.
    Event(Event),
    /// The event starts no run. Holds the reason, which is returned to the forge.
    NoRun(String),
}
