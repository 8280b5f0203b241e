//! Finds the commit that a checkout must get, if its job is a rebuild or part of a rollback (docs/adr/0103).

use common::text::is_commit_id;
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
    let own = rollback.record_of(&job.key);
    if let Some(found) = own.and_then(|own| only_match(own.checkouts.iter(), name)) {
        return Ok(Some(resolved(found)));
    }
    if own.is_some_and(|own| own.is_complete) {
        return Err(not_recorded());
    }

    // The job did not get this far then, as a region that was rejected.
    match of_any_job(rollback, name) {
        Some(found) => Ok(Some(resolved(found))),
        None if job.environment.is_none() || names_commit(name) => Ok(None),
        None if rollback.jobs.is_empty() => Err(CheckoutError::RollbackBeforeUpgrade(name.to_owned())),
        None => Err(not_recorded()),
    }
}

/// Returns whether a checkout gets the run's own commit, or names one by its full id.
fn names_commit(name: &str) -> bool {
    name == Material::OWN_REPOSITORY || name.split_once('@').is_some_and(|(_, git_ref)| is_commit_id(git_ref))
}

fn of_any_job<'a>(rollback: &'a Rollback, name: &str) -> Option<&'a Material> {
    only_match(rollback.jobs.iter().flat_map(|job| &job.checkouts), name)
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
