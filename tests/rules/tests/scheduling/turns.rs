//! A nightly matrix competes with endless pull requests and deployments of its repository.

use std::collections::BTreeSet;

use domain::{Event, JobId, MAX_DELAY_MILLIS, MoveFinding, NewRun, Outcome, Release, RunId};
use planner::Planner;
use state_machine::{AttemptReport, Command, PrioritizeRun, Progress, RaiseRelease};

use crate::run_order::{checks, delivery, deployment, pull, push, schedule};
use crate::scheduling::draw::{Draw, plain_node};
use crate::scheduling::log::Log;
use crate::scheduling::{HOUR, MINUTE, for_seeds};
use crate::support::{MAIN, NODE, REPO, put_named_repo};

const NIGHTLY: RunId = RunId(1);
const SLOTS: u16 = 3;

fn send(log: &mut Log, event: Event, run: NewRun) {
    for command in delivery(&log.state, log.index, REPO, event, vec![run], MoveFinding::Filtered) {
        log.must_apply(command);
    }
}

/// Adds a pull request or a deployment. Some pull requests get a second commit at once.
fn add_work(log: &mut Log, draw: &mut Draw) -> RunId {
    let number = log.index;
    let mut id = u128::from(number);
    let jobs = draw.within(1..=3);
    if draw.one_in(3) {
        let head = log.state.head_of(REPO, MAIN).unwrap_or("root").to_owned();
        send(log, push(MAIN, &head, &format!("m{number}")), deployment(id, jobs));
    } else {
        if draw.one_in(4) {
            send(log, pull(number, &format!("a{number}")), checks(id, 1));
            id += 1;
        }
        send(log, pull(number, &format!("b{number}")), checks(id, jobs));
    }
    if draw.one_in(8) && log.clock < HOUR {
        log.must_apply(PrioritizeRun { run: RunId(id) }.into());
    }
    RunId(id)
}

fn finish(log: &mut Log, id: JobId) {
    let job = log.state.jobs.get(&id).expect("a known job");
    let what = Progress::finished(Outcome::Succeeded, "");
    let report = AttemptReport { attempt: job.attempt_id(id), fence: job.fence, node: job.node, what };
    log.must_apply(Command::Report(report));
}

#[test]
fn nightly_matrix_gets_its_turns_in_time_and_deployments_keep_their_order() {
    for_seeds(100, |seed| {
        let mut draw = Draw::new(seed);
        let mut planner = Planner::default();
        let log = &mut Log::judged();
        log.must_apply(Command::RegisterNode(plain_node(NODE.0, 8, SLOTS)));
        log.must_apply(RaiseRelease { to: Release::current() }.into());
        log.must_apply(put_named_repo(REPO, "o/r"));
        send(log, schedule(), checks(NIGHTLY.0, 30));
        let mut current = BTreeSet::new();
        let mut deployed = Vec::new();
        let mut starts = Vec::new();
        while starts.len() < 30 {
            while log.state.turns().filter(|turn| current.contains(&turn.job.run)).count()
                < usize::from(SLOTS)
            {
                current.insert(add_work(log, &mut draw));
            }
            let plan = log.plan(&mut planner, &BTreeSet::from([NODE]));
            let placed = Vec::from_iter(plan.placements.iter().map(|placement| placement.job));
            log.commit(plan, log.index);
            starts.extend(placed.iter().filter(|id| id.run == NIGHTLY).map(|_| log.clock));
            log.clock += draw.within(5 * MINUTE..=10 * MINUTE);
            assert!(
                log.clock - starts.last().copied().unwrap_or(0) <= MAX_DELAY_MILLIS,
                "the matrix starves"
            );
            for id in placed {
                deployed
                    .extend(log.state.jobs.get(&id).filter(|job| job.environment.is_some()).map(|_| id.run));
                finish(log, id);
            }
        }
        assert!(starts[0] >= HOUR, "current work goes first");
        assert!(deployed.is_sorted(), "{deployed:?}");
        log.reload(&mut planner);
        log.replay();
    });
}
