//! Builds the `needs` context: the results and outputs of the jobs that a job needs. The data is first copied
//! from the replicated state, so that it can then be evaluated without access to that state.

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use cluster_state::JobView;
use domain::{Event, GroupSpec, Job, JobForm, JobId, Outcome, RepoId, Variables};
use serde::{Deserialize, Serialize};
use workflow::contexts::RunFacts;
use workflow::expression::{Object, Value};
use workflow::graph;

use super::{ContextError, run_facts};

/// Maximum total size of the called workflows' outputs in one job's `needs` context.
const MAX_OUTPUT_BYTES: usize = 16 << 20;

/// The results and unevaluated outputs of the jobs that a job needs.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Needs(Vec<NeededJob>);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct NeededJob {
    name: String,
    result: Option<graph::Outcome>,
    outputs: Outputs,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
enum Outputs {
    Steps(Variables),
    /// A called workflow's output expressions, with the contexts and jobs that they refer to.
    Call {
        expressions: Variables,
        contexts: String,
        jobs: Vec<NeededJob>,
    },
    /// The outputs of a matrix's jobs, latest finisher first. The first non-empty value of each output wins.
    Matrix(Vec<Outputs>),
}

/// Returns the names and values of a repository's variables. They override those of the prefixes of its name.
#[must_use]
pub fn variables(state: &JobView, repo: Option<RepoId>, event: &domain::Event) -> Vec<(String, String)> {
    let repo = repo.filter(|_| event.gets_variables());
    repo.map(|repo| effective_variables(state, repo, None)).unwrap_or_default()
}

/// Returns a job's variables. Its environment's variables override its repository's variables.
#[must_use]
pub fn job_variables(state: &JobView, id: JobId) -> Vec<(String, String)> {
    let environment = state.jobs().get(&id).and_then(|job| job.environment.as_deref());
    let repo = state.runs().get(&id.run).filter(|run| run.event.gets_variables()).and_then(|run| run.repo);
    repo.map(|repo| effective_variables(state, repo, environment)).unwrap_or_default()
}

fn effective_variables(state: &JobView, repo: RepoId, environment: Option<&str>) -> Variables {
    let all =
        BTreeMap::from_iter(state.variables_for(repo, environment).into_iter().map(|(_, variable)| variable));
    all.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Builds a job's `needs` context.
///
/// # Errors
/// Fails if the job's run is not in the state, or if [`Needs::evaluate`] fails.
pub fn context(state: &JobView, id: JobId) -> Result<Value, ContextError> {
    let run = state.runs().get(&id.run).ok_or(ContextError::UnknownJob(id))?;
    let repo = run.repo.and_then(|repo| state.repos().get(&repo));
    let known = run_facts(state, repo, id.run, run, state.first_runs().get(&id.run));
    Needs::from_state(state, id)
        .evaluate(&run.event, &RunFacts { variables: variables(state, run.repo, &run.event), ..known })
}

impl Needs {
    /// Copies the needed jobs from the state. A job in a matrix uses the `needs` of its matrix group.
    #[must_use]
    pub fn from_state(state: &JobView, id: JobId) -> Self {
        let at = owner_of_needs(state, id);
        let indexes = state.jobs().get(&at).into_iter().flat_map(|job| job.needs.iter());
        let ids = indexes.map(|index| JobId { index: *index, ..at });
        Self(ids.filter_map(|id| Some(needed_job(state, id, state.jobs().get(&id)?))).collect())
    }

    /// Evaluates the outputs and builds the `needs` context.
    ///
    /// # Errors
    /// Fails if the outputs of called workflows are too large.
    pub fn evaluate(&self, event: &Event, facts: &RunFacts) -> Result<Value, ContextError> {
        Evaluation { event, facts, run_contexts: OnceCell::new(), computed_bytes: 0 }.jobs(&self.0)
    }
}

/// Returns the names and results of all jobs that a job needs, directly or indirectly.
#[must_use]
pub fn ancestor_results(state: &JobView, id: JobId) -> Vec<(String, graph::Outcome)> {
    let mut seen = BTreeSet::new();
    let mut open = vec![owner_of_needs(state, id)];
    while let Some(next) = open.pop() {
        let needs = state.jobs().get(&next).map(|job| job.needs.clone());
        for need in needs.iter().flat_map(|needs| needs.iter()) {
            let need = JobId { index: *need, ..id };
            if seen.insert(need) {
                open.push(need);
            }
        }
    }
    let of = |id: JobId| {
        let job = state.jobs().get(&id)?;
        Some((local_name(job).to_owned(), result(job)?))
    };
    seen.into_iter().filter_map(of).collect()
}

/// Returns the job that holds this job's `needs`: the matrix group for a matrix job, and otherwise the job
/// itself.
fn owner_of_needs(state: &JobView, id: JobId) -> JobId {
    let group = state.jobs().get(&id).and_then(|job| job.group).map(|index| JobId { index, ..id });
    match group {
        Some(group) if !group_spec(state, group).is_some_and(|spec| spec.is_call) => {
            owner_of_needs(state, group)
        }
        _ => id,
    }
}

fn group_spec(state: &JobView, id: JobId) -> Option<GroupSpec> {
    matches!(state.jobs().get(&id)?.form, JobForm::Group { .. }).then_some(())?;
    let spec = state.job_spec(id);
    spec.inspect_err(|error| tracing::warn!(job = %id, %error, "cannot read the specification of a job"))
        .ok()?
}

/// Returns the job's id within its own workflow file, without the prefix of any calling job.
fn local_name(job: &Job) -> &str {
    job.key.rsplit('/').next().unwrap_or(&job.key)
}

fn result(job: &Job) -> Option<graph::Outcome> {
    Some(match job.result()? {
        Outcome::Succeeded => graph::Outcome::Success,
        Outcome::Failed | Outcome::TimedOut | Outcome::Lost => graph::Outcome::Failure,
        Outcome::Cancelled => graph::Outcome::Cancelled,
        Outcome::Skipped => graph::Outcome::Skipped,
    })
}

fn needed_job(state: &JobView, id: JobId, job: &Job) -> NeededJob {
    NeededJob { name: local_name(job).to_owned(), result: result(job), outputs: outputs(state, id) }
}

fn outputs(state: &JobView, id: JobId) -> Outputs {
    match group_spec(state, id) {
        None => Outputs::Steps(state.outputs().get(&id).map(|outputs| outputs.to_vec()).unwrap_or_default()),
        Some(spec) if spec.is_call => Outputs::Call {
            expressions: spec.outputs,
            contexts: state.contexts().get(&id).map(ToString::to_string).unwrap_or_default(),
            jobs: state.members(id.run, id.index).map(|(id, job)| needed_job(state, id, job)).collect(),
        },
        Some(_) => {
            let mut members: Vec<_> = state.members(id.run, id.index).collect();
            members.sort_by_key(|(_, job)| std::cmp::Reverse(job.finished_at));
            // A called workflow that did not succeed has no outputs.
            members.retain(|(_, job)| {
                !matches!(job.form, JobForm::Group { .. }) || job.result() == Some(Outcome::Succeeded)
            });
            Outputs::Matrix(members.into_iter().map(|(member, _)| outputs(state, member)).collect())
        }
    }
}

struct Evaluation<'a> {
    event: &'a Event,
    facts: &'a RunFacts,
    /// The `vars` and `github` contexts. Built lazily, because only called workflows need them and the
    /// event's payload may be large.
    run_contexts: OnceCell<[(&'static str, Value); 2]>,
    /// The total size of the outputs evaluated so far.
    computed_bytes: usize,
}

impl Evaluation<'_> {
    fn jobs(&mut self, jobs: &[NeededJob]) -> Result<Value, ContextError> {
        let mut all = Object::default();
        for NeededJob { name, result, outputs } in jobs {
            let result = Value::text(result.map_or("", graph::Outcome::as_str));
            let outputs = Value::Object(self.outputs(outputs)?.into());
            all.insert(name, Value::object([("result", result), ("outputs", outputs)]));
        }
        Ok(Value::Object(all.into()))
    }

    fn outputs(&mut self, outputs: &Outputs) -> Result<Object, ContextError> {
        let mut all = Object::default();
        match outputs {
            Outputs::Steps(outputs) => {
                outputs.iter().for_each(|(name, value)| all.insert(name, Value::text(value)));
            }
            Outputs::Call { expressions, contexts, jobs } => {
                let contexts = self.called_workflow_contexts(contexts, jobs)?;
                for (name, text) in expressions {
                    // An output that cannot be computed is empty, like one that was never set.
                    let value = workflow::evaluate_output(text, &contexts).unwrap_or(Value::Null);
                    self.computed_bytes += value.size();
                    if self.computed_bytes > MAX_OUTPUT_BYTES {
                        return Err(ContextError::OutputsTooLarge { limit_bytes: MAX_OUTPUT_BYTES });
                    }
                    all.insert(name, value);
                }
            }
            Outputs::Matrix(members) => {
                for member in members {
                    let outputs = self.outputs(member)?;
                    // `insert` keeps the first value, so the last job to finish with a non-empty value wins.
                    for (name, value) in outputs.iter().filter(|(_, value)| !value.as_text().is_empty()) {
                        all.insert(name, value.clone());
                    }
                }
            }
        }
        Ok(all)
    }

    /// Builds the contexts for a called workflow's outputs: its stored contexts, `jobs`, `github` and `vars`.
    fn called_workflow_contexts(&mut self, own: &str, jobs: &[NeededJob]) -> Result<Object, ContextError> {
        let mut contexts = workflow::contexts::parse_stored(own);
        contexts.insert("jobs", self.jobs(jobs)?);
        let run_contexts = self.run_contexts.get_or_init(|| {
            let github = workflow::contexts::github(self.event, self.facts);
            [("vars", self.facts.vars()), ("github", Value::Object(github.into()))]
        });
        run_contexts.iter().for_each(|(name, value)| contexts.insert(name, value.clone()));
        Ok(contexts)
    }
}

#[cfg(test)]
mod tests {
    use domain::EventKind;

    use super::*;

    #[test]
    fn outputs_of_called_workflows_cannot_multiply_a_long_text() {
        let contexts = format!(r#"{{"inputs": {{"a": "{}"}}}}"#, "x".repeat(60_000));
        let needs = |count: usize| {
            let expressions = (0..count).map(|n| (format!("o{n}"), "${{ inputs.a }}".to_owned())).collect();
            let outputs = Outputs::Call { expressions, contexts: contexts.clone(), jobs: Vec::new() };
            let needs = Needs(vec![NeededJob { name: "c".to_owned(), result: None, outputs }]);
            needs
                .evaluate(&Event::new(EventKind::Push), &RunFacts::default())
                .map(drop)
                .map_err(|error| error.to_string())
        };
        assert_eq!(needs(250), Ok(()));
        assert_eq!(
            needs(300),
            Err("needs: the outputs of called workflows take more than 16 MiB".to_owned())
        );
    }
}
