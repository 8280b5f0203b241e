//! How several policies limit the permissions of one job.

use std::collections::BTreeMap;

use domain::WorkflowPolicy;
use state_machine::PutWorkflowPolicy;

use crate::support::Cluster;

#[test]
fn every_enforced_policy_of_a_repository_lowers_its_permissions() {
    let mut cluster = Cluster::new();
    for (repos, allowed, is_enforced) in [
        ("*", &[("contents", true), ("issues", false), ("pages", true)][..], true),
        ("team/*", &[("contents", true), ("issues", true), ("checks", true)], true),
        ("team/app", &[], false),
        ("team/app2", &[], true),
    ] {
        let permissions =
            Some(allowed.iter().map(|(name, may_write)| ((*name).to_owned(), *may_write)).collect());
        let policy = WorkflowPolicy { permissions, is_enforced, ..WorkflowPolicy::default() }.into();
        cluster.done(PutWorkflowPolicy { repos: repos.to_owned(), policy });
    }
    let mut all = BTreeMap::from(
        ["checks", "contents", "issues", "pages"].map(|name| (name.to_owned(), "write".to_owned())),
    );
    cluster.state.limit_permissions(&"team/app".parse().expect("a name"), &mut all);
    let left = Vec::from_iter(all.iter().map(|(name, level)| format!("{name}={level}")));
    assert_eq!(left, ["contents=write", "issues=read"]);
}
