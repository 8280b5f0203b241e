//! Creates a run's jobs from a workflow's jobs.
//!
//! A run has one flat list of jobs, which refer to each other by index. A job of the workflow becomes:
//!
//! - one job, if it has plain steps;
//! - a *group* and its members, if it has a matrix or calls another workflow;
//! - an *undecided* job, if its settings depend on what is not known yet, such as the outputs of other jobs.
//!   It stores the workflow file, and `decide` expands it later.
//!
//! A job's steps are stored separately from the job, as a *specification* that equal jobs share. A job's *key* is its
//! unique name within the run. A *variant* is one combination of a matrix's values. To *defer* a job is to make it
//! undecided.
//!
//! A [`Job`] is a job as the workflow file has it, and a [`NewJob`] is a job of the run. Most methods here take a `Job`
//! and fill in the `NewJob` at `index`.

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
use super::run::{evaluate_concurrency, size_of_job};
use super::{RunIdsAndEncoding, Spec, cache_mode, warm_up};
use crate::compile::{ActionInliner, compile_job, network_rules};
use crate::contexts::{CACHE_MODE, CALLED_WORKFLOW, text_at};
use crate::diagnostic::{Diagnostic, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::expression::{Environment, Object, Status, Value, to_json};
use crate::file_cache::{FileTracker, Origin};
use crate::graph::{UpstreamJobs, job_runs};
use crate::model::{Job, Work, Workflow};
use crate::variants::{Variant, variants};

/// Maximum length of a matrix job's key, apart from the number that makes it unique.
const MAX_KEY_CHARS: usize = 200;

/// An expansion is given up as soon as its jobs take this many bytes, which is far more than a run may take.
const GIVE_UP_BYTES: usize = 4 * limits::MAX_SPEC_BYTES;

/// The contexts that are stored with a job. The others can be built again from the run.
const STORED_CONTEXTS: [&str; 8] =
    ["matrix", "caller_matrix", "strategy", "inputs", "secrets", PERMISSIONS, CACHE_MODE, CALLED_WORKFLOW];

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
    /// 1 for the run's own workflow, and one more for each call.
    pub(super) depth: usize,
    /// The workflow's repository. None for the run's own repository.
    pub(super) source: Option<&'a ActionSource>,
}

impl<'a> WorkflowScope<'a> {
    fn origin(&self) -> Origin<'a> {
        Origin { path: self.path, source: self.source }
    }

    fn is_called(&self) -> bool {
        !self.prefix.is_empty()
    }

    fn key_of(&self, job: &Job) -> String {
        format!("{}{}", self.prefix, job.id.value)
    }

    /// Adds the workflow's path to a diagnostic.
    fn error(&self, diagnostic: Diagnostic) -> ExpandError {
        ExpandError::in_file(self.path, diagnostic)
    }
}

/// Collects the jobs and specifications of one run.
pub(super) struct RunBuilder<'a> {
    /// The path of the run's workflow file.
    path: &'a str,
    files: FileTracker<'a>,
    factory: &'a dyn RunIdsAndEncoding,
    /// The labels of all nodes in the cluster.
    labels: &'a BTreeSet<String>,
    jobs: Vec<NewJob>,
    /// The keys of `jobs`.
    keys: HashSet<String>,
    specs: Vec<SpecBytes>,
    /// The total size of `specs`.
    spec_bytes: usize,
    /// The total size of the `jobs` that have been expanded so far.
    job_bytes: usize,
    /// Caches compiled jobs by workflow path and job id. A matrix's jobs share one entry, and so do repeated
    /// calls of the same workflow.
    converted: HashMap<(String, String), Rc<ConvertedJob>>,
    /// Caches each called workflow, or its error, by the value of `uses`.
    called: HashMap<String, Rc<Result<Workflow, CallError>>>,
    /// Set for a warm-up: a run that only runs the set-up of one job. Only that job is expanded.
    pub(super) warm_up: Option<WarmUp>,
}

pub(super) struct BuiltJobs {
    pub(super) jobs: Vec<NewJob>,
    pub(super) specs: Vec<SpecBytes>,
    /// The commits of the actions that the jobs use from other repositories.
    pub(super) actions: Vec<PinnedAction>,
}

impl<'a> RunBuilder<'a> {
    pub(super) fn new(
        path: &'a str,
        files: FileTracker<'a>,
        factory: &'a dyn RunIdsAndEncoding,
        labels: &'a BTreeSet<String>,
    ) -> Self {
        Self {
            path,
            files,
            factory,
            labels,
            jobs: Vec::new(),
            keys: HashSet::new(),
            specs: Vec::new(),
            spec_bytes: 0,
            job_bytes: 0,
            converted: HashMap::new(),
            called: HashMap::new(),
            warm_up: None,
        }
    }

    pub(super) fn finish(self) -> BuiltJobs {
        BuiltJobs { jobs: self.jobs, specs: self.specs, actions: self.files.pinned() }
    }

    /// Adds and expands all jobs of a workflow.
    pub(super) fn add_workflow(&mut self, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        let jobs = &scope.workflow.jobs;

        // Give all jobs their indices first. Expanding a group appends its members after them.
        let first_index = self.jobs.len();
        for job in jobs {
            self.push(NewJob { group: scope.group, ..NewJob::named(&scope.key_of(job)) })?;
        }
        let index_of = |id: &str| {
            let position = jobs.iter().position(|job| job.id.value == id)?;
            Some((first_index + position) as u16)
        };

        for (index, job) in (first_index..).zip(jobs) {
            self.jobs[index].needs = job.needs.iter().filter_map(|need| index_of(&need.value)).collect();
            // Set the network rules here, before a job may be deferred. Deciding it later does not set them.
            self.jobs[index].network = network_rules(scope.path, scope.workflow, job).stored();

            self.expand_job(index, job, scope)?;
            self.check_size(index)?;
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
        self.push(NewJob { survives_cancel, ..NewJob::named(&scope.key_of(job)) })?;
        self.expand_matrix(0, job, scope)
    }

    /// Appends a job and returns its index.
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
        let concurrency_bytes = job.concurrency.as_ref().map_or(0, |concurrency| concurrency.group.len());
        let environment_bytes = job.environment.as_ref().map_or(0, String::len);
        self.job_bytes += size_of_job(job) + concurrency_bytes + environment_bytes;

        if self.job_bytes > GIVE_UP_BYTES {
            let bytes = self.spec_bytes + self.job_bytes;
            return Err(ExpandError::too_large(self.path, RunTooLarge::Bytes { bytes }));
        }
        Ok(())
    }

    /// Fills in the job at `index`: defers it, skips it, or expands its matrix and steps.
    fn expand_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        if let Some(wanted) = &self.warm_up {
            // Leave out every job but the wanted one, and the matrix or call that contains it.
            if !warm_up::leads_to(&self.jobs[index].key, wanted) {
                self.jobs[index].condition = Condition::Never;
                return Ok(());
            }

            // The jobs that this one needs do not run. The contexts pretend that they have succeeded without outputs.
            let contexts =
                warm_up::admit(job, scope.contexts, wanted).map_err(|diagnostic| scope.error(diagnostic))?;
            return self.expand_matrix(index, job, &WorkflowScope { contexts: &contexts, ..*scope });
        }

        let reads_needed_jobs = !job.needs.is_empty() && depends_on_needs(job);
        if reads_needed_jobs || depends_on_attempt(job) {
            return self.defer_job(index, job, scope);
        }

        self.jobs[index].condition = stored_condition(job, scope)?;
        self.jobs[index].survives_cancel = runs_after_cancel(job, scope)?;
        if self.jobs[index].condition == Condition::Never {
            return self.skip_job(index, job);
        }

        // A decision that meets an error fails only its own job.
        if let Work::Steps(work) = &job.work
            && self.convert_cached(job, work, scope).is_err()
        {
            self.jobs[index].condition = Condition::default();
            return self.defer_job(index, job, scope);
        }

        self.expand_matrix(index, job, scope)
    }

    /// Fills in a job whose condition is false. It gets a name and a reason, but no steps.
    fn skip_job(&mut self, index: usize, job: &Job) -> Result<(), ExpandError> {
        let condition =
            job.condition.as_ref().map(|condition| condition.written.as_str()).unwrap_or_default();
        self.jobs[index].skipped = false_condition_reason(condition).into();
        self.jobs[index].name = display_name(job);
        self.jobs[index].spec = self.intern_spec(Spec::Job(&JobSpec::default()))?;
        Ok(())
    }

    /// Makes the job undecided, and stores what its later expansion needs.
    fn defer_job(&mut self, index: usize, job: &Job, scope: &WorkflowScope<'_>) -> Result<(), ExpandError> {
        let files = self.files_for_decision(job, scope)?;
        let spec =
            self.intern_spec(Spec::Undecided(&UndecidedSpec { path: scope.path.to_owned(), files }))?;
        let contexts = encode_contexts(scope.contexts)?;

        let deferred = &mut self.jobs[index];
        deferred.form = JobForm::Undecided;
        deferred.name = display_name(job);
        deferred.spec = spec;
        deferred.contexts = contexts;
        Ok(())
    }

    /// Returns the names and texts of the workflow file and of all files that the job uses. A decision has no
    /// access to the repository.
    fn files_for_decision(
        &self,
        job: &Job,
        scope: &WorkflowScope<'_>,
    ) -> Result<Vec<(String, String)>, ExpandError> {
        // A tracker records the files that are looked up through it. Use a new one, so that this job stores only the
        // files that it uses itself: they count towards the run's size limit.
        let tracker = self.files.fresh();

        // Record the commit of a workflow from another repository. The decision needs the commit to find the workflow's
        // lock file and its `$/PATH` actions, which lie in the workflow's own repository.
        if scope.source.is_some() {
            tracker.resolve_source(scope.path);
        }

        // Compile the job, or walk through its call, so that the tracker sees every file that the job uses.
        match &job.work {
            Work::Steps(work) => {
                let mut inliner = ActionInliner::new(&tracker, scope.origin());
                let spec = compile_job(scope.workflow, job, work, &mut inliner, &mut Diagnostics::default());
                // The encoding is only a check. It fails if the cluster's oldest release cannot represent the job, and
                // the leader that decides the job may run that release.
                self.factory.encode(Spec::Job(&spec))?;
            }
            Work::Call(call) => calls::record_called_files(call, scope.source, &tracker, scope.depth),
        }
        // The run lists the commit to which each action's ref was resolved, including the actions of this job.
        self.files.merge_pins(&tracker);

        // The workflow file comes first, and only once.
        let own_name = format!("./{}", scope.path);
        let mut files = tracker.stored_entries();
        files.retain(|(name, _)| *name != own_name);
        files.insert(0, (own_name, String::from_utf8_lossy(scope.bytes).into_owned()));
        Ok(files)
    }

    /// Makes a job with a matrix a group, with one member for each variant. A job without a matrix is its own
    /// only variant.
    fn expand_matrix(
        &mut self,
        index: usize,
        job: &Job,
        scope: &WorkflowScope<'_>,
    ) -> Result<(), ExpandError> {
        let variants = variants(job, scope.contexts).map_err(|diagnostic| scope.error(diagnostic))?;
        let Some(first) = variants.first() else {
            return Err(ExpandError::EmptyMatrix { path: scope.path.to_owned() });
        };
        let has_matrix = matches!(first.contexts.get("matrix"), Some(Value::Object(_)));
        if !has_matrix {
            return self.expand_variant(index, job, scope, first);
        }

        let spec = self.intern_spec(Spec::Group(&GroupSpec::default()))?;
        let group = &mut self.jobs[index];
        group.name = display_name(job);
        group.spec = spec;
        group.form = group_form(first, variants.len());
        let group_key = group.key.clone();

        for variant in &variants {
            let key = self.unique_key(&group_key, variant);
            let member = self.push(NewJob { group: Some(index as u16), ..NewJob::named(&key) })?;
            self.expand_variant(member, job, scope, variant)?;
            self.check_size(member)?;
        }
        Ok(())
    }

    /// Builds a matrix job's key from the group's key and the matrix values. Appends a number if the key is
    /// taken.
    fn unique_key(&self, group_key: &str, variant: &Variant) -> String {
        let values = match variant.contexts.get("matrix") {
            Some(Value::Object(matrix)) => crate::matrix::name_suffix(matrix),
            _ => String::new(),
        };
        let wanted: String = format!("{group_key} {values}").chars().take(MAX_KEY_CHARS).collect();

        let mut key = wanted.clone();
        let mut number = 0_usize;
        while self.keys.contains(&key) {
            number += 1;
            key = format!("{wanted} #{number}");
        }
        key
    }

    /// Fills in the job at `index` for one combination of matrix values.
    fn expand_variant(
        &mut self,
        index: usize,
        job: &Job,
        scope: &WorkflowScope<'_>,
        variant: &Variant,
    ) -> Result<(), ExpandError> {
        self.jobs[index].name.clone_from(&variant.name);

        let rights = job_rights(job, scope);
        let mut added_contexts = rights.clone();
        added_contexts.extend(called_workflow(scope, &self.files).map(|called| (CALLED_WORKFLOW, called)));
        self.jobs[index].contexts = encode_contexts(&variant.contexts.with(added_contexts))?;

        if let Some(setting) = &job.concurrency {
            let evaluated = evaluate_concurrency(setting, &variant.contexts);
            self.jobs[index].concurrency = evaluated.map_err(|diagnostic| scope.error(diagnostic))?;
        }

        match &job.work {
            Work::Steps(work) => self.expand_steps(index, job, work, scope, variant),
            Work::Call(call) => self.expand_call(index, call, scope, variant, rights),
        }
    }

    /// Adds a specification and returns its index. Identical specifications are stored only once.
    fn intern_spec(&mut self, spec: Spec<'_>) -> Result<u16, ExpandError> {
        let bytes = SpecBytes(self.factory.encode(spec)?.into());
        if let Some(known) = self.specs.iter().position(|other| *other == bytes) {
            return Ok(known as u16);
        }

        self.spec_bytes += bytes.0.len();
        // Fail before storing the specification, so that the size limit also bounds memory use.
        if self.spec_bytes > limits::MAX_SPEC_BYTES {
            return Err(ExpandError::too_large(self.path, RunTooLarge::Bytes { bytes: self.spec_bytes }));
        }

        self.specs.push(bytes);
        Ok((self.specs.len() - 1) as u16)
    }
}

/// Translates the `if` of a job that need not be deferred into one of the conditions that the state knows.
fn stored_condition(job: &Job, scope: &WorkflowScope<'_>) -> Result<Condition, ExpandError> {
    let text =
        job.condition.as_ref().map(|condition| condition.expression.text().trim().to_ascii_lowercase());
    match text.as_deref() {
        None | Some("success()") => Ok(Condition::Success),
        Some("failure()") => Ok(Condition::Failure),
        Some("always()") => Ok(Condition::Always),
        // A job that has `needs` and any other condition was deferred, and does not get here. So this job needs no
        // other job, and its condition can be evaluated now.
        Some(_) => {
            let holds = condition_holds(job, &UpstreamJobs::default(), scope.contexts)
                .map_err(|diagnostic| scope.error(diagnostic))?;
            Ok(if holds { Condition::Always } else { Condition::Never })
        }
    }
}

/// Returns true if the job's condition holds even when the run is cancelled.
fn runs_after_cancel(job: &Job, scope: &WorkflowScope<'_>) -> Result<bool, ExpandError> {
    let cancelled = UpstreamJobs { jobs: Vec::new(), cancelled: true };
    condition_holds(job, &cancelled, scope.contexts).map_err(|diagnostic| scope.error(diagnostic))
}

/// Reads `fail-fast` and `max-parallel` from the strategy, which all variants of a matrix share.
fn group_form(variant: &Variant, member_count: usize) -> JobForm {
    const UNLIMITED: u16 = 0;

    let strategy = variant.contexts.get("strategy").cloned().unwrap_or(Value::Null);
    let fail_fast = text_at(&strategy, &["fail-fast"]) == "true";
    let limit = text_at(&strategy, &["max-parallel"]).parse().unwrap_or(UNLIMITED);

    let max_parallel = if usize::from(limit) >= member_count { UNLIMITED } else { limit };
    JobForm::Group { fail_fast, max_parallel }
}

/// Returns the permissions of the job's token and its cache mode as contexts, as far as they are stated.
fn job_rights(job: &Job, scope: &WorkflowScope<'_>) -> Vec<(&'static str, Value)> {
    let mut rights = Vec::new();
    if let Some(levels) =
        permissions::effective_levels(job, scope.workflow, scope.contexts, scope.is_called())
    {
        rights.push((PERMISSIONS, levels));
    }
    if let Some(mode) = cache_mode::effective_mode(job, scope.workflow, scope.contexts) {
        rights.push((CACHE_MODE, mode));
    }
    rights
}

/// Describes a called workflow, for the `job` context and the identity tokens of its jobs.
fn called_workflow(scope: &WorkflowScope<'_>, files: &FileTracker<'_>) -> Option<Value> {
    if !scope.is_called() {
        return None;
    }

    let mut fields = vec![("path", Value::text(scope.path))];
    if let Some(source) = scope.source {
        fields.push(("commit", Value::text(&source.commit)));
        fields.extend(files.full_ref(source).map(|git_ref| ("ref", Value::text(git_ref))));
    }
    Some(Value::object(fields))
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

/// Encodes the [`STORED_CONTEXTS`] as JSON. Returns an empty string if there is nothing to store.
fn encode_contexts(contexts: &Object) -> Result<String, ExpandError> {
    let mut stored = Object::default();
    for (name, value) in contexts.iter() {
        if STORED_CONTEXTS.contains(&name) && !can_be_left_out(name, value) {
            stored.insert(name, value.clone());
        }
    }

    if stored.is_empty() {
        return Ok(String::new());
    }
    to_json(&Value::Object(Arc::new(stored)), MAX_CONTEXTS_BYTES).ok_or(ExpandError::ContextsTooLarge)
}

/// Returns whether a context means the same as a missing one.
fn can_be_left_out(name: &str, value: &Value) -> bool {
    match value {
        Value::Null => true,
        // Empty secrets or permissions mean none at all, while missing ones mean the default.
        Value::Object(object) => object.is_empty() && !matches!(name, "secrets" | PERMISSIONS),
        _ => false,
    }
}
