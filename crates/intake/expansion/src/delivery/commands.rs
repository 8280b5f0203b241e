//! Builds the `ExpandDelivery` commands that record a delivery's result.

use std::sync::Arc;

use cluster_state::ClusterState;
use domain::{
    Coverage, Delivery, DeliveryId, Event, ExpansionSummary, Fence, MoveFinding, NewRun, RepoId, Timestamp,
};
use state_machine::Command;

use super::failure::{self, ExpansionError, FailureAction};
use super::runs::{CreatedRuns, ExpansionInputs, Workflows, next_run_number};

pub(super) async fn expansion_command(
    delivery: DeliveryId,
    fence: Fence,
    read: &Result<ExpansionInputs, ExpansionError>,
    state: &Arc<ClusterState>,
    repo: RepoId,
) -> Result<Command, ExpansionError> {
    let ExpansionInputs { event, workflows, triggers, is_late } =
        read.as_ref().map_err(ExpansionError::clone)?;
    let CreatedRuns { mut runs, reason, uses_run_numbers, summary } =
        workflows.create_runs(state, repo).await?;
    state.estimate_runs(repo, event, &mut runs);
    Ok(Command::from(state_machine::ExpandDelivery {
        delivery,
        fence,
        commit: event.commit.clone(),
        git_ref: event.git_ref.clone(),
        payload: event.payload.clone(),
        runs,
        reason,
        triggers: triggers.clone(),
        finding: move_finding(workflows, *is_late).into(),
        numbers_from: uses_run_numbers.then(|| next_run_number(state, repo)),
        merge: event.merge.clone(),
        verified: event.verified.clone(),
        summary: event.kind.checks_commit().then(|| Arc::new(summary)).into(),
    }))
}

fn move_finding(workflows: &Workflows, is_late: bool) -> MoveFinding {
    match workflows {
        _ if is_late => MoveFinding::Late,
        Workflows::Files(_) => MoveFinding::Filtered,
        _ => MoveFinding::Skipped,
    }
}

/// Builds the command that closes a delivery whose expansion failed. Returns `Err` with the reason if the
/// delivery should be retried instead.
pub(super) fn failure_command(
    error: ExpansionError,
    id: DeliveryId,
    fence: Fence,
    delivery: &Delivery,
    now: Timestamp,
) -> Result<Command, String> {
    let (runs, reason) = match failure::next_action(error, delivery, now) {
        FailureAction::Retry(why) => return Err(why),
        FailureAction::Failed(run) => (vec![*run], String::new()),
        FailureAction::NoRun(reason) => (Vec::new(), reason),
    };
    let coverage = if runs.is_empty() { Coverage::NotBuilt } else { Coverage::GivenUp };
    let Event { commit, git_ref, payload, .. } = (*delivery.event).clone();
    Ok(Command::from(state_machine::ExpandDelivery {
        delivery: id,
        fence,
        commit,
        git_ref,
        payload,
        runs,
        reason,
        triggers: None,
        finding: Default::default(),
        numbers_from: None,
        merge: None.into(),
        verified: None.into(),
        summary: delivery
            .event
            .kind
            .checks_commit()
            .then(|| Arc::new(ExpansionSummary::new(coverage)))
            .into(),
    }))
}

/// Returns a function that builds a copy of an `ExpandDelivery` command with a single replacement run. Used
/// as a fallback when the original command is too large.
pub(super) fn single_run_fallback(command: &Command) -> Option<impl FnOnce(NewRun) -> Command + use<>> {
    let Command::ExpandDelivery(state_machine::ExpandDelivery {
        delivery,
        fence,
        commit,
        git_ref,
        payload,
        verified,
        summary,
        ..
    }) = command
    else {
        return None;
    };
    let delivery = *delivery;
    let fence = *fence;
    let commit = commit.clone();
    let git_ref = git_ref.clone();
    let payload = payload.clone();
    let verified = verified.clone();
    let summary = summary.is_some().then(|| Arc::new(ExpansionSummary::new(Coverage::GivenUp)));
    Some(move |run| {
        Command::from(state_machine::ExpandDelivery {
            delivery,
            fence,
            commit,
            git_ref,
            payload,
            runs: vec![run],
            reason: String::new(),
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            merge: None.into(),
            verified,
            summary: summary.into(),
        })
    })
}
