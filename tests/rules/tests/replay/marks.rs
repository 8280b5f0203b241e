//! Jobs that run while their cluster agrees on marks.

use cluster_state::Deadline;
use domain::{Concurrency, Effects, Mark, MarkCause, NewJob, NewRun, Release, Timestamp};
use state_machine::{Progress, RaiseRelease};

use super::node_of;
use crate::support::{Cluster, NODE, REPO, job, push_to_main, run};

fn group() -> Option<Concurrency> {
    Some(Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: false,
        queue_all: false,
        may_cancel: true.into(),
    })
}

#[test]
fn running_job_keeps_its_deadline_and_gets_its_mark_from_the_forecast() {
    let mut cluster = Cluster::founded_with(Release::SIXTH);
    let deployment = NewJob { environment: Some("live".to_owned()), ..NewJob::named("a") };
    let with_secret = NewJob { effects: Effects::Possible.into(), ..NewJob::named("b") };
    cluster.push(vec![run(1, vec![deployment, with_secret, NewJob::named("c")])]);
    let jobs = [0, 1, 2].map(|index| job(1, index));
    for id in jobs {
        cluster.start(id);
    }
    let deadlines = |cluster: &Cluster| jobs.map(|id| cluster.state.deadline_of(id, false));
    assert_eq!(deadlines(&cluster), [Deadline::Lease, Deadline::SafeJobTime, Deadline::SafeJobTime]);

    cluster.register(node_of(NODE.0, Release::SEVENTH));
    cluster.register(node_of(2, Release::SEVENTH));
    cluster.done(RaiseRelease { to: Release::SEVENTH });
    assert_eq!(deadlines(&cluster), [Deadline::Lease, Deadline::Never, Deadline::SafeJobTime]);

    // The node asks for a mark of its own when it reaches the step with the secret.
    let mark = Mark { step: 2, step_name: String::new(), cause: MarkCause::Secret, at: Timestamp(1) };
    cluster.report(jobs[1], Progress::Marked(mark));
    assert_eq!(jobs.map(|id| cluster.state.is_marked_by_forecast(id)), [true, true, false]);
}

#[test]
fn new_runs_stay_readable_for_the_previous_release() {
    let cluster = Cluster::founded_with(Release::SIXTH);
    let jobs = vec![NewJob { concurrency: group(), ..NewJob::named("a") }];
    let mut runs = [NewRun { concurrency: group(), ..run(1, jobs) }];

    cluster.state.estimate_runs(REPO, &push_to_main(), &mut runs);
    assert!(codec::encode(&runs).unwrap()[0] <= 6);
}
