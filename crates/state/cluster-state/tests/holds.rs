//! How a job's condition depends on the jobs before it.

use cluster_state::internals::is_condition_met;
use domain::Outcome::{Cancelled, Failed, Lost, Skipped, Succeeded, TimedOut};
use domain::{Condition, Outcome};

/// The cases in GitHub's documentation of `success()`, `failure()` and `always()` for jobs.
#[test]
fn conditions_look_at_all_ancestors() {
    let cases: [(&[Outcome], bool, bool); 8] = [
        (&[], true, false),
        (&[Succeeded, Succeeded], true, false),
        (&[Succeeded, Failed], false, true),
        (&[Skipped], false, false),
        (&[Cancelled], false, false),
        (&[TimedOut], false, true),
        (&[Lost], false, true),
        (&[Failed, Skipped], false, true),
    ];
    for (ancestors, success, failure) in cases {
        let holds = |condition| is_condition_met(condition, ancestors.iter().copied());
        assert_eq!(holds(Condition::Success), success, "success() after {ancestors:?}");
        assert_eq!(holds(Condition::Failure), failure, "failure() after {ancestors:?}");
        assert!(holds(Condition::Always), "always() after {ancestors:?}");
    }
}
