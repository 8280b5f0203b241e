//! The size of jobs that name none, labels that no node has, and what jobs see as the id of their run.

use std::sync::Arc;

use cluster_state::RerunScope;
use domain::JobState::{Finished, Queued};
use domain::limits::MISSING_LABELS_MILLIS;
use domain::{Capacity, Machine, NewJob, Outcome, Policy, Resources, RunId, RunKey, Timestamp};
use state_machine::{ExpireJobs, NodeRegistration, PutPolicy};

use crate::support::{Cluster, NODE, START, job, node_facts, rerun, run, submit};

fn on(key: &str, label: &str) -> NewJob {
    NewJob { labels: [label].into_iter().collect(), is_unsized: true.into(), ..NewJob::named(key) }
}

fn set_policy(cluster: &mut Cluster, change: impl FnOnce(&mut Policy)) {
    let mut policy = Policy::default();
    change(&mut policy);
    cluster.done(PutPolicy { policy: Arc::new(policy) });
}

#[test]
fn fair_part_of_memory_is_reserved_and_never_taken_from_another_job() {
    let mut cluster = Cluster::new();
    let capacity = Capacity { resources: Resources { cpu_millis: 16_000, memory_mib: 18_000 }, slots: 4 };
    cluster.register(NodeRegistration { capacity, ..node_facts(NODE.0) });
    let resources = Resources { cpu_millis: 1000, memory_mib: 10_000 };
    let sized = NewJob { resources, is_unsized: false.into(), ..on("sized", "linux") };
    cluster.push(vec![run(1, vec![sized, on("a", "linux"), on("b", "linux")])]);
    cluster.place(job(1, 0));
    cluster.place(job(1, 1));
    assert_eq!(cluster.state.used(NODE).0.memory_mib, 14_500);
    assert!(cluster.plan().placements.is_empty() && !cluster.try_place(job(1, 2)));
    cluster.finish(job(1, 1), Outcome::Succeeded);
    assert_eq!(cluster.plan().placements.len(), 1);
}

#[test]
fn policy_sizes_only_jobs_that_name_no_size_and_the_largest_size_counts() {
    let mut cluster = Cluster::new();
    let memory = |mib| Machine { memory_mib: Some(mib), ..Machine::default() };
    set_policy(&mut cluster, |policy| {
        policy.machines.repos.insert("o/r".parse().expect("a good name"), memory(2000));
        policy.machines.labels.insert("large".into(), Machine { cpu_millis: Some(4000), ..memory(8000) });
    });
    let resources = Resources { cpu_millis: 100, memory_mib: 50 };
    let sized = NewJob { resources, is_unsized: false.into(), ..on("sized", "large") };
    cluster.push(vec![run(1, vec![on("a", "linux"), on("b", "large"), sized])]);
    let sizes = cluster.state.jobs_of(RunId(1)).map(|(_, job)| {
        (
            job.resources.cpu_millis,
            job.sizing.has_idle_cpus,
            job.resources.memory_mib,
            job.sizing.has_fair_memory,
        )
    });
    assert_eq!(
        Vec::from_iter(sizes),
        [(1000, true, 2000, false), (4000, false, 8000, false), (100, false, 50, false)]
    );
}

#[test]
fn labels_match_in_any_case() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![on("a", "LINUX")])]);
    assert_eq!(cluster.plan().placements.len(), 1);
    assert!(cluster.try_place(job(1, 0)));
}

#[test]
fn listed_labels_end_their_jobs_at_once_also_those_that_are_queued() {
    let mut cluster = Cluster::new();
    let jobs = || vec![on("a", "Windows-2025"), on("b", "macos-15"), on("c", "linux")];
    cluster.push(vec![run(1, jobs())]);
    set_policy(&mut cluster, |policy| {
        policy.missing_labels.skip.extend(["windows-*", "linux"].map(str::to_owned));
        policy.missing_labels.fail.insert("macos-15".to_owned());
    });
    cluster.push(vec![run(2, jobs())]);
    for id in [1, 2] {
        assert_eq!(cluster.states(id), [Finished(Outcome::Skipped), Finished(Outcome::Failed), Queued]);
        let warnings = cluster.state.warnings.get(&RunId(id)).expect("a warning");
        assert!(warnings[0].contains("Windows-2025"), "{warnings:?}");
    }
}

#[test]
fn workflow_job_fails_after_a_day_without_a_member_that_has_its_labels() {
    let mut cluster = Cluster::new();
    cluster.push(vec![run(1, vec![on("a", "windows"), on("b", "linux")])]);
    cluster.reply(submit(run(2, vec![on("ad hoc", "windows")])));
    let why = cluster.why(job(1, 0)).expect("it waits").to_string();
    assert!(why.contains("[missing_labels]"), "{why}");
    // A lost node may come back.
    cluster.reply(state_machine::LoseNode { node: NODE, boot: domain::BootId(1) }.into());
    let due = START + MISSING_LABELS_MILLIS;
    let all = || ExpireJobs { jobs: vec![job(1, 0), job(1, 1), job(2, 0)] };
    cluster.at(due - 1).done(all());
    assert_eq!(cluster.states(1), [Queued, Queued]);
    assert_eq!(cluster.state.expired_jobs(Timestamp(due)), [job(1, 0)]);
    cluster.at(due).done(all());
    assert_eq!(
        (cluster.states(1), cluster.states(2)),
        (vec![Finished(Outcome::Failed), Queued], vec![Queued])
    );
}

#[test]
fn number_of_a_run_stays_in_its_reruns_and_names_the_latest() {
    let mut cluster = Cluster::new();
    let ids = [0, 1, 2].map(|later| RunId::from_parts(Timestamp(1_800_000_000_000 + later), 7));
    cluster.push(vec![run(ids[0].0, vec![on("a", "linux")])]);
    let number = ids[0].numeric().expect("a number");
    let key: RunKey = number.to_string().parse().expect("15 digits");
    for (attempts, id) in ids.into_iter().enumerate() {
        if attempts > 0 {
            cluster.reply(rerun(id.0, ids[0].0, RerunScope::Failed).into());
        }
        cluster.finish(job(id.0, 0), Outcome::Failed);
        let state = &cluster.state;
        let first = cluster.state.first_runs.get(&id);
        assert_eq!(state.runs.get(&id).map(|run| run.github_id(id, first)), Some(number.to_string()));
        assert_eq!(
            (first.map_or(0, |first| first.attempts), state.find_run(key)),
            (attempts as u32, Some(id))
        );
    }
}
