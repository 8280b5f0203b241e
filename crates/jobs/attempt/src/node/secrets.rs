//! Decides which secrets a job gets, and hides them in errors. Pure.

use std::cell::LazyCell;

use cluster_state::JobView;
use domain::{Event, JobId, JobSpec, RepoId, Resource};
use job_context::contexts::TOKEN;
use job_context::job_secrets::JobSecrets;

use super::reads::job_reads;

/// The secret that turns debug logging on, as on GitHub.
pub(crate) const STEP_DEBUG: &str = "ACTIONS_STEP_DEBUG";

/// Leaves out the secrets that the job does not mention.
pub(crate) fn only_mentioned(state: &JobView, job: JobId, mut secrets: JobSecrets) -> JobSecrets {
    // Finding the reads lexes the whole job, and many jobs have no secrets.
    let reads = LazyCell::new(|| job_reads(state, job));
    for values in [&mut secrets.repository, &mut secrets.environment] {
        values.retain(|name, _| name == TOKEN || name == STEP_DEBUG || reads.may_read("secrets", name));
    }
    let given = secrets.all();
    secrets.versions.retain(|name, _| given.contains_key(name));
    secrets.excluded.retain(|name| reads.may_read("secrets", name));
    secrets
}

/// Returns None if the job gets no secrets.
pub fn origin(state: &JobView, job: JobId) -> Option<(RepoId, &Event)> {
    let run = state.runs().get(&job.run).filter(|run| run.event.may_use(Resource::Secrets))?;
    let repo = run.repo.filter(|repo| state.repos().contains(repo))?;
    let gets_secrets = state.purpose(job.run).may_get_credentials()
        && !state.is_rebuild_without_secrets(job.run)
        && state.job_spec::<JobSpec>(job).ok()??.expressions;
    gets_secrets.then_some((repo, &*run.event))
}

/// Replaces each secret in `text` with `***`. Searches only the original text, because a secret `*` would
/// otherwise match the replacements too.
pub fn mask_secrets(text: &str, secrets: &[String]) -> String {
    let mut is_secret = vec![false; text.len()];
    for secret in secrets {
        text.match_indices(secret.as_str())
            .for_each(|(at, found)| is_secret[at..at + found.len()].fill(true));
    }
    let mut shown = String::new();
    for (at, character) in text.char_indices() {
        if !is_secret[at] {
            shown.push(character);
        } else if at == 0 || !is_secret[at - 1] {
            shown.push_str("***");
        }
    }
    shown
}
