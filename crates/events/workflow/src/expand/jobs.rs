//! Creates a run's jobs from a workflow's jobs. Evaluates conditions where it already can. Matrices and
//! called workflows become groups. Jobs that depend on other jobs' results stay undecided.

mod calls;
mod steps;

use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use domain::{
    ActionSource, Condition, GroupSpec, JobForm, JobSpec, NewJob, PinnedAction, SpecBytes, UndecidedSpec,
    WarmUp, limits,
};

use self::calls::CallError;
use self::steps::ConvertedJob;
use super::error::{ExpandError, MAX_CONTEXTS_BYTES, RunTooLarge};
use super::needs::{depends_on_attempt, depends_on_needs};
use super::permissions::{self, PERMISSIONS};
use super::{RunIdsAndEncoding, Spec, cache_mode, evaluate_concurrency, size_of_job, warm_up};
use crate::compile::{ActionInliner, compile_job, network_rules};
use crate::contexts::{CACHE_MODE, CALLED_WORKFLOW};
use crate::diagnostic::{Diagnostic, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Environment, Object, Status, Value, to_json};
use crate::file_cache::{FileTracker, Origin};
use crate::graph::{UpstreamJobs, job_runs};
use crate::model::{Job, Work, Workflow};
use crate::variants::{Variant, variants};

/// A workflow being expanded, and the position of its jobs within the run.
#[derive(Clone, Copy)]
pub(super) struct WorkflowScope<'a> {
    pub(super) path: &'a str,
    pub(super) bytes: &'a [u8],
    pub(super) workflow: &'a Workflow,
    /// The `github`, `inputs` and `vars` contexts. A called workflow also has its unevaluated `secrets` here.
    pub(super) contexts: &'a Object,
    /// Prepended to the keys of the jobs.
    pub(super) prefix: &'a str,
    /// The index of the calling job, which is the group of this workflow's jobs. None at the top level.
    pub(super) group: Option<u16>,
    pub(super) depth: usize,
    /// The workflow's repository. None for the run's own repository.
    pub(super) source: Option<&'a ActionSource>,
}

impl<'a> WorkflowScope<'a> {
    fn origin(&self) -> Origin<'a> {
        Origin { path: self.path, source: self.source }
    }
}

/// Collects the jobs and specifications of one run.
pub(super) struct RunBuilder<'a> {
    /// The path of the run's workflow file.
    path: &'a str,
    files: FileTracker<'a>,
    mint: &'a dyn RunIdsAndEncoding,
    /// The labels of all nodes in the cluster.
    labels: &'a BTreeSet<String>,
    jobs: Vec<NewJob>,
    keys: HashSet<String>,
    specs: Vec<SpecBytes>,
    /// The total size of `specs`.
    bytes: usize,
    /// The total size of the `jobs` that have been expanded so far.
    job_bytes: usize,
    /// Caches compiled jobs by workflow path and job id. A matrix's jobs share one entry, and so do repeated
    /// calls of the same workflow.
    converted: HashMap<(String, String), Rc<ConvertedJob>>,
    /// Caches each called workflow, or its error, by the value of `uses`.
    called: HashMap<String, Rc<Result<Workflow, CallError>>>,
    /// If set, only the job of this warm-up is expanded.
    pub(super) warm_up: Option<WarmUp>,
}

impl<'a> RunBuilder<'a> {
    pub(super) fn new(
        path: &'a str,
        files: FileTracker<'a>,
        mint: &'a dyn RunIdsAndEncoding,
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
            warm_up: None,
        }
    }

    /// Returns the jobs, their specifications, and the commits of the actions used from other repositories.
    pub(super) fn finish(self) -> (Vec<NewJob>, Vec<SpecBytes>, Vec<PinnedAction>) {
        (self.jobs, self.specs, self.files.pinned())
    }

    pub(super) fn add_workflow(&mut self, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        let base = self.jobs.len();
        for job in &scope.workflow.jobs {
            let key = format!("{}{}", scope.prefix, job.id.value);
            self.push(NewJob { group: scope.group, ..NewJob::named(&key) })?;
        }
        let index = |id: &str| scope.workflow.jobs.iter().position(|job| job.id.value == id);
        for (number, job) in scope.workflow.jobs.iter().enumerate() {
            let needs = job.needs.iter().filter_map(|need| index(&need.value));
            self.jobs[base + number].needs = needs.map(|need| (base + need) as u16).collect();
            // A job that is decided later keeps these lists.
            self.jobs[base + number].network = network_rules(scope.path, scope.workflow, job).stored();
            self.expand_job(base + number, job, scope)?;
            self.check_size(base + number)?;
        }
        Ok(())
    }

    /// Expands a job that was deferred and is now decided. The job gets index 0.
    pub(super) fn add_decided_job(
        &mut self,
        job: &Job,
        scope: &WorkflowScope<'_>,
        survives_cancel: bool,
    ) -> Result<(), ExpandError> {
        self.push(NewJob { survives_cancel, ..NewJob::named(&format!("{}{}", scope.prefix, job.id.value)) })?;
        self.expand_matrix(0, job, scope)
    }

    fn push(&mut self, job: NewJob) -> Result<usize, ExpandError> {
        if self.jobs.len() >= limits::MAX_JOBS_PER_RUN {
            return Err(ExpandError::too_large(self.path, RunTooLarge::Jobs));
        }
        self.keys.insert(job.key.clone());
        self.jobs.push(job);
        Ok(self.jobs.len() - 1)
    }

    /// Adds a job's size to the total, and fails early if the run is far too large. The exact limit is
    /// checked once the run is complete.
    fn check_size(&mut self, index: usize) -> Result<(), ExpandError> {
        let job = &self.jobs[index];
        let group = job.concurrency.as_ref().map_or(0, |concurrency| concurrency.group.len());
        self.job_bytes += size_of_job(job) + group + job.environment.as_ref().map_or(0, String::len);
        if self.job_bytes > 4 * limits::MAX_SPEC_BYTES {
            let bytes = self.bytes + self.job_bytes;
            return Err(ExpandError::too_large(self.path, RunTooLarge::Bytes { bytes }));
        }
        Ok(())
    }

    fn expand_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        if let Some(wanted) = &self.warm_up {
            if !warm_up::leads_to(&self.jobs[index].key, wanted) {
                self.jobs[index].condition = Condition::Never;
                return Ok(());
            }
            let contexts = warm_up::admit(job, scope.workflow, scope.contexts, wanted.work)
                .map_err(|found| ExpandError::in_file(scope.path, found))?;
            return self.expand_matrix(index, job, &WorkflowScope { contexts: &contexts, ..*scope });
        }
        if !job.needs.is_empty() && depends_on_needs(job) || depends_on_attempt(job) {
            return self.defer_job(index, job, scope);
        }
        let condition =
            job.condition.as_ref().map(|found| found.expression.text().trim().to_ascii_lowercase());
        self.jobs[index].condition = match condition.as_deref() {
            None | Some("success()") => Condition::Success,
            Some("failure()") => Condition::Failure,
            Some("always()") => Condition::Always,
            // The job has no `needs`, so its condition can be evaluated now.
            Some(_) => match self.condition_holds_now(job, scope)? {
                true => Condition::Always,
                false => Condition::Never,
            },
        };
        self.jobs[index].survives_cancel = self.runs_after_cancel(job, scope)?;
        if self.jobs[index].condition == Condition::Never {
            let written = job.condition.as_ref().map(|found| found.written.as_str()).unwrap_or_default();
            self.jobs[index].skipped = false_condition_reason(written).into();
            self.jobs[index].name = display_name(job);
            self.jobs[index].spec = self.intern_spec(Spec::Job(&JobSpec::default()))?;
            return Ok(());
        }
        self.expand_matrix(index, job, scope)
    }

    fn condition_holds_now(&self, job: &Job, scope: &WorkflowScope<'_>) -> Result<bool, ExpandError> {
        condition_holds(job, &UpstreamJobs::default(), scope.contexts)
            .map_err(|found| ExpandError::in_file(scope.path, found))
    }

    /// Returns true if the job's condition holds even when the run is cancelled.
    fn runs_after_cancel(&self, job: &Job, scope: &WorkflowScope<'_>) -> Result<bool, ExpandError> {
        let cancelled = UpstreamJobs { jobs: Vec::new(), cancelled: true };
        condition_holds(job, &cancelled, scope.contexts)
            .map_err(|found| ExpandError::in_file(scope.path, found))
    }

    fn defer_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        let own = (format!("./{}", scope.path), String::from_utf8_lossy(scope.bytes).into_owned());
        // Store only the files that this job uses, because a run's size is limited.
        let used = self.files.fresh();
        // The decision needs the commit of a workflow of another repository, for its lock and its `$/` actions.
        scope.source.and_then(|_| used.resolve_source(scope.path));
        match &job.work {
            Work::Steps(work) => {
                let mut inliner = ActionInliner::new(&used, scope.origin());
                let spec = compile_job(scope.workflow, job, work, &mut inliner, &mut Diagnostics::default());
                // Fail now if the cluster's oldest release, which the leader may run, cannot represent this
                // job.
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

    fn expand_matrix(
        &mut self,
        index: usize,
        job: &Job,
        scope: &WorkflowScope<'_>,
    ) -> Result<(), ExpandError> {
        let at = |found: Diagnostic| ExpandError::in_file(scope.path, found);
        let expanded = variants(job, scope.contexts).map_err(at)?;
        let Some(first) = expanded.first() else {
            return Err(ExpandError::EmptyMatrix { path: scope.path.to_owned() });
        };
        if !matches!(first.contexts.get("matrix"), Some(Value::Object(_))) {
            return self.expand_variant(index, job, scope, first);
        }
        let strategy = first.contexts.get("strategy").cloned().unwrap_or(Value::Null);
        let of = |name: &str| crate::contexts::text_at(&strategy, &[name]);
        let max_parallel = of("max-parallel").parse::<u16>().unwrap_or(0);
        // Store 0, which means unlimited, if the limit allows all jobs to run at once.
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

    /// Builds a matrix job's key from the group's key and the matrix values. Appends a number if the key is
    /// taken.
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
    ) -> Result<(), ExpandError> {
        let at = |found: Diagnostic| ExpandError::in_file(scope.path, found);
        self.jobs[index].name.clone_from(&variant.name);
        let permissions =
            permissions::effective_levels(job, scope.workflow, scope.contexts, !scope.prefix.is_empty());
        let cache_mode = cache_mode::effective_mode(job, scope.workflow, scope.contexts);
        let called = called_workflow(scope, &self.files).map(|called| (CALLED_WORKFLOW, called));
        let rights = [(PERMISSIONS, permissions), (CACHE_MODE, cache_mode)];
        let rights = Vec::from_iter(rights.into_iter().filter_map(|(name, value)| Some((name, value?))));
        self.jobs[index].contexts =
            encode_contexts(&variant.contexts.with(Vec::from_iter(rights.iter().cloned().chain(called))))?;
        if let Some(found) = &job.concurrency {
            self.jobs[index].concurrency = evaluate_concurrency(found, &variant.contexts).map_err(at)?;
        }
        match &job.work {
            Work::Steps(work) => self.expand_steps(index, job, work, scope, variant),
            Work::Call(call) => self.expand_call(index, call, scope, variant, rights),
        }
    }

    /// Adds a specification and returns its index. Identical specifications are stored only once.
    fn intern_spec(&mut self, spec: Spec<'_>) -> Result<u16, ExpandError> {
        let bytes = SpecBytes(self.mint.encode(spec)?.into());
        if let Some(known) = self.specs.iter().position(|other| *other == bytes) {
            return Ok(known as u16);
        }
        self.bytes += bytes.0.len();
        // Fail before storing the specification, so that the size limit also bounds memory use.
        if self.bytes > limits::MAX_SPEC_BYTES {
            return Err(ExpandError::too_large(self.path, RunTooLarge::Bytes { bytes: self.bytes }));
        }
        self.specs.push(bytes);
        Ok((self.specs.len() - 1) as u16)
    }
}

/// Describes a called workflow, for the `job` context and the identity tokens of its jobs.
fn called_workflow(scope: &WorkflowScope<'_>, files: &FileTracker<'_>) -> Option<Value> {
    if scope.prefix.is_empty() {
        return None;
    }
    let commit = scope.source.map(|source| ("commit", Value::text(&source.commit)));
    let git_ref =
        scope.source.and_then(|source| files.full_ref(source)).map(|name| ("ref", Value::text(name)));
    Some(Value::object([("path", Value::text(scope.path))].into_iter().chain(commit).chain(git_ref)))
}

/// Evaluates a job's `if` against the outcomes of the jobs before it. The default condition is `success()`.
pub(super) fn condition_holds(
    job: &Job,
    before: &UpstreamJobs<'_>,
    contexts: &Object,
) -> Result<bool, Diagnostic> {
    match &job.condition {
        Some(condition) => job_runs(condition, before, contexts),
        None => before.status(Status::Success, &[]).map_err(|error| job.id.at.invalid(error.to_string())),
    }
}

/// Returns the job's literal name, or its id if the name is missing or an expression.
fn display_name(job: &Job) -> String {
    let name = job.name.as_ref().and_then(|name| name.value.literal());
    name.unwrap_or(&job.id.value).clone()
}

/// Builds the reason that is shown for a job whose condition is false.
pub(super) fn false_condition_reason(condition: &str) -> String {
    match condition.trim() {
        "false" => "its `if` is false".to_owned(),
        condition => format!("{} is false", excerpt(condition)),
    }
}

/// Encodes the job-specific contexts as JSON: `matrix`, `strategy`, `inputs`, `secrets`, the token's
/// permissions, the cache mode and the called workflow. Returns an empty string if there is nothing to store.
fn encode_contexts(contexts: &Object) -> Result<String, ExpandError> {
    let mut stored = Object::default();
    for (name, value) in contexts.iter() {
        let empty = matches!(value, Value::Null)
            || matches!(value, Value::Object(object) if object.is_empty() && !matches!(name, "secrets" | PERMISSIONS));
        if matches!(
            name,
            "matrix" | "strategy" | "inputs" | "secrets" | PERMISSIONS | CACHE_MODE | CALLED_WORKFLOW
        ) && !empty
        {
            stored.insert(name, value.clone());
        }
    }
    if stored.is_empty() {
        return Ok(String::new());
    }
    to_json(&Value::Object(Arc::new(stored)), MAX_CONTEXTS_BYTES).ok_or(ExpandError::ContextsTooLarge)
}
