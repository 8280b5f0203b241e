//! Finds the commit that a checkout must get, if its job is a rebuild or part of a rollback (docs/adr/0103).

use domain::{Material, MaterialKind, Rollback};
use git::ResolvedRef;

use super::error::CheckoutError;
use crate::machine::step::StepContext;
use crate::node::materials::may_stand_for;

/// Returns what the repeated job has checked out under this name. None if the checkout resolves its ref itself.
pub(super) fn find(ctx: &StepContext, name: &str) -> Result<Option<ResolvedRef>, CheckoutError> {
    let state = ctx.node.replica.view();
    let id = ctx.attempt.job;
    let Some(rollback) = state.rollback_of(id.run) else {
        return Ok(ctx.node.pinned(ctx.attempt, MaterialKind::Source, name).as_ref().map(resolved));
    };

    let not_recorded = || CheckoutError::NotRecorded(name.to_owned());
    let job = state.jobs().get(&id).ok_or_else(not_recorded)?;
    let own = rollback.checkouts_of(&job.key);
    if let Some(found) = own.and_then(|own| only_match(own.list.iter(), name)) {
        return Ok(Some(resolved(found)));
    }
    if own.is_some_and(|own| own.has_succeeded) {
        return Err(not_recorded());
    }

    // The job did not get this far then, as a region that was rejected.
    match of_any_job(rollback, name) {
        Some(found) => Ok(Some(resolved(found))),
        None if job.environment.is_none() || names_commit_of_run(ctx, name) => Ok(None),
        None => Err(not_recorded()),
    }
}

fn names_commit_of_run(ctx: &StepContext, name: &str) -> bool {
    let (_, commit) = ctx.event.ref_and_commit();
    name == Material::OWN_REPOSITORY || name.split_once('@') == Some((Material::OWN_REPOSITORY, commit))
}

fn of_any_job<'a>(rollback: &'a Rollback, name: &str) -> Option<&'a Material> {
    only_match(rollback.checkouts.iter().flat_map(|job| &job.list), name)
}

/// Returns None unless all checkouts of that name have the same commit.
fn only_match<'a>(all: impl Iterator<Item = &'a Material> + Clone, name: &str) -> Option<&'a Material> {
    let mut matches = Vec::from_iter(all.clone().filter(|one| one.name == name));
    if matches.is_empty() {
        matches.extend(all.filter(|one| may_stand_for(&one.name, name)));
    }

    let first = *matches.first()?;
    matches.iter().all(|one| one.digest == first.digest).then_some(first)
}

fn resolved(source: &Material) -> ResolvedRef {
    ResolvedRef { git_ref: source.resolved_ref().to_owned(), commit: source.digest.clone() }
}
