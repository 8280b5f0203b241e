//! How `troupe doctor` judges the machine's clock.

use node::internals::doctor::Outcome;
use node::internals::doctor_clock::{Reading, judge};

#[test]
fn most_sources_decide_but_each_peer_counts() {
    let reading = |&lead_millis: &i64| Reading { server: lead_millis.to_string(), lead_millis };
    let readings = |leads: &[i64]| Vec::from_iter(leads.iter().map(reading));
    let outcome =
        |sources: &[i64], peers: &[i64]| judge(readings(sources), &readings(peers), None)[0].outcome;
    assert_eq!(outcome(&[], &[]), Outcome::Unchecked);
    assert_eq!(outcome(&[900, 600_000, 600_000], &[]), Outcome::Passed);
    assert_eq!(outcome(&[-60_000, 0, -61_000], &[]), Outcome::Failed);
    assert_eq!(outcome(&[0, 1, 2], &[0, 300_000]), Outcome::Failed);
}
