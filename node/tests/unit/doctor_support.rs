//! An assertion on the findings of `troupe doctor`.

use node::internals::doctor::{Finding, Outcome};

#[track_caller]
pub fn assert_finds(findings: &[Finding], outcome: Outcome, part: &str) {
    let fits = |one: &Finding| one.outcome == outcome && format!("{one:?}").contains(part);
    assert!(findings.iter().any(fits), "no {outcome:?} with {part:?} in {findings:#?}");
}
