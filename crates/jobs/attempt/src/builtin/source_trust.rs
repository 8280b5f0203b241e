//! Judges a checkout of the run's own repository that names another ref or commit (docs/adr/0061).

use domain::{Event, Influence, InfluenceCause, Repo, TrustLevel};
use git::{Error, Mirrors, ResolvedRef, Source};

use crate::machine::step::StepContext;

/// The input with which a workflow vouches for a branch or tag. It gives no new right, since a script can fetch any ref.
pub(super) const TRUSTED_REF_INPUT: &str = "trusted-ref";

/// Records what a checkout of `git_ref` does to the job's trust, unless the step vouches for that ref.
pub(super) async fn record(
    ctx: &StepContext,
    influence: Influence,
    git_ref: &str,
    trusted_ref: &str,
) -> std::io::Result<()> {
    let name = branch_or_tag(git_ref);
    if name.is_some_and(|name| [name, git_ref].contains(&trusted_ref)) {
        return Ok(());
    }
    ctx.add_influences(vec![influence]).await?;
    if let Some(name) = name {
        let hint = format!(
            "hint: if the job runs no code from {name}, or you trust all who can push there, add \
             `{TRUSTED_REF_INPUT}: {name}` to this step's `with`; the job then keeps its identity, its caches and \
             trusted artifacts"
        );
        ctx.output.write_line(&hint).await;
    }
    Ok(())
}

/// A tag keeps its full ref, so that nobody can push one in place of a trusted branch.
fn branch_or_tag(git_ref: &str) -> Option<&str> {
    git_ref.strip_prefix("refs/heads/").or(git_ref.starts_with("refs/tags/").then_some(git_ref))
}

/// Returns None if the run's own ref has pointed to the commit. The other commits of a merged branch were not reviewed.
pub(super) async fn judge(
    mirrors: &Mirrors,
    repo: &Repo,
    event: &Event,
    source: &Source,
    found: &ResolvedRef,
) -> Result<Option<Influence>, Error> {
    let (own_ref, own_commit) = event.ref_and_commit();
    let ResolvedRef { git_ref, commit } = found;
    // The head of a squashed pull request is in no merged commit.
    let is_head = *commit == event.commit
        && (!event.builds_merged_pull_request()
            || mirrors.history_contains(source.repo, own_commit, commit).await);
    let is_tip = !git_ref.is_empty() && git_ref == own_ref;
    if commit == own_commit || is_head || is_tip || mirrors.was_tip_of(source.repo, own_commit, commit).await
    {
        return Ok(None);
    }
    // An earlier job of the run may have pushed to its ref, and tagged that commit.
    if is_on_ref(mirrors, source, own_ref, commit).await? {
        return Ok(None);
    }
    let default_ref = event.verified.as_ref().map_or("", |verified| &verified.default_ref);
    let level =
        if repo.protects(git_ref, default_ref) || is_on_ref(mirrors, source, default_ref, commit).await? {
            TrustLevel::ProtectedRef
        } else if mirrors.is_on_branch_or_tag(source, commit).await? {
            TrustLevel::Branch
        } else {
            TrustLevel::Fork
        };
    // A commit id is usually the head of a pull request.
    let is_named = level == TrustLevel::Branch && branch_or_tag(git_ref).is_some();
    let cause = if is_named { InfluenceCause::NamedRef } else { InfluenceCause::Source };
    // The ref's name may hold a secret.
    Ok(Some(Influence { cause: cause(commit.as_str().into()), level }))
}

async fn is_on_ref(mirrors: &Mirrors, source: &Source, git_ref: &str, commit: &str) -> Result<bool, Error> {
    if !git_ref.starts_with("refs/heads/") {
        return Ok(false);
    }
    match mirrors
        .ensure_on_ref(&Source { git_ref: git_ref.to_owned(), commit: commit.to_owned(), ..source.clone() })
        .await
    {
        Ok(_) => Ok(mirrors.was_tip_of(source.repo, git_ref, commit).await),
        Err(Error::NoSuchCommit { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}
