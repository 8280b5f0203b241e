//! Creates the jobs of a run from the jobs of a workflow. Conditions are decided where that is possible.
//! Matrices and called workflows become groups. Jobs that depend on how other jobs end stay undecided.

mod calls;
mod steps;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use domain::{
    ActionSource, Condition, GroupSpec, JobForm, JobSpec, NewJob, PinnedAction, SpecBytes, UndecidedSpec,
    limits,
};

use self::steps::ConvertedJob;
use super::needs::{depends_on_attempt, depends_on_needs};
use super::permissions::{self, PERMISSIONS};
use super::{Mint, Spec, cache_mode, evaluate_concurrency, size_of_job};
use crate::compile::{ActionInliner, compile_job};
use crate::contexts::CACHE_MODE;
use crate::diagnostic::{Diagnostic, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Environment, Object, Status, Value, to_json};
use crate::file_cache::FileTracker;
use crate::graph::{UpstreamJobs, job_runs};
use crate::model::{Job, Work, Workflow};
use crate::variants::{Variant, variants};

/// The start of every error about a run's size, after the path.
pub(super) const TOO_LARGE: &str = "the run takes";
/// In bytes, for the contexts of one job.
const MAX_CONTEXTS_BYTES: usize = 64 * 1024;

/// A workflow, and where its jobs belong in the run.
#[derive(Clone, Copy)]
pub(super) struct WorkflowScope<'a> {
    pub(super) path: &'a str,
    pub(super) bytes: &'a [u8],
    pub(super) workflow: &'a Workflow,
    /// `github`, `inputs` and `vars`. For a called workflow also `secrets`, as text.
    pub(super) contexts: &'a Object,
    /// Prepended to the keys of the jobs.
    pub(super) prefix: &'a str,
    /// The group of the job that calls this workflow.
    pub(super) group: Option<u16>,
    pub(super) depth: usize,
    /// Where the workflow is, if it is in another repository.
    pub(super) source: Option<&'a ActionSource>,
}

/// Collects the jobs and specifications of one run.
pub(super) struct RunBuilder<'a> {
    /// The run's workflow file.
    path: &'a str,
    files: FileTracker<'a>,
    mint: &'a dyn Mint,
    /// See [`crate::contexts::Facts::labels`].
    labels: &'a BTreeSet<String>,
    jobs: Vec<NewJob>,
    keys: HashSet<String>,
    specs: Vec<SpecBytes>,
    /// The size of all `specs`.
    bytes: usize,
    /// The size of all finished `jobs`.
    job_bytes: usize,
    /// Converted jobs, by the path of their file and their id. All jobs of a matrix, and all calls of the
    /// same workflow, share one.
    converted: HashMap<(String, String), Rc<ConvertedJob>>,
    /// Called workflows by their `uses`, or the error if one cannot be used.
    called: HashMap<String, Rc<Result<Workflow, String>>>,
}

impl<'a> RunBuilder<'a> {
    pub(super) fn new(
        path: &'a str,
        files: FileTracker<'a>,
        mint: &'a dyn Mint,
        labels: &'a BTreeSet<String>,
    ) -> Self {
        Self {
            path,
            files,
            mint,
            labels,
            jobs: Vec::new(),
            keys: HashSet::new(),
            specs: Vec::new(),
            bytes: 0,
            job_bytes: 0,
            converted: HashMap::new(),
            called: HashMap::new(),
        }
    }

    /// The jobs, their specifications, and the actions of other repositories that they use.
    pub(super) fn finish(self) -> (Vec<NewJob>, Vec<SpecBytes>, Vec<PinnedAction>) {
        (self.jobs, self.specs, self.files.pinned())
    }

    /// Adds all jobs of a workflow.
    pub(super) fn add_workflow(&mut self, scope: &WorkflowScope<'_>) -> Result<(), String> {
        let base = self.jobs.len();
        for job in &scope.workflow.jobs {
            let key = format!("{}{}", scope.prefix, job.id.value);
            self.push(NewJob { group: scope.group, ..NewJob::named(&key) })?;
        }
        let index = |id: &str| scope.workflow.jobs.iter().position(|job| job.id.value == id);
        for (number, job) in scope.workflow.jobs.iter().enumerate() {
            let needs = job.needs.iter().filter_map(|need| index(&need.value));
            self.jobs[base + number].needs = needs.map(|need| (base + need) as u16).collect();
            self.expand_job(base + number, job, scope)?;
            self.check_size(base + number)?;
        }
        Ok(())
    }

    /// Adds a job whose decision was deferred, at index 0.
    pub(super) fn add_decided_job(
        &mut self,
        job: &Job,
        scope: &WorkflowScope<'_>,
        lasting: bool,
    ) -> Result<(), String> {
        self.push(NewJob { lasting, ..NewJob::named(&format!("{}{}", scope.prefix, job.id.value)) })?;
        self.expand_matrix(0, job, scope)
    }

    fn push(&mut self, job: NewJob) -> Result<usize, String> {
        if self.jobs.len() >= limits::MAX_JOBS_PER_RUN {
            let max = limits::MAX_JOBS_PER_RUN;
            return Err(format!(
                "{}: {TOO_LARGE} more than {max} jobs, those of matrices included",
                self.path
            ));
        }
        self.keys.insert(job.key.clone());
        self.jobs.push(job);
        Ok(self.jobs.len() - 1)
    }

    /// Stops a run early whose jobs are far too large. Whether it fits exactly is checked when it is complete.
    fn check_size(&mut self, index: usize) -> Result<(), String> {
        let job = &self.jobs[index];
        let group = job.concurrency.as_ref().map_or(0, |concurrency| concurrency.group.len());
        self.job_bytes += size_of_job(job) + group + job.environment.as_ref().map_or(0, String::len);
        if self.job_bytes > 4 * limits::MAX_SPEC_BYTES {
            return Err(too_large_error(self.path, self.bytes + self.job_bytes));
        }
        Ok(())
    }

    fn expand_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), String> {
        if !job.needs.is_empty() && depends_on_needs(job) || depends_on_attempt(job) {
            return self.defer_job(index, job, scope);
        }
        let condition =
            job.condition.as_ref().map(|found| found.expression.text().trim().to_ascii_lowercase());
        self.jobs[index].condition = match condition.as_deref() {
            None | Some("success()") => Condition::Success,
            Some("failure()") => Condition::Failure,
            Some("always()") => Condition::Always,
            // No job comes before this one, so its condition can be decided now.
            Some(_) => match self.runs_now(job, scope)? {
                true => Condition::Always,
                false => Condition::Never,
            },
        };
        self.jobs[index].lasting = self.runs_after_cancel(job, scope)?;
        if self.jobs[index].condition == Condition::Never {
            let written = job.condition.as_ref().map(|found| found.written.as_str()).unwrap_or_default();
            self.jobs[index].skipped = false_condition_reason(written).into();
            self.jobs[index].name = display_name(job);
            self.jobs[index].spec = self.intern_spec(Spec::Job(&JobSpec::default()))?;
            return Ok(());
        }
        self.expand_matrix(index, job, scope)
    }

    fn runs_now(&self, job: &Job, scope: &WorkflowScope<'_>) -> Result<bool, String> {
        condition_holds(job, &UpstreamJobs::default(), scope.contexts)
            .map_err(|found| format!("{}:{found}", scope.path))
    }

    /// Whether the job also runs if the run is cancelled.
    fn runs_after_cancel(&self, job: &Job, scope: &WorkflowScope<'_>) -> Result<bool, String> {
        let cancelled = UpstreamJobs { jobs: Vec::new(), cancelled: true };
        condition_holds(job, &cancelled, scope.contexts).map_err(|found| format!("{}:{found}", scope.path))
    }

    fn defer_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), String> {
        let own = (format!("./{}", scope.path), String::from_utf8_lossy(scope.bytes).into_owned());
        // Store only this job's files, because the size of a run is limited.
        let used = self.files.fresh();
        match &job.work {
            Work::Steps(work) => {
                let mut inliner = ActionInliner::new(&used, scope.source);
                let spec = compile_job(scope.workflow, job, work, &mut inliner, &mut Diagnostics::default());
                // An older leader could not decide the job if it cannot read this.
                self.mint.encode(Spec::Job(&spec))?;
            }
            Work::Call(call) => calls::record_called_files(call, scope.source, &used, scope.depth),
        }
        self.files.merge_pins(&used);
        let mut files = used.stored_entries();
        files.retain(|(path, _)| *path != own.0);
        files.insert(0, own);
        let undecided = UndecidedSpec { path: scope.path.to_owned(), files };
        let spec = self.intern_spec(Spec::Undecided(&undecided))?;
        let contexts = encode_contexts(scope.contexts)?;
        let name = display_name(job);
        let new = &mut self.jobs[index];
        (new.form, new.name, new.spec, new.contexts) = (JobForm::Undecided, name, spec, contexts);
        Ok(())
    }

    fn expand_matrix(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", scope.path);
        let expanded = variants(job, scope.contexts).map_err(at)?;
        let Some(first) = expanded.first() else {
            return Err(format!("{}: the matrix of a job has no combinations", scope.path));
        };
        if !matches!(first.contexts.get("matrix"), Some(Value::Object(_))) {
            return self.expand_variant(index, job, scope, first);
        }
        let strategy = first.contexts.get("strategy").cloned().unwrap_or(Value::Null);
        let of = |name: &str| crate::contexts::text_at(&strategy, &[name]);
        let max_parallel = of("max-parallel").parse::<u16>().unwrap_or(0);
        // A limit equal to the number of jobs is no limit.
        let max_parallel = if usize::from(max_parallel) >= expanded.len() { 0 } else { max_parallel };
        let spec = self.intern_spec(Spec::Group(&GroupSpec::default()))?;
        let key = self.jobs[index].key.clone();
        let group = &mut self.jobs[index];
        (group.name, group.spec) = (display_name(job), spec);
        group.form = JobForm::Group { fail_fast: of("fail-fast") == "true", max_parallel };
        for variant in &expanded {
            let key = self.unique_key(&key, variant);
            let member = self.push(NewJob { group: Some(index as u16), ..NewJob::named(&key) })?;
            self.expand_variant(member, job, scope, variant)?;
            self.check_size(member)?;
        }
        Ok(())
    }

    /// A unique key: the group's key and the values of this combination.
    fn unique_key(&self, key: &str, variant: &Variant) -> String {
        let shown = match variant.contexts.get("matrix") {
            Some(Value::Object(matrix)) => crate::matrix::name_suffix(matrix),
            _ => String::new(),
        };
        let wanted: String = format!("{key} {shown}").chars().take(200).collect();
        let numbered = |n: usize| if n == 0 { wanted.clone() } else { format!("{wanted} #{n}") };
        (0..).map(numbered).find(|key| !self.keys.contains(key)).unwrap_or(wanted.clone())
    }

    fn expand_variant(
        &mut self,
        index: usize,
        job: &Job,
        scope: &WorkflowScope<'_>,
        variant: &Variant,
    ) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", scope.path);
        self.jobs[index].name.clone_from(&variant.name);
        let permissions =
            permissions::effective_levels(job, scope.workflow, scope.contexts, !scope.prefix.is_empty());
        let cache_mode = cache_mode::effective_mode(job, scope.workflow, scope.contexts);
        let rights = [(PERMISSIONS, permissions), (CACHE_MODE, cache_mode)];
        let rights = Vec::from_iter(rights.into_iter().filter_map(|(name, value)| Some((name, value?))));
        self.jobs[index].contexts = encode_contexts(&variant.contexts.with(rights.clone()))?;
        if let Some(found) = &job.concurrency {
            self.jobs[index].concurrency = evaluate_concurrency(found, &variant.contexts).map_err(at)?;
        }
        match &job.work {
            Work::Steps(work) => self.expand_steps(index, job, work, scope, variant),
            Work::Call(call) => self.expand_call(index, call, scope, variant, rights),
        }
    }

    /// Adds a specification and returns its index. Equal ones are stored once.
    fn intern_spec(&mut self, spec: Spec<'_>) -> Result<u16, String> {
        let bytes = SpecBytes(self.mint.encode(spec)?.into());
        if let Some(known) = self.specs.iter().position(|other| *other == bytes) {
            return Ok(known as u16);
        }
        self.bytes += bytes.0.len();
        // Stop here, so that memory use is limited, too.
        if self.bytes > limits::MAX_SPEC_BYTES {
            return Err(too_large_error(self.path, self.bytes));
        }
        self.specs.push(bytes);
        Ok((self.specs.len() - 1) as u16)
    }
}

/// Whether a job runs after these earlier jobs. Without a condition, it runs if they succeeded.
pub(super) fn condition_holds(
    job: &Job,
    before: &UpstreamJobs<'_>,
    contexts: &Object,
) -> Result<bool, Diagnostic> {
    match &job.condition {
        Some(condition) => job_runs(condition, before, contexts),
        None => before.status(Status::Success, &[]).map_err(|why| job.id.at.invalid(why)),
    }
}

/// The error for a run that is larger than the cluster accepts.
pub(super) fn too_large_error(path: &str, bytes: usize) -> String {
    format!("{path}: {TOO_LARGE} {bytes} bytes, the limit is {}", limits::MAX_SPEC_BYTES)
}

/// The name written in the file, or the id if the name is an expression or missing.
fn display_name(job: &Job) -> String {
    let name = job.name.as_ref().and_then(|name| name.value.literal());
    name.unwrap_or(&job.id.value).clone()
}

/// The reason shown for a job that is skipped because of its condition.
pub(super) fn false_condition_reason(condition: &str) -> String {
    match condition.trim() {
        "false" => "its `if` is false".to_owned(),
        condition => format!("{} is false", excerpt(condition)),
    }
}

/// What differs between jobs, as JSON: the contexts `matrix`, `strategy`, `inputs` and `secrets`, the permissions of the
/// token, and the cache mode.
fn encode_contexts(contexts: &Object) -> Result<String, String> {
    let mut stored = Object::default();
    for (name, value) in contexts.iter() {
        let empty = matches!(value, Value::Null)
            || matches!(value, Value::Object(object) if object.is_empty() && !matches!(name, "secrets" | PERMISSIONS));
        if matches!(name, "matrix" | "strategy" | "inputs" | "secrets" | PERMISSIONS | CACHE_MODE) && !empty {
            stored.insert(name, value.clone());
        }
    }
    if stored.is_empty() {
        return Ok(String::new());
    }
    to_json(&Value::Object(Arc::new(stored)), MAX_CONTEXTS_BYTES)
        .ok_or_else(|| format!("the matrix and inputs of a job are larger than {MAX_CONTEXTS_BYTES} bytes"))
}
