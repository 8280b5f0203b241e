//! The tasks that a child process can run. All of them read what users wrote in workflow files.
//!
//! Each task carries all its input, so it needs no cluster state. The calls of `faults` do nothing, unless a
//! test uses them to crash the child.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;

use domain::{Action, DeferredAction, Event, JobDecision, NewRun, Triggers, UndecidedSpec, Variables};
use job_context::contexts::needs::Needs;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use workflow::contexts::RunFacts;
use workflow::graph::{Outcome, UpstreamJobs};
use workflow::model::Files;
use workflow::prerequisites::{self, Prerequisite};
use workflow::{DecisionInput, ExpansionInput, FileHooks, NoFiles};

use super::listeners::{Listener, listener_for_event};
use crate::run_factory::RunFactory;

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

/// Work that is sent to a child process, which sends the output back.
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
    FindDropped(Box<FindDropped>),
}

macro_rules! impl_into_any_task {
    ($($name:ident),*) => {
        $(impl From<$name> for AnyTask {
            fn from(task: $name) -> Self {
                Self::$name(Box::new(task))
            }
        })*
    };
}

impl_into_any_task!(Expand, ReadTriggers, FillInputs, Decide, ReadAction, Survey, FindDropped);

/// Creates the runs of an event.
#[derive(Clone, Serialize, Deserialize)]
pub struct Expand {
    pub files: WorkflowFiles,
    pub event: Event,
    /// The one workflow that was asked for. If empty, all are considered.
    pub only_path: Arc<str>,
    /// The workflow files whose path filters see a longer range of commits than the others. These files were invalid
    /// at earlier pushes, so their filters have not seen the changes of those pushes yet.
    pub with_own_range: BTreeSet<String>,
    pub facts: RunFacts,
}

#[derive(Serialize, Deserialize)]
pub struct Expanded {
    pub runs: Vec<NewRun>,
    /// What each workflow that can be parsed listens for. Empty unless the event's runs count for the status of their
    /// commit, as those of a push or a pull request do.
    pub listeners: Vec<Listener>,
    /// The workflow files whose path filters were evaluated.
    pub filtered: Vec<String>,
    /// The workflow files that have errors.
    pub invalid: Vec<String>,
}

impl Task for Expand {
    type Output = Expanded;

    fn perform(self, repository: &dyn Repository) -> Expanded {
        faults::exhaust_memory();
        let Self { files, event, only_path, with_own_range, facts } = &self;

        // The expansion calls `changed` with a workflow's path when it evaluates that workflow's path filters.
        let filtered = RefCell::new(Vec::new());
        let changed = |path: &str| {
            filtered.borrow_mut().push(path.to_owned());
            if with_own_range.contains(path) { repository.changed_for(path) } else { repository.changed() }
        };
        let input = ExpansionInput { event, only_path, facts, files: repository, changed: &changed };

        let to_listener = listener_for_event(input);
        let listeners = RefCell::new(Vec::new());
        let invalid = RefCell::new(Vec::new());
        let hooks = FileHooks {
            on_parsed: &|path, workflow| {
                if event.kind.checks_commit() {
                    listeners.borrow_mut().push(to_listener(path, workflow));
                }
            },
            on_invalid: &|path| invalid.borrow_mut().push(path.to_owned()),
        };

        let runs = workflow::expand_with_hooks(files, hooks, &input, &mut RunFactory);
        Expanded { runs, listeners: listeners.take(), filtered: filtered.take(), invalid: invalid.take() }
    }
}

/// See [`workflow::dropped_workflows`].
#[derive(Serialize, Deserialize)]
pub struct FindDropped {
    pub base: WorkflowFiles,
    pub own: WorkflowFiles,
    pub event: Event,
    pub changed: Option<Vec<String>>,
}

impl Task for FindDropped {
    type Output = Vec<String>;

    fn perform(self, _: &dyn Repository) -> Vec<String> {
        workflow::dropped_workflows(&self.base, &self.own, &self.event, self.changed.as_deref())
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

/// *Decides* a job whose settings depend on other jobs, once those have ended: evaluates its condition and expands
/// it. See [`DecisionInput`].
#[derive(Serialize, Deserialize)]
pub struct Decide {
    pub undecided: UndecidedSpec,
    pub key: String,
    /// The job's stored contexts, such as `inputs`, as JSON.
    pub contexts: String,
    pub event: Arc<Event>,
    pub facts: RunFacts,
    /// The names and outcomes of the jobs that this job depends on.
    pub before: Vec<(String, Outcome)>,
    /// Whether the run was cancelled.
    pub cancelled: bool,
    pub needs: Needs,
}

impl Task for Decide {
    type Output = JobDecision;

    fn perform(self, _: &dyn Repository) -> JobDecision {
        faults::overflow_stack();
        let Self { undecided, key, contexts, event, facts, before, cancelled, needs } = &self;

        let needs_context = match needs.evaluate(event, facts) {
            Ok(context) => context,
            Err(error) => return JobDecision::Fail { reason: error.to_string() },
        };
        let jobs = before.iter().map(|(name, outcome)| (name.as_str(), *outcome)).collect();
        let upstream = UpstreamJobs { jobs, cancelled: *cancelled };

        let input = DecisionInput {
            undecided,
            key,
            contexts,
            event,
            facts,
            before: &upstream,
            needs: &needs_context,
        };
        workflow::decide(&input, &RunFactory)
    }
}

/// Reads and compiles an action when a running job reaches its step.
#[derive(Serialize, Deserialize)]
pub struct ReadAction {
    /// The action, which could not be read when the run was created. An example is `./PATH` in the workspace.
    pub late: DeferredAction,
    pub inputs: Variables,
    /// Where an action comes from that is named as `$/PATH`, which means the workflow's own repository.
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
    /// What the workflow needs of a cluster, each with the command, action or expression that needs it.
    pub prerequisites: Vec<(Prerequisite, String)>,
}

impl Task for Survey {
    type Output = Vec<SurveyedWorkflow>;

    fn perform(self, repository: &dyn Repository) -> Self::Output {
        self.files.iter().map(|(path, bytes)| survey_file(path, bytes, repository)).collect()
    }
}

fn survey_file(path: &str, bytes: &[u8], repository: &dyn Repository) -> SurveyedWorkflow {
    let dialect = workflow::Dialect::from_path(path);
    let errors = dialect.lint(bytes, repository).err().unwrap_or_default();
    let usages = prerequisites::find_in_dialect(bytes, dialect, repository);

    SurveyedWorkflow {
        path: path.to_owned(),
        errors: errors.iter().map(|error| format!("line {}: {}", error.line, error.message)).collect(),
        prerequisites: usages.into_iter().map(|usage| (usage.prerequisite, usage.cause)).collect(),
    }
}
