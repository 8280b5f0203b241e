//! Which secrets the expressions of a job read.

use attempt::internals::reads::add_passed_secrets;
use serde_json::json;
use workflow::ContextReads;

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
