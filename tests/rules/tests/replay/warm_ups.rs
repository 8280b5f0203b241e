//! The warm-ups of whole jobs, and what the agreement on release 0.7 does to hidden work.

use domain::limits::SNAPSHOT_MILLIS;
use domain::{
    AttemptDetails, JobState, Material, MaterialKind, Materials, NewJob, Outcome, Release, RunId, TrustLevel,
};

use crate::snapshots::miss;
use crate::support::{Cluster, job, run};
use crate::warm_ups::{compiled, pull_request};

#[test]
fn whole_job_runs_once_a_day_and_only_where_it_can_save_time() {
    let mut cluster = Cluster::founded_with(Release::SIXTH);
    let materials = Materials::new(vec![Material::named(MaterialKind::Credential, "the secret KEY")]);
    let with_secret = AttemptDetails { materials, ..compiled() };
    assert_eq!(pull_request(&mut cluster, 1, TrustLevel::Branch, AttemptDetails::default()), None);
    assert_eq!(pull_request(&mut cluster, 2, TrustLevel::Branch, with_secret), None);
    assert_eq!(pull_request(&mut cluster, 3, TrustLevel::Fork, compiled()), None);

    let delivery = pull_request(&mut cluster, 4, TrustLevel::Branch, compiled()).unwrap();
    cluster.expand(delivery, vec![run(100, vec![NewJob::named("test")])], None);
    cluster.finish(job(100, 0), Outcome::Succeeded);
    assert_eq!(pull_request(&mut cluster, 5, TrustLevel::Branch, compiled()), None);

    cluster.now += SNAPSHOT_MILLIS;
    let asked = [6, 7, 8].map(|id| pull_request(&mut cluster, id, TrustLevel::Branch, compiled()).is_some());
    assert_eq!(asked, [false, false, true], "a quiet repository gets none");
}

#[test]
fn agreement_ends_the_warm_ups_of_whole_jobs() {
    for stage in [None, Some(JobState::Queued), Some(JobState::Running)] {
        let mut cluster = Cluster::founded_with(Release::SIXTH);
        let delivery = pull_request(&mut cluster, 1, TrustLevel::Branch, compiled()).unwrap();
        if stage.is_some() {
            cluster.expand(delivery, vec![run(100, vec![NewJob::named("test")])], None);
        }
        if stage == Some(JobState::Running) {
            cluster.start(job(100, 0));
        }

        cluster.upgrade_to(Release::SEVENTH);
        let state = &cluster.state;
        assert!(state.pending_deliveries.is_empty() && state.queue.is_empty());
        assert_eq!(state.must_stop(job(100, 0)) && state.is_cancel_forced(RunId(100)), stage.is_some());
    }
}

#[test]
fn builder_that_runs_at_the_agreement_becomes_hidden_work() {
    let mut cluster = Cluster::founded_with(Release::SIXTH);
    let builder = miss(&mut cluster, 1, Outcome::Succeeded).unwrap();
    cluster.start(builder);
    assert_eq!(cluster.state.tally.hidden.iter().count(), 0);

    cluster.upgrade_to(Release::SEVENTH);
    assert_eq!(cluster.state.tally.hidden.iter().count(), 1);
}
