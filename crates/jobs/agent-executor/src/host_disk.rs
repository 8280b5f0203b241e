//! Keeps the full disk of a host from failing jobs that another host could run.

use domain::Outcome;
use futures::FutureExt;
use machines::{DiskBlame, HostStatus, JobEnd};

use super::machine::AgentMachine;
use attempt::attempt_state::RunningAttempt;
use attempt::steps::outcome::Conclusion;

/// Asks the host now, because the node's regular check may be some seconds old. The answer also decides whether the node is
/// fit. Returns None for fresh machines, and if the host does not answer.
pub(super) async fn inspect(machine: &AgentMachine) -> Option<HostStatus> {
    let options = &machine.executor.options;
    if options.reuses_machines { options.driver.inspect_host().await.ok() } else { None }
}

/// Corrects the conclusion of an attempt whose steps have ended. As on a node, one that has filled
/// the disk fails, and one that has failed on a full disk is lost.
pub(super) async fn conclude(
    machine: &AgentMachine,
    running: &mut RunningAttempt,
    conclusion: Conclusion,
) -> Conclusion {
    // A host whose link is lost would only keep the result waiting.
    let is_link_lost = matches!(machine.agent().connection.ended().now_or_never(), Some(JobEnd::Lost(_)));
    if is_link_lost || !matches!(conclusion.outcome, Outcome::Failed | Outcome::Lost) {
        return conclusion;
    }
    let status = running.task.kill.run_until_cancelled(inspect(machine)).await.flatten();
    let name = machine.executor.machine_name(machine.attempt, machine.fence);
    let node = &running.node.options.name;
    let (outcome, why) = match status.and_then(|status| status.blame(&name)) {
        None => return conclusion,
        Some(DiskBlame::Host) => (Outcome::Lost, format!("the host of node {node} is out of disk space")),
        Some(DiskBlame::Job) => {
            (Outcome::Failed, format!("out of disk space: the job has filled the host of node {node}"))
        }
    };
    running.log.write_message(0, &why).await;
    conclusion.with_cause(outcome, &why)
}
