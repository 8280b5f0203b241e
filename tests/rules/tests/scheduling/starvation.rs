//! Histories that try to keep one job waiting for ever. It must start within a time that is known in advance.

use domain::limits::OUT_OF_TURN_MILLIS;
use domain::{Labels, Policy};
use state_machine::NodeRegistration;

use crate::scheduling::draw::{Draw, plain_node};
use crate::scheduling::log::Log;
use crate::scheduling::steady::{Steady, Stream};
use crate::scheduling::{MINUTE, for_seeds};

const LONGEST: u64 = 15 * MINUTE;
const SCARCE: &str = "scarce";

fn small_jobs() -> Stream {
    Stream { cpus: vec![1], longest: LONGEST, backlog: 2, ..Stream::default() }
}

/// One to three nodes with four CPUs and one scarce node, a priority, and how long after its arrival a job with that
/// priority is due.
fn setting(seed: u64) -> (Steady, i8, u64) {
    let mut draw = Draw::new(seed);
    let policy = Policy { aging_seconds: draw.within(1..=40) as u32, ..Policy::default() };
    let priority = draw.pick(&[-100, -20, 0, 50, 99]);
    let mut nodes: Vec<_> = (1..=draw.within(1..=3)).map(|id| plain_node(id, 4, 4)).collect();
    nodes.push(NodeRegistration { labels: Labels::from_iter([SCARCE]), ..plain_node(9, 1, 1) });
    let bound = policy.wait_bound_millis(priority);
    (Steady::new(Log::judged(), draw, nodes, &[1, 1], policy), priority, bound)
}

/// Submits one job to a busy cluster. Returns how long it waited.
fn wait_of(mut steady: Steady, victim: Stream, at_most: u64) -> u64 {
    steady.run_for(LONGEST);
    let victim = steady.add(Stream { backlog: 0, ..victim });
    let submitted = steady.log.clock;
    steady.submit(victim, 1);
    steady.run_for(at_most);
    steady.streams[victim].1.first_start.expect("the job starts in time") - submitted
}

#[test]
fn job_behind_endless_urgent_jobs_starts_soon_after_it_is_due() {
    for_seeds(50, |seed| {
        let (mut steady, priority, bound) = setting(seed);
        steady.add(Stream { priority: 100, ..small_jobs() });
        // At most three jobs are ahead when it is due, and at least five end within the time of the longest.
        let waited = wait_of(steady, Stream { priority, ..small_jobs() }, bound + LONGEST);
        assert!(waited >= bound, "urgent jobs go first until then");
    });
}

#[test]
fn large_job_behind_endless_small_jobs_starts_soon_after_it_is_due() {
    for_seeds(50, |seed| {
        let (mut steady, priority, bound) = setting(seed);
        steady.add(Stream { repo: seed as usize % 2, priority: 100, ..small_jobs() });
        // It takes one job's time to get the turn and reserve a node, and another to empty that node.
        wait_of(steady, Stream { cpus: vec![4], priority, ..small_jobs() }, bound + 2 * LONGEST);
    });
}

#[test]
fn job_of_a_heavy_share_gets_a_scarce_node_out_of_turn() {
    for_seeds(50, |seed| {
        let (mut steady, priority, bound) = setting(seed);
        steady.add(Stream { label: Some("linux"), priority, ..small_jobs() });
        steady.add(Stream { repo: 1, label: Some(SCARCE), ..small_jobs() });
        let earliest = bound.max(OUT_OF_TURN_MILLIS);
        let waited =
            wait_of(steady, Stream { label: Some(SCARCE), priority, ..small_jobs() }, earliest + LONGEST);
        assert!(waited >= earliest, "the light share goes first until then");
    });
}
