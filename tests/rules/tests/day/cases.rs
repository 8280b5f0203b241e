//! Short days that show each fault under the old defaults, and none under the new ones.

use domain::{EventKind, Outcome};

use super::agenda::{Agenda, Arrival, Demand, JobName, NIGHTLY_FILE, PlannedRun, Source};
use super::cpus::{Phase, Work};
use super::findings::{Fault, count_faults};
use super::replay::{Side, replay};
use super::report::{compare_sides, percentile};
use super::times::JobTimes;
use super::trace::Trace;
use super::workload::{Workflow, load};
use super::{HOUR, MINUTE, SECOND};
use crate::scheduling::draw::Draw;

const PULL_REQUEST: Source = Source::PullRequest(1);

/// An arrival with one matrix, whose jobs keep two CPUs busy for these times. The jobs of a merge deploy.
fn arrival(at: u64, source: Source, millis: &[u64]) -> Arrival {
    let (event, file) = match source {
        Source::PullRequest(_) => (EventKind::PullRequest, 0),
        Source::Merge => (EventKind::Push, 1),
        Source::Schedule => (EventKind::Schedule, NIGHTLY_FILE),
    };
    let mut workflow = Workflow::matrix(file, millis.len());
    workflow.stages[0].deploys = source == Source::Merge;
    let work = millis.iter().map(|millis| Work {
        serial: Phase { cpu_millis: 0.0, width: 1.0 },
        parallel: Phase { cpu_millis: 2.0 * *millis as f64, width: 2.0 },
    });
    let runs = vec![PlannedRun { event, workflow, work: vec![work.collect()] }];
    Arrival { at, repo: 0, source, runs, failure: None }
}

/// Two pushes and two merges arrive while a nightly matrix fills the node. The shortest job of the second push fails,
/// and does so again on a third.
fn busy_morning(seed: u64) -> Agenda {
    let mut draw = Draw::new(seed);
    let nightly = Vec::from_iter((0..24).map(|_| draw.within(50..=70) * SECOND));
    let mut checks = Vec::from_iter((0..8).map(|_| draw.within(50..=70) * SECOND));
    let member = draw.within(0..=7) as usize;
    checks[member] = 10 * SECOND;
    let failure = Some(JobName { file: 0, stage: 0, member });
    let arrivals = vec![
        arrival(0, Source::Schedule, &nightly),
        arrival(draw.within(1..=20) * SECOND, Source::Merge, &[MINUTE]),
        arrival(draw.within(21..=40) * SECOND, Source::Merge, &[MINUTE]),
        arrival(draw.within(1..=20) * SECOND, PULL_REQUEST, &checks),
        Arrival { failure, ..arrival(draw.within(21..=40) * SECOND, PULL_REQUEST, &checks) },
        Arrival { failure, ..arrival(HOUR, PULL_REQUEST, &checks) },
    ];
    Agenda::new(32, arrivals)
}

fn faults(trace: &Trace<'_>) -> Vec<Fault> {
    count_faults(trace).into_keys().collect()
}

fn outcomes(trace: &Trace<'_>) -> Vec<Outcome> {
    trace.runs.iter().flatten().map(|run| run.outcome).collect()
}

#[test]
fn each_new_default_removes_its_faults_and_changes_no_outcome() {
    for seed in 1..=3 {
        println!("seed {seed}");
        let agenda = busy_morning(seed);
        let [old, order, today] = [Side::OLD, Side::ORDER, Side::TODAY].map(|side| replay(&agenda, side));
        assert_eq!(
            faults(&old),
            [Fault::IdleCpus, Fault::BehindSchedule, Fault::BehindReplacedCommit, Fault::FailedJobStartsLate]
        );
        assert_eq!(faults(&order), [Fault::IdleCpus]);
        assert_eq!(faults(&today), Vec::<Fault>::new());
        assert_eq!(outcomes(&today), outcomes(&old));
        assert_eq!(today.slot_millis(), old.slot_millis());
        assert!(percentile(&today.waits_for_verdict(), 50) < percentile(&old.waits_for_verdict(), 50));
        assert_eq!(today.waits_for_red()[1], 10 * SECOND);
        assert_eq!(old.waits_for_red()[1], old.waits_for_verdict()[2]);
    }
}

#[test]
fn cancelled_push_saves_machine_time_and_waits_for_its_successor() {
    let pushes = [0, MINUTE].map(|at| arrival(at, PULL_REQUEST, &[30 * MINUTE]));
    let agenda = Agenda::new(8, pushes.into());
    assert_eq!(replay(&agenda, Side::TODAY).waits_for_verdict(), [30 * MINUTE, 30 * MINUTE]);
    let cancelling = replay(&agenda, Side::CANCELLING);
    assert_eq!(outcomes(&cancelling), [Outcome::Cancelled, Outcome::Succeeded]);
    assert_eq!(cancelling.waits_for_verdict(), [31 * MINUTE, 30 * MINUTE]);
    assert_eq!(cancelling.waits_over_longest_path(), [100_u64]);
    let table = compare_sides(&agenda);
    assert!(
        table.contains(&format!("| CPU time (h) |{} 1.03 (0.52) |", " 2.00 (1.00) |".repeat(5))),
        "{table}"
    );
}

#[test]
fn pull_request_gets_most_of_the_cpus_beside_a_running_schedule() {
    let arrivals = vec![arrival(0, Source::Schedule, &[HOUR]), arrival(MINUTE, PULL_REQUEST, &[4 * MINUTE])];
    let agenda = Agenda::new(2, arrivals);
    // With equal shares, it would take eight minutes.
    assert_eq!(replay(&agenda, Side::TODAY).waits_for_verdict()[0] / SECOND, 5 * 60);
}

#[test]
fn schedule_does_not_starve_while_pull_requests_fill_every_slot() {
    let pull_request =
        |number: usize| arrival(number as u64 * 50 * MINUTE, Source::PullRequest(number + 1), &[HOUR; 4]);
    let mut arrivals = Vec::from_iter((0..10).map(pull_request));
    arrivals.push(arrival(MINUTE, Source::Schedule, &[MINUTE; 4]));
    let agenda = Agenda::new(8, arrivals);
    let today = replay(&agenda, Side::TODAY);
    assert!(today.longest_wait_of(Source::Schedule) > HOUR, "no pull request has gone first");
    assert!(!faults(&today).contains(&Fault::Starvation));
}

/// Neither side has these faults, so the trace is changed to show that they would be found.
#[test]
fn planted_late_deployment_is_found() {
    let merges = [0, 5 * HOUR].map(|at| arrival(at, Source::Merge, &[MINUTE]));
    let agenda = Agenda::new(8, merges.into());
    let mut trace = replay(&agenda, Side::TODAY);
    assert_eq!(faults(&trace), Vec::<Fault>::new());
    trace.jobs[0].started_at = Some(6 * HOUR);
    assert_eq!(faults(&trace), [Fault::IdleCpus, Fault::DeploymentOutOfOrder, Fault::Starvation]);
}

#[test]
fn recorded_pull_requests_end_as_planned_and_deploy_in_order() {
    let demand = Demand { cpus: 8, days: 1, load_percent: 70 };
    let agenda = Agenda::compose(&load("tuning"), &JobTimes::assumed(), demand, 1);
    for side in [Side::OLD, Side::TODAY, Side::CANCELLING] {
        let trace = replay(&agenda, side);
        assert!(!faults(&trace).contains(&Fault::DeploymentOutOfOrder), "{}", side.name);
        let fastest = trace.waits_over_longest_path().into_iter().min();
        assert!(fastest >= Some(100), "{}: a run has beaten its longest path", side.name);
    }
}
