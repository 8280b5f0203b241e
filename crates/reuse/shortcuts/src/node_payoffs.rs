//! Measures what shortcuts do for the jobs of this node. Times of other machines would not be comparable, so they
//! stay in the node's memory.

use std::collections::VecDeque;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use cluster_state::JobView;
use domain::{AttemptDetails, JobId, Phase, Reuse, StepResult};
use parking_lot::Mutex;

use crate::{ChangedFiles, Churn, Denial, Loss, Payoff, Shortcut, Usage};

pub const MEASURED: [Shortcut; 3] = [Shortcut::Setup, Shortcut::Compilers, Shortcut::Layers];
const MAX_JOBS: usize = 4096;

#[derive(Default)]
pub struct JobPayoffs {
    /// One for each of [`MEASURED`].
    pub times: [Payoff; MEASURED.len()],
    churn: Churn,
}

type SharedPayoffs = Arc<Mutex<JobPayoffs>>;

#[derive(Default)]
pub struct NodePayoffs {
    hasher: RandomState,
    /// The job that ran last comes first.
    jobs: Mutex<VecDeque<(u64, SharedPayoffs)>>,
}

/// What was decided when an attempt began. The default drops nothing and records nothing.
#[derive(Clone, Default)]
pub struct AttemptPayoffs {
    pub shared: SharedPayoffs,
    /// The shortcuts that the rule allows, each with the reason to drop it.
    pub allowed: Vec<(Shortcut, Option<Loss>)>,
}

impl NodePayoffs {
    /// Returns None for a job that is not measured.
    pub fn begin(&self, state: &JobView, id: JobId) -> Option<AttemptPayoffs> {
        let run = state.runs().get(&id.run)?;
        let job = state.jobs().get(&id)?;
        if run.repo.is_none() || state.purpose(id.run).is_side_run() {
            return None;
        }
        // A fork must not be able to take a shortcut from other runs.
        let key = self.hasher.hash_one((run.repo, &run.path, &job.key, &job.name, run.event.trust()));
        let shared = self.find_or_add(key);
        let losses = shared.lock().times.each_ref().map(Payoff::loss);
        let allowed = MEASURED
            .into_iter()
            .zip(losses)
            .filter(|(shortcut, _)| crate::check(state, id, *shortcut).is_ok());
        Some(AttemptPayoffs { shared, allowed: allowed.collect() })
    }

    pub fn find_or_add(&self, key: u64) -> SharedPayoffs {
        let mut jobs = self.jobs.lock();
        let index = jobs.iter().position(|(known, _)| *known == key);
        let (_, shared) = index.and_then(|index| jobs.remove(index)).unwrap_or_default();
        jobs.push_front((key, Arc::clone(&shared)));
        jobs.truncate(MAX_JOBS);
        shared
    }
}

impl AttemptPayoffs {
    pub fn check(&self, shortcut: Shortcut) -> Result<(), Denial> {
        let loss = self.allowed.iter().find(|(known, _)| *known == shortcut).and_then(|(_, loss)| *loss);
        loss.map_or(Ok(()), |loss| Err(Denial::Slower(loss)))
    }

    pub fn record_snapshot_hit(&self) {
        self.shared.lock().churn.record_hit();
    }

    /// Returns whether a new snapshot is worth building.
    pub fn record_changed_files(&self, files: ChangedFiles) -> bool {
        self.shared.lock().churn.record_miss(files)
    }

    /// Call only for an attempt that has succeeded. If its snapshot has made the whole job slower, its report says so.
    pub fn record(&self, details: &mut AttemptDetails, steps: &[StepResult]) {
        let mut payoffs = self.shared.lock();
        for (shortcut, payoff) in MEASURED.into_iter().zip(&mut payoffs.times) {
            let usage = match self.allowed.iter().find(|(known, _)| *known == shortcut) {
                None => continue,
                Some((_, Some(_))) => Usage::Dropped,
                Some(_) if is_hit(shortcut, details) => Usage::Hit,
                Some(_) => Usage::Miss { cost_millis: cost_of_miss(shortcut, details) },
            };
            let millis = measure(shortcut, details, steps);
            payoff.record(usage, millis);

            if let Some(report) =
                details.setup.as_mut().filter(|_| (shortcut, usage) == (Shortcut::Setup, Usage::Hit))
                && let Some(lost) = payoff.lost_millis(millis)
            {
                report.millis = 0;
                *report.lost_millis = u32::try_from(lost).unwrap_or(u32::MAX);
            }
        }
    }
}

fn is_hit(shortcut: Shortcut, details: &AttemptDetails) -> bool {
    match shortcut {
        Shortcut::Setup => {
            details.setup.as_ref().is_some_and(|setup| matches!(setup.reuse, Reuse::Hit { .. }))
        }
        Shortcut::Compilers => details.build_cache.hits > 0,
        Shortcut::Layers => details.layers.has_restored,
        Shortcut::PulledImages | Shortcut::Tools => false,
    }
}

fn phase_millis(details: &AttemptDetails, wanted: Phase) -> u64 {
    details.phases.iter().find(|(phase, _)| *phase == wanted).map_or(0, |(_, millis)| u64::from(*millis))
}

/// A job that has stored nothing of its compilers has spent its last phase on something else.
fn cost_of_miss(shortcut: Shortcut, details: &AttemptDetails) -> u64 {
    match shortcut {
        Shortcut::Setup => phase_millis(details, Phase::Snapshot),
        Shortcut::Compilers if details.build_cache.stored == 0 => 0,
        _ => phase_millis(details, Phase::Results),
    }
}

/// Returns the milliseconds of the whole job for a snapshot, because later steps can pay for it. The other shortcuts
/// are judged without the set-up, whose snapshot would hide their loss.
fn measure(shortcut: Shortcut, details: &AttemptDetails, steps: &[StepResult]) -> u64 {
    let phase = |wanted| phase_millis(details, wanted);
    let all_steps = phase(Phase::Steps) + phase(Phase::PostSteps) + phase(Phase::Results);
    if shortcut == Shortcut::Setup {
        return all_steps + phase(Phase::Snapshot);
    }

    let setup_steps = details.setup.as_ref().map_or(0, |setup| usize::from(setup.steps));
    let ran = steps.iter().take(setup_steps).filter(|step| step.started_at.0 > 0);
    let setup = ran.map(|step| step.finished_at.millis_since(step.started_at)).fold(0, u64::saturating_add);
    all_steps - setup.min(phase(Phase::Steps))
}
