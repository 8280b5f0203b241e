//! Accounts for an attempt's time.

use cluster_state::options::REUSE_SETUP;
use domain::{
    Action, AttemptDetails, BuiltinAction, JobSpec, Phase, Reuse, SetupReport, StepResult, Timestamp,
};
use workflow::setup::Setup;

use crate::inputs::job::JobInputs;
use crate::steps::driver::StepDriver;

pub struct Stopwatch {
    last: Timestamp,
    phases: Vec<(Phase, u32)>,
}

impl Stopwatch {
    pub(crate) fn start() -> Self {
        Self { last: clock::now(), phases: Vec::new() }
    }

    /// Adds the time since the last lap to a phase.
    pub fn lap(&mut self, phase: Phase) {
        self.lap_at(phase, clock::now());
    }

    /// Leaves the time since the last lap out.
    pub(crate) fn skip(&mut self) {
        self.last = clock::now();
    }

    fn lap_at(&mut self, phase: Phase, at: Timestamp) {
        // The times of steps come from the container, so they may be anything.
        let at = at.min(clock::now());
        let millis = u32::try_from(at.millis_since(self.last)).unwrap_or(u32::MAX);
        self.last = self.last.max(at);
        match self.phases.iter_mut().find(|(known, _)| *known == phase) {
            Some((_, sum)) => *sum = sum.saturating_add(millis),
            None => self.phases.extend((millis > 0 || phase == Phase::Steps).then_some((phase, millis))),
        }
    }

    pub(crate) fn finish(&mut self, inputs: &JobInputs, driver: &StepDriver) -> AttemptDetails {
        let steps = &driver.progress.steps;
        if let Some((first_frame, last_frame)) = driver.frame_times() {
            let ran = || steps.iter().filter(|step| step.started_at.0 > 0);
            self.lap_at(Phase::Container, first_frame);
            self.lap_at(Phase::PreSteps, ran().map(|step| step.started_at).min().unwrap_or(last_frame));
            let end =
                |step: &StepResult| if step.outcome.is_some() { step.finished_at } else { clock::now() };
            self.lap_at(Phase::Steps, ran().map(end).max().unwrap_or(last_frame));
            self.lap_at(Phase::PostSteps, last_frame);
        }
        self.lap(Phase::Results);
        let fetching =
            self.phases.iter().find(|(phase, _)| *phase == Phase::Snapshot).map_or(0, |(_, millis)| *millis);
        AttemptDetails {
            phases: std::mem::take(&mut self.phases),
            setup: setup_report(inputs, driver, fetching),
            ..AttemptDetails::default()
        }
    }
}

fn setup_report(inputs: &JobInputs, driver: &StepDriver, fetching_millis: u32) -> Option<SetupReport> {
    let mut report = match &driver.setup {
        Some(decision) => decision.report.clone(),
        None if inputs.is_builder || inputs.repo.as_ref().is_none_or(|(_, repo)| REUSE_SETUP.get(repo)) => {
            return None;
        }
        None => SetupReport {
            lost_millis: 0.into(),
            steps: inputs.setup.as_ref().ok()?.steps as u16,
            millis: 0,
            reuse: Reuse::Off,
        },
    };

    // Nothing tells how long the set-up took within a step that goes on to other work.
    let is_partial = inputs.setup.as_ref().is_ok_and(Setup::ends_within_step);
    let count = usize::from(report.steps).saturating_sub(usize::from(is_partial));
    let spent = setup_millis(&inputs.spec, &driver.progress.steps, count);

    if let Reuse::Hit { .. } = report.reuse {
        let spent = spent.saturating_add(fetching_millis);
        *report.lost_millis = spent.saturating_sub(report.millis);
        report.millis = report.millis.saturating_sub(spent);
    } else {
        report.millis = spent;
    }
    Some(report)
}

/// Returns how long the first `count` steps took, without the checkout.
fn setup_millis(spec: &JobSpec, results: &[StepResult], count: usize) -> u32 {
    let is_checkout =
        |action: &Action| matches!(action, Action::Native { what: BuiltinAction::Checkout, .. });
    let steps = spec.steps.iter().zip(results).take(count);
    let ran = steps.filter(|(step, result)| !is_checkout(&step.action) && result.started_at.0 > 0);
    let millis = ran.map(|(_, result)| result.finished_at.millis_since(result.started_at));
    u32::try_from(millis.fold(0, u64::saturating_add)).unwrap_or(u32::MAX)
}
