//! How `troupe doctor` judges the address that a node advertises.

use node::internals::doctor::{Caller, Contact, Obstacle, Outcome, PATIENCE, Stage};
use node::internals::doctor_peers::judge_advertised;

#[test]
fn advertised_address_must_lead_to_the_node() {
    let outcome = |is_local, stage| {
        let result = Err(Obstacle::Silence);
        let contact =
            Contact { caller: Caller::Node, server: "a:1".into(), lookup: PATIENCE, result, is_local };
        judge_advertised("cluster", "127.0.0.1:1", &contact, stage).map(|finding| finding.outcome)
    };
    assert_eq!(outcome(true, Stage::Stopped), None);
    assert_eq!(outcome(true, Stage::Running), Some(Outcome::Failed));
    assert_eq!(outcome(false, Stage::Stopped), Some(Outcome::Warning));
}
