//! Measures what shortcuts do for the jobs of this node. Times of other machines would not be comparable, so they
//! stay in the node's memory.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use cluster_state::JobView;
use domain::{AttemptDetails, JobId, Phase, StepResult};
use parking_lot::Mutex;

use crate::{ChangedFiles, Churn, Denial, Loss, Payoff, Terms, Usage};

const MAX_JOBS: usize = 4096;

/// How a shortcut shows in the details of an attempt.
#[derive(Debug, Clone, Copy)]
pub struct Gauge {
    /// Returns a hit, or a miss with its cost.
    pub usage: fn(&AttemptDetails) -> Usage,
    /// Whether the shortcut replaces the set-up. It is then judged by the whole job, because later steps can pay for it.
    /// The others are judged without the set-up, whose snapshot would hide their loss.
    pub replaces_setup: bool,
}

#[derive(Default)]
pub struct JobPayoffs {
    /// By the names of the shortcuts.
    pub times: BTreeMap<&'static str, Payoff>,
    churn: Churn,
}

type SharedPayoffs = Arc<Mutex<JobPayoffs>>;

#[derive(Default)]
pub struct NodePayoffs {
    hasher: RandomState,
    /// The job that ran last comes first.
    jobs: Mutex<VecDeque<(u64, SharedPayoffs)>>,
}

/// The default drops nothing, and no later attempt sees what it records.
#[derive(Clone, Default)]
pub struct AttemptPayoffs {
    shared: SharedPayoffs,
    /// The shortcuts that the rule has allowed. A decision holds for the whole attempt.
    decided: Arc<Mutex<BTreeMap<&'static str, Decision>>>,
}

#[derive(Clone, Copy)]
struct Decision {
    gauge: Gauge,
    /// The reason to drop the shortcut.
    loss: Option<Loss>,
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
        Some(AttemptPayoffs::new(self.find_or_add(key)))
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
    #[must_use]
    pub fn new(shared: SharedPayoffs) -> Self {
        Self { shared, decided: Arc::default() }
    }

    /// Call only for a shortcut that the rule allows.
    pub fn check(&self, terms: &Terms) -> Result<(), Denial> {
        let Some(gauge) = terms.gauge else { return Ok(()) };
        let loss = self.shared.lock().times.get(terms.name).and_then(Payoff::loss);
        let decision = *self.decided.lock().entry(terms.name).or_insert(Decision { gauge, loss });
        decision.loss.map_or(Ok(()), |loss| Err(Denial::Slower(loss)))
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
        let decided = self.decided.lock().clone();
        let mut payoffs = self.shared.lock();
        for (name, Decision { gauge, loss }) in decided {
            let usage = if loss.is_some() { Usage::Dropped } else { (gauge.usage)(details) };
            let millis = measure(gauge, details, steps);
            let payoff = payoffs.times.entry(name).or_default();
            payoff.record(usage, millis);

            if let Some(report) =
                details.setup.as_mut().filter(|_| gauge.replaces_setup && usage == Usage::Hit)
                && let Some(lost) = payoff.lost_millis(millis)
            {
                report.millis = 0;
                *report.lost_millis = u32::try_from(lost).unwrap_or(u32::MAX);
            }
        }
    }
}

#[must_use]
pub fn phase_millis(details: &AttemptDetails, wanted: Phase) -> u64 {
    details.phases.iter().find(|(phase, _)| *phase == wanted).map_or(0, |(_, millis)| u64::from(*millis))
}

/// Returns the milliseconds of the part of a job that the shortcut can change.
fn measure(gauge: Gauge, details: &AttemptDetails, steps: &[StepResult]) -> u64 {
    let phase = |wanted| phase_millis(details, wanted);
    let all_steps = phase(Phase::Steps) + phase(Phase::PostSteps) + phase(Phase::Results);
    if gauge.replaces_setup {
        return all_steps + phase(Phase::Snapshot);
    }

    let setup_steps = details.setup.as_ref().map_or(0, |setup| usize::from(setup.steps));
    let ran = steps.iter().take(setup_steps).filter(|step| step.started_at.0 > 0);
    let setup = ran.map(|step| step.finished_at.millis_since(step.started_at)).fold(0, u64::saturating_add);
    all_steps - setup.min(phase(Phase::Steps))
}
