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
