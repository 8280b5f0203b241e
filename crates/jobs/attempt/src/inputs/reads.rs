//! Lists what the expressions of a stored job may read.

use cluster_state::JobView;
use domain::{JobId, JobSpec};
use serde_json::Value;
use workflow::ContextReads;

/// What cannot be decoded reads nothing: such a job fails before its first step.
pub(super) fn job_reads(state: &JobView, job: JobId) -> ContextReads {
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
fn add_passed_secrets(reads: &mut ContextReads, contexts: &Value) {
    for (name, value) in contexts["secrets"].as_object().into_iter().flatten() {
        match name.as_str() {
            "" => add_passed_secrets(reads, value),
            _ => reads.add_text(value.as_str().unwrap_or_default()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn secrets_of_all_callers_count_but_evaluated_inputs_do_not() {
        let caller = json!({ "secrets": { "MIDDLE": "${{ secrets.OUTER || github.token }}" } });
        let contexts = json!({
            "inputs": { "title": "${{ secrets.OTHER }}" },
            "secrets": { "INNER": "${{\nsecrets.MIDDLE }}", "": caller },
        });
        let mut reads = ContextReads::default();
        add_passed_secrets(&mut reads, &contexts);
        assert!(reads.names("secrets", "MIDDLE") && reads.names("secrets", "OUTER"));
        assert!(reads.names("github", "token"));
        assert!(!reads.may_read("secrets", "OTHER"));
    }
}
