//! Where a job's time went, and whether it reused its set-up.

use std::collections::HashMap;
use std::ops::Bound;

use common::duration;
use domain::{Attempt, ClusterState, Job, JobId, Outcome, Phase, Reuse, Run, RunId, StepSpec};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::attempts::step_specs;
use super::names::ULID;

/// The usual time of a part is its median in this many earlier jobs.
const EARLIER_JOBS: usize = 5;
/// How many of the repository's earlier runs are searched for them.
const SEARCHED_RUNS: usize = 500;

/// A part of a job's time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TimePart {
    /// What the job was doing, or the name of a step. The wording may change.
    pub name: String,
    /// Number of the step, from 1; null for other parts.
    pub step: Option<u16>,
    /// How long it took, in milliseconds.
    pub millis: u64,
    /// Its median in the job's last five successful runs before this one; null if there is none.
    pub usual_millis: Option<u64>,
}

/// What became of a job's set-up.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SetupView {
    /// `hit` if a snapshot replaced the set-up, `miss` if none did, `off` if the repository does not reuse set-ups.
    #[schemars(extend("enum" = ["hit", "miss", "off"]))]
    pub reuse: String,
    /// Number of leading steps that are the set-up.
    pub steps: u16,
    /// How long the steps take that a snapshot replaces, in milliseconds. For a hit, less the time to get it.
    pub millis: u64,
    /// Why it is a miss; otherwise null.
    pub why: Option<String>,
    /// ID of the run that built the snapshot of a hit, or that builds one after a miss; null if there is none.
    #[schemars(extend("pattern" = ULID))]
    pub builder: Option<String>,
    /// For a hit, the number of the run whose set-up the snapshot holds; otherwise null.
    pub from_run: Option<u64>,
}

impl SetupView {
    pub(crate) fn from_state(state: &ClusterState, id: JobId, job: &Job) -> Option<Self> {
        let report = state.attempts.get(&job.attempt_id(id))?.details.as_ref()?.setup.as_ref()?;
        let (reuse, why, builder, from_run) = match &report.reuse {
            Reuse::Off => ("off", None, None, None),
            Reuse::Hit { builder, run_number } => ("hit", None, Some(*builder), Some(*run_number)),
            Reuse::Miss { why, builder } => ("miss", Some(why.clone()), *builder, None),
        };
        let builder = builder.filter(|run| state.runs.contains(run)).map(|run| run.to_string());
        Some(Self {
            reuse: reuse.to_owned(),
            steps: report.steps,
            millis: report.millis.into(),
            why,
            builder,
            from_run,
        })
    }

    /// Returns a sentence for people.
    #[must_use]
    pub fn describe(&self) -> String {
        let time = format_millis(self.millis);
        match (&self.why, self.from_run) {
            (Some(why), _) => format!("The set-up was not reused: {why}."),
            (None, Some(number)) => {
                format!("The set-up was reused from run #{number}, which saved about {time}.")
            }
            (None, None) => format!("Reusing the set-up would save about {time}."),
        }
    }
}

/// Rounds a time to what people can compare.
#[must_use]
pub fn format_millis(millis: u64) -> String {
    match millis {
        0..1000 => format!("{millis} ms"),
        1000..60_000 => format!("{:.1} s", millis as f64 / 1000.0),
        _ => duration::format((millis + 500) / 1000 * 1000),
    }
}

/// The successful jobs of a workflow's earlier runs, by key and newest first.
pub(crate) struct EarlierJobs<'a>(HashMap<&'a str, Vec<(JobId, &'a Job)>>);

impl<'a> EarlierJobs<'a> {
    pub(crate) fn of(state: &'a ClusterState, id: RunId, run: &Run) -> Self {
        let is_side_run = |id| state.purpose(id).is_side_run();
        let earlier = state.runs_of(run.repo, Bound::Excluded(id)).take(SEARCHED_RUNS);
        let earlier = earlier
            .filter(|(other, record)| record.path == run.path && is_side_run(*other) == is_side_run(id));
        let mut all = HashMap::<_, Vec<_>>::new();
        for (id, job) in earlier.take(4 * EARLIER_JOBS).flat_map(|(run, _)| state.jobs_of(run)) {
            if job.outcome() == Some(Outcome::Succeeded) && !state.reused.contains(&id) {
                all.entry(&*job.key).or_default().push((id, job));
            }
        }
        Self(all)
    }

    /// Splits the time from a job's last queueing to its end. Empty if its node has reported no details.
    pub(crate) fn time_parts(&self, state: &ClusterState, id: JobId, job: &Job) -> Vec<TimePart> {
        if job.outcome().is_none() {
            return Vec::new();
        }
        let own = step_specs(state, id);
        let Some(mut parts) = split_time(state, id, job, &own) else { return Vec::new() };
        let earlier = self.0.get(&*job.key).into_iter().flatten().filter_map(|(other, job)| {
            // Decoding is slow, and most runs have the same steps.
            let changed = (state.specs.get(other) != state.specs.get(&id)).then(|| step_specs(state, *other));
            split_time(state, *other, job, changed.as_ref().unwrap_or(&own))
        });
        let earlier = Vec::from_iter(earlier.take(EARLIER_JOBS));
        for part in &mut parts {
            let same = |other: &&TimePart| (&other.name, other.step) == (&part.name, part.step);
            let mut times =
                Vec::from_iter(earlier.iter().filter_map(|all| Some(all.iter().find(same)?.millis)));
            times.sort_unstable();
            part.usual_millis = times.get(times.len() / 2).copied();
        }
        parts
    }
}

fn split_time(state: &ClusterState, id: JobId, job: &Job, specs: &[StepSpec]) -> Option<Vec<TimePart>> {
    let attempt = state.attempts.get(&job.attempt_id(id))?;
    let part =
        |name: &str, millis| TimePart { name: name.to_owned(), step: None, millis, usual_millis: None };
    let sum = |parts: &[TimePart]| parts.iter().map(|part| part.millis).fold(0, u64::saturating_add);
    let mut parts = Vec::new();
    for &(phase, millis) in &attempt.details.as_ref()?.phases {
        let steps = if phase == Phase::Steps { step_parts(attempt, specs) } else { Vec::new() };
        let rest = u64::from(millis).saturating_sub(sum(&steps));
        parts.extend(steps.into_iter().chain([part(phase_name(phase), rest)]));
    }
    let rest = attempt.finished_at.millis_since(attempt.placed_at).saturating_sub(sum(&parts));
    parts.push(part("Placing the job, copying its output and reporting", rest));
    parts.insert(0, part("Waiting for a node", attempt.placed_at.millis_since(job.queued_at)));
    Some(parts)
}

fn step_parts(attempt: &Attempt, specs: &[StepSpec]) -> Vec<TimePart> {
    let ran = attempt.steps.iter().zip(specs).zip(1..).filter(|((result, _), _)| result.started_at.0 > 0);
    let parts = ran.map(|((result, spec), number)| TimePart {
        name: if result.name.is_empty() { &spec.name } else { &result.name }.clone(),
        step: Some(number),
        millis: result.finished_at.millis_since(result.started_at),
        usual_millis: None,
    });
    parts.collect()
}

fn phase_name(phase: Phase) -> &'static str {
    match phase {
        Phase::Preparation => "Preparing the job",
        Phase::Image => "Getting the image",
        Phase::Snapshot => "Getting a snapshot",
        Phase::Actions => "Fetching actions",
        Phase::Services => "Starting services",
        Phase::Container => "Starting the container",
        Phase::PreSteps => "Pre steps",
        Phase::Steps => "Between steps",
        Phase::PostSteps => "Post steps, such as saving caches",
        Phase::Results => "Ending containers and storing results",
    }
}
