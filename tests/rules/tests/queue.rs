//! Examples of the queue's rules: order, shares, limits, placement, reservations and explanations.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::{WaitExplainer, WaitReason};
use domain::{
    Allowance, BootId, CacheEntry, Capacity, DeliveryId, JobState, Labels, Limits, NewJob, NodeContents,
    NodeId, NodeProperties, Outcome, Policy, Reply, RepoGroup, RepoId, Requirements, Resources, Retry, RunId,
    Scope, Strategy, Timestamp,
};
use planner::Planner;
use state_machine::{AnnounceContents, AnnounceTraits, FreeSlot, NodeRegistration, PutPolicy, Reserve};

use crate::support;
use crate::support::{Cluster, NODE, REPO, START, job, run};

const OTHER: RepoId = RepoId(2);
const MINUTE: u64 = 60_000;
const NONE: [u128; 0] = [];

/// Each node has this many slots and CPUs.
fn cluster(nodes: u64, slots: u16) -> Cluster {
    let mut cluster = Cluster::new();
    let capacity =
        Capacity { resources: Resources { cpu_millis: u32::from(slots) * 1000, memory_mib: 1000 }, slots };
    (1..=nodes).for_each(|node| cluster.register(NodeRegistration { capacity, ..support::node_facts(node) }));
    cluster.reply(support::put_named_repo(OTHER, "o/other"));
    cluster
}

fn plain(priority: i8, cpus: u32) -> NewJob {
    let resources = Resources { cpu_millis: cpus * 1000, memory_mib: 1 };
    NewJob { priority, resources, labels: Labels::from_iter(["linux"]), ..NewJob::named("job") }
}

fn asking(change: impl FnOnce(&mut Requirements)) -> NewJob {
    let mut requirements = Requirements::default();
    change(&mut requirements);
    NewJob { requirements: requirements.stored(), ..plain(0, 1) }
}

fn policy(change: impl FnOnce(&mut Policy)) -> PutPolicy {
    let mut policy = Policy::default();
    change(&mut policy);
    PutPolicy { policy: Arc::new(policy) }
}

fn group(pattern: &str, limits: Limits) -> RepoGroup {
    RepoGroup { repos: vec![pattern.to_owned()], allowance: Allowance { weight: None, limits } }
}

fn traits(node: u64, change: impl FnOnce(&mut NodeProperties)) -> AnnounceTraits {
    let mut traits = NodeProperties::default();
    change(&mut traits);
    AnnounceTraits { node: NodeId(node), boot: BootId(1), traits: Arc::new(traits) }
}

impl Cluster {
    /// Adds runs of one job each.
    fn add(&mut self, repo: RepoId, runs: impl IntoIterator<Item = u128>, job: &NewJob) {
        let delivery = DeliveryId(self.index.into());
        self.reply(support::accept_for(repo, delivery));
        self.expand(delivery, runs.into_iter().map(|id| run(id, vec![job.clone()])).collect(), None);
    }

    /// Carries out a plan, and returns the runs that were placed.
    fn schedule(&mut self) -> Vec<u128> {
        let plan = self.plan();
        let runs = plan.placements.iter().map(|placement| placement.job.run.0).collect();
        for command in plan.commands() {
            assert!(!matches!(self.reply(command), Reply::Placed { refused, .. } if !refused.is_empty()));
        }
        runs
    }

    fn end(&mut self, run: u128) -> Vec<u128> {
        self.finish(job(run, 0), Outcome::Succeeded);
        self.schedule()
    }

    fn planned_nodes(&self) -> Vec<u64> {
        self.plan().placements.iter().map(|placement| placement.node.0).collect()
    }

    fn reason(&self, run: u128) -> String {
        self.why(job(run, 0)).map(|reason| reason.to_string()).unwrap_or_default()
    }
}

#[test]
fn a_point_of_priority_is_worth_a_minute_of_waiting() {
    let mut cluster = cluster(1, 9);
    cluster.add(REPO, [1], &plain(0, 1));
    cluster.at(START + 10 * MINUTE - 1).add(REPO, [2], &plain(10, 1));
    cluster.at(START + 10 * MINUTE + 1).add(REPO, [3], &plain(10, 1));
    cluster.at(START + 101 * MINUTE).add(REPO, [4], &plain(100, 1));
    let explained = WaitExplainer::new(&cluster.state, cluster.state.now).explain(job(1, 0)).unwrap();
    assert_eq!((explained.position, explained.due), (2, Timestamp(START + 100 * MINUTE)));
    assert_eq!(cluster.schedule(), [2, 1, 3, 4]);
}

#[test]
fn an_idle_share_is_lent_and_comes_back_without_a_debt() {
    let mut cluster = cluster(1, 8);
    let three = Allowance { weight: Some(3), ..Allowance::default() };
    cluster.done(policy(|it| it.repos = [("o/other".parse().unwrap(), three)].into()));
    cluster.add(REPO, 1..=20, &plain(50, 1));
    assert_eq!(cluster.schedule().len(), 8);
    cluster.at(START + 30 * MINUTE).add(OTHER, 101..=120, &plain(0, 1));
    let next: Vec<_> = (1..=8).flat_map(|run| cluster.end(run)).collect();
    assert_eq!(next, [101, 102, 103, 104, 105, 106, 9, 10]);
}

#[test]
fn each_limit_on_jobs_holds_even_against_a_stale_plan() {
    let limits = Limits { jobs_at_once: Some(2), ..Limits::default() };
    for (policy, scope, placed) in [
        (policy(|it| it.cluster = limits), "the cluster", 2),
        (policy(|it| it.defaults.limits = limits), "repository o/r", 4),
        (policy(|it| it.groups = [("all".into(), group("o/*", limits))].into()), "group all", 2),
        (policy(|it| it.labels = [("linux".into(), limits)].into()), "label \"linux\"", 2),
    ] {
        let mut cluster = cluster(1, 9);
        cluster.add(REPO, 1..=3, &plain(0, 1));
        cluster.add(OTHER, 4..=6, &plain(0, 1));
        // A job that runs already counts, too.
        cluster.place(job(1, 0));
        cluster.done(policy);
        assert_eq!(cluster.schedule().len() + 1, placed, "{scope}");
        assert!(!cluster.try_place(job(3, 0)));
        assert_eq!(cluster.reason(3), format!("the limit of 2 jobs at once for {scope} is reached"));
        assert_eq!(cluster.end(1).len(), 1);
    }
}

#[test]
fn starts_are_limited_in_every_minute() {
    let mut cluster = cluster(1, 9);
    cluster.done(policy(|it| it.cluster.starts_per_minute = Some(3)));
    cluster.add(REPO, [1], &plain(0, 1));
    assert_eq!(cluster.schedule(), [1]);
    cluster.at(START + MINUTE - 1).add(REPO, 2..=9, &plain(0, 1));
    assert_eq!(cluster.schedule(), [2, 3]);
    assert!(!cluster.try_place(job(4, 0)));
    assert_eq!(cluster.at(START + MINUTE).schedule(), [4]);
    assert_eq!(cluster.at(START + 2 * MINUTE - 2).schedule(), NONE);
    assert_eq!(cluster.at(START + 9 * MINUTE).schedule(), [5, 6, 7]);
    assert_eq!(cluster.state.metered.len(), 3);
}

#[test]
fn too_many_open_jobs_fail_a_push_and_refuse_submits_and_reruns() {
    let mut cluster = cluster(1, 9);
    cluster.done(policy(|it| it.defaults.limits.open_jobs = Some(1)));
    cluster.add(REPO, [1], &plain(0, 1));
    cluster.end(1);
    cluster.add(REPO, [2, 3], &plain(0, 1));
    let expected = "too many open jobs for repository o/r: 1 open and 1 new, the limit is 1";
    assert_eq!(cluster.state.runs.get(&RunId(3)).unwrap().error.as_deref(), Some(expected));
    assert_eq!(cluster.refused(support::rerun(4, 1, cluster_state::RerunScope::Job(0))), expected);
    cluster.reply(support::submit(run(5, vec![plain(0, 1)])));
    assert!(cluster.refused(support::submit(run(6, vec![plain(0, 1)]))).contains("ad hoc jobs"));
}

#[test]
fn a_push_takes_the_open_jobs_of_unapproved_runs_and_of_the_run_that_it_cancels() {
    let mut cluster = cluster(1, 9);
    cluster.done(policy(|it| it.cluster.open_jobs = Some(2)));
    let fork = domain::Event { from_fork: true, ..support::push_to_main() };
    cluster.event(fork, (1..=3).map(|id| run(id, vec![plain(0, 1)])).collect(), None);
    let newest = domain::Concurrency {
        group: "g".into(),
        cancel_in_progress: true,
        queue_all: false,
        may_cancel: false.into(),
    };
    for (id, keys) in [(4, &["a"][..]), (5, &["a"]), (6, &["a", "b", "c"])] {
        let jobs = keys.iter().map(|key| NewJob::named(key)).collect();
        cluster.push(vec![domain::NewRun { concurrency: Some(newest.clone()), ..run(id, jobs) }]);
    }
    let cancelled = Some(Outcome::Cancelled);
    let failed = Some(Outcome::Failed);
    assert_eq!(
        [1, 2, 3, 4, 5, 6].map(|run| cluster.outcome(run)),
        [cancelled, None, failed, cancelled, None, failed]
    );
}

#[test]
fn labels_give_an_attribute_several_values() {
    let mut cluster = cluster(1, 1);
    let labels = Labels::from_iter(["linux", "java", "java=17", "java=21"]);
    cluster.register(NodeRegistration { labels, ..support::node_facts(2) });
    cluster.add(REPO, [1], &asking(|it| it.require = "java == 17 && java > 20".parse().ok()));
    assert_eq!(cluster.planned_nodes(), [2]);
}

#[test]
fn the_most_exact_pattern_chooses_the_group() {
    let mut cluster = cluster(1, 1);
    let groups = [("a", "o/r"), ("b", "o/r*"), ("c", "o/*"), ("d", "*")];
    cluster.done(policy(|it| {
        it.groups = groups.map(|(name, of)| (name.into(), group(of, Limits::default()))).into()
    }));
    let shares = [Some(REPO), Some(OTHER), None].map(|repo| cluster.state.share_of(repo));
    assert_eq!(shares, [Scope::Group("a".into()), Scope::Group("c".into()), Scope::Repo(None)]);
}

#[test]
fn a_wrong_policy_is_refused_with_its_key() {
    let mut cluster = cluster(1, 1);
    let any = group("o/*", Limits::default());
    for (policy, expected) in [
        (policy(|it| it.aging_seconds = 0), "aging_seconds is 0, expected 1 to 86400"),
        (policy(|it| it.ad_hoc.weight = Some(0)), "ad_hoc.weight is 0"),
        (
            policy(|it| it.groups = [("a".into(), group("*/web", Limits::default()))].into()),
            "groups.a.repos has",
        ),
        (policy(|it| it.groups = [("a".into(), any.clone()), ("b".into(), any)].into()), "in two groups"),
    ] {
        let refusal = cluster.refused(policy);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn requirements_preferences_and_taints_choose_the_node() {
    let expression = |text: &str| text.parse().unwrap();
    for (job, nodes, reason) in [
        (plain(0, 1), &[2, 3][..], ""),
        (asking(|it| it.tolerate = ["gpu".into()].into()), &[1, 2], ""),
        (asking(|it| it.require = Some(expression("ssd && linux && cpus >= 4"))), &[3, 3], ""),
        (asking(|it| it.prefer = ["none", "ssd", "name == n2"].map(expression).into()), &[3, 3], ""),
        (asking(|it| it.disk_mib = 600), &[2], ""),
        (asking(|it| it.disk_mib = 6000), &[], "no matching node has enough disk space"),
        (asking(|it| it.require = Some(expression("cpus > 4"))), &[], "matches `cpus > 4`"),
        (asking(|it| it.require = Some(expression("name == n1"))), &[], "such as \"gpu\""),
    ] {
        let mut cluster = cluster(3, 4);
        cluster.done(traits(1, |it| it.taints = ["gpu".into()].into()));
        cluster.done(traits(2, |it| it.disk_mib = 1000));
        cluster.done(traits(3, |it| it.attributes = [("ssd".into(), "true".into())].into()));
        cluster.add(REPO, [1, 2], &job);
        assert_eq!(cluster.planned_nodes(), nodes, "{:?}", job.requirements);
        assert!(cluster.reason(1).ends_with(reason), "{}", cluster.reason(1));
        assert_eq!(cluster.try_place(support::job(1, 0)), nodes.contains(&1));
    }
}

#[test]
fn a_pool_packs_or_spreads() {
    let mut cluster = cluster(3, 2);
    cluster.add(REPO, 1..=4, &plain(0, 1));
    assert_eq!(cluster.planned_nodes(), [1, 2, 3, 1]);
    cluster.done(policy(|it| it.pools = [("default".into(), Strategy::Pack)].into()));
    assert_eq!(cluster.planned_nodes(), [1, 1, 2, 2]);
}

#[test]
fn warm_nodes_are_preferred_until_they_are_much_busier() {
    let mut cluster = cluster(3, 8);
    let contents = NodeContents { images: ["rust:1".into()].into(), sources: [REPO].into() };
    cluster.done(AnnounceContents { node: NodeId(3), contents: Arc::new(contents) });
    let scope = support::MAIN.to_owned();
    let key = "k".to_owned();
    let at = Timestamp(START);
    let entry = CacheEntry {
        scope,
        key,
        version: [1; 32],
        size: 1,
        digest: [1; 32],
        node: NodeId(2),
        created_at: at,
        used_at: at,
        trust: None.into(),
    };
    cluster.done(state_machine::PutCache { repo: REPO, entry, max_bytes: 9 });
    cluster.add(REPO, 1..=4, &NewJob { image: Some("rust:1".into()).into(), ..plain(0, 1) });
    assert_eq!(cluster.planned_nodes(), [3, 2, 3, 1]);
}

#[test]
fn node_with_the_snapshot_of_a_job_is_preferred_to_one_with_other_caches() {
    for (jobs, expected) in [(["lint", "job"], 3), (["job", "lint"], 2)] {
        let mut cluster = cluster(3, 8);
        for (node, job) in (2..).zip(jobs) {
            let entry = CacheEntry {
                scope: support::MAIN.to_owned(),
                key: domain::SnapshotKey::new("ci.yml", job, domain::RunId(9)).to_string(),
                version: CacheEntry::SNAPSHOT_FILES,
                size: 1,
                digest: [node as u8; 32],
                node: NodeId(node),
                created_at: Timestamp(START),
                used_at: Timestamp(START),
                trust: None.into(),
            };
            cluster.done(state_machine::PutCache { repo: REPO, entry, max_bytes: 9 });
        }
        cluster.add(REPO, [1], &plain(0, 1));
        assert_eq!(cluster.planned_nodes(), [expected]);
    }
}

#[test]
fn each_device_has_one_job_until_its_containers_are_gone() {
    let mut cluster = cluster(1, 9);
    cluster.done(traits(1, |it| it.devices = [("gpu".into(), ["a".into(), "b".into()].into())].into()));
    cluster.add(REPO, 1..=3, &asking(|it| it.devices = [("gpu".into(), 1)].into()));
    assert_eq!(cluster.schedule(), [1, 2]);
    let rejected = WaitExplainer::new(&cluster.state, cluster.state.now).explain(job(3, 0)).unwrap().rejected;
    assert_eq!(rejected, [("full", "it is full: not enough free gpu devices".to_owned(), vec![NODE])]);
    let second = cluster.state.jobs.get(&job(2, 0)).unwrap();
    let free = FreeSlot { attempt: second.attempt_id(job(2, 0)), fence: second.fence, node: NODE };
    cluster.done(free);
    cluster.done(free);
    assert_eq!(cluster.schedule(), [3]);
    assert_eq!(**cluster.state.devices.get(&job(3, 0)).unwrap(), [("gpu".into(), "b".into())]);
}

#[test]
fn small_jobs_pass_a_large_one_only_until_it_is_due() {
    let mut cluster = cluster(1, 2);
    cluster.add(REPO, [1], &plain(100, 1));
    cluster.add(REPO, [2], &plain(90, 2));
    cluster.add(REPO, 3..=9, &plain(0, 1));
    assert_eq!(cluster.schedule(), [1, 3]);
    assert_eq!(cluster.at(START + 10 * MINUTE - 1).end(1), [4]);
    assert_eq!(cluster.at(START + 10 * MINUTE).end(3), NONE);
    assert_eq!(cluster.why(job(2, 0)), Some(WaitReason::Reserved { node: "n1".parse().unwrap() }));
    assert_eq!(cluster.end(4), [2]);
}

#[test]
fn preemption_takes_only_willing_jobs_once_and_within_the_budget() {
    let mut cluster = cluster(1, 3);
    let willing = NewJob { retry: Retry::only_on_loss(1), ..asking(|it| it.preemptible = true) };
    cluster.add(REPO, [1], &plain(-50, 1));
    cluster.add(REPO, [2], &willing);
    cluster.add(REPO, [3], &NewJob { priority: -10, ..willing });
    cluster.schedule();
    cluster.add(REPO, [4, 5], &plain(10, 1));
    assert!(cluster.plan().is_empty(), "preemption is off by default");
    cluster.done(policy(|it| it.preemptions_per_hour = 1));
    let preempt =
        |run| Reserve { job: job(5, 0), node: NODE, victims: vec![job(run, 0)], out_of_turn: false };
    assert!(cluster.refused(preempt(1)).contains("cannot be preempted"));
    assert_eq!(cluster.schedule(), NONE);
    assert_eq!([1, 2, 3].map(|run| cluster.state.must_stop(job(run, 0))), [false, false, true]);
    cluster.finish(job(3, 0), Outcome::Cancelled);
    assert_eq!((cluster.states(3), cluster.schedule()), (vec![JobState::Queued], vec![4]));
    assert!(cluster.refused(preempt(2)).contains("budget"));
    cluster.finish(job(4, 0), Outcome::Succeeded);
    cluster.place(job(3, 0));
    assert!(cluster.at(START + 60 * MINUTE).refused(preempt(3)).contains("cannot be preempted"));
    cluster.done(preempt(2));
    // A job that finishes before it is stopped keeps its result.
    assert_eq!((cluster.end(2), cluster.outcome(2)), (vec![5], Some(Outcome::Succeeded)));
}

#[test]
fn a_planner_that_has_forgotten_shapes_plans_like_a_new_one() {
    let mut cluster = cluster(1, 9);
    let mut planner = Planner::default();
    let all = BTreeSet::from([NODE]);
    for id in 0..6 {
        let jobs = (0..200).map(|n| NewJob {
            resources: Resources { cpu_millis: 1000 * id + n, memory_mib: 1 },
            ..NewJob::named(&n.to_string())
        });
        cluster.push(vec![run(id.into(), jobs.collect())]);
        assert_eq!(planner.plan(&cluster.state, &all, cluster.state.now), cluster.plan());
        cluster.done(state_machine::CancelRun { run: RunId(id.into()), force: true });
    }
}

#[test]
fn entry_for_an_exact_name_ends_with_its_repository() {
    let mut cluster = crate::support::Cluster::new();
    let mut policy = domain::Policy::default();
    policy
        .repos
        .insert("o/r".parse().expect("a name"), domain::Allowance { weight: Some(9), ..Default::default() });
    cluster.done(state_machine::PutPolicy { policy: policy.into() });
    cluster.done(state_machine::RemoveRepo { id: crate::support::REPO });
    assert_eq!(*cluster.state.policy(), domain::Policy::default());
}
