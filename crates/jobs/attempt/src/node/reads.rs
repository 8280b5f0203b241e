//! Lists what the expressions of a stored job may read.

use cluster_state::JobView;
use domain::{JobId, JobSpec};
use serde_json::Value;
use workflow::ContextReads;

/// What cannot be decoded reads nothing: such a job fails before its first step.
pub(crate) fn job_reads(state: &JobView, job: JobId) -> ContextReads {
    let spec = state.job_spec::<JobSpec>(job).ok().flatten();
    let mut reads = spec.as_ref().map(ContextReads::from_job).unwrap_or_default();
    if let Some(contexts) =
        state.contexts().get(&job).and_then(|json| serde_json::from_str::<Value>(json).ok())
    {
        add_passed_secrets(&mut reads, &contexts);
    }
    reads
}

/// The contexts of a called workflow hold an expression for each secret that its caller passes. The entry with the empty
/// name holds the caller's own contexts.
pub fn add_passed_secrets(reads: &mut ContextReads, contexts: &Value) {
    for (name, value) in contexts["secrets"].as_object().into_iter().flatten() {
        match name.as_str() {
            "" => add_passed_secrets(reads, value),
            _ => reads.add_text(value.as_str().unwrap_or_default()),
        }
    }
}
