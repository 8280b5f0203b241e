//! An event in a repository, in the same form for all forges. It has more details than the cluster stores.
//!
//! All texts are untrusted data and must never reach a shell.

use std::collections::BTreeSet;

use crate::activity::Activity;
use crate::json::{Paths, Text};
use crate::refs::CommitId;

/// Limits a title or a name, in characters.
const MAX_TITLE_CHARS: usize = 200;
/// Limits the paths of a push.
const MAX_PATHS: usize = 3000;
/// Limits the labels of a pull request.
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
    /// The commit to build: `after`, or the commit behind an annotated tag if the forge sends it. Empty when
    /// `after` is; it must be looked up then.
    pub commit: String,
    /// Whether the ref is new.
    pub created: bool,
    /// Whether the push removed commits from the ref. None when the forge does not say.
    pub forced: Option<bool>,
    /// Details of `commit`, if the forge sends them.
    pub head: Option<Commit>,
    pub changed: ChangedPaths,
}

/// A commit with the data its author chose. None of it is verified.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Commit {
    /// The message, cut to 4096 bytes.
    pub message: String,
    /// The author named in the commit.
    pub author: Person,
}

/// The paths that a push changed, sorted and without duplicates.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChangedPaths {
    /// At most 3000.
    pub paths: Vec<String>,
    /// Whether `paths` is complete: the forge listed every new commit with its paths. If not, only git has
    /// the full list. (Commits that a forced push removed are never listed.)
    pub is_complete: bool,
}

/// A branch or tag that was created or deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RefChange {
    /// The full name, for example `refs/tags/v1`.
    pub git_ref: String,
    /// The new or last target of the ref. Empty when the forge does not send it.
    pub commit: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefKind {
    /// `refs/heads/`
    Branch,
    /// `refs/tags/`
    Tag,
}

/// A pull request (GitLab: merge request) and the action on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PullRequest {
    pub action: Action,
    /// The number of the pull request in its repository.
    pub number: u64,
    /// At most 200 characters.
    pub title: String,
    /// The description, cut to 4096 bytes. Empty when the forge does not send it.
    pub body: String,
    /// The names of at most 100 labels, each cut to 200 characters. Empty when the forge does not send them.
    pub labels: Vec<String>,
    /// The added or removed label, for [`Action::Labeled`] and [`Action::Unlabeled`]. Empty when the forge
    /// does not send it.
    pub label: String,
    /// The person who opened the pull request. Empty when the forge does not say (GitLab, when somebody else
    /// acts).
    pub author: Person,
    /// The side with the new commits.
    pub head: Side,
    /// The side into which they are to be merged.
    pub base: Side,
    /// Whether the head is in another repository than the base, or in an unknown or deleted one. Its authors
    /// may not have the right to push.
    pub from_fork: bool,
    pub draft: bool,
    pub merged: bool,
    /// The previous head, for `synchronize`. Empty when the forge does not send it.
    pub before: String,
    /// The ref in the base repository under which git finds the head, even of a fork. Empty when the forge
    /// has none.
    pub fetch_ref: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Side {
    /// Without `refs/heads/`.
    pub branch: String,
    /// Empty when the forge does not send it (Gogs). Only the first 12 digits on Bitbucket Cloud.
    pub commit: String,
    /// The repository's name on the forge. Empty when the repository was deleted.
    pub repository: String,
}

impl Side {
    /// Whether this side is in another repository than `base`, or in an unknown one. Its authors may not have
    /// the right to push to `base`. For forges that identify repositories by name.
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
    /// Merged or closed without a merge, see [`PullRequest::merged`].
    Closed,
    /// The title, text or base has changed.
    Edited,
    Labeled,
    Unlabeled,
    /// No longer a draft.
    ReadyForReview,
    ConvertedToDraft,
    /// Any other action, under the forge's own name, cut to 100 characters.
    ForgeSpecific(String),
}

impl Action {
    /// Converts GitHub's name of an action.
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

    /// The name used in workflow files.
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
    /// The login, or the display name if there is no login.
    #[must_use]
    pub fn login_or_name(&self) -> &str {
        if self.login.is_empty() { &self.name } else { &self.login }
    }

    pub(crate) fn new(login: &str, name: &str) -> Self {
        Self { login: title_line(login), name: title_line(name) }
    }
}

/// A repository as named by a forge. Unknown fields are empty.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Repository {
    /// The name with its owner, group or project: `owner/name`, `group/subgroup/name`, `PROJECT/name`.
    pub name: String,
    /// The URL to clone over HTTP.
    pub http_url: String,
    /// The URL to clone over SSH.
    pub ssh_url: String,
    /// The web page.
    pub web_url: String,
    /// Without `refs/heads/`.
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

    /// The first line of the message, at most 200 characters.
    #[must_use]
    pub fn title(&self) -> String {
        title_line(&self.message)
    }
}

impl ChangedPaths {
    /// Sorts the paths of all listed commits and removes duplicates.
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
    /// Creates a push of which only the ref and its old and new target are known. An invalid `before` counts
    /// as empty.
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

/// Cuts the names and the list to their limits.
pub(crate) fn limit_labels(names: impl Iterator<Item = Text>) -> Vec<String> {
    names.map(|name| title_line(&name)).filter(|name| !name.is_empty()).take(MAX_LABELS).collect()
}

/// The first line, cut to the limit of a title.
pub(crate) fn title_line(text: &str) -> String {
    text.lines().next().unwrap_or_default().chars().take(MAX_TITLE_CHARS).collect()
}

/// The result of a webhook, or of one of its events.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ParsedEvent {
    /// An event that may start workflows.
    Event(Event),
    /// The reason why no run can follow, for the answer to the forge.
    NoRun(String),
}
