//! Validates untrusted ref names and commit ids. Rejects names that git could read as an option or a revision
//! expression.

use common::text::is_commit_id;

use crate::body::{excerpt, no_run};
use crate::error::malformed;
use crate::event::{Event, Push, RefChange, RefKind};
use crate::{ParsedEvent, WebhookError};

/// The result of validating a commit id from a payload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CommitId {
    /// 40 or 64 lower-case hexadecimal digits.
    Id(String),
    /// 40 or 64 zeros, which stand for no commit.
    Zero,
    /// Missing or invalid.
    Unknown,
}

impl CommitId {
    pub(crate) fn parse(text: &str) -> Self {
        let id = text.to_ascii_lowercase();
        if !is_commit_id(&id) {
            return Self::Unknown;
        }
        if id.bytes().all(|b| b == b'0') { Self::Zero } else { Self::Id(id) }
    }

    /// Returns the id, or an empty string for `Zero` and `Unknown`.
    pub(crate) fn or_empty(&self) -> String {
        match self {
            Self::Id(id) => id.clone(),
            Self::Zero | Self::Unknown => String::new(),
        }
    }
}

/// Parses a ref update. The inner result is `Ok` for a push, and `Err` for a deletion or for a ref that is
/// neither a branch nor a tag. Fails if the ref or `after` is invalid; `before` is optional.
pub(crate) fn parse_ref_update(
    git_ref: &str,
    before: &str,
    after: &str,
) -> Result<Result<Push, ParsedEvent>, WebhookError> {
    if let Some(elsewhere) = check_ref(git_ref)? {
        return Ok(Err(elsewhere));
    }
    let from = CommitId::parse(before);
    let to = CommitId::parse(after);
    match to {
        CommitId::Unknown => {
            Err(malformed(format!("after is {:?}, expected 40 or 64 hexadecimal digits", excerpt(after))))
        }
        CommitId::Zero => Ok(Err(ParsedEvent::Event(Event::Deleted(RefChange {
            git_ref: git_ref.to_owned(),
            commit: from.or_empty(),
        })))),
        CommitId::Id(_) => Ok(Ok(Push::new(git_ref.to_owned(), &from, &to))),
    }
}

/// Parses the creation or deletion of a branch or tag. `name` is the short name, which is what forges send.
pub(crate) fn parse_ref_change(
    kind: &str,
    name: &str,
    commit: &str,
) -> Result<Result<RefChange, ParsedEvent>, WebhookError> {
    let kind = match kind {
        "branch" => RefKind::Branch,
        "tag" => RefKind::Tag,
        // For example, GitHub sends the kind `repository` when a repository is created.
        other => return Ok(Err(no_run(format!("a {:?} is neither a branch nor a tag", excerpt(other))))),
    };
    let git_ref = full_ref(kind, name)?;
    Ok(Ok(RefChange { git_ref, commit: CommitId::parse(commit).or_empty() }))
}

/// Builds and validates the full ref name of a branch or tag.
pub(crate) fn full_ref(kind: RefKind, name: &str) -> Result<String, WebhookError> {
    let prefix = match kind {
        RefKind::Branch => "refs/heads/",
        RefKind::Tag => "refs/tags/",
    };
    let git_ref = format!("{prefix}{name}");
    check_ref(&git_ref)?;
    Ok(git_ref)
}

/// Rejects a branch name that is unsafe to pass to git. Accepts an empty name, because the fork and its
/// branch may have been deleted.
pub(crate) fn check_branch_name(name: &str) -> Result<(), WebhookError> {
    if name.is_empty() { Ok(()) } else { full_ref(RefKind::Branch, name).map(drop) }
}

/// Returns a full or abbreviated commit id (at least seven digits) in lower case, or an empty string if it is
/// invalid.
pub(crate) fn parse_short_commit(commit: &str) -> String {
    let usable = (7..=64).contains(&commit.len()) && commit.bytes().all(|b| b.is_ascii_hexdigit());
    if usable { commit.to_ascii_lowercase() } else { String::new() }
}

/// Rejects a ref name that is unsafe to pass to git. Returns None for a branch or tag, and a "no run" result
/// for any other valid ref.
fn check_ref(git_ref: &str) -> Result<Option<ParsedEvent>, WebhookError> {
    let bad = |why: &str| Err(malformed(format!("ref is {:?}, {why}", excerpt(git_ref))));
    if git_ref.len() > 255 {
        return bad("expected at most 255 bytes");
    }
    let Some(rest) = git_ref.strip_prefix("refs/") else {
        return bad("expected refs/heads/... or refs/tags/...");
    };
    let forbidden = |c: char| c.is_control() || " ~^:?*[\\".contains(c);
    let bad_part = |part: &str| part.is_empty() || part.starts_with('.') || part.ends_with(".lock");
    if git_ref.contains(forbidden) || git_ref.contains("..") || git_ref.split('/').any(bad_part) {
        return bad("which git does not allow");
    }
    match rest.split_once('/') {
        Some((_, name)) if name.starts_with('-') => bad("expected a name that does not begin with -"),
        Some(("heads" | "tags", _)) => Ok(None),
        Some(_) => Ok(Some(no_run(format!("{git_ref} is neither a branch nor a tag")))),
        None => bad("expected refs/heads/... or refs/tags/..."),
    }
}
