//! Artifacts, logs and their copies in the state.

use cluster_state::{ReplicaPolicy, RerunScope};
use domain::{
    AttemptId, Blob, BootId, CopyLocation, JobId, NewJob, NodeId, Outcome, Pack, Retry, RunId, SealedLog,
};
use state_machine::{
    AddCopies, DropCopies, ExpireArtifacts, FreeSlot, NodeRegistration, PutArtifact, SealLogs,
};

use crate::support;
use crate::support::{Cluster, NODE, START, job, node_facts, rerun, run};

fn blob(n: u8) -> Blob {
    Blob { digest: [n; 32], size: 10 }
}

fn at(nodes: &[u64]) -> Vec<CopyLocation> {
    nodes.iter().map(|n| CopyLocation::Node(NodeId(*n))).collect()
}

/// Nodes in these zones. The first one runs the jobs `a` and `b`.
fn running(zones: &[&str]) -> Cluster {
    let mut cluster = Cluster::new();
    for (n, zone) in (1..).zip(zones) {
        let labels = [format!("zone={zone}")].into_iter().collect();
        cluster.register(NodeRegistration { labels, ..node_facts(n) });
    }
    let jobs = ["a", "b"].map(|name| NewJob { retry: Retry::only_on_loss(3), ..NewJob::named(name) });
    cluster.push(vec![run(1, jobs.into())]);
    cluster.start(job(1, 0));
    cluster.start(job(1, 1));
    cluster
}

fn upload(cluster: &Cluster, id: JobId, name: &str, upload: u8) -> PutArtifact {
    let job = cluster.state.jobs.get(&id).expect("it is there");
    PutArtifact {
        attempt: job.attempt_id(id),
        fence: job.fence,
        node: NODE,
        name: name.into(),
        upload: upload.into(),
        pack: Box::new(Pack { manifest: blob(0), data: blob(upload), files: 1, bytes: 10 }),
        overwrite: false,
        retention_days: None,
        quota: None,
    }
}

#[test]
fn name_belongs_to_the_first_upload_unless_it_is_overwritten() {
    let mut cluster = running(&["a"]);
    let first = upload(&cluster, job(1, 0), "dist", 1);
    let second = upload(&cluster, job(1, 1), "dist", 2);
    cluster.done(first.clone());
    cluster.done(first.clone());
    assert_eq!(cluster.refused(second.clone()), "the artifact name \"dist\" belongs to job a");
    cluster.refused(PutArtifact { upload: 3, ..first });
    let artifacts = vec![(second.attempt, "dist".into())];
    cluster.done(PutArtifact { overwrite: true, retention_days: Some(0), ..second });
    assert_eq!(cluster.state.artifacts_of_run(RunId(1))["dist"].1.pack.data, blob(2));
    cluster.done(ExpireArtifacts { artifacts });
    assert!(cluster.state.artifacts.is_empty());
}

#[test]
fn lost_attempt_frees_its_names_and_uploads_nothing_more() {
    let mut cluster = running(&["a"]);
    let first = upload(&cluster, job(1, 0), "dist", 1);
    cluster.done(first.clone());
    cluster.finish(job(1, 0), Outcome::Lost);
    assert!(cluster.state.artifacts_of_run(RunId(1)).is_empty());
    assert!(cluster.refused(first).starts_with("stale fence"));
    cluster.start(job(1, 0));
    cluster.done(PutArtifact { quota: Some(20), ..upload(&cluster, job(1, 0), "dist", 1) });
}

#[test]
fn quota_refuses_uploads_until_older_artifacts_expire() {
    let mut cluster = running(&["a"]);
    let old = PutArtifact { retention_days: Some(1), ..upload(&cluster, job(1, 0), "old", 1) };
    let new = PutArtifact { quota: Some(39), ..upload(&cluster, job(1, 1), "new", 2) };
    let expire = ExpireArtifacts { artifacts: vec![(old.attempt, "old".into())] };
    cluster.done(old);
    cluster.at(START + 86_399_999).done(expire.clone());
    assert!(cluster.refused(new.clone()).contains("uses 20 of its 39"));
    cluster.at(START + 86_400_000).done(expire);
    assert!(cluster.state.copies.is_empty());
    cluster.done(new);
}

#[test]
fn job_that_waits_for_copies_takes_no_slot() {
    let mut cluster = running(&["a"]);
    let PutArtifact { attempt, fence, node, .. } = upload(&cluster, job(1, 0), "", 1);
    cluster.done(FreeSlot { attempt, fence, node });
    assert_eq!((cluster.state.used(NODE).1, cluster.state.expected_attempts(NODE).count()), (1, 2));
    cluster.finish(job(1, 0), Outcome::Lost);
    cluster.start(job(1, 0));
    assert_eq!(cluster.state.used(NODE).1, 2);
}

#[test]
fn copies_go_to_another_zone_and_spread_evenly() {
    let cluster = running(&["a", "a", "b", "b"]);
    let replicas = ReplicaPolicy::new(&cluster.state, 2);
    let chosen: Vec<_> = (0..200).map(|n| replicas.candidates(&[n; 32], &at(&[1]))[0].0).collect();
    let count = |node| chosen.iter().filter(|chosen| **chosen == node).count();
    assert!(count(3) > 75 && count(4) > 75 && count(2) == 0, "{chosen:?}");
    assert!(
        (0..200)
            .all(|n| matches!(replicas.node_with_spare_copy(&[n; 32], &at(&[1, 2, 3])), Some(NodeId(1 | 2))))
    );
    assert_eq!(replicas.node_with_spare_copy(&[0; 32], &at(&[1, 2])), None);
}

#[test]
fn two_nodes_cannot_both_give_up_the_surplus_copy() {
    let mut cluster = running(&["a", "b", "c"]);
    cluster.done(upload(&cluster, job(1, 0), "dist", 1));
    cluster.done(AddCopies { copies: at(&[2, 3]).into_iter().map(|place| ([1; 32], place)).collect() });
    for n in 1..=2 {
        cluster.done(DropCopies { node: NodeId(n), digests: vec![[1; 32]], keep: Some(2) });
    }
    assert_eq!(cluster.state.copy_locations(&[1; 32]), at(&[2, 3]));
}

#[test]
fn log_of_a_lost_attempt_is_the_longest_that_any_node_has() {
    let mut cluster = running(&["a", "a", "b"]);
    let attempt = AttemptId { job: job(1, 0), number: 1 };
    assert_eq!(cluster.state.open_logs.get(&attempt), Some(&Some(NodeId(3))));
    cluster.done(state_machine::LoseNode { node: NodeId(3), boot: BootId(1) });
    assert_eq!(cluster.state.open_logs.get(&attempt), Some(&Some(NodeId(2))));
    cluster.done(state_machine::LoseNode { node: NODE, boot: BootId(1) });
    for (node, length, longest, is_open) in [(2, 5, 5, true), (3, 2, 5, true), (1, 6, 6, false)] {
        let log = SealedLog { blob: blob(length), frame_bytes: length.into() };
        cluster.done(SealLogs { node: NodeId(node), logs: vec![(attempt, Some(log))] });
        assert_eq!(cluster.state.logs.get(&attempt).map(|log| log.blob), Some(blob(longest)));
        assert_eq!(cluster.state.open_logs.contains(&attempt), is_open);
    }
}

#[test]
fn reused_artifact_counts_once_and_outlives_its_first_run() {
    let mut cluster = running(&["a"]);
    cluster.done(upload(&cluster, job(1, 0), "dist", 1));
    cluster.done(upload(&cluster, job(1, 1), "report", 2));
    cluster.finish(job(1, 0), Outcome::Succeeded);
    cluster.finish(job(1, 1), Outcome::Failed);
    let dist = *cluster.state.artifacts_of_run(RunId(1))["dist"].1;
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    cluster.start(job(2, 1));
    assert!(cluster.refused(upload(&cluster, job(2, 1), "dist", 3)).contains("belongs to job a"));
    cluster.done(PutArtifact { quota: Some(60), ..upload(&cluster, job(2, 1), "report", 3) });
    cluster.finish(job(2, 1), Outcome::Failed);
    cluster.reply(rerun(3, 2, RerunScope::Failed).into());
    cluster.done(state_machine::ForgetRuns { runs: vec![RunId(1), RunId(2)] });
    let left: Vec<_> = cluster.state.artifacts_of_run(RunId(3)).values().map(|(_, entry)| **entry).collect();
    assert_eq!((left, cluster.state.copy_locations(&blob(1).digest)), (vec![dist], &at(&[1])[..]));
    assert_eq!(cluster.state.artifact_bytes.get(&Some(support::REPO)), Some(&20));
    cluster.finish(job(3, 1), Outcome::Succeeded);
    cluster.done(state_machine::ForgetRuns { runs: vec![RunId(3)] });
    assert!(cluster.state.copies.is_empty() && cluster.state.artifact_bytes.is_empty());
}

#[test]
fn only_output_without_any_copy_is_forgotten() {
    let mut cluster = running(&["a", "b"]);
    let lost = upload(&cluster, job(1, 0), "lost", 1);
    let attempt = AttemptId { job: job(1, 0), number: 1 };
    cluster.done(lost);
    cluster.done(upload(&cluster, job(1, 0), "kept", 2));
    cluster.finish(job(1, 0), Outcome::Succeeded);
    let log = SealedLog { blob: blob(3), frame_bytes: 3 };
    cluster.done(SealLogs { node: NODE, logs: vec![(attempt, Some(log))] });
    cluster.done(DropCopies { node: NODE, digests: vec![[1; 32], [3; 32]], keep: None });
    // A lost node may come back with its copies.
    cluster.done(state_machine::LoseNode { node: NODE, boot: BootId(1) });
    let artifacts = [(attempt, "lost".to_owned())].into();
    assert_eq!(
        cluster.state.lost_output(),
        cluster_state::LostOutput { logs: vec![attempt], artifacts, ..Default::default() }
    );
    cluster.done(state_machine::ForgetLostOutput);
    assert_eq!(cluster.state.lost_output(), cluster_state::LostOutput::default());
    assert_eq!(Vec::from_iter(cluster.state.artifacts_of(attempt).map(|(name, _)| name)), ["kept"]);
    // A copy that turns up after all counts again.
    let is_forgotten = |cluster: &Cluster| cluster.state.copies.get(&[3; 32]).map(|copies| *copies.forgotten);
    assert_eq!(is_forgotten(&cluster), Some(true));
    cluster.done(AddCopies { copies: vec![([3; 32], CopyLocation::Node(NodeId(2)))] });
    assert_eq!(is_forgotten(&cluster), Some(false));
}
