//! Where a job's time went, and whether it reused its set-up.

use cluster_state::{ClusterState, EarlierJobs, USUAL_TIME_SAMPLES};
use common::duration;
use domain::{Attempt, Job, JobId, Phase, Reuse, StepSpec};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::attempts::step_specs;
use super::names::ULID;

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
    /// How long the steps take that a snapshot replaces, in milliseconds. For a hit, less the time to get and restore it.
    pub millis: u64,
    /// How much longer a hit has taken than doing without the snapshot, in milliseconds. `millis` is then 0.
    pub lost_millis: u64,
    /// Why it is a miss; otherwise null.
    pub why: Option<String>,
    /// ID of the run that built the snapshot of a hit, or that builds one after a miss; null if there is none.
    #[schemars(extend("pattern" = ULID))]
    pub builder: Option<String>,
    /// For a hit, the number of the run whose set-up the snapshot holds; otherwise null.
    pub from_run: Option<u64>,
}

impl SetupView {
    pub fn from_state(state: &ClusterState, id: JobId, job: &Job) -> Option<Self> {
        let report = state.attempts.get(&job.attempt_id(id))?.details.as_ref()?.setup.as_ref()?;
        let (reuse, why, builder, from_run) = match &report.reuse {
            Reuse::Off => ("off", None, None, None),
            Reuse::Hit { builder, run_number, .. } => ("hit", None, Some(*builder), Some(*run_number)),
            Reuse::Miss { why, builder } => ("miss", Some(why.clone()), *builder, None),
        };
        let builder = builder.filter(|run| state.runs.contains(run)).map(|run| run.to_string());
        Some(Self {
            reuse: reuse.to_owned(),
            steps: report.steps,
            millis: report.millis.into(),
            lost_millis: (*report.lost_millis).into(),
            why,
            builder,
            from_run,
        })
    }

    /// Returns a sentence for people. `name_run` gets the number of the run whose set-up was reused.
    #[must_use]
    pub fn describe(&self, name_run: fn(u64) -> String) -> String {
        let time = format_millis(self.millis);
        let result = match self.lost_millis {
            0 => format!("which saved about {time}"),
            lost => format!("but the job took about {} longer than without that", format_millis(lost)),
        };

        match (&self.why, self.from_run) {
            (Some(why), _) => format!("The set-up was not reused: {why}."),
            // Only a warm-up has no number.
            (None, Some(0)) => format!("The set-up was reused from the base branch, {result}."),
            (None, Some(number)) => format!("The set-up was reused from {}, {result}.", name_run(number)),
            (None, None) => format!("Reusing the set-up would save about {time}."),
        }
    }
}

/// What a job has got from the build cache.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BuildCacheView {
    /// Number of objects that the job has read, of those that earlier jobs stored.
    pub hits: u32,
    /// Number of objects that the job has stored.
    pub stored: u32,
    /// How long the earlier jobs took to make the hits, added up, in milliseconds. Compilers work on several at once,
    /// so the job has saved less time than this.
    pub saved_millis: u64,
}

impl BuildCacheView {
    pub fn from_state(state: &ClusterState, id: JobId, job: &Job) -> Option<Self> {
        let used = *state.attempts.get(&job.attempt_id(id))?.details.as_ref()?.build_cache;
        let view = Self { hits: used.hits, stored: used.stored, saved_millis: used.saved_millis.into() };
        (used.hits > 0 || used.stored > 0).then_some(view)
    }

    /// Returns a sentence for people.
    #[must_use]
    pub fn describe(&self) -> String {
        let saved = match self.saved_millis {
            0 => String::new(),
            millis => format!(" The hits saved about {} of compiling.", format_millis(millis)),
        };
        format!("Build cache: {} found, {} stored.{saved}", self.hits, self.stored)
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

/// Splits the time from a job's last queueing to its end. Empty if its node has reported no details.
pub fn time_parts(state: &ClusterState, earlier: &EarlierJobs<'_>, id: JobId, job: &Job) -> Vec<TimePart> {
    if job.outcome().is_none() {
        return Vec::new();
    }
    let own = step_specs(state, id);
    let Some(mut parts) = split_time(state, id, job, &own) else { return Vec::new() };
    let earlier = earlier.with_key(&job.key).iter().filter_map(|(other, job)| {
        // Decoding is slow, and most runs have the same steps.
        let changed = (state.specs.get(other) != state.specs.get(&id)).then(|| step_specs(state, *other));
        split_time(state, *other, job, changed.as_ref().unwrap_or(&own))
    });
    let earlier = Vec::from_iter(earlier.take(USUAL_TIME_SAMPLES));
    for part in &mut parts {
        let same = |other: &&TimePart| (&other.name, other.step) == (&part.name, part.step);
        let mut times = Vec::from_iter(earlier.iter().filter_map(|all| Some(all.iter().find(same)?.millis)));
        times.sort_unstable();
        part.usual_millis = times.get(times.len() / 2).copied();
    }
    parts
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
