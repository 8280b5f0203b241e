//! How `troupe doctor` judges the answers of its job.

use node::config::Config;
use node::internals::doctor::{Caller, Contact, Finding, Outcome, PATIENCE};
use node::internals::doctor_job_answers::{Answers, judge_local_server};

use super::doctor_support::assert_finds;

fn mirror(is_local: bool) -> Contact {
    Contact {
        caller: Caller::Jobs,
        server: "mirror:80".into(),
        lookup: PATIENCE,
        result: Ok(([172, 18, 0, 9], 80).into()),
        is_local,
    }
}

#[test]
fn answer_of_the_job_names_the_layer_that_fails() {
    for (answer, outcome, part) in [
        ("answered", Outcome::Passed, "MTU"),
        ("connected", Outcome::Unchecked, "Mtu"),
        ("stalled", Outcome::Failed, "tracepath"),
        ("unresolved", Outcome::Failed, "dns in daemon.json"),
        ("silent", Outcome::Failed, "forward"),
        ("silent\nread /proc/net/route => eth0 000012AC 0 1 0 0 0 0000FFFF", Outcome::Failed, "overlaps"),
        ("silent\nread /proc/self/limits => Max open files 64 64", Outcome::Warning, "64 open files"),
    ] {
        let log = format!("reach mirror:80 => {answer}");
        assert_finds(&Answers(&log).judge(&[mirror(false)], None), outcome, part);
    }
}

#[test]
fn refused_signal_fails_with_its_remedy() {
    let refused = Answers("signal child => refused Permission denied (os error 13)").judge(&[], None);
    assert_finds(&refused, Outcome::Failed, "apparmor_restrict_unprivileged_unconfined=0");
    assert_finds(&Answers("signal child => sent").judge(&[], None), Outcome::Passed, "can signal");
}

#[test]
fn server_that_jobs_do_not_need_fails_nothing() {
    let peer = Contact { caller: Caller::Node, server: "peer:1".into(), ..mirror(false) };
    let tools = Contact { caller: Caller::SomeJobs, server: "tools:1".into(), ..mirror(false) };
    let log = "reach service:8080 => answered\nreach mirror:80 => answered\nreach peer:1 => unresolved\nreach tools:1 => stalled";
    let findings = Answers(log).judge(&[mirror(false), peer, tools], None);
    assert_finds(&findings, Outcome::Warning, "tools:1");
    assert!(!findings.iter().any(Finding::has_failed), "{findings:?}");
}

#[test]
fn log_without_answers_passes_nothing() {
    assert!(Answers("").judge(&[], None).iter().all(|finding| finding.outcome != Outcome::Passed));
}

#[test]
fn mirror_on_the_node_needs_an_exception() {
    let mut config = Config::default();
    assert!(judge_local_server(&mirror(true), &config).is_some());
    config.runner.reachable.push(":80".into());
    assert_eq!(judge_local_server(&mirror(true), &config), None);
}
