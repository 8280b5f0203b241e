//! How a node measures whether a job's shortcuts pay.

use domain::{AttemptDetails, Phase, Reuse, RunId, SetupReport, TrustLevel};
use shortcuts::node_payoffs::{AttemptPayoffs, NodePayoffs, phase_millis};
use shortcuts::{Basis, Gauge, Terms, Usage};

fn terms(usage: fn(&AttemptDetails) -> Usage, replaces_setup: bool) -> Terms {
    let gauge = Some(Gauge { usage, replaces_setup });
    Terms {
        name: "a",
        basis: Basis::Content,
        can_be_turned_off: false,
        lowest_trust: TrustLevel::Fork,
        gauge,
    }
}

#[test]
fn time_of_saving_counts_against_a_shortcut_from_the_next_attempt_on() {
    let usage = |details: &AttemptDetails| match details.build_cache.hits {
        0 => Usage::Miss { cost_millis: phase_millis(details, Phase::Results) },
        _ => Usage::Hit,
    };
    let terms = terms(usage, false);
    let node = NodePayoffs::default();
    let phases = vec![(Phase::Steps, 8000), (Phase::Results, 3000)];
    let mut details = AttemptDetails { phases, ..AttemptDetails::default() };

    let attempt = AttemptPayoffs::new(node.find_or_add(1));
    for hits in 0..6 {
        assert_eq!(attempt.check(&terms), Ok(()));
        details.build_cache.hits = hits;
        attempt.record(&mut details, &[]);
    }

    let is_dropped = |key| AttemptPayoffs::new(node.find_or_add(key)).check(&terms).is_err();
    assert_eq!([1, 2].map(is_dropped), [true, false]);
}

#[test]
fn snapshot_that_slows_later_steps_reports_its_loss_and_is_dropped() {
    let usage = |details: &AttemptDetails| match details.setup.as_ref().unwrap().reuse {
        Reuse::Hit { .. } => Usage::Hit,
        _ => Usage::Miss { cost_millis: 0 },
    };
    let terms = terms(usage, true);
    let node = NodePayoffs::default();
    let run = |reuse, steps_millis| {
        let attempt = AttemptPayoffs::new(node.find_or_add(1));
        attempt.check(&terms).ok()?;
        let setup = Some(SetupReport { steps: 0, millis: 2000, reuse, lost_millis: 0.into() });
        let mut details =
            AttemptDetails { phases: vec![(Phase::Steps, steps_millis)], setup, ..AttemptDetails::default() };
        attempt.record(&mut details, &[]);
        details.setup.map(|report| (report.millis, *report.lost_millis))
    };
    let hit = || Reuse::Hit { builder: RunId(1), run_number: 1, renewal: None.into() };

    run(Reuse::Miss { why: String::new(), builder: None }, 11_000);
    assert_eq!(run(hit(), 11_500), Some((2000, 0)));
    for _ in 0..5 {
        assert_eq!(run(hit(), 19_000), Some((0, 8000)));
    }
    assert_eq!(run(hit(), 19_000), None);
}
