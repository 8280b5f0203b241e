//! A rerun keeps the place, the time and the build number of its first run.

use cluster_state::RerunScope;
use domain::Outcome::Failed;
use domain::{NewJob, RunId, Timestamp};

use crate::support::{Cluster, job, rerun, run};

#[test]
fn latest_attempt_stays_in_the_place_of_a_first_run_that_has_expired() {
    let mut cluster = Cluster::new();
    // The second rerun comes from a node whose clock is behind.
    let [old, new, second, third] = [100, 200, 400, 300].map(|at| RunId::from_parts(Timestamp(at), 0).0);
    for id in [old, new] {
        cluster.push(vec![run(id, vec![NewJob::named("a")])]);
        cluster.finish(job(id, 0), Failed);
    }
    for id in [second, third] {
        cluster.reply(rerun(id, old, RerunScope::Failed).into());
        cluster.finish(job(id, 0), Failed);
    }
    let created_at = cluster.state.runs.get(&RunId(old)).unwrap().created_at;
    assert_eq!(cluster.state.first_created_at(RunId(third)), created_at);

    cluster.done(state_machine::ForgetRuns { runs: vec![RunId(old)] });
    let state = &cluster.state;
    let listed = state.latest_attempts(state.runs.iter().map(|(id, run)| (*id, run)));
    let numbers = listed
        .into_iter()
        .map(|(id, run)| (id, state.github_run_number(id, run), state.github_run_attempt(id)));
    assert_eq!(Vec::from_iter(numbers), [(RunId(new), Some(2), 1), (RunId(third), Some(1), 3)]);
    assert_eq!(state.first_created_at(RunId(third)), Timestamp(100));
}
