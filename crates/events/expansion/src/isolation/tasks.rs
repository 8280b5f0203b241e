//! The tasks that parse user-written workflow files. Each task carries all its input, so it needs no cluster
//! state.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{
    Action, DeferredAction, Event, JobDecision, NewRun, Release, Triggers, UndecidedSpec, Variables,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use workflow::contexts::RunFacts;
use workflow::graph::{Outcome, UpstreamJobs};
use workflow::model::Files;
use workflow::prerequisites::{self, Prerequisite};
use workflow::{DecisionInput, ExpansionInput, FileHooks, NoFiles};

use super::listeners::{Listener, listener_for_event};
use crate::run_factory::RunFactory;
use job_context::contexts::needs::Needs;

/// The path and contents of each workflow file in a commit.
pub type WorkflowFiles = Arc<[(String, Vec<u8>)]>;

/// The repository data that a task can look up while it runs. The methods may block.
pub trait Repository: Files {
    /// Returns the paths that the event changed, or None if they are unknown.
    fn changed(&self) -> Option<Vec<String>>;

    /// Returns the changed paths for a workflow of [`Expand::with_own_range`].
    fn changed_for(&self, _workflow: &str) -> Option<Vec<String>> {
        self.changed()
    }
}

impl Repository for NoFiles {
    fn changed(&self) -> Option<Vec<String>> {
        None
    }
}

pub trait Task: Into<AnyTask> + Send + 'static {
    type Output: Serialize + DeserializeOwned + Send + 'static;

    /// Runs the task on the current thread. May block.
    fn perform(self, repository: &dyn Repository) -> Self::Output;
}

/// A task as it is sent to the child. Node and child are the same binary, so the encoding need not be stable.
#[derive(Serialize, Deserialize)]
pub enum AnyTask {
    Expand(Box<Expand>),
    ReadTriggers(Box<ReadTriggers>),
    FillInputs(Box<FillInputs>),
    Decide(Box<Decide>),
    ReadAction(Box<ReadAction>),
    Survey(Box<Survey>),
}

macro_rules! any_task {
    ($($name:ident),*) => {
        $(impl From<$name> for AnyTask {
            fn from(task: $name) -> Self {
                Self::$name(Box::new(task))
            }
        })*
    };
}

any_task!(Expand, ReadTriggers, FillInputs, Decide, ReadAction, Survey);

/// Creates the runs of an event.
#[derive(Clone, Serialize, Deserialize)]
pub struct Expand {
    pub files: WorkflowFiles,
    pub event: Event,
    pub only_path: Arc<str>,
    /// The workflow files whose path filters were last asked before those of the others.
    pub with_own_range: BTreeSet<String>,
    pub facts: RunFacts,
    pub release: Release,
}

#[derive(Serialize, Deserialize)]
pub struct Expanded {
    pub runs: Vec<NewRun>,
    /// One for each file that can be parsed, if the event checks a commit.
    pub listeners: Vec<Listener>,
    /// The workflow files that have asked for the changed paths.
    pub filtered: Vec<String>,
    pub invalid: Vec<String>,
}

impl Task for Expand {
    type Output = Expanded;

    fn perform(self, repository: &dyn Repository) -> Expanded {
        faults::exhaust_memory();
        let Self { files, event, only_path, with_own_range, facts, release } = &self;
        let filtered = RefCell::new(Vec::new());
        let changed = |path: &str| {
            filtered.borrow_mut().push(path.to_owned());
            if with_own_range.contains(path) { repository.changed_for(path) } else { repository.changed() }
        };
        let occasion = ExpansionInput { event, only_path, facts, files: repository, changed: &changed };
        let describe = listener_for_event(occasion);
        let listeners = RefCell::new(Vec::new());
        let invalid = RefCell::new(Vec::new());
        let hooks = FileHooks {
            on_parsed: &|path, workflow| {
                if event.kind.checks_commit() {
                    listeners.borrow_mut().push(describe(path, workflow));
                }
            },
            on_invalid: &|path| invalid.borrow_mut().push(path.to_owned()),
        };
        let runs =
            workflow::expand_with_hooks(files, hooks, &occasion, &mut RunFactory { release: *release });
        // Until all nodes run release 0.3, the size limit is lower. Fail an oversized run by itself, so that
        // it does not make the whole delivery's command too large.
        let limit = domain::limits::spec_bytes(*release);
        let small_enough = |run: NewRun| match run.specs.iter().map(|spec| spec.0.len()).sum::<usize>() {
            bytes if bytes > limit => {
                let why = format!(
                    "{}: the run takes {bytes} bytes, the limit is {limit} until all nodes have release 0.3",
                    run.path
                );
                NewRun::failed(run.id, run.path, why)
            }
            _ => run,
        };
        let runs = runs.into_iter().map(|run| small_enough(run).for_release(*release)).collect();
        Expanded { runs, listeners: listeners.take(), filtered: filtered.take(), invalid: invalid.take() }
    }
}

/// Extracts the triggers and schedules from a branch's workflow files.
#[derive(Serialize, Deserialize)]
pub struct ReadTriggers {
    pub files: WorkflowFiles,
    pub git_ref: String,
}

impl Task for ReadTriggers {
    type Output = Triggers;

    fn perform(self, _: &dyn Repository) -> Triggers {
        workflow::triggers(&self.files, &self.git_ref)
    }
}

/// Fills in a workflow's default inputs in a `workflow_dispatch` event, or says which input is wrong.
#[derive(Serialize, Deserialize)]
pub struct FillInputs {
    pub event: Event,
    pub workflow: Vec<u8>,
}

impl Task for FillInputs {
    type Output = Result<Event, String>;

    fn perform(self, _: &dyn Repository) -> Self::Output {
        match workflow::dispatch_input_error(&self.event, &self.workflow) {
            Some(error) => Err(error.to_string()),
            None => Ok(workflow::fill_dispatch_inputs(self.event, &self.workflow)),
        }
    }
}

/// Decides a deferred job once the jobs that it needs have ended. See [`DecisionInput`].
#[derive(Serialize, Deserialize)]
pub struct Decide {
    pub undecided: UndecidedSpec,
    pub key: String,
    pub contexts: String,
    pub event: Arc<Event>,
    pub facts: RunFacts,
    pub before: Vec<(String, Outcome)>,
    pub cancelled: bool,
    pub needs: Needs,
    pub release: Release,
}

impl Task for Decide {
    type Output = JobDecision;

    fn perform(self, _: &dyn Repository) -> JobDecision {
        faults::overflow_stack();
        let Self { undecided, key, contexts, event, facts, before, cancelled, needs, release } = &self;
        let needs = match needs.evaluate(event, facts).map_err(|error| error.to_string()) {
            Ok(needs) => needs,
            Err(reason) => return JobDecision::Fail { reason },
        };
        let jobs = before.iter().map(|(name, outcome)| (name.as_str(), *outcome)).collect();
        let before = &UpstreamJobs { jobs, cancelled: *cancelled };
        let asked = DecisionInput { undecided, key, contexts, event, facts, before, needs: &needs };
        workflow::decide(&asked, &RunFactory { release: *release }).for_release(*release)
    }
}

/// Reads and compiles an action when a running job reaches its step.
#[derive(Serialize, Deserialize)]
pub struct ReadAction {
    pub late: DeferredAction,
    pub inputs: Variables,
    pub own_source: Option<domain::ActionSource>,
}

impl Task for ReadAction {
    type Output = Result<Action, String>;

    fn perform(self, repository: &dyn Repository) -> Self::Output {
        workflow::compile_runtime_action(&self.late, &self.inputs, self.own_source, repository)
            .map_err(|error| error.to_string())
    }
}

/// Finds the errors and the prerequisites of workflow files, without an event.
#[derive(Serialize, Deserialize)]
pub struct Survey {
    pub files: WorkflowFiles,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SurveyedWorkflow {
    pub path: String,
    pub errors: Vec<String>,
    /// Each with the command, action or expression that has it.
    pub prerequisites: Vec<(Prerequisite, String)>,
}

impl Task for Survey {
    type Output = Vec<SurveyedWorkflow>;

    fn perform(self, repository: &dyn Repository) -> Self::Output {
        let survey = |(path, bytes): &(String, Vec<u8>)| {
            let dialect = workflow::Dialect::from_path(path);
            let errors = dialect.lint(bytes, repository).err().unwrap_or_default();
            let usages = prerequisites::find_in_dialect(bytes, dialect, repository).into_iter();
            SurveyedWorkflow {
                path: path.clone(),
                errors: errors
                    .iter()
                    .map(|error| format!("line {}: {}", error.line, error.message))
                    .collect(),
                prerequisites: usages.map(|usage| (usage.prerequisite, usage.cause)).collect(),
            }
        };
        self.files.iter().map(survey).collect()
    }
}
