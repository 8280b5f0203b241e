//! What shows that a test is flaky, and which jobs are retried for it.

use std::sync::Arc;

use cluster_state::test_fingerprint;
use domain::{
    AttemptDetails, Concurrency, DeliveryId, Event, EventKind, Flake, JobId, JobState, Material,
    MaterialKind, Materials, Merge, NewJob, Outcome, Retry, Shadow, TestFingerprints, TestSummary, Trial,
    TrustLevel, VerifiedFacts,
};
use state_machine::{AcceptTrial, Command, ExpandDelivery, Progress};

use crate::support::{Cluster, REPO, START, expanded, job, push_to_main, run};

const FLAKE: (&str, &str) = ("gateway", "timed out after 31 ms");

fn with_retries() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.state.repos.update(&REPO, |repo| *repo.retries_flaky = true);
    cluster
}

fn at_level(level: TrustLevel) -> impl Fn(&mut ExpandDelivery) {
    move |expansion| *expansion.verified = Some(Arc::new(VerifiedFacts { level, ..VerifiedFacts::none() }))
}

/// Adds a run of main with the job `test`, unless `change` makes it something else.
fn add_run(cluster: &mut Cluster, commit: &str, change: impl Fn(&mut ExpandDelivery)) -> JobId {
    let id = cluster.state.runs.len() as u128 + 1;
    let delivery = cluster.accept(id, Event::new(EventKind::WorkflowDispatch));
    let mut command =
        expanded(cluster.assign(delivery), vec![run(id, vec![NewJob::named("test")])], None, None);
    let Command::ExpandDelivery(expansion) = &mut command else { panic!("{command:?}") };
    commit.clone_into(&mut expansion.commit);
    at_level(TrustLevel::ProtectedRef)(expansion);
    change(expansion);
    cluster.done(command);
    job(id, 0)
}

fn details(failed: &[(&str, &str)]) -> AttemptDetails {
    let count = failed.len() as u32;
    let failed = failed.iter().map(|(name, message)| test_fingerprint(name, Some(*message))).collect();
    let fingerprints =
        Some(Box::new(TestFingerprints { failed, are_only_cause: true, ..TestFingerprints::default() }))
            .into();
    let summary = TestSummary {
        is_from_reports: true,
        passed: 50 - count,
        failed: count,
        fingerprints,
        ..TestSummary::default()
    };
    AttemptDetails { tests: Some(summary), ..AttemptDetails::default() }
}

/// Returns whether the job is retried.
fn finish(cluster: &mut Cluster, id: JobId, outcome: Outcome, reported: AttemptDetails) -> bool {
    cluster.start(id);
    let mut progress = Progress::finished(outcome, "");
    if let Progress::Finished { details, .. } = &mut progress {
        *details = Some(Arc::new(reported)).into();
    }
    cluster.report(id, progress);
    cluster.states(id.run.0) == [JobState::Queued]
}

fn fail_and_pass(
    cluster: &mut Cluster,
    commit: &str,
    tests: &[(&str, &str)],
    change: impl Fn(&mut ExpandDelivery),
) {
    for (outcome, failed) in [(Outcome::Failed, tests), (Outcome::Succeeded, &[][..])] {
        let id = add_run(cluster, commit, &change);
        finish(cluster, id, outcome, details(failed));
    }
}

fn with_flaky_test() -> Cluster {
    let mut cluster = with_retries();
    fail_and_pass(&mut cluster, "a", &[FLAKE], |_| {});
    cluster
}

fn retries(mut cluster: Cluster, reported: AttemptDetails, change: impl Fn(&mut ExpandDelivery)) -> bool {
    let id = add_run(&mut cluster, "b", change);
    finish(&mut cluster, id, Outcome::Failed, reported)
}

#[test]
fn known_flake_is_retried_once() {
    let mut cluster = with_flaky_test();
    let id = add_run(&mut cluster, "b", |_| {});
    assert!(finish(&mut cluster, id, Outcome::Failed, details(&[("gateway", "timed out after 7 ms")])));
    assert_eq!(cluster.outcome(id.run.0), None);
    assert!(!finish(&mut cluster, id, Outcome::Failed, details(&[FLAKE])));
    assert_eq!(cluster.outcome(id.run.0), Some(Outcome::Failed));
    assert_eq!(cluster.state.flaky_attempt(id, cluster.state.jobs.get(&id).unwrap()), Some(1));
}

#[test]
fn job_is_not_retried_if_anything_else_may_have_failed() {
    let mut cut = details(&[FLAKE]);
    cut.tests.as_mut().unwrap().failed = 2;
    let mut other_cause = details(&[FLAKE]);
    other_cause.tests.as_mut().unwrap().fingerprints.as_mut().unwrap().are_only_cause = false;
    let beside = details(&[FLAKE, ("cart", "wrong sum")]);
    let inside = details(&[("gateway", "wrong sum")]);
    for reported in [cut, other_cause, beside, inside, details(&[]), AttemptDetails::default()] {
        assert!(!retries(with_flaky_test(), reported.clone(), |_| {}), "{reported:?}");
    }
}

#[test]
fn flake_that_points_to_a_changed_file_is_not_retried() {
    for (names, is_retried) in [(vec![test_fingerprint(FLAKE.0, None).name], false), (Vec::new(), true)] {
        let mut reported = details(&[FLAKE]);
        reported.tests.as_mut().unwrap().fingerprints.as_mut().unwrap().near_change = Some(names);
        assert_eq!(retries(with_flaky_test(), reported, |_| {}), is_retried);
    }
}

#[test]
fn only_the_same_safe_job_is_retried() {
    let group = Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: false,
        queue_all: false,
        may_cancel: false.into(),
    };
    for new in [
        NewJob { environment: Some("live".to_owned()), ..NewJob::named("test") },
        NewJob { concurrency: Some(group), ..NewJob::named("test") },
        NewJob { retry: Retry::only_on_loss(1), ..NewJob::named("test") },
        NewJob::named("windows"),
    ] {
        let change = |expansion: &mut ExpandDelivery| expansion.runs[0].jobs[0] = new.clone();
        assert!(!retries(with_flaky_test(), details(&[FLAKE]), change), "{new:?}");
    }
}

#[test]
fn retry_that_concurrency_prevents_is_reported() {
    let group = Concurrency {
        group: "g".to_owned(),
        cancel_in_progress: false,
        queue_all: false,
        may_cancel: false.into(),
    };
    for (test, is_reported) in [(FLAKE, true), (("cart", "wrong sum"), false)] {
        let mut cluster = with_flaky_test();
        let id = add_run(&mut cluster, "b", |expansion| {
            expansion.runs[0].jobs[0].concurrency = Some(group.clone())
        });
        finish(&mut cluster, id, Outcome::Failed, details(&[test]));
        assert_eq!(
            cluster.state.is_flaky_retry_unsafe(id, cluster.state.jobs.get(&id).unwrap()),
            is_reported
        );
    }
}

#[test]
fn retry_needs_the_setting_and_a_recent_flake() {
    let mut off = with_flaky_test();
    off.state.repos.update(&REPO, |repo| *repo.retries_flaky = false);
    let mut later = with_flaky_test();
    later.at(START + (Flake::DAYS + 1) * 24 * 3_600_000);
    for cluster in [off, later] {
        assert!(!retries(cluster, details(&[FLAKE]), |_| {}));
    }
}

#[test]
fn branch_gets_no_retry_from_its_own_flakes() {
    let on_branch = |name: &'static str| {
        move |expansion: &mut ExpandDelivery| {
            at_level(TrustLevel::Branch)(expansion);
            expansion.git_ref = format!("refs/heads/{name}");
        }
    };
    for (branch, is_retried) in [("racy", false), ("other", true)] {
        let mut cluster = with_retries();
        fail_and_pass(&mut cluster, "a", &[FLAKE], on_branch("racy"));
        assert_eq!(retries(cluster, details(&[FLAKE]), on_branch(branch)), is_retried);
    }
}

#[test]
fn outsiders_and_shadows_record_no_flakes() {
    let mut in_shadow = with_retries();
    in_shadow.state.shadow_repos.insert(REPO, Shadow::default());
    for (mut cluster, level, expected) in [
        (with_retries(), TrustLevel::Branch, 1),
        (with_retries(), TrustLevel::Fork, 0),
        (with_retries(), TrustLevel::OutsideEvent, 0),
        (in_shadow, TrustLevel::Branch, 0),
    ] {
        fail_and_pass(&mut cluster, "a", &[FLAKE], at_level(level));
        assert_eq!(cluster.state.flaky_tests.len(), expected, "{level}");
    }
}

#[test]
fn trials_record_no_flakes() {
    let mut reported = details(&[]);
    let summary = reported.tests.as_mut().unwrap();
    summary.flaky = 1;
    summary.fingerprints.as_mut().unwrap().flaky.push(test_fingerprint("gateway", None));

    let mut cluster = with_retries();
    let delivery = DeliveryId(900);
    let accept = AcceptTrial {
        repo: REPO,
        trial: Trial { delivery, base: "b".repeat(40), has_secrets: true },
        event: push_to_main().into(),
        path: "ci.yml".to_owned(),
        pack: vec![0].into(),
    };
    cluster.reply(accept.into());
    let mut command =
        expanded(cluster.assign(delivery), vec![run(1, vec![NewJob::named("test")])], None, None);
    let Command::ExpandDelivery(expansion) = &mut command else { panic!("{command:?}") };
    at_level(TrustLevel::Branch)(expansion);
    cluster.done(command);
    finish(&mut cluster, job(1, 0), Outcome::Succeeded, reported.clone());
    assert!(cluster.state.flaky_tests.is_empty());

    let real = add_run(&mut cluster, "a", at_level(TrustLevel::Branch));
    finish(&mut cluster, real, Outcome::Succeeded, reported);
    assert_eq!(cluster.state.flaky_tests.len(), 1);
}

#[test]
fn test_that_a_moved_base_or_checkout_has_fixed_is_not_flaky() {
    for (merges, checkouts, expected) in
        [(["m", "m"], ["c", "c"], 1), (["m", "n"], ["c", "c"], 0), (["m", "m"], ["c", "d"], 0)]
    {
        let mut cluster = with_retries();
        let results = [(Outcome::Failed, details(&[FLAKE])), (Outcome::Succeeded, details(&[]))];
        for (index, (outcome, reported)) in results.into_iter().enumerate() {
            let git_ref = "refs/pull/7/merge".to_owned();
            let merge = Arc::new(Merge { git_ref, commit: merges[index].to_owned(), object: String::new() });
            let id = add_run(&mut cluster, "head", |expansion| *expansion.merge = Some(Arc::clone(&merge)));
            let digest = checkouts[index].to_owned();
            let source = Material {
                kind: MaterialKind::Source,
                name: "lib".to_owned(),
                digest,
                resolved: String::new(),
            };
            finish(
                &mut cluster,
                id,
                outcome,
                AttemptDetails { materials: Materials::new(vec![source]), ..reported },
            );
        }
        assert_eq!(cluster.state.flaky_tests.len(), expected, "{merges:?} {checkouts:?}");
    }
}

#[test]
fn oldest_flakes_make_room_for_new_ones() {
    let mut cluster = with_retries();
    cluster.state.repos.update(&REPO, |repo| *repo.retries_flaky = false);
    for round in 0..28 {
        let names = Vec::from_iter((0..19).map(|number| format!("test {round} {number}")));
        let tests = Vec::from_iter(names.iter().map(|name| (name.as_str(), "")).chain([FLAKE]));
        fail_and_pass(cluster.at(START + round), &format!("c{round}"), &tests, |_| {});
    }
    let flakes = |name| cluster.state.flakes_of(REPO, test_fingerprint(name, None)).len();
    assert_eq!(["test 0 0", "test 27 0", "gateway"].map(flakes), [0, 1, Flake::MAX_PER_TEST]);
    assert_eq!(cluster.state.flaky_tests.len(), Flake::MAX_TESTS_PER_REPO);
}

#[test]
fn test_that_partly_read_reports_lack_has_not_passed() {
    for (is_partial, is_flaky) in [(false, true), (true, false)] {
        let mut cluster = with_retries();
        let mut other_failure = details(&[("parser", "wrong token")]);
        *other_failure.tests.as_mut().unwrap().is_partial = is_partial;
        for reported in [details(&[FLAKE]), other_failure] {
            let id = add_run(&mut cluster, "a", |_| {});
            finish(&mut cluster, id, Outcome::Failed, reported);
        }
        assert_eq!(retries(cluster, details(&[FLAKE]), |_| {}), is_flaky);
    }
}
