//! Nodes that drain: deadlines, which losses count against a job, and what remains after the node starts
//! again.

use domain::{BootId, JobId, JobState, NewJob, Outcome, Refusal, Reply, Retry, RunId, Timestamp};
use state_machine::{Command, NodeRegistration, Progress};

use crate::support::{Cluster, NODE, node_facts, run, submit};

const JOB: JobId = JobId { run: RunId(7), index: 0 };
const DEADLINE: Timestamp = Timestamp(1000);

/// One node, and a job that finishes as lost after its second loss.
fn cluster() -> Cluster {
    let mut cluster = Cluster::default();
    cluster.at(1).done(register(1));
    let job = NewJob { retry: Retry::only_on_loss(2), ..NewJob::named("job") };
    cluster.reply(submit(run(JOB.run.0, vec![job])));
    cluster
}

/// The node reports the job's attempt as lost.
fn lose(cluster: &mut Cluster) {
    cluster.report(JOB, Progress::finished(Outcome::Lost, "its node drains"));
}

/// State and losses of the job.
fn job(cluster: &Cluster) -> (JobState, u16) {
    cluster.state.jobs.get(&JOB).map(|job| (job.state, job.losses)).expect("it is there")
}

fn register(boot: u64) -> Command {
    Command::RegisterNode(NodeRegistration { boot: BootId(boot), ..node_facts(NODE.0) })
}

fn drain(drain: bool, until: Option<Timestamp>) -> Command {
    Command::from(state_machine::SetDrain { node: NODE, drain, until, boot: None })
}

fn leave(boot: u64, until: Option<Timestamp>) -> Command {
    Command::from(state_machine::SetDrain { node: NODE, drain: true, until, boot: Some(BootId(boot)) })
}

#[test]
fn loss_counts_only_before_the_drain_deadline() {
    let mut cluster = cluster();
    for round in 1..=5 {
        assert!(cluster.at(round).try_place(JOB));
        cluster.at(round).done(drain(true, Some(Timestamp(round))));
        assert!(!cluster.at(round).try_place(JOB), "it drains");
        lose(cluster.at(round));
        assert_eq!(job(&cluster), (JobState::Queued, 0), "round {round}");
        cluster.at(round).done(drain(false, None));
    }
    assert!(cluster.at(10).try_place(JOB));
    cluster.at(10).done(drain(true, Some(DEADLINE)));
    lose(cluster.at(DEADLINE.0 - 1));
    assert_eq!(job(&cluster), (JobState::Queued, 1), "it was lost for another reason than the deadline");
    cluster.at(DEADLINE.0).done(drain(false, None));
    assert!(cluster.at(DEADLINE.0 + 1).try_place(JOB));
    lose(cluster.at(DEADLINE.0 + 1));
    assert_eq!(job(&cluster), (JobState::Finished(Outcome::Lost), 2), "a deadline ends with its drain");
}

#[test]
fn a_node_that_is_lost_while_it_drains_loses_its_jobs_as_its_deadline_says() {
    for (at, losses) in [(DEADLINE.0 - 1, 1), (DEADLINE.0, 0)] {
        let mut cluster = cluster();
        assert!(cluster.at(10).try_place(JOB));
        cluster.at(10).done(drain(true, Some(DEADLINE)));
        cluster.at(at).done(state_machine::LoseNode { node: NODE, boot: BootId(1) });
        assert_eq!(job(&cluster), (JobState::Queued, losses));
    }
}

#[test]
fn drain_for_a_stop_ends_at_the_next_start_but_other_drains_stay() {
    let mut cluster = cluster();
    assert!(cluster.at(2).try_place(JOB));
    cluster.at(3).done(leave(1, Some(Timestamp(3))));
    lose(cluster.at(3));
    assert_eq!(job(&cluster), (JobState::Queued, 0));
    // The same process registers again if its heartbeat task restarts.
    cluster.at(4).done(register(1));
    assert!(!cluster.at(4).try_place(JOB), "it still leaves");
    cluster.at(5).done(register(2));
    assert!(cluster.at(5).try_place(JOB), "the next life takes jobs");
    // Someone drains the node, and then its process stops too. The first drain stays.
    cluster.at(6).done(drain(true, Some(DEADLINE)));
    cluster.at(7).done(leave(2, None));
    lose(cluster.at(8));
    assert_eq!(job(&cluster), (JobState::Queued, 1), "neither deadline is over");
    cluster.at(9).done(register(3));
    assert!(!cluster.at(9).try_place(JOB));
    assert_eq!(cluster.state.nodes.get(&NODE).and_then(|node| node.drain_until), Some(DEADLINE));
    cluster.at(10).done(drain(false, None));
    assert!(cluster.at(10).try_place(JOB));
}

#[test]
fn drains_that_make_no_sense_are_refused() {
    let mut cluster = cluster();
    let reply = cluster.at(2).apply(drain(false, Some(DEADLINE)));
    assert!(
        matches!(&reply, Reply::Refused(Refusal::Invalid { field, .. }) if field == "deadline_seconds"),
        "{reply:?}"
    );
    let reply = cluster.at(2).apply(leave(9, None));
    assert!(matches!(reply, Reply::Refused(Refusal::WrongState { .. })), "{reply:?}");
    assert!(cluster.at(3).try_place(JOB), "nothing was changed");
}
