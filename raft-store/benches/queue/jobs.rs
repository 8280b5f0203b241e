//! The jobs, the simulated runner that reports them, and the check that each one ran once.

use clock::{Clock, SystemClock};
use cluster_state::ClusterState;
use domain::{
    AttemptId, Blob, BootId, Capacity, CopyLocation, Fence, Labels, LogIndex, NewJob, NewRun, NodeId,
    Outcome, Resources, RunId, SealedLog, SpecBytes, StepResult, Timestamp,
};
use raft_store::Store;
use state_machine::{AttemptReport, Command, FinishAttempt, NodeRegistration, Progress};

use crate::Result;

pub const SPEC_BYTES: usize = 512;
const NEEDS: Resources = Resources { cpu_millis: 1000, memory_mib: 512 };

pub fn now() -> Timestamp {
    SystemClock.now()
}

/// Proposes a command that must be accepted.
pub async fn commit(store: &Store, command: Command) -> Result<LogIndex> {
    let committed = store.propose(command).await?;
    let index = committed.index;
    committed.accepted()?;
    Ok(index)
}

/// The jobs share one specification, like those of a matrix. It is random, so that no two runs share it.
pub fn new_run(jobs: usize) -> NewRun {
    let labels = Labels::from_iter(["linux"]);
    let job = |n| NewJob { labels: labels.clone(), resources: NEEDS, ..NewJob::named(&format!("job-{n}")) };
    let mut spec = [0_u8; SPEC_BYTES];
    rand::fill(&mut spec[..]);
    let id = RunId::from_parts(now(), rand::random());
    NewRun::new(id, "bench", (0..jobs).map(job).collect(), vec![SpecBytes(spec[..].into())])
}

pub async fn register_node(store: &Store, node: NodeId, name: &str, slots: u16) -> Result {
    let jobs = u32::from(slots);
    let resources = Resources { cpu_millis: NEEDS.cpu_millis * jobs, memory_mib: NEEDS.memory_mib * jobs };
    let facts = NodeRegistration {
        node,
        name: name.parse()?,
        boot: BootId(1),
        cluster_addr: String::new(),
        http_addr: String::new(),
        labels: Labels::from_iter(["linux"]),
        capacity: Capacity { resources, slots },
        version: env!("CARGO_PKG_VERSION").to_owned(),
    };
    commit(store, Command::RegisterNode(facts)).await.map(drop)
}

/// Sends the least that a real runner sends: the start, and after that is committed, the end with one step, a
/// sealed log and its copy. A real runner also reports steps while they run.
pub async fn run_attempt(store: Store, node: NodeId, attempt: AttemptId, fence: Fence) -> Result {
    let report = |what| AttemptReport { attempt, fence, node, what };
    let started_at = now();
    commit(&store, Command::Report(report(Progress::Started { at: started_at }))).await?;
    let mut end = Progress::finished(Outcome::Succeeded, "");
    if let Progress::Finished { steps, .. } = &mut end {
        steps.push(StepResult {
            exit_code: Some(0),
            signal: None,
            name: String::new(),
            outcome: Some(Outcome::Succeeded),
            started_at,
            finished_at: now(),
        });
    }
    let blob = Blob { digest: rand::random(), size: 100 };
    let second = store.state().open_logs.get(&attempt).copied().flatten();
    let finish = FinishAttempt {
        report: Box::new(report(end)),
        log: Some(SealedLog { blob, frame_bytes: blob.size }),
        copies: second.map(|node| (blob.digest, CopyLocation::Node(node))).into_iter().collect(),
        warning: String::new(),
    };
    commit(&store, finish.into()).await.map(drop)
}

/// Checks that the state has this many jobs, and that each succeeded in its only attempt.
pub fn check_state(state: &ClusterState, submitted: usize) -> Result {
    let once =
        state.jobs.iter().filter(|(_, job)| job.attempts == 1 && job.outcome() == Some(Outcome::Succeeded));
    check_count("jobs", state.jobs.len(), submitted)?;
    check_count("attempts", state.attempts.len(), submitted)?;
    check_count("jobs that succeeded at the first attempt", once.count(), submitted)
}

pub fn check_count(what: &str, found: usize, submitted: usize) -> Result {
    if found == submitted {
        Ok(())
    } else {
        Err(format!("found {found} {what} for {submitted} submitted jobs").into())
    }
}
