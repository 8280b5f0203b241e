//! Builds the spans of a finished run from the replicated state. Does no I/O.
//!
//! Spans contain no reasons, annotations or outputs, because those can quote what a job has printed.

use cluster_state::ClusterState;
use domain::{Attempt, AttemptId, Job, JobForm, JobId, JobSpec, Outcome, Run, RunId, StepResult, Timestamp};
use opentelemetry_proto::tonic::trace::v1::span::{Link, SpanKind};
use opentelemetry_proto::tonic::trace::v1::status::StatusCode;
use opentelemetry_proto::tonic::trace::v1::{Span, Status};

use crate::attributes::Attributes;
use crate::ids::Subject;

/// The flag of W3C Trace Context which says that a span was recorded.
const SAMPLED: u32 = 1;
const TASK_RESULT: &str = "cicd.pipeline.task.run.result";

/// The trace of one finished run.
pub(crate) struct RunTrace<'a> {
    pub(crate) state: &'a ClusterState,
    pub(crate) base_url: &'a str,
    pub(crate) id: RunId,
    pub(crate) run: &'a Run,
}

impl RunTrace<'_> {
    pub(crate) fn root_span(&self) -> Span {
        let name = format!("RUN {}", self.run.name);
        let mut span = SpanBuilder::new(Subject::Run(self.id), "run", name.trim_end());
        span.kind = SpanKind::Server;
        span.attributes.text("cicd.pipeline.action.name", "RUN");
        span.set_result("cicd.pipeline.result", self.run.outcome);
        if let Some(original) = self.run.rerun_of {
            span.link(Subject::Run(original), "rerun_of");
        }
        if let Some(cause) = self.run.event.cause {
            span.link(Subject::Run(cause), "triggered_by");
        }
        if let Some(job) = self.state.purpose(self.id).repeated_job() {
            span.link(Subject::Job(job), "repeats");
        }
        span.build(None, self.run.created_at, self.run.finished_at)
    }

    /// Returns the span of a job or group, and those of its time in the queue, its attempts and their steps.
    pub(crate) fn job_spans(&self, id: JobId, job: &Job) -> Vec<Span> {
        let parent = job.group.map_or(Subject::Run(self.id), |index| Subject::Job(JobId { index, ..id }));
        let span_type = if is_group(job) { "group" } else { "job" };
        let name = if job.name.is_empty() { &job.key } else { &job.name };
        let mut span = SpanBuilder::new(Subject::Job(id), span_type, name);
        span.set_task(&self.job_url(id, job), job.outcome());
        span.attributes.text("troupe.job.key", &job.key);
        span.attributes.text("deployment.environment.name", job.environment.as_deref().unwrap_or_default());
        let start = self.job_start(id, job);
        if let Some(original) = self.state.reused.get(&id) {
            // The times and attempts of a reused job belong to the trace of an earlier run.
            span.attributes.flag("troupe.job.reused");
            span.link(Subject::Job(*original), "reuses");
            return vec![span.build(Some(parent), start, start)];
        }
        let mut spans = vec![span.build(Some(parent), start, job.finished_at)];
        spans.extend(queue_span(id, job));
        let step_names = if job.attempts > 0 { self.written_step_names(id) } else { Vec::new() };
        for (attempt_id, attempt) in self.state.attempts_of(id) {
            spans.push(self.attempt_span(*attempt_id, attempt));
            spans.extend(self.step_spans(*attempt_id, attempt, &step_names));
        }
        spans
    }

    /// Returns the earliest recorded time of a job, or of the members of a group.
    fn job_start(&self, id: JobId, job: &Job) -> Timestamp {
        if self.state.reused.contains(&id) {
            return self.run.created_at;
        }
        let mut times = vec![job.queued_at, job.finished_at];
        times.extend(self.state.attempts_of(id).map(|(_, attempt)| attempt.placed_at));
        if is_group(job) {
            times.extend(self.state.members(id.run, id.index).map(|(id, member)| self.job_start(id, member)));
        }
        times.into_iter().filter_map(recorded).min().unwrap_or(self.run.created_at)
    }

    fn job_url(&self, id: JobId, job: &Job) -> String {
        if is_group(job) {
            format!("{}/runs/{}#group-{}", self.base_url, id.run, id.index)
        } else {
            format!("{}/jobs/{id}", self.base_url)
        }
    }

    /// Returns the names in the job's specification. Without them, steps are named by their numbers.
    fn written_step_names(&self, job: JobId) -> Vec<String> {
        let spec = self.state.job_spec::<JobSpec>(job).ok().flatten().unwrap_or_default();
        spec.steps.into_iter().map(|step| step.name).collect()
    }

    fn attempt_span(&self, id: AttemptId, attempt: &Attempt) -> Span {
        let mut span = SpanBuilder::new(Subject::Attempt(id), "attempt", &format!("attempt {}", id.number));
        span.attributes.number("troupe.attempt.number", id.number);
        span.set_result(TASK_RESULT, attempt.outcome);
        self.add_node(&mut span, attempt);
        span.build(Some(Subject::Job(id.job)), attempt.placed_at, attempt.finished_at)
    }

    fn step_spans(&self, id: AttemptId, attempt: &Attempt, written_names: &[String]) -> Vec<Span> {
        let url = format!("{}/jobs/{}?attempt={}", self.base_url, id.job, id.number);
        let mut spans = Vec::new();
        // A skipped step has no times, so it is shown where the step before it has ended.
        let mut previous_end = recorded(attempt.started_at).unwrap_or(attempt.placed_at);
        for (number, step) in (1..).zip(attempt.steps.iter()) {
            let (start, end) = match recorded(step.started_at) {
                Some(start) => (start, recorded(step.finished_at).unwrap_or(attempt.finished_at)),
                None if step.outcome.is_some() => (previous_end, previous_end),
                None => continue,
            };
            previous_end = end;
            let name = step_name(step, written_names.get(number - 1), number);
            let mut span = SpanBuilder::new(Subject::Step(id, number), "step", &name);
            // A step has no outcome if its attempt was lost while it ran.
            span.set_task(&url, step.outcome.or(attempt.outcome));
            span.attributes.number("troupe.step.number", number);
            if let Some(code) = step.exit_code {
                span.attributes.number("process.exit.code", code);
            }
            self.add_node(&mut span, attempt);
            spans.push(span.build(Some(Subject::Attempt(id)), start, end));
        }
        spans
    }

    fn add_node(&self, span: &mut SpanBuilder, attempt: &Attempt) {
        span.attributes.text("cicd.worker.id", &attempt.node.to_string());
        if let Some(name) = self.state.last_name_of(attempt.node) {
            span.attributes.text("cicd.worker.name", name.as_str());
        }
    }
}

/// Returns the span of the job's last time in the queue. The state does not keep the earlier ones.
fn queue_span(id: JobId, job: &Job) -> Option<Span> {
    let start = recorded(job.queued_at)?;
    let end = if job.placed_at >= start { job.placed_at } else { job.finished_at };
    Some(SpanBuilder::new(Subject::Queue(id), "queue", "queued").build(Some(Subject::Job(id)), start, end))
}

/// The node has already cleared an evaluated name that contains a secret.
fn step_name(step: &StepResult, written: Option<&String>, number: usize) -> String {
    let known = [Some(&step.name), written].into_iter().flatten().find(|name| !name.is_empty());
    known.cloned().unwrap_or_else(|| format!("step {number}"))
}

fn is_group(job: &Job) -> bool {
    matches!(job.form, JobForm::Group { .. })
}

/// The state stores 0 for what has not happened.
fn recorded(time: Timestamp) -> Option<Timestamp> {
    (time.0 > 0).then_some(time)
}

/// Returns the word that the conventions for CI/CD have for an outcome.
fn result_name(outcome: Outcome) -> &'static str {
    match outcome {
        Outcome::Succeeded => "success",
        Outcome::Failed => "failure",
        Outcome::Cancelled => "cancellation",
        Outcome::TimedOut => "timeout",
        Outcome::Skipped => "skip",
        Outcome::Lost => "error",
    }
}

struct SpanBuilder {
    subject: Subject,
    name: String,
    kind: SpanKind,
    attributes: Attributes,
    links: Vec<Link>,
    status: Option<Status>,
}

impl SpanBuilder {
    fn new(subject: Subject, span_type: &str, name: &str) -> Self {
        let mut attributes = Attributes::default();
        attributes.text("troupe.span.type", span_type);
        Self {
            subject,
            name: name.to_owned(),
            kind: SpanKind::Internal,
            attributes,
            links: Vec::new(),
            status: None,
        }
    }

    /// Adds what the conventions require of a task.
    fn set_task(&mut self, url: &str, outcome: Option<Outcome>) {
        self.attributes.text("cicd.pipeline.task.name", &self.name);
        self.attributes.text("cicd.pipeline.task.run.id", &self.subject.key());
        self.attributes.text("cicd.pipeline.task.run.url.full", url);
        self.set_result(TASK_RESULT, outcome);
    }

    /// Only a failure sets the span's status. OpenTelemetry leaves it unset otherwise.
    fn set_result(&mut self, key: &str, outcome: Option<Outcome>) {
        let Some(outcome) = outcome else { return };
        self.attributes.text(key, result_name(outcome));
        if outcome.is_failure() {
            self.attributes.text("error.type", outcome.as_str());
            self.status = Some(Status { code: StatusCode::Error.into(), message: String::new() });
        }
    }

    fn link(&mut self, to: Subject, link_type: &str) {
        let mut attributes = Attributes::default();
        attributes.text("troupe.link.type", link_type);
        self.links.push(Link {
            trace_id: to.trace_id(),
            span_id: to.span_id(),
            attributes: attributes.0,
            flags: SAMPLED,
            ..Link::default()
        });
    }

    fn build(self, parent: Option<Subject>, start: Timestamp, end: Timestamp) -> Span {
        let nanos = |time: Timestamp| time.0.saturating_mul(1_000_000);
        Span {
            trace_id: self.subject.trace_id(),
            span_id: self.subject.span_id(),
            parent_span_id: parent.map(Subject::span_id).unwrap_or_default(),
            flags: SAMPLED,
            name: self.name,
            kind: self.kind.into(),
            start_time_unix_nano: nanos(start),
            // The two times may come from different clocks, or the cluster's time was set back between them.
            end_time_unix_nano: nanos(end.max(start)),
            attributes: self.attributes.0,
            links: self.links,
            status: self.status,
            ..Span::default()
        }
    }
}
