//! Tracks background steps. Their output, results and variables take effect only when another step waits for
//! them. Rules: actions/runner `BackgroundStepCoordinator.cs`.

use std::collections::BTreeMap;

use domain::Outcome;

use super::StepSequencer;
use super::order::{Mode, NextAction};
use super::order_result::StepExit;
use super::report::StepNotice;
use super::sequencer::ActiveOrder;

/// The state of a job's background steps. Both maps are keyed by step index.
#[derive(Debug, Clone, Default)]
pub(super) struct BackgroundSteps {
    /// Background steps that no step has waited for yet.
    detached: BTreeMap<u16, ActiveOrder>,
    /// The outcome and reason of each failed background step.
    failures: BTreeMap<u16, (Outcome, String)>,
}

impl StepSequencer {
    /// Records that the current step is running in the background, and advances to the next step.
    pub(super) fn detach(&mut self, open: ActiveOrder) {
        self.background.detached.insert(open.order.step, open);
        self.levels[0].at += 1;
    }

    /// Runs a wait step: returns an order to join the next of `steps` that is still in the background. Once
    /// all are joined, finishes the wait step and returns None.
    pub(super) fn wait(&mut self, steps: &[u16], cancel: bool, may_fail: bool) -> Option<NextAction> {
        self.report_started(self.top_level_index());
        if let Some(open) = steps.iter().find_map(|step| self.background.detached.remove(step)) {
            return Some(self.join(open, cancel));
        }
        let failure = steps.iter().find_map(|step| self.background.failures.get(step)).filter(|_| !cancel);
        let (outcome, reason) = failure.cloned().unwrap_or((Outcome::Succeeded, String::new()));
        self.finish(outcome.into(), may_fail, &[], reason);
        None
    }

    /// Joins the background steps that remain after the job's last step, one per call. Once all are joined, a
    /// failed background step fails the job, even if the step that waited for it has `continue-on-error`.
    pub(super) fn join_remaining(&mut self) -> Option<NextAction> {
        if let Some((_, open)) = self.background.detached.pop_first() {
            return Some(self.join(open, false));
        }
        if let Some((outcome, reason)) = std::mem::take(&mut self.background.failures).into_values().next() {
            self.fail_outside_steps(outcome, reason);
        }
        None
    }

    fn join(&mut self, mut open: ActiveOrder, cancel: bool) -> NextAction {
        self.order_count += 1;
        open.order.mode = Mode::Join { detached: open.order.number, cancel };
        open.order.number = self.order_count;
        open.order.stopping = self.stopped.is_some();
        NextAction::Order(self.active.insert(open).order.clone())
    }

    /// Records a background step's result. `is_cancelled` means that a `cancel` step stopped it on purpose,
    /// which is not a failure.
    pub(super) fn finish_background(
        &mut self,
        step: u16,
        is_cancelled: bool,
        exit: StepExit,
        may_fail: bool,
        outputs: &[(String, String)],
        reason: String,
    ) {
        let StepExit { exit_code, signal, outcome } = exit;
        let conclusion = self.levels[0].record(step.into(), outcome, may_fail, outputs);
        self.notices.push(StepNotice::Finished { step, exit_code, signal, outcome });
        let is_meant = is_cancelled && conclusion == Outcome::Cancelled;
        if !matches!(conclusion, Outcome::Succeeded | Outcome::Skipped) && !is_meant {
            self.background.failures.insert(step, (conclusion, reason));
        }
    }
}
