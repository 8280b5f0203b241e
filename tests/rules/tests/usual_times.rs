//! The order of a run's jobs and its expected end, from the times of earlier runs.

use cluster_state::EarlierJobs;
use domain::{Event, EventKind, JobForm, JobId, NewJob, NewRun, Outcome, RunId, Timestamp};

use crate::support::{Cluster, REPO, job, run};

const SECOND: u64 = 1000;

/// `build` is short, but the long `test` needs it.
fn jobs() -> Vec<NewJob> {
    let test = NewJob { needs: vec![2], ..NewJob::named("test") };
    vec![NewJob::named("lint"), NewJob::named("docs"), NewJob::named("build"), test]
}

fn push(cluster: &mut Cluster, mut run: NewRun) {
    cluster.state.estimate_runs(REPO, &Event::new(EventKind::Push), std::slice::from_mut(&mut run));
    cluster.push(vec![run]);
}

fn work(cluster: &mut Cluster, id: JobId, seconds: u64) {
    cluster.start(id);
    cluster.now += seconds * SECOND;
    cluster.finish(id, Outcome::Succeeded);
}

fn with_history(mut cluster: Cluster) -> Cluster {
    push(&mut cluster, run(1, jobs()));
    for (index, seconds) in [(0, 20), (1, 30), (2, 10), (3, 100)] {
        work(&mut cluster, job(1, index), seconds);
    }
    cluster
}

fn queue(cluster: &Cluster) -> Vec<JobId> {
    cluster.state.turns().map(|turn| turn.job).collect()
}

#[test]
fn longest_path_starts_first_also_when_its_job_is_queued_later() {
    let mut cluster = with_history(Cluster::new());
    push(&mut cluster, run(2, jobs()));
    assert_eq!(queue(&cluster), [job(2, 2), job(2, 1), job(2, 0)]);
    assert_eq!(cluster.plan().placements[0].job, job(2, 2));
    cluster.now += SECOND;
    push(&mut cluster, run(3, jobs()));
    work(&mut cluster, job(2, 2), 10);
    assert_eq!(queue(&cluster), [job(2, 3), job(2, 1), job(2, 0), job(3, 2), job(3, 1), job(3, 0)]);
}

#[test]
fn priority_counts_more_than_the_path() {
    let mut cluster = with_history(Cluster::new());
    let mut urgent = jobs();
    urgent[0].priority = 1;
    push(&mut cluster, run(2, urgent));
    assert_eq!(queue(&cluster), [job(2, 0), job(2, 2), job(2, 1)]);
}

#[test]
fn path_leads_through_groups_and_a_new_job_counts_as_the_longest() {
    let cluster = with_history(Cluster::new());
    let group = JobForm::Group { fail_fast: false, max_parallel: 0 };
    let mut run = run(
        2,
        vec![
            NewJob::named("build"),
            NewJob { form: group, needs: vec![0], ..NewJob::named("checks") },
            NewJob { group: Some(1), ..NewJob::named("lint") },
            NewJob { group: Some(1), ..NewJob::named("docs") },
            NewJob { needs: vec![1], ..NewJob::named("new") },
        ],
    );
    cluster.state.estimate_runs(REPO, &Event::new(EventKind::Push), std::slice::from_mut(&mut run));
    assert_eq!(Vec::from_iter(run.jobs.iter().map(|job| *job.path_seconds)), [71, 61, 51, 61, 31]);
}

#[test]
fn expected_end_follows_the_longest_path_or_the_slots_that_the_run_has() {
    let mut cluster = with_history(Cluster::new());
    let seconds_left = |cluster: &Cluster, run| {
        let end = cluster.state.expected_end(RunId(run), Timestamp(cluster.now))?;
        Some((end.0 - cluster.now) / SECOND)
    };
    push(&mut cluster, run(2, jobs()));
    assert_eq!(seconds_left(&cluster, 2), None, "nothing tells when it gets a node");
    cluster.start(job(2, 2));
    assert_eq!(seconds_left(&cluster, 2), Some(160));
    cluster.start(job(2, 1));
    cluster.now += 4 * SECOND;
    assert_eq!(seconds_left(&cluster, 2), Some(106));
    assert_eq!(seconds_left(&cluster, 1), None, "it has ended");

    push(&mut cluster, run(3, vec![NewJob::named("new")]));
    cluster.start(job(3, 0));
    assert_eq!(seconds_left(&cluster, 3), None);
}

#[test]
fn job_overruns_far_beyond_its_earlier_times_unless_it_is_paused() {
    let id = job(9, 0);
    let overruns_after = |cluster: &Cluster, seconds: u64| {
        let state = &cluster.state;
        let earlier = EarlierJobs::before(state, id.run, Some(REPO), &state.runs.get(&id.run).unwrap().path);
        earlier.overrun(id, state.jobs.get(&id).unwrap(), Timestamp(cluster.now + seconds * SECOND)).is_some()
    };
    for (times, limit) in [
        (vec![90, 100, 110], Some(300)),
        (vec![1, 1, 1], Some(61)),
        (vec![100, 500, 100], Some(560)),
        (vec![100, 100], None),
    ] {
        let mut cluster = Cluster::new();
        for (number, seconds) in (1..).zip(times) {
            cluster.push(vec![run(number, vec![NewJob::named("test")])]);
            work(&mut cluster, job(number, 0), seconds);
        }
        cluster.push(vec![run(9, vec![NewJob::named("test")])]);
        assert!(!overruns_after(&cluster, 1000), "it is still queued");
        cluster.start(id);
        assert_eq!((0..1000_u64).find(|seconds| overruns_after(&cluster, *seconds + 1)), limit);
        cluster.done(state_machine::PauseRun { run: id.run, sender: "ann".to_owned() });
        assert!(!overruns_after(&cluster, 1000));
    }
}

#[test]
fn expected_starts_follow_the_usual_times_until_one_is_unknown() {
    let mut cluster = with_history(Cluster::new());
    let resources = domain::Resources { cpu_millis: 9000, memory_mib: 1 };
    let fills_the_node = |key| NewJob { resources, ..NewJob::named(key) };
    cluster.push(vec![run(2, ["docs", "lint", "test", "new", "build"].map(fills_the_node).into())]);
    cluster.start(job(2, 0));
    let now = cluster.now + 5 * SECOND;
    let starts = cluster.state.expected_starts(Timestamp(now), &cluster_state::UnavailableNodes::new());
    let seconds = Vec::from_iter(starts.iter().map(|(id, at)| (id.index, (at.0 - now) / SECOND)));
    assert_eq!(seconds, [(1, 25), (2, 45), (3, 145)]);
}
