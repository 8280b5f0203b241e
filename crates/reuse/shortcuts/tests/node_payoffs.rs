//! How a node measures whether a job's shortcuts pay.

use domain::{AttemptDetails, Phase, Reuse, RunId, SetupReport};
use shortcuts::node_payoffs::{AttemptPayoffs, MEASURED, NodePayoffs};

#[test]
fn time_of_saving_counts_against_the_shortcuts_that_save() {
    let node = NodePayoffs::default();
    let attempt = AttemptPayoffs {
        shared: node.find_or_add(1),
        allowed: MEASURED.map(|shortcut| (shortcut, None)).to_vec(),
    };
    let phases = vec![(Phase::Steps, 8000), (Phase::Results, 3000)];
    let mut details = AttemptDetails { phases, ..AttemptDetails::default() };
    details.build_cache.stored = 1;
    for hits in 0..6 {
        details.build_cache.hits = hits;
        attempt.record(&mut details, &[]);
    }
    let dropped = |key| node.find_or_add(key).lock().times.each_ref().map(|payoff| payoff.loss().is_some());
    assert_eq!([1, 2].map(dropped), [[false, true, true], [false; 3]]);
}

#[test]
fn snapshot_that_slows_later_steps_reports_its_loss_and_is_dropped() {
    let node = NodePayoffs::default();
    let attempt = AttemptPayoffs { shared: node.find_or_add(1), allowed: vec![(MEASURED[0], None)] };
    let run = |reuse, steps_millis| {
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
        assert!(node.find_or_add(1).lock().times[0].loss().is_none());
        assert_eq!(run(hit(), 19_000), Some((0, 8000)));
    }
    assert!(node.find_or_add(1).lock().times[0].loss().is_some());
}
