//! Judges a checkout of the run's own repository that names another ref or commit (docs/adr/0061).

use domain::{Event, Influence, InfluenceCause, Repo, TrustLevel};
use git::{Error, Mirrors, ResolvedRef, Source};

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
    // An earlier job of the run may have pushed to its ref.
    if git_ref.is_empty() && is_on_ref(mirrors, source, own_ref, commit).await? {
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
    // The ref's name may hold a secret.
    Ok(Some(Influence { cause: InfluenceCause::Source(commit.as_str().into()), level }))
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
