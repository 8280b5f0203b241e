//! Which jobs may take which shortcuts.

use std::sync::Arc;

use domain::{Event, EventKind, TrustLevel, VerifiedFacts};
use shortcuts::Basis::{Content, EarlierAnswers, Names};
use shortcuts::{Basis, Denial, Situation, Terms};

fn terms(basis: Basis) -> Terms {
    Terms { name: "a", basis, can_be_turned_off: false, lowest_trust: TrustLevel::Fork, gauge: None }
}

fn branch(kind: EventKind) -> Event {
    let facts = Arc::new(VerifiedFacts { level: TrustLevel::Branch, ..VerifiedFacts::none() });
    Event { git_ref: "refs/heads/topic".into(), verified: Some(facts).into(), ..Event::new(kind) }
}

fn job(event: Event) -> Situation {
    Situation {
        event: Arc::new(event),
        has_reuse_on: true,
        is_side_run: false,
        has_environment: false,
        follows_effects: false,
        may_act_outside: false,
        restores_caches: true,
        is_rerun: false,
        is_fresh_rerun: false,
    }
}

fn usual() -> Situation {
    job(branch(EventKind::Push))
}

fn allowed(job: &Situation) -> Vec<Basis> {
    [Content, Names, EarlierAnswers]
        .into_iter()
        .filter(|basis| job.check_may_take(&terms(*basis)).is_ok())
        .collect()
}

#[test]
fn job_that_releases_or_asks_to_be_fresh_takes_no_shortcut() {
    assert_eq!(allowed(&usual()), [Content, Names, EarlierAnswers]);
    assert_eq!(allowed(&job(Event { git_ref: "refs/tags/v1".into(), ..branch(EventKind::Push) })), []);
    for kind in [
        EventKind::Schedule,
        EventKind::Release,
        EventKind::Deployment,
        EventKind::WorkflowDispatch,
        EventKind::RepositoryDispatch,
        EventKind::WorkflowRun,
        EventKind::RegistryPackage,
        EventKind::DeploymentStatus,
    ] {
        assert_eq!(allowed(&job(branch(kind))), [], "{kind:?}");
    }
    assert_eq!(allowed(&Situation { has_environment: true, ..usual() }), []);
    assert_eq!(allowed(&Situation { follows_effects: true, ..usual() }), [Content]);
    assert_eq!(allowed(&Situation { is_side_run: true, ..usual() }), []);
    assert_eq!(allowed(&Situation { restores_caches: false, ..usual() }), []);

    let fresh = Situation { is_fresh_rerun: true, ..usual() };
    assert_eq!(allowed(&fresh), []);
    assert_eq!(fresh.check_may_keep(&terms(EarlierAnswers)), Ok(()));
}

#[test]
fn job_that_may_ship_takes_no_earlier_answers_and_keeps_only_those_that_others_can_take() {
    let main = Event { git_ref: "refs/heads/main".into(), ..Event::new(EventKind::Push) };
    for (job, denial, keeps) in [
        (job(main.clone()), Denial::ProtectedRef, true),
        (Situation { may_act_outside: true, ..job(main) }, Denial::ProtectedRef, true),
        (Situation { is_rerun: true, ..usual() }, Denial::Rerun, true),
        (Situation { may_act_outside: true, ..usual() }, Denial::MayActOutside, false),
        (Situation { may_act_outside: true, is_rerun: true, ..usual() }, Denial::MayActOutside, false),
    ] {
        assert_eq!(allowed(&job), [Content, Names], "{denial}");
        assert_eq!(job.check_may_take(&terms(EarlierAnswers)), Err(denial));
        assert_eq!(job.check_may_keep(&terms(EarlierAnswers)).is_ok(), keeps, "{denial}");
    }
}

#[test]
fn switch_and_trust_level_take_away_only_the_shortcuts_that_name_them() {
    let off = Situation { has_reuse_on: false, ..usual() };
    assert_eq!(off.check_may_take(&terms(Content)), Ok(()));
    assert_eq!(
        off.check_may_take(&Terms { can_be_turned_off: true, ..terms(Content) }),
        Err(Denial::TurnedOff)
    );

    let fork = job(Event { from_fork: true, ..Event::new(EventKind::PullRequest) });
    let for_branches = Terms { lowest_trust: TrustLevel::Branch, ..terms(Content) };
    assert_eq!(fork.check_may_take(&terms(Content)), Ok(()));
    assert_eq!(fork.check_may_take(&for_branches), Err(Denial::Trust(TrustLevel::Fork)));
}
