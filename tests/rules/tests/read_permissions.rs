//! Which repositories need a job's `permissions` for reads.

use cluster_state::ReadPermission;
use domain::{NewJob, VerifiedFacts};

use crate::support::{Cluster, job, run};

#[test]
fn read_is_refused_only_in_a_repository_that_is_known_to_be_private() {
    let mut cluster = Cluster::new();
    let mut missing = |id: u128, is_private: Option<bool>| {
        let reader = NewJob { contexts: r#"{"permissions":{}}"#.to_owned(), ..NewJob::named("a") };
        let facts = VerifiedFacts { is_private: is_private.into(), ..VerifiedFacts::none() };
        cluster.push_with_facts(vec![run(id, vec![reader])], facts);
        cluster.state.missing_permission(job(id, 0), ReadPermission::Contents)
    };
    assert_eq!(missing(1, Some(false)), None);
    assert!(missing(2, Some(true)).expect("a refusal").is_enforced);
    let unknown = missing(3, None).expect("a warning");
    assert!(!unknown.is_enforced);
    assert!(unknown.warning().contains("if the repository is private"));
}
