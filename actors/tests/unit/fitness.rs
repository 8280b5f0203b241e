//! The obstacles that a node reports.

use actors::fitness::{Fitness, Obstacle};
use domain::Release;

#[test]
fn later_checks_keep_what_only_health_shows() {
    let leftovers = || Obstacle::Leftovers("/jobs".to_owned());
    let full = || Some(Obstacle::DiskFull);
    let fitness = Fitness::default().with_check(move || Some(leftovers())).with_check(full).with_check(full);
    assert_eq!(fitness.obstacles(), [Obstacle::DiskFull]);
    assert_eq!(fitness.report(Release::FIFTH), [Obstacle::DiskFull, leftovers()]);
}

#[test]
fn overdue_proof_is_reported_only_to_peers_that_can_read_it() {
    let stalled = || Obstacle::Stalled { proof: "sync_proof".to_owned(), is_hung: true };
    let fitness = Fitness::default().with_check(move || Some(stalled()));

    assert_eq!(fitness.obstacles()[0].to_string(), "it cannot sync to disk");
    assert!(fitness.is_hung());
    assert_eq!(fitness.report(Release::FIFTH), []);
    assert_eq!(fitness.report(Release::SIXTH), [stalled()]);
}
