//! What events make of a workflow file, as lines of text: one for each thing that is said of a run, a job or a step.

use std::fmt::Debug;

use domain::{
    Action, Concurrency, Condition, Container, Event, EventKind, JobDecision, JobForm, JobSpec, NewJob,
    NewRun, RunId, SpecBytes, StepSpec,
};
use serde_json::json;
use workflow::contexts::RunFacts;
use workflow::expression::Value;
use workflow::graph::{Outcome, UpstreamJobs};
use workflow::model::Files;
use workflow::{DecisionInput, ExpansionInput, RunIdsAndEncoding, Spec};

const EVENTS: [EventKind; 6] = [
    EventKind::Push,
    EventKind::PullRequest,
    EventKind::Schedule,
    EventKind::WorkflowDispatch,
    EventKind::RepositoryDispatch,
    EventKind::WorkflowRun,
];

const BRANCHES: [&str; 3] = ["main", "master", "$default-branch"];

/// What each event makes of a file. Its branch is one that the file's filters let in.
pub fn plan(bytes: &[u8], files: &dyn Files) -> Result<String, String> {
    let workflow = workflow::lint(bytes, files)
        .map_err(|found| found.iter().map(|one| format!("{one}\n")).collect::<String>())?;
    let mut text = String::new();
    let wanted = |kind: &EventKind| workflow.on.iter().any(|one| one.event.value == kind.as_str());
    for kind in EVENTS.into_iter().filter(wanted) {
        for branch in BRANCHES {
            let event = workflow::fill_dispatch_inputs(event(kind, branch), bytes);
            let facts = known();
            let occasion =
                ExpansionInput { event: &event, only_path: "", facts: &facts, files, changed: &|_| None };
            let runs = workflow::expand(&[("ci.yml".to_owned(), bytes.to_owned())], &occasion, &mut Essence);
            if let Some(run) = runs.first() {
                of_run(&event, run, &mut text);
                break;
            }
        }
    }
    Ok(text)
}

fn event(kind: EventKind, branch: &str) -> Event {
    let git_ref = format!("refs/heads/{branch}");
    let base_ref = format!("refs/heads/{branch}");
    let (title, payload) = match kind {
        EventKind::PullRequest => ("", json!({ "action": "opened" })),
        EventKind::RepositoryDispatch => ("", json!({ "action": "built" })),
        EventKind::WorkflowRun => {
            ("Every key", json!({ "action": "completed", "workflow_run": { "head_branch": branch } }))
        }
        _ => ("", json!({})),
    };
    Event { git_ref, base_ref, title: title.to_owned(), payload: payload.to_string(), ..Event::new(kind) }
}

fn known() -> RunFacts {
    RunFacts { repository: "owner/name".to_owned(), run_number: 1, ..RunFacts::default() }
}

/// A line of what something is, unless it is nothing in particular: what comes to be known of jobs later has a default for those of now.
fn say<T: Debug + Default + PartialEq>(text: &mut String, at: &str, what: &str, value: T) {
    if value != T::default() {
        *text += &format!("{at} {what} {value:?}\n");
    }
}

fn of_concurrency(at: &str, one: Option<&Concurrency>, text: &mut String) {
    if let Some(one) = one {
        say(text, at, "concurrency", one.group.as_str());
        say(text, at, "cancel-in-progress", one.cancel_in_progress);
        say(text, at, "queue all", one.queue_all);
    }
}

fn of_run(event: &Event, run: &NewRun, text: &mut String) {
    let kind = event.kind.as_str();
    say(text, kind, "name", run.name.as_str());
    say(text, kind, "title", run.title.as_str());
    say(text, kind, "error", run.error.as_deref());
    of_concurrency(kind, run.concurrency.as_ref(), text);
    of_jobs(kind, &run.jobs, &run.specs, text);
    for job in run.jobs.iter().filter(|job| job.form == JobForm::Undecided) {
        let at = format!("{kind} job {:?} once decided", job.key);
        match decided(event, run, job) {
            JobDecision::Skip | JobDecision::SkipBecause { .. } => *text += &format!("{at} is skipped\n"),
            JobDecision::Fail { reason } => *text += &format!("{at} fails: {reason}\n"),
            JobDecision::Become { jobs, specs } => of_jobs(&at, &jobs, &specs, text),
        }
    }
}

/// What a job is when all that it needs has succeeded, with an output.
fn decided(event: &Event, run: &NewRun, job: &NewJob) -> JobDecision {
    let needs = || job.needs.iter().map(|index| run.jobs[usize::from(*index)].key.as_str());
    let outputs = Value::object([("version", Value::text("1"))]);
    let need = Value::object([("result", Value::text("success")), ("outputs", outputs)]);
    let asked = DecisionInput {
        undecided: &serde_json::from_slice(&run.specs[usize::from(job.spec)].0).unwrap(),
        key: &job.key,
        contexts: &job.contexts,
        event,
        facts: &known(),
        before: &UpstreamJobs {
            jobs: needs().map(|key| (key, Outcome::Success)).collect(),
            cancelled: false,
        },
        needs: &Value::object(needs().map(|key| (key, need.clone()))),
    };
    workflow::decide(&asked, &Essence)
}

fn of_jobs(of: &str, jobs: &[NewJob], specs: &[SpecBytes], text: &mut String) {
    for job in jobs {
        let at = format!("{of} job {:?}", job.key);
        of_job(&at, job, jobs, text);
        if job.form != JobForm::Undecided {
            let spec = String::from_utf8_lossy(&specs[usize::from(job.spec)].0);
            spec.lines().for_each(|line| *text += &format!("{at} {line}\n"));
        }
    }
}

fn of_job(at: &str, job: &NewJob, jobs: &[NewJob], text: &mut String) {
    let key = |index: &u16| jobs[usize::from(*index)].key.as_str();
    let condition = match job.condition {
        Condition::Success => "success",
        Condition::Failure => "failure",
        Condition::Always => "always",
        Condition::Never => "never",
        Condition::Approval => "approval",
    };
    say(text, at, "name", job.name.as_str());
    say(text, at, "needs", job.needs.iter().map(key).collect::<Vec<_>>());
    say(text, at, "if", condition);
    say(text, at, "decided later", job.form == JobForm::Undecided);
    say(text, at, "lasting", job.survives_cancel);
    say(text, at, "member of", job.group.as_ref().map_or("", key));
    if let JobForm::Group { fail_fast, max_parallel } = job.form {
        say(text, at, "fail-fast", fail_fast);
        say(text, at, "max-parallel", max_parallel);
    }
    say(text, at, "continue-on-error", job.may_fail);
    say(text, at, "runs-on", job.labels.iter().collect::<Vec<_>>());
    say(text, at, "environment", job.environment.as_deref());
    say(text, at, "cpu_millis", job.resources.cpu_millis);
    say(text, at, "memory_mib", job.resources.memory_mib);
    say(text, at, "priority", job.priority);
    say(text, at, "spread", job.spread);
    say(text, at, "attempts", job.retry.attempts);
    say(text, at, "backoff", job.retry.backoff_seconds);
    say(
        text,
        at,
        "again when lost, failed, timed out",
        (job.retry.lost, job.retry.failed, job.retry.timed_out),
    );
    of_concurrency(at, job.concurrency.as_ref(), text);
}

/// Specifications are stored as lines that say what they are.
struct Essence;

impl RunIdsAndEncoding for Essence {
    fn run_id(&mut self) -> RunId {
        RunId(0)
    }

    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, workflow::EncodeError> {
        let mut text = String::new();
        match spec {
            Spec::Job(spec) => of_spec(spec, &mut text),
            Spec::Group(spec) => {
                say(&mut text, "group", "outputs", spec.outputs.as_slice());
                say(&mut text, "group", "is a call", spec.is_call);
            }
            // Read again when it is decided.
            Spec::Undecided(spec) => {
                text = serde_json::to_string(spec)
                    .map_err(|error| workflow::EncodeError::Encoder(error.into()))?
            }
        }
        Ok(text.into_bytes())
    }
}

fn of_spec(spec: &JobSpec, text: &mut String) {
    of_container("container", &spec.container, text);
    for service in &spec.services {
        of_container(&format!("service {}", service.name), &service.container, text);
    }
    say(text, "job", "env", spec.env.as_slice());
    say(text, "job", "timeout", spec.timeout_seconds);
    say(text, "job", "outputs", spec.outputs.as_slice());
    say(text, "job", "url", spec.environment_url.as_str());
    say(text, "job", "artifacts", spec.artifacts.as_slice());
    of_steps("step", &spec.steps, text);
}

fn of_container(at: &str, one: &Container, text: &mut String) {
    say(text, at, "image", one.image.as_str());
    say(text, at, "env", one.env.as_slice());
    say(text, at, "ports", one.ports.as_slice());
    say(text, at, "volumes", one.volumes.as_slice());
    say(text, at, "options", one.options.as_str());
    say(text, at, "credentials", (one.credentials.0.as_str(), one.credentials.1.as_str()));
    say(text, at, "entrypoint", one.entrypoint.as_str());
    say(text, at, "command", one.command.as_str());
}

fn of_steps(prefix: &str, steps: &[StepSpec], text: &mut String) {
    for (index, step) in steps.iter().enumerate() {
        let at = &format!("{prefix} {}", index + 1);
        say(text, at, "id", step.id.as_str());
        say(text, at, "name", step.name.as_str());
        say(text, at, "if", step.condition.as_str());
        say(text, at, "env", step.env.as_slice());
        say(text, at, "timeout-minutes", step.timeout_minutes.as_str());
        say(text, at, "continue-on-error", step.continue_on_error.as_str());
        match &step.action {
            Action::Run { script, shell, working_directory } => {
                say(text, at, "run", script.as_str());
                say(text, at, "shell", shell.as_str());
                say(text, at, "working-directory", working_directory.as_str());
            }
            Action::Native { what, with, .. } => {
                say(text, at, "is", format!("{what:?}"));
                say(text, at, "with", with.as_slice());
            }
            Action::Wait { steps, cancel } => {
                say(text, at, if *cancel { "cancel" } else { "wait" }, format!("{steps:?}"))
            }
            Action::Docker { image, with } => {
                say(text, at, "image", image.as_str());
                say(text, at, "with", with.as_slice());
            }
            Action::Composite { path, inputs, steps, outputs, .. } => {
                say(text, at, "uses", path.as_str());
                say(text, at, "with", inputs.as_slice());
                say(text, at, "outputs", outputs.as_slice());
                of_steps(at, steps, text);
            }
            // The placeholder for another repository's action, which this test cannot read. It never runs.
            Action::Program(program) if program.main.is_empty() => {}
            Action::Program(program) => {
                say(text, at, "uses", program.path.as_str());
                say(text, at, "with", program.inputs.as_slice());
                say(text, at, "main", program.main.as_str());
            }
        }
    }
}
