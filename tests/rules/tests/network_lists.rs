//! Which allow-lists hold for a job, and on which nodes it may then run.

use std::collections::BTreeSet;
use std::sync::Arc;

use cluster_state::{RerunScope, WaitReason, lifted_protections};
use domain::ListedJobs::{All, Outsiders};
use domain::StoredMode::{Block, Inherit, Off, Warn};
use domain::{
    AttemptDetails, BootId, Event, EventKind, HostList, HostRule, JobDecision, JobForm, JobId, ListChange,
    ListMode, ListTarget, ListedJobs, MAX_HOST_RULES, NETWORK_GUARD_ATTRIBUTE, NetworkRule,
    NetworkRuleSource, NetworkRules, NewJob, NodeId, NodeProperties, Outcome, RepoId, Reuse, RunId,
    SetupReport, StoredMode, Timestamp,
};
use planner::Planner;
use state_machine::{
    AnnounceTraits, ChangeNetworkList, DecideJob, Progress, PutPool, PutWorkflowPolicy, RemoveEnvironment,
    RemoveRepo, RemoveWorkflowPolicy,
};

use crate::restores::restore;
use crate::support::workers::{announcement, job_for, join, pool, registration};
use crate::support::{Cluster, NODE, REPO, job, put_environment, put_repo, rerun, run, submit};

fn with_guard(node: NodeId, mut traits: NodeProperties) -> AnnounceTraits {
    traits.attributes.insert(NETWORK_GUARD_ATTRIBUTE.to_owned(), "true".to_owned());
    AnnounceTraits { node, boot: BootId(1), traits: Arc::new(traits) }
}

fn hosts(text: &str) -> BTreeSet<HostRule> {
    text.split_whitespace().map(|host| host.parse().expect("a host")).collect()
}

fn change(repos: &str, jobs: ListedJobs, change: ListChange) -> ChangeNetworkList {
    ChangeNetworkList { target: ListTarget::new(repos, jobs), change }
}

pub fn allow(repos: &str, jobs: ListedJobs, text: &str) -> ChangeNetworkList {
    change(repos, jobs, ListChange::AddHosts { hosts: hosts(text), mode: None })
}

fn set_mode(repos: &str, jobs: ListedJobs, mode: StoredMode) -> ChangeNetworkList {
    change(repos, jobs, ListChange::SetMode(mode))
}

/// Returns the hosts of each rule that blocks.
pub fn blocking(cluster: &Cluster, id: JobId) -> Vec<String> {
    let text = |rule: &NetworkRule| Vec::from_iter(rule.list.hosts.iter().map(ToString::to_string)).join(" ");
    cluster.state.network_rules(id).blocking().map(text).collect()
}

fn deploy() -> NewJob {
    NewJob { environment: Some("Live".to_owned()), ..NewJob::named("deploy") }
}

fn call_with_list(text: &str) -> NewJob {
    let list = HostList { mode: ListMode::Block, hosts: Vec::from_iter(hosts(text)) };
    let network =
        NetworkRules(vec![NetworkRule { source: NetworkRuleSource::Workflow("ci.yml".to_owned()), list }])
            .stored();
    NewJob { form: JobForm::Group { fail_fast: false, max_parallel: 0 }, network, ..NewJob::named("call") }
}

#[test]
fn job_gets_every_list_that_covers_it() {
    let mut cluster = Cluster::new();
    for (repos, host) in
        [("*", "all"), ("o/*", "owner"), ("o/r", "own"), ("o/r2", "no"), ("o", "no"), ("p*", "no")]
    {
        cluster.done(allow(repos, All, host));
    }
    cluster.done(allow("o/*", ListedJobs::environment("LIVE"), "live"));
    cluster.push(vec![run(1, vec![NewJob::named("test"), deploy()])]);
    cluster.reply(submit(run(2, vec![NewJob::named("job")])));
    assert_eq!(blocking(&cluster, job(1, 0)), ["all", "owner", "own"]);
    assert_eq!(blocking(&cluster, job(1, 1)), ["all", "owner", "live", "own"]);
    assert_eq!(blocking(&cluster, job(2, 0)), ["all"]);
}

#[test]
fn queued_job_follows_its_list_off_and_onto_a_node_without_a_guard() {
    let mut cluster = Cluster::new();
    let mut planner = Planner::default();
    let mut planned = |cluster: &Cluster| {
        planner.plan(&cluster.state, &[NODE].into(), Timestamp(cluster.now)).placements.len()
    };
    cluster.push(vec![run(1, vec![NewJob::named("test")])]);
    assert_eq!(planned(&cluster), 1);
    cluster.done(allow("o/*", All, "a.test"));
    assert!(!cluster.try_place(job(1, 0)), "the earlier plan is refused");
    assert_eq!((planned(&cluster), cluster.why(job(1, 0))), (0, Some(WaitReason::NoNetworkGuard)));
    cluster.done(set_mode("o/*", All, Warn));
    assert_eq!(planned(&cluster), 1);
    cluster.done(set_mode("o/*", All, Block));
    cluster.done(with_guard(NODE, NodeProperties::default()));
    cluster.place(job(1, 0));
}

#[test]
fn list_holds_after_a_restore() {
    let mut cluster = Cluster::new();
    cluster.done(allow("o/*", All, "a.test"));
    cluster.push(vec![run(1, vec![NewJob::named("test")])]);
    restore(&mut cluster, false);
    assert_eq!(blocking(&cluster, job(1, 0)), ["a.test"]);
    assert!(cluster.state.jobs.get(&job(1, 0)).is_some_and(|job| *job.needs_network_guard));
}

#[test]
fn pool_learns_that_its_worker_has_no_guard_after_all() {
    let mut cluster = Cluster::new();
    let offer = pool("spot", 1);
    cluster.done(PutPool(offer.clone().into()));
    cluster.add_machines("spot", &[5]);
    cluster.done(join(5, 5));
    cluster.register(registration(5, &offer));
    cluster.done(with_guard(NodeId(5), (*announcement(5, &offer).traits).clone()));
    cluster.done(announcement(5, &offer));
    cluster.done(allow("*", All, "a.test"));
    cluster.push(vec![run(1, vec![job_for("spot")])]);
    let why = cluster.why(job(1, 0)).expect("it waits").to_string();
    assert!(why.contains("allow-list"), "{why}");
}

#[test]
fn list_of_a_caller_holds_for_decided_jobs_and_reruns() {
    let mut cluster = Cluster::new();
    let undecided = NewJob { group: Some(0), form: JobForm::Undecided, ..NewJob::named("call/late") };
    let new = run(1, vec![call_with_list("a.test"), undecided]);
    let decision = JobDecision::Become { jobs: vec![NewJob::named("call/late")], specs: new.specs.clone() };
    cluster.push(vec![new]);
    cluster.done(DecideJob { job: job(1, 1), decision });
    assert!(!cluster.try_place(job(1, 1)));
    cluster.done(with_guard(NODE, NodeProperties::default()));
    cluster.finish(job(1, 1), Outcome::Failed);
    cluster.reply(rerun(2, 1, RerunScope::Failed).into());
    assert_eq!(blocking(&cluster, job(2, 1)), ["a.test"]);
}

#[test]
fn lists_of_decided_jobs_count_towards_the_size_of_their_run() {
    let mut cluster = Cluster::new();
    let long =
        Vec::from_iter((0..MAX_HOST_RULES).map(|number| format!("{}h{number}", "abcdefghi.".repeat(24))));
    let network = call_with_list(&long.join(" ")).network;
    let undecided = |key| NewJob { form: JobForm::Undecided, ..NewJob::named(key) };
    let new = run(1, vec![undecided("a"), undecided("b")]);
    cluster.push(vec![new.clone()]);
    for index in [0, 1] {
        let member = |number| NewJob {
            group: Some(0),
            network: network.clone(),
            ..NewJob::named(&format!("{index}/{number}"))
        };
        let jobs = [call_with_list("")].into_iter().chain((0..10).map(member)).collect();
        cluster.done(DecideJob {
            job: job(1, index),
            decision: JobDecision::Become { jobs, specs: new.specs.clone() },
        });
    }
    let is_too_large =
        |index| cluster.state.reasons.get(&job(1, index)).is_some_and(|why| why.contains("bytes"));
    assert_eq!([0, 1].map(is_too_large), [false, true]);
}

#[test]
fn builder_of_a_snapshot_has_the_lists_of_its_job() {
    let mut cluster = Cluster::new();
    cluster.done(with_guard(NODE, NodeProperties::default()));
    cluster.done(allow("o/r", All, "own"));
    cluster.push(vec![run(
        1,
        vec![call_with_list("caller"), NewJob { group: Some(0), ..NewJob::named("test") }],
    )]);
    cluster.start(job(1, 1));
    let setup = Some(SetupReport {
        lost_millis: 0.into(),
        steps: 1,
        millis: 1,
        reuse: Reuse::Miss { why: String::new(), builder: Some(RunId(2)) },
    });
    let mut finished = Progress::finished(Outcome::Succeeded, "");
    if let Progress::Finished { details, .. } = &mut finished {
        *details = Some(AttemptDetails { setup, ..AttemptDetails::default() }.into()).into();
    }
    cluster.report(job(1, 1), finished);
    assert_eq!(blocking(&cluster, job(2, 0)), ["own", "caller"]);
}

#[test]
fn no_released_command_takes_a_list_from_a_job() {
    let mut cluster = Cluster::new();
    cluster.done(allow("o/r", All, "own"));
    cluster.done(allow("o/r", ListedJobs::environment("live"), "live"));
    let lists = cluster.state.network_lists.content_hash();
    cluster.done(allow("o/r", Outsiders, "10.0.0.1"));
    cluster.push(vec![run(1, vec![deploy()])]);
    cluster.done(PutWorkflowPolicy { repos: "o/r".to_owned(), policy: Arc::default() });
    cluster.done(RemoveWorkflowPolicy { repos: "o/r".to_owned() });
    cluster.done(put_environment("live", false, None));
    cluster.done(RemoveEnvironment { repo: REPO, name: "live".to_owned() });
    assert_eq!(blocking(&cluster, job(1, 0)), ["own", "live"]);
    cluster.reply(put_repo(RepoId(2), "https://example.com/elsewhere", None));
    cluster.done(RemoveRepo { id: RepoId(2) });
    assert_eq!(blocking(&cluster, job(1, 0)), [""]);
    assert_eq!(cluster.state.network_lists.content_hash(), lists, "only the exception for forks has ended");
}

#[test]
fn outsiders_stay_off_private_addresses() {
    let mut cluster = Cluster::new();
    let fork = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
    for (id, event) in (1..).zip([Event::new(EventKind::IssueComment), fork, Event::new(EventKind::Push)]) {
        cluster.event(event, vec![run(id, vec![NewJob::named("test")])], None);
    }
    let counts = |cluster: &Cluster| [1, 2, 3].map(|id| blocking(cluster, job(id, 0)).len());
    assert_eq!(counts(&cluster), [1, 1, 0]);
    cluster.done(allow("*", Outsiders, "a.internal"));
    cluster.done(allow("o/r", Outsiders, "b.internal"));
    assert_eq!(counts(&cluster), [1, 1, 0]);
    assert_eq!(blocking(&cluster, job(1, 0)), ["a.internal b.internal"]);
    assert!(cluster.try_place(job(1, 0)), "the default rule needs no guard");
    for (repos, mode, count) in [("o/*", Off, 0), ("o/r", Block, 1), ("o/r", Inherit, 0)] {
        cluster.done(set_mode(repos, Outsiders, mode));
        assert_eq!(counts(&cluster), [count, count, 0], "{repos} {mode:?}");
        let needs_guard =
            [2, 3].map(|id| cluster.state.jobs.get(&job(id, 0)).is_some_and(|job| *job.needs_network_guard));
        assert_eq!(needs_guard, [mode == Block, false]);
    }
}

#[test]
fn wrong_change_is_refused_whole() {
    let mut cluster = Cluster::new();
    cluster.done(allow("o/r", All, "a.test:443 b.test"));
    let lists = cluster.state.network_lists.content_hash();
    let many = Vec::from_iter((0..MAX_HOST_RULES).map(|number| format!("h{number}"))).join(" ");
    for (command, message) in [
        (allow("o/r", All, &many), "the limit is 500"),
        (change("o/r", All, ListChange::RemoveHosts(hosts("a.test b.test"))), "but it has a.test:443"),
        (set_mode("o/*", All, Block), "no allow-list"),
        (set_mode("o/r", All, Inherit), "only the list for forks"),
    ] {
        assert!(cluster.refused(command).contains(message), "{message}");
    }
    assert_eq!(cluster.state.network_lists.content_hash(), lists);
}

#[test]
fn only_a_change_that_opens_something_lifts_a_protection() {
    let mut cluster = Cluster::new();
    for (command, expected) in [
        (allow("o/r", All, "*.a.test"), ""),
        (allow("o/r", All, "x.a.test"), ""),
        (allow("o/r", All, "b.test"), "the allow-list of o/r allows other hosts"),
        (set_mode("o/r", All, Warn), "the allow-list of o/r no longer blocks"),
        (change("o/r", All, ListChange::Remove), ""),
        (set_mode("*", Outsiders, Block), ""),
        (
            set_mode("o/r", Outsiders, Off),
            "the allow-list of o/r for forks and outside events no longer blocks",
        ),
    ] {
        let before = cluster.state.clone();
        cluster.done(command);
        assert_eq!(lifted_protections(&before, &cluster.state).concat(), expected);
    }
}

#[test]
fn forks_lose_a_protection_with_an_explicit_block_also_where_the_default_blocks() {
    let guard = "no longer keeps them off nodes without a guard";
    for repos in ["o/r", "o/*", "later/*"] {
        let mut cluster = Cluster::new();
        for (command, expected) in [
            (set_mode(repos, Outsiders, Block), None),
            (set_mode(repos, Outsiders, Inherit), Some(guard)),
            (set_mode(repos, Outsiders, Block), None),
            (change(repos, Outsiders, ListChange::Remove), Some(guard)),
            (allow(repos, Outsiders, "a.internal"), Some("allows other hosts")),
            (set_mode(repos, Outsiders, Off), Some("no longer blocks")),
            (change(repos, Outsiders, ListChange::Remove), None),
            (set_mode("*", Outsiders, Block), None),
            (set_mode(repos, Outsiders, Block), None),
            (set_mode(repos, Outsiders, Inherit), None),
        ] {
            let before = cluster.state.clone();
            cluster.done(command);
            let sentence =
                |change| format!("the allow-list of {repos} for forks and outside events {change}");
            assert_eq!(lifted_protections(&before, &cluster.state), Vec::from_iter(expected.map(sentence)));
        }
    }
}
