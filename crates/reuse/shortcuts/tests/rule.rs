//! Which jobs may take which shortcuts.

use domain::{Event, EventKind};
use shortcuts::rule::Shortcut::{self, Compilers, Layers, PulledImages, Setup, Tools};
use shortcuts::rule::Situation;

fn usual(event: &Event) -> Situation<'_> {
    Situation {
        event,
        has_reuse_on: true,
        is_side_run: false,
        has_environment: false,
        follows_effects: false,
        restores_caches: true,
        is_fresh_rerun: false,
    }
}

fn allowed(job: Situation<'_>) -> Vec<Shortcut> {
    [Setup, Compilers, Layers, PulledImages, Tools]
        .into_iter()
        .filter(|one| job.check(*one).is_ok())
        .collect()
}

#[test]
fn job_that_may_ship_or_asks_to_be_fresh_takes_no_shortcut() {
    let push = Event::new(EventKind::Push);
    assert_eq!(allowed(usual(&push)).len(), 5);
    assert_eq!(allowed(usual(&Event { git_ref: "refs/tags/v1".into(), ..push.clone() })), []);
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
        assert_eq!(allowed(usual(&Event::new(kind))), [], "{kind:?}");
    }
    assert_eq!(allowed(Situation { has_environment: true, ..usual(&push) }), []);
    assert_eq!(allowed(Situation { follows_effects: true, ..usual(&push) }), [Compilers, Tools]);
    assert_eq!(allowed(Situation { is_side_run: true, ..usual(&push) }), []);
    assert_eq!(allowed(Situation { restores_caches: false, ..usual(&push) }), []);
    let rerun = Situation { is_fresh_rerun: true, ..usual(&push) };
    assert_eq!(allowed(rerun), []);
    assert_eq!(rerun.check_may_keep(Layers), Ok(()));
}

#[test]
fn switch_and_trust_level_each_take_some_shortcuts_away() {
    let push = Event::new(EventKind::Push);
    assert_eq!(allowed(Situation { has_reuse_on: false, ..usual(&push) }), [Layers, PulledImages, Tools]);
    let fork = Event { from_fork: true, ..Event::new(EventKind::PullRequest) };
    assert_eq!(allowed(usual(&fork)), [Setup, Compilers, PulledImages]);
}
