//! Finds what a job has that lets its steps act outside the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_state::JobView;
use domain::{Effects, IDENTITY_PERMISSION, JobId, JobSpec, MarkCause};
use job_context::contexts;
use workflow::expression::Value;

use crate::node::permissions::JobPermissions;
use crate::steps::marking::MarkRules;

/// The values that `github.token` can have.
pub enum JobToken {
    None,
    /// Has the job's `permissions`.
    Issued(String),
    /// A stored secret of that name, whose rights are unknown.
    Stored(String),
}

#[must_use]
pub fn read(
    state: &JobView,
    job: JobId,
    spec: &Arc<JobSpec>,
    contexts: &[(String, Value)],
    token: JobToken,
) -> MarkRules {
    let mut secrets = BTreeMap::from_iter(contexts::secret_values(contexts));
    // A caller may pass the token on under another name.
    if let JobToken::Issued(token) = &token {
        secrets.retain(|_, value| value != token);
    }

    let writes = || JobPermissions::of(state, job).into_writes(true).any(|name| name != IDENTITY_PERMISSION);
    let token = match token {
        JobToken::None => None,
        JobToken::Issued(token) => writes().then_some((token, MarkCause::WritingToken)),
        JobToken::Stored(token) => Some((token, MarkCause::Secret)),
    };

    let of_name = || state.has_deploying_name(job).then_some(MarkCause::Words);
    MarkRules {
        spec: Arc::clone(spec),
        from_start: state.cause_in_settings(job).or_else(of_name),
        has_acting_service: false,
        has_identity: false,
        secrets,
        token,
        has_words: state.jobs().get(&job).is_some_and(|job| *job.effects == Effects::Likely),
    }
}
