//! The runs that build snapshots, and how many snapshots are kept.

use domain::{
    AttemptDetails, CacheEntry, JobId, NewJob, Outcome, Reuse, RunId, SetupReport, SnapshotKey, StepResult,
    Timestamp, TrustLevel,
};
use state_machine::Progress;

use crate::support::{Cluster, NODE, REPO, job, run};

/// Runs a job that asks for a snapshot. Returns the job that builds it, if there is one.
pub fn miss(cluster: &mut Cluster, id: u128, outcome: Outcome) -> Option<JobId> {
    ask(cluster, id, outcome, |builder| Reuse::Miss { why: String::new(), builder: Some(builder) })
}

fn ask(cluster: &mut Cluster, id: u128, outcome: Outcome, reuse: fn(RunId) -> Reuse) -> Option<JobId> {
    let builder = job(id + 100, 0);
    cluster.push(vec![run(id, vec![NewJob::named("test")])]);
    cluster.start(job(id, 0));
    let setup = Some(SetupReport { lost_millis: 0.into(), steps: 1, millis: 1, reuse: reuse(builder.run) });
    let mut finished = Progress::finished(outcome, "");
    if let Progress::Finished { details, .. } = &mut finished {
        *details = Some(AttemptDetails { setup, ..AttemptDetails::default() }.into()).into();
    }
    cluster.report(job(id, 0), finished);
    cluster.state.jobs.contains(&builder).then_some(builder)
}

#[test]
fn successful_job_gets_one_builder_at_a_time() {
    let mut cluster = Cluster::new();
    assert_eq!(miss(&mut cluster, 1, Outcome::Failed), None);
    let builder = miss(&mut cluster, 2, Outcome::Succeeded).expect("a builder");
    assert_eq!(cluster.outcome(2), Some(Outcome::Succeeded), "the run does not wait for its builder");
    assert_eq!(cluster.state.purpose(builder.run).snapshot_origin(), Some(job(2, 0)));
    assert_eq!(cluster.state.jobs.get(&builder).map(|job| job.priority), Some(-100));
    assert_eq!(miss(&mut cluster, 3, Outcome::Succeeded), None);
    cluster.finish(builder, Outcome::Failed);
    assert_eq!(cluster.outcome(2), Some(Outcome::Succeeded));
    assert!(miss(&mut cluster, 4, Outcome::Succeeded).is_some());
}

/// Fails a job that asks for a snapshot. Returns whether a run builds that.
pub fn gets_builder_after_failure(cluster: &mut Cluster, of_setup: Outcome) -> bool {
    cluster.push(vec![run(1, vec![NewJob::named("test")])]);
    cluster.start(job(1, 0));
    let reuse = Reuse::Miss { why: String::new(), builder: Some(RunId(2)) };
    let setup = Some(SetupReport { lost_millis: 0.into(), steps: 1, millis: 1, reuse });
    let mut finished = Progress::finished(Outcome::Failed, "");
    if let Progress::Finished { details, steps, .. } = &mut finished {
        *details = Some(AttemptDetails { setup, ..AttemptDetails::default() }.into()).into();
        *steps = vec![StepResult {
            outcome: Some(of_setup),
            exit_code: None,
            signal: None,
            name: String::new(),
            started_at: Timestamp(0),
            finished_at: Timestamp(0),
        }];
    }
    cluster.report(job(1, 0), finished);
    cluster.state.runs.contains(&RunId(2))
}

#[test]
fn failed_job_gets_a_builder_only_after_its_set_up() {
    assert!(gets_builder_after_failure(&mut Cluster::new(), Outcome::Succeeded));
    assert!(!gets_builder_after_failure(&mut Cluster::new(), Outcome::Failed));
}

#[test]
fn hit_gets_a_builder_only_if_it_asks_for_a_renewal() {
    let mut cluster = Cluster::new();
    let fresh = |_| Reuse::Hit { builder: RunId(9), run_number: 1, renewal: None.into() };
    let aged = |next| Reuse::Hit { builder: RunId(9), run_number: 1, renewal: Some(next).into() };
    assert_eq!(ask(&mut cluster, 1, Outcome::Succeeded, fresh), None);
    assert!(ask(&mut cluster, 2, Outcome::Succeeded, aged).is_some());
}

#[test]
fn job_keeps_three_snapshots_for_each_trust_level_and_a_day() {
    let mut cluster = Cluster::new();
    let add = |cluster: &mut Cluster, builder: u128, job: &str, trust: TrustLevel| {
        cluster.now += 1;
        let entry = CacheEntry {
            scope: "refs/heads/main".to_owned(),
            key: SnapshotKey::new("ci.yml", job, RunId(builder)).to_string(),
            version: CacheEntry::SNAPSHOT_FILES,
            size: 1,
            digest: [builder as u8; 32],
            node: NODE,
            created_at: Timestamp(0),
            used_at: Timestamp(0),
            trust: Some(trust).into(),
        };
        cluster.done(state_machine::PutCache { repo: REPO, entry, max_bytes: 100 });
        let mut kept = Vec::from_iter(cluster.state.caches_of(REPO).map(|(_, entry)| entry.digest[0]));
        kept.sort_unstable();
        kept
    };
    add(&mut cluster, 1, "test", TrustLevel::ProtectedRef);
    add(&mut cluster, 2, "lint", TrustLevel::Branch);
    let kept = Vec::from_iter((3..7).map(|builder| add(&mut cluster, builder, "test", TrustLevel::Branch)));
    assert_eq!(kept[3], [1, 2, 4, 5, 6]);
    cluster.idle_until(cluster.now + domain::limits::SNAPSHOT_MILLIS);
    assert_eq!(add(&mut cluster, 7, "test", TrustLevel::Branch), [7]);
}
