//! The health checks, on made-up facts. tests/chaos/tests/health.rs tests real clusters.

use std::sync::Arc;

use actors::checkup::{Checkup, TaskReport, TraceFailure, TraceStatus};
use actors::fitness::Obstacle;
use actors::keys::{may_seal, missing_key};
use api::internals::health::{Assessment, Facts, MemberFacts, copies, statuses};
use cluster_state::ClusterState;
use domain::{
    BootId, Capacity, ClusterId, DeliveryId, Event, EventKind, KeyId, Labels, NodeId, Reply, RepoId,
    Resources, Sealed, Timestamp,
};
use raft_store::LinkFault;
use state_machine::{Apply, Command, Entry, NodeRegistration, ReportStatus};

const MINUTE: u64 = 60_000;
const DAY: u64 = 1440 * MINUTE;
const START: u64 = 1000 * DAY;
const RIGHT: KeyId = KeyId([1; 4]);
const WRONG: KeyId = KeyId([2; 4]);

pub fn apply(facts: &mut Facts, command: impl Into<Command>) {
    let (reply, _) = Arc::make_mut(&mut facts.state).apply(1, &Entry::new(facts.now, command.into()));
    assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
}

/// A cluster of voters that is well, and has a recent backup.
pub fn well(voters: u64) -> Facts {
    let release = domain::Release::OLDEST_SUPPORTED;
    let state = ClusterState {
        cluster: Some(ClusterId(1)),
        release,
        now: Timestamp(START),
        ..ClusterState::default()
    };
    let mut facts =
        Facts { now: Timestamp(START), state: Arc::new(state), has_leader: true, ..Facts::default() };
    for number in 1..=voters {
        let id = NodeId(number);
        let name = format!("n{number}");
        let far = Timestamp(2 * START);
        let capacity = Capacity { resources: Resources { cpu_millis: 1, memory_mib: 1 }, slots: 1 };
        let cluster_addr = String::new();
        let http_addr = String::new();
        let labels = Labels::default();
        let boot = BootId(1);
        let version = format!("{release}.0");
        let node = NodeRegistration {
            node: id,
            name: name.parse().unwrap(),
            boot,
            cluster_addr,
            http_addr,
            labels,
            capacity,
            version,
        };
        apply(&mut facts, Command::RegisterNode(node));
        let hashes = [(16, 7), (20, 8)].into();
        let checkup = Checkup { certificate_expires: far, ca_expires: far, hashes, ..Checkup::default() };
        facts.members.push(MemberFacts {
            id,
            name,
            votes: true,
            answers: true,
            refusal: None,
            checkup: Some(checkup),
        });
    }
    apply(&mut facts, state_machine::RecordBackup { node: NodeId(1), index: None.into() });
    facts
}

pub fn checkup(facts: &mut Facts, member: usize) -> &mut Checkup {
    facts.members[member].checkup.as_mut().unwrap()
}

/// Registers the repository `app-NUMBER`, whose webhook secret is sealed with this key.
fn put_repo(facts: &mut Facts, number: u128, key: KeyId) {
    let command = Command::from(state_machine::PutRepo {
        approve_forks: true,
        trust: domain::TrustSettings { separates_volumes: true, ..Default::default() }.into(),
        ..state_machine::PutRepo::new(
            RepoId(number),
            format!("app-{number}").parse().unwrap(),
            "https://forge/app".to_owned(),
            Sealed([&[1][..], &key.0, &[0; 28]].concat().into()),
        )
    });
    apply(facts, command);
}

fn with_keys(keys: &[&[KeyId]], sealing: &[KeyId]) -> Facts {
    let mut facts = well(keys.len() as u64);
    for (node, keys) in (1..).zip(keys) {
        apply(&mut facts, state_machine::AnnounceKeys { node: NodeId(node), keys: (*keys).into() });
    }
    (1..).zip(sealing).for_each(|(number, key)| put_repo(&mut facts, number, *key));
    facts
}

#[test]
fn repositories_get_a_notice_for_each_open_right() {
    let mut facts = with_keys(&[&[RIGHT]], &[RIGHT; 2]);
    Arc::make_mut(&mut facts.state).repos.update(&RepoId(2), |repo| {
        repo.access.clone = domain::CloneCredential::Token(repo.webhook_secret.clone());
        repo.shares_actions = true.into();
        repo.trust = Default::default();
    });
    let notices = Vec::from_iter(found(&facts).into_iter().filter(|line| line.starts_with("notice trust: ")));
    assert!(
        notices.len() == 3 && notices.iter().all(|line| line.contains("app-2") && !line.contains("app-1"))
    );
}

#[test]
fn failed_build_of_an_image_is_no_finding_after_a_restart() {
    let mut facts = well(1);
    let node = NodeId(1);
    let image = domain::ImageKey { name: "ubuntu-latest".into(), arch: "amd64".into(), pool: None };
    let failure = domain::ImageFailure { node, at: facts.now, why: "no base".to_owned() };
    let record = domain::RunnerImage { failure: Some(failure), ..Default::default() };
    Arc::make_mut(&mut facts.state).runner_images.insert(image, record);
    let names_image = |facts: &Facts| found(facts).iter().any(|line| line.starts_with("warning images: "));
    assert!(names_image(&facts));

    Arc::make_mut(&mut facts.state).nodes.update(&node, |node| node.registered_at = Timestamp(START + 1));
    assert!(!names_image(&facts));
}

#[test]
fn unsupported_release_is_critical_and_names_the_nodes_that_hold_it() {
    let mut facts = well(3);
    let state = Arc::make_mut(&mut facts.state);
    state.release = domain::Release::THIRD;
    state.nodes.update(&NodeId(3), |node| "0.3.0".clone_into(&mut node.version));

    let wanted = "critical upgrade: the cluster takes no work until its members agree on release 0.6 or later, \
                  and it is at 0.3; it waits for n3";
    assert_eq!(found(&facts), [wanted]);
}

pub fn found(facts: &Facts) -> Vec<String> {
    let findings = Assessment::from_facts(facts).findings.into_iter();
    findings.map(|(check, it)| format!("{} {check}: {}", it.severity.as_str(), it.problem)).collect()
}

pub fn failing_task(name: &str, is_lasting: bool) -> TaskReport {
    TaskReport {
        name: name.to_owned(),
        error: Some((Timestamp(START), "it broke".to_owned())),
        failing_since: Some(Timestamp(START - 6 * MINUTE)),
        is_lasting,
        ..TaskReport::default()
    }
}

#[test]
fn failing_task_is_a_notice_until_it_lasts_on_any_node() {
    let mut facts = well(3);
    checkup(&mut facts, 0).tasks.push(failing_task("disk_scrub", false));
    checkup(&mut facts, 1)
        .tasks
        .push(TaskReport { failing_since: None, ..failing_task("disk_scrub", false) });
    let problem =
        "cannot verify the blobs on the disk (task disk_scrub, first failure 6 minutes ago): it broke";
    assert_eq!(found(&facts), [format!("notice tasks: n1 {problem}")]);
    checkup(&mut facts, 2).tasks.push(TaskReport { other_failures: 2, ..failing_task("disk_scrub", true) });
    assert_eq!(
        found(&facts),
        [format!("warning tasks: n1 and n3 {problem}; the node's log names 2 other failures")]
    );
}

#[test]
fn routine_and_unknown_tasks_are_named_only_when_their_failure_lasts() {
    for (name, findings_when_lasting) in [("scheduling", 1), ("of_a_later_release", 1), ("traces", 0)] {
        let mut facts = well(1);
        checkup(&mut facts, 0).tasks.push(failing_task(name, false));
        assert!(found(&facts).is_empty(), "{name}");
        checkup(&mut facts, 0).tasks[0].is_lasting = true;
        assert_eq!(Assessment::from_facts(&facts).problems().count(), findings_when_lasting, "{name}");
    }
}

#[test]
fn failing_export_of_traces_and_peers_without_one_are_named() {
    let mut facts = well(2);
    let mut with_failure = |member, failure| {
        checkup(&mut facts, member).traces = Some(TraceStatus { position: 1, failure }).into();
        Vec::from_iter(found(&facts).into_iter().filter(|line| line.contains(" traces: ")))
    };
    let outage =
        |age| Some(TraceFailure::Unavailable { since: Timestamp(START - age), why: "503".to_owned() });
    let refusal = |age| Some(TraceFailure::Refused { at: Timestamp(START - age), why: "401".to_owned() });
    assert_eq!(
        with_failure(0, None),
        ["warning traces: the export of traces is off on n2, but on for other peers"]
    );
    assert!(with_failure(1, None).is_empty());
    assert!(with_failure(0, outage(1))[0].starts_with("notice traces: n1 cannot send traces"));
    assert_eq!(
        with_failure(0, outage(5 * MINUTE)),
        ["warning traces: n1 cannot send traces (first failure 5 minutes ago): 503"]
    );
    assert_eq!(
        with_failure(0, refusal(5 * MINUTE)),
        ["warning traces: spans from n1 were refused 5 minutes ago: 401"]
    );
    assert!(with_failure(0, refusal(DAY)).is_empty());
}

#[test]
fn wrong_clocks_and_jumps_of_the_time_are_named() {
    let mut facts = well(3);
    let of_clocks =
        |facts: &Facts| Vec::from_iter(found(facts).into_iter().filter(|line| line.contains(" clocks: ")));
    checkup(&mut facts, 1).clock_error_millis = (-90_000).into();
    assert_eq!(of_clocks(&facts), ["warning clocks: the clock of n2 is 1m30s behind the cluster's time"]);
    checkup(&mut facts, 1).clock_error_millis = 0.into();

    facts.now = Timestamp(START - DAY);
    assert_eq!(
        of_clocks(&facts),
        ["warning clocks: the cluster's stored time is 1d00h ahead, so its timers stand still"]
    );

    for (days, severity) in [(3, "notice"), (40, "warning")] {
        let mut facts = Facts { now: Timestamp(START + days * DAY), ..facts.clone() };
        let to = facts.now;
        apply(&mut facts, state_machine::SetTime { to });
        let skipped =
            format!("the cluster's time skipped {days}d00h just now, by the clock of n1, n2 and n3");
        assert_eq!(of_clocks(&facts), [format!("{severity} clocks: {skipped}")]);
        facts.now = to.plus_millis(DAY);
        assert_eq!(of_clocks(&facts), [""; 0]);
    }
}

#[test]
fn tolerated_failures_count_the_voters_that_answer_and_keep_up() {
    let tolerated = |facts: &Facts| Assessment::from_facts(facts).tolerated_failures;
    assert_eq!([1, 3, 5].map(|voters| tolerated(&well(voters))), [0, 1, 2]);
    let mut facts = well(5);
    assert!(found(&facts).is_empty());
    checkup(&mut facts, 4).obstacles = vec![Obstacle::DiskFull];
    assert_eq!(tolerated(&facts), 1);
    checkup(&mut facts, 4).obstacles.clear();
    checkup(&mut facts, 4).quarantine = Some("its log is a copy".to_owned());
    assert_eq!(
        (tolerated(&facts), found(&facts)),
        (1, vec!["warning quarantine: n5 says: its log is a copy".to_owned()])
    );
    facts.members[4].answers = false;
    facts.members[4].checkup = None;
    assert_eq!(tolerated(&facts), 1);
    checkup(&mut facts, 3).hashes.remove(&20);
    facts.overdue = 17;
    assert_eq!(tolerated(&facts), 0);
    assert_eq!(found(&facts), ["warning nodes: no answer from n5", "warning lag: the log is behind on n4"]);
}

#[test]
fn states_are_compared_only_at_equal_indexes() {
    let mut facts = well(3);
    checkup(&mut facts, 1).hashes = [(16, 7), (21, 9)].into();
    assert!(found(&facts).is_empty());
    checkup(&mut facts, 1).hashes.insert(16, 6);
    assert_eq!(
        found(&facts),
        ["critical state: the state on n2 differs from that of other nodes at log entry 16"]
    );
}

#[test]
fn expiry_is_a_warning_within_two_weeks_and_critical_afterwards() {
    let mut facts = well(3);
    checkup(&mut facts, 0).certificate_expires = Timestamp(START + 15 * DAY);
    checkup(&mut facts, 1).ca_expires = Timestamp(START + 13 * DAY);
    checkup(&mut facts, 2).https_expires = Some(Timestamp(START - DAY));
    let expected = [
        "critical certificates: the HTTPS certificate on n3 expired 1 day ago",
        "warning certificates: the CA's certificate on n2 expires in 13 days",
    ];
    assert_eq!(found(&facts), expected);
}

/// Reports one backup for each of these times, of a node that takes one every hour.
fn report_backups(
    facts: &mut Facts,
    node: u64,
    times: &[u64],
    change: impl FnOnce(&mut state_machine::ReportBackups),
) {
    let file = |at: &u64| domain::BackupFile {
        name: format!("{at}.backup"),
        cluster: ClusterId(1),
        index: 1,
        at: Timestamp(*at),
        size: 1,
        is_damaged: false,
    };
    let folder = domain::BackupFolder {
        path: "/b".to_owned(),
        files: times.iter().map(file).collect(),
        failure: None,
    };
    let mut report =
        state_machine::ReportBackups { node: NodeId(node), is_bucket: false, folder: folder.into() };
    change(&mut report);
    apply(facts, report);
    let values = Arc::new([domain::settings::BACKUP_INTERVAL_SECONDS.with(3600)].into());
    apply(facts, state_machine::AnnounceSettings { node: NodeId(node), values });
}

#[test]
fn schedule_that_has_stopped_is_a_warning_even_with_a_backup_from_the_future() {
    let mut facts = well(3);
    report_backups(&mut facts, 1, &[START, START + 365 * DAY], |_| {});
    facts.now = Timestamp(START + 120 * MINUTE);
    assert_eq!(found(&facts), [""; 0]);
    facts.now = Timestamp(START + 180 * MINUTE);
    assert_eq!(found(&facts), ["warning backup: the last scheduled backup was taken 3 hours ago"]);
    report_backups(&mut facts, 2, &[START + 179 * MINUTE], |_| {});
    assert_eq!(found(&facts), [""; 0]);
}

#[test]
fn failed_and_damaged_backups_name_their_place() {
    use domain::BackupFailure::{Storage, Verification};
    let mut facts = well(3);
    report_backups(&mut facts, 1, &[START], |report| {
        report.is_bucket = true;
        Arc::make_mut(&mut report.folder).failure = Some(Storage("denied".to_owned()));
    });
    report_backups(&mut facts, 2, &[], |report| {
        Arc::make_mut(&mut report.folder).failure = Some(Verification("cut".to_owned()));
    });
    report_backups(&mut facts, 3, &[START], |report| {
        Arc::make_mut(&mut report.folder).files[0].is_damaged = true;
    });
    let expected = [
        "warning backup_failures: backups fail in the bucket: denied",
        "warning backup_damage: a new backup on n2 failed its verification: cut",
        "warning backup_damage: found damage in 1 stored backup on n3",
    ];
    assert_eq!(found(&facts), expected);
}

#[test]
fn only_peer_is_told_to_keep_backups_elsewhere() {
    let mut facts = well(1);
    facts.now = Timestamp(START + 8 * DAY);
    // The days have passed without a jump of the time.
    Arc::make_mut(&mut facts.state).now = facts.now;
    report_backups(&mut facts, 1, &[START + 8 * DAY], |_| {});
    assert_eq!(found(&facts), ["notice backup: all backups are on the disk of the only peer"]);
    report_backups(&mut facts, 1, &[START + 8 * DAY], |report| report.is_bucket = true);
    assert_eq!(found(&facts), [""; 0]);
}

#[test]
fn old_backup_and_fresh_lack_of_copies_are_only_notices() {
    let mut facts = well(3);
    facts.now = Timestamp(START + 8 * DAY);
    facts.blobs.under_replicated = 2;
    facts.copies_missing_since = Some(facts.now);
    let expected = [
        "notice copies: too few copies of 2 blobs of logs, artifacts or caches",
        "notice backup: the last backup was taken 8 days ago",
    ];
    assert_eq!(found(&facts), expected);
    assert!(Assessment::from_facts(&facts).is_well());
    facts.now = facts.now.plus_millis(10 * MINUTE);
    assert!(!Assessment::from_facts(&facts).is_well());
}

#[test]
fn refused_status_counts_until_the_repository_is_corrected() {
    let mut facts = with_keys(&[&[RIGHT]], &[RIGHT]);
    apply(&mut facts, ReportStatus { resend: None, repo: RepoId(1), refusal: Some("401".to_owned()) });
    assert_eq!(found(&facts), ["warning statuses: the forge refuses commit statuses of app-1: 401"]);
    put_repo(&mut facts, 1, RIGHT);
    assert!(found(&facts).is_empty());
}

#[test]
fn refused_status_of_an_app_is_not_blamed_on_a_stored_token() {
    use domain::ConnectionKind::{GitHub, Gitea};
    for (kind, command) in [(Gitea, "connection add hub --token-file"), (GitHub, "connection check hub")] {
        let mut facts = with_keys(&[&[RIGHT]], &[RIGHT]);
        apply(&mut facts, ReportStatus { resend: None, repo: RepoId(1), refusal: Some("401".to_owned()) });
        let settings = domain::ConnectionSettings {
            kind,
            url: "https://forge".to_owned(),
            api_url: String::new(),
            client_id: String::new(),
            secrets: Sealed([&[1][..], &RIGHT.0, &[0; 28]].concat().into()),
            groups: vec!["acme".to_owned()],
            enable_all: Vec::new(),
            groups_claim: String::new(),
            scopes: Vec::new(),
            app_url: String::new(),
            has_forge_names: false.into(),
            sign_in_urls: Vec::new().into(),
        };
        let name = Arc::<str>::from("hub");
        let settings = Arc::new(settings);
        let link = domain::RepoLink {
            connection: Arc::clone(&name),
            forge_id: 1,
            is_public: false,
            is_missing: false,
            pushes_checked_until: facts.now,
            is_archived: false.into(),
            has_forge_rules: false.into(),
        };
        apply(&mut facts, state_machine::PutConnection { name, settings, expected_version: None });
        Arc::make_mut(&mut facts.state).repo_links.insert(RepoId(1), link);
        let findings = statuses(&facts);
        assert!(findings[0].advice.contains(command), "{}", findings[0].advice);
    }
}

#[test]
fn failed_delivery_is_named_at_once_and_stuck_after_five_minutes() {
    let mut facts = with_keys(&[&[RIGHT]], &[RIGHT]);
    let delivery = domain::Delivery {
        repo: RepoId(1),
        event: Arc::new(Event::new(EventKind::Push)),
        only_path: "".into(),
        accepted_at: facts.now,
        tries: 1,
        state: domain::DeliveryState::Pending { not_before: facts.now, reason: "no git server".into() },
        accepted: 1.into(),
        may_repeat: false.into(),
        by: None.into(),
    };
    let state = Arc::make_mut(&mut facts.state);
    state.deliveries.insert(DeliveryId(1), delivery);
    state.pending_deliveries.insert(DeliveryId(1), ());
    assert_eq!(
        found(&facts),
        ["notice deliveries: deliveries for app-1 wait after an error (1): no git server"]
    );
    facts.now = facts.now.plus_millis(6 * MINUTE);
    let expected = "warning deliveries: deliveries for app-1 are stuck (1); the oldest came 6 minutes ago: no git server";
    assert_eq!(found(&facts), [expected]);
}

#[test]
fn only_nodes_without_the_key_of_the_cluster_stop_working_or_sealing() {
    let right: &[_] = &[RIGHT];
    let wrong: &[_] = &[WRONG];
    let none: &[_] = &[];
    // The keys of three nodes, the keys that seal secrets, and then who lacks a key and who may seal.
    let cases: [(_, &[_], _, _); 8] = [
        ([right, wrong, right], &[RIGHT], [false, true, false], [true, false, true]),
        ([right, wrong, right], &[], [false; 3], [true, false, true]),
        // A secret that the odd node has sealed does not stop the others.
        ([right, wrong, right], &[RIGHT, WRONG], [false, true, false], [true, false, true]),
        ([right, wrong, wrong], &[RIGHT], [false, true, true], [false; 3]),
        // No node has both keys. One still works.
        ([right, wrong, right], &[RIGHT, WRONG, WRONG], [true, false, true], [false; 3]),
        // A key that is lost stops nobody.
        ([right, right, right], &[WRONG], [false; 3], [true; 3]),
        ([right, none, right], &[RIGHT], [false; 3], [true, false, true]),
        // The second step of a rotation.
        ([&[WRONG, RIGHT], &[RIGHT, WRONG], &[RIGHT, WRONG]], &[RIGHT, WRONG], [false; 3], [true; 3]),
    ];
    for (keys, sealing, lacks, seals) in cases {
        let state = with_keys(&keys, sealing).state;
        let each =
            |ask: &dyn Fn(NodeId, &[KeyId]) -> bool| [0, 1, 2].map(|at| ask(NodeId(at as u64 + 1), keys[at]));
        assert_eq!(
            each(&|node, own| missing_key(&state, node, own).is_some()),
            lacks,
            "{keys:?} {sealing:?}"
        );
        assert_eq!(each(&|node, own| may_seal(&state, node, own)), seals, "{keys:?} {sealing:?}");
    }
}

#[test]
fn odd_keys_are_found_even_if_they_stop_nobody() {
    let odd = "warning keys: most nodes lack the first key in the secrets.key_file of n2";
    assert_eq!(found(&with_keys(&[&[RIGHT], &[WRONG], &[RIGHT]], &[])), [odd]);
    let lost = "warning keys: most nodes cannot open some secrets of app-2";
    assert_eq!(found(&with_keys(&[&[RIGHT]], &[RIGHT, WRONG])), [lost]);
}

#[test]
fn copies_on_a_running_node_without_a_lease_are_not_given_up() {
    let mut facts = well(3);
    apply(&mut facts, state_machine::LoseNode { node: NodeId(1), boot: BootId(1) });
    facts.blobs.unavailable = 1;
    assert!(copies(&facts)[0].advice.contains("Docker engine of n1"));
    facts.members[0].answers = false;
    assert!(copies(&facts)[0].advice.contains("forget-lost"));
}

#[test]
fn node_that_refuses_this_one_is_not_called_silent_or_lost() {
    let mut facts = well(3);
    facts.has_leader = false;
    facts.members[1..].iter_mut().for_each(|member| (member.answers, member.checkup) = (false, None));
    facts.members[1].refusal = Some("you belong to another cluster".to_owned());
    let findings = Assessment::from_facts(&facts).findings;
    let said = Vec::from_iter(findings.iter().map(|(_, it)| (it.problem.as_str(), it.advice.as_str())));
    assert!(!said[0].1.contains("recover") && said[2].0 == "no answer from n3", "{said:?}");
    assert_eq!(said[1], ("n2 runs, but refuses this node", "n2 says: you belong to another cluster"));
}

#[test]
fn refused_copy_is_a_warning_while_it_calls_and_then_a_notice() {
    let mut facts = well(3);
    for (member, seconds, expected) in [(0, 600, "notice"), (2, 5, "warning")] {
        let age = std::time::Duration::from_secs(seconds);
        let copy = raft_store::RefusedCopy { node: NodeId(2), remote: "10.0.0.9:4000".to_owned(), age };
        checkup(&mut facts, member).refused_copies.push(copy);
        let [line] = found(&facts).try_into().unwrap();
        assert!(
            line.starts_with(&format!("{expected} identities: a second copy of n2 called from 10.0.0.9 "))
        );
    }
}

#[test]
fn peers_with_different_cas_are_named() {
    let mut facts = well(3);
    for (member, trusted) in [&[[1; 32]][..], &[[1; 32], [2; 32]], &[[1; 32]]].into_iter().enumerate() {
        let trusted = trusted.iter().copied().collect();
        *checkup(&mut facts, member).ca = Some(actors::checkup::CaStatus { trusted, issuer: [1; 32] });
    }
    let problem =
        "warning ca: the peers trust different CAs: cluster.ca on n1 and n3 differs from that on n2";
    assert_eq!(found(&facts), [problem]);
}

fn fail_proof(facts: &mut Facts, member: usize, name: &str, is_lasting: bool) {
    let report = TaskReport {
        name: name.to_owned(),
        error: Some((facts.now, "no answer for 13 s".to_owned())),
        failing_since: Some(Timestamp(facts.now.0 - 13_000)),
        is_lasting,
        ..TaskReport::default()
    };
    let tasks = &mut checkup(facts, member).tasks;
    *tasks = [&tasks[..], &[report]].concat().into();
}

fn problems_of(facts: &Facts, check: &str) -> Vec<String> {
    let findings = Assessment::from_facts(facts).findings.into_iter();
    findings.filter(|(name, _)| *name == check).map(|(_, finding)| finding.problem).collect()
}

#[test]
fn stalled_voter_is_named_by_its_first_proof_and_does_not_count() {
    let mut facts = well(5);
    fail_proof(&mut facts, 0, "engine_proof", true);
    assert_eq!(Assessment::from_facts(&facts).tolerated_failures, 2, "a voter needs no engine");

    fail_proof(&mut facts, 1, "apply_proof", true);
    fail_proof(&mut facts, 1, "sync_proof", true);
    assert_eq!(Assessment::from_facts(&facts).tolerated_failures, 1);

    let problems = problems_of(&facts, "progress");
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert!(problems[0].starts_with("n2 cannot sync to disk"), "{problems:?}");
    assert!(problems[1].starts_with("n1 cannot use the container engine"), "{problems:?}");
}

#[test]
fn voters_that_are_all_slow_still_count() {
    let mut facts = well(3);
    fail_proof(&mut facts, 0, "sync_proof", true);
    fail_proof(&mut facts, 1, "sync_proof", false);
    assert_eq!(Assessment::from_facts(&facts).tolerated_failures, 0);

    fail_proof(&mut facts, 2, "sync_proof", false);
    assert_eq!(Assessment::from_facts(&facts).tolerated_failures, 0, "no sync of n1 has ended");

    let mut slow = checkup(&mut facts, 0).tasks.to_vec();
    slow[0].succeeded_at = Some(facts.now);
    checkup(&mut facts, 0).tasks = slow.into();
    let assessment = Assessment::from_facts(&facts);
    assert_eq!(assessment.tolerated_failures, 1);
    assert!(!assessment.is_well());
}

#[test]
fn slow_disks_excuse_the_peer_that_happens_to_be_late() {
    let mut facts = well(3);
    fail_proof(&mut facts, 0, "sync_proof", true);
    checkup(&mut facts, 1).sync_millis = 3000.into();
    assert!(facts.shared_faults().is_empty());

    checkup(&mut facts, 2).sync_millis = 3000.into();
    assert!(facts.shared_faults().contains(&common::tasks::Task::SyncProof));
}

#[test]
fn voter_with_faulty_links_counts_as_one_failure() {
    let mut facts = well(5);
    let broken = LinkFault::Broken("timed out".to_owned());
    let slow = LinkFault::Slow { round_trip_millis: 610 };
    checkup(&mut facts, 1).link_faults = vec![(NodeId(1), broken.clone())].into();
    checkup(&mut facts, 2).link_faults = vec![(NodeId(1), broken)].into();
    checkup(&mut facts, 3).link_faults = vec![(NodeId(1), slow.clone())].into();
    checkup(&mut facts, 0).link_faults = vec![(NodeId(4), slow)].into();

    assert_eq!(Assessment::from_facts(&facts).tolerated_failures, 1);
    let expected = [
        "n1 takes no connections from n2 and n3: timed out",
        "the round trip between n1 and n4 takes 610 ms, which is too long",
    ];
    assert_eq!(problems_of(&facts, "links"), expected);
}

#[test]
fn majority_of_stalled_disks_is_critical_and_explains_their_silence() {
    let mut facts = well(3);
    for member in [1, 2] {
        fail_proof(&mut facts, member, "sync_proof", true);
    }
    facts.members[2].answers = false;

    assert_eq!(Assessment::from_facts(&facts).summary(true), "The cluster is unwell, and accepts no changes");
    assert_eq!(
        problems_of(&facts, "quorum"),
        ["no majority can store a change, because syncs do not end on n2 and n3"]
    );
    assert!(problems_of(&facts, "nodes").is_empty());
}

#[test]
fn four_voters_with_one_dead_and_one_hung_accept_no_changes() {
    let mut facts = well(4);
    facts.members[3].answers = false;
    facts.members[3].checkup = None;
    fail_proof(&mut facts, 2, "sync_proof", true);
    assert!(Assessment::from_facts(&facts).summary(true).ends_with("accepts no changes"));
}
