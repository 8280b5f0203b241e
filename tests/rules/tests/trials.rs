//! Trials: what they may use, what they leave alone, and how long their changes are kept.

use domain::limits::{MAX_TRIAL_BYTES, MAX_TRIALS_BYTES};
use domain::{Concurrency, DeliveryId, Event, NewJob, NewRun, Outcome, Resource, RunId, Trial, TrustLevel};
use state_machine::{AcceptTrial, ForgetRuns};

use crate::support::{Cluster, REPO, job, push_to_main, run};

fn trial(id: u128, bytes: usize) -> AcceptTrial {
    AcceptTrial {
        repo: REPO,
        trial: Trial { delivery: DeliveryId(id), base: "b".repeat(40), has_secrets: false },
        event: push_to_main().into(),
        path: "ci.yml".to_owned(),
        pack: vec![0; bytes].into(),
    }
}

#[test]
fn trial_of_the_default_branch_is_not_trusted_like_it() {
    for has_secrets in [false, true] {
        let event =
            Event { trial: Some(Trial { has_secrets, ..trial(1, 0).trial }.into()).into(), ..push_to_main() };
        assert_eq!(TrustLevel::decide(&event, true, None), TrustLevel::Branch);
        let used =
            [Resource::Secrets, Resource::WritingToken, Resource::CacheWrites, Resource::InstalledTools];
        assert_eq!(used.map(|resource| event.may_use(resource)), [has_secrets, has_secrets, false, false]);
        assert!(!event.matches_refs(&["main".to_owned()]) && !event.counts_for_ref());
        assert_eq!(event.status_commit(), "");
    }
}

#[test]
fn trial_does_not_cancel_the_run_of_its_concurrency_group() {
    let grouped = |id| {
        let concurrency = Concurrency {
            group: "deploy".into(),
            cancel_in_progress: true,
            queue_all: false,
            may_cancel: false.into(),
        };
        NewRun { concurrency: Some(concurrency), ..run(id, vec![NewJob::named("a")]) }
    };
    let mut cluster = Cluster::new();
    cluster.push(vec![grouped(1)]);
    cluster.reply(trial(900, 1).into());
    cluster.expand(DeliveryId(900), vec![grouped(2)], None);
    for id in [1, 2] {
        cluster.finish(job(id, 0), Outcome::Succeeded);
        assert_eq!(cluster.outcome(id), Some(Outcome::Succeeded));
    }
    cluster.done(ForgetRuns { runs: vec![RunId(2)] });
    assert!(cluster.state.trial_packs.is_empty());
}

#[test]
fn only_the_changes_of_finished_trials_make_room() {
    let mut cluster = Cluster::new();
    assert!(cluster.refused(trial(1, MAX_TRIAL_BYTES + 1)).contains("the limit is"));
    for id in 1..=(MAX_TRIALS_BYTES / MAX_TRIAL_BYTES) as u128 {
        cluster.reply(trial(id, MAX_TRIAL_BYTES).into());
    }
    assert!(cluster.refused(trial(900, 1)).contains("try again later"));
    cluster.expand(DeliveryId(2), vec![run(2, vec![NewJob::named("a")])], None);
    cluster.finish(job(2, 0), Outcome::Failed);
    cluster.reply(trial(900, 1).into());
    assert_eq!(
        [1, 2, 900].map(|id| cluster.state.trial_packs.contains(&DeliveryId(id))),
        [true, false, true]
    );
}
