//! How a node measures whether a job's shortcuts pay.

use attempt::internals::payoffs::{AttemptPayoffs, MEASURED, NodePayoffs};
use domain::{AttemptDetails, Phase};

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
        attempt.record(&details, &[]);
    }
    let dropped = |key| node.find_or_add(key).lock().times.each_ref().map(|payoff| payoff.loss().is_some());
    assert_eq!([1, 2].map(dropped), [[false, true, true], [false; 3]]);
}
