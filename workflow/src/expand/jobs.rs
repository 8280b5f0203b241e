//! Creates the jobs of a run from the jobs of a workflow. Conditions are decided where that is possible.
//! Matrices and called workflows become groups. Jobs that depend on how other jobs end stay undecided.

use std::cell::RefCell;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::rc::Rc;
use std::sync::Arc;

use domain::{
    ActionSource, Condition, GroupSpec, JobForm, JobSpec, NewJob, PinnedAction, SpecBytes, Undecided, limits,
};

use super::needs::{depends_on_attempt, depends_on_needs, each};
use super::permissions::{self, PERMISSIONS};
use super::values::{flag, image, minutes, text};
use super::{Mint, Spec, cache_mode, concurrency, inputs, size_of_job};
use crate::compile::{
    DEFAULT_TIMEOUT_MINUTES, Extension, Unfolding, directory_of, extension, lint_of, seconds, spec, variables,
};
use crate::complaints::Complaints;
use crate::contexts::CACHE_MODE;
use crate::diagnostic::{Diagnostic, cut};
use crate::expression::{Environment, Object, Status, Value, Visit, to_json};
use crate::graph::{Before, job_runs};
use crate::library::{Used, seen_from};
use crate::model::{Call, Job, Pinned, Secrets, Steps, Work, Workflow};
use crate::remote::Remote;
use crate::template::{Content, Template};
use crate::variants::{Variant, variants};

/// How the errors about a run's size go on after the path.
pub(super) const TOO_LARGE: &str = "the run takes";
/// Includes the first workflow. The same as GitHub's.
const MAX_LEVELS: usize = 10;
/// In bytes, for the contexts of one job.
const MAX_CONTEXTS: usize = 64 * 1024;

/// A workflow, and where its jobs belong in the run.
#[derive(Clone, Copy)]
pub(super) struct Place<'a> {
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
pub(super) struct Builder<'a> {
    /// The run's workflow file.
    path: &'a str,
    files: Used<'a>,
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

/// A label as the nodes spell it. GitHub ignores its case, and the queue does not.
fn spelled<'a>(label: &'a str, known: &'a BTreeSet<String>) -> &'a str {
    let found = known.get(label).or_else(|| known.iter().find(|known| known.eq_ignore_ascii_case(label)));
    found.map_or(label, String::as_str)
}

/// A job with steps, whose expressions are still text.
struct ConvertedJob {
    /// Has the timeout written in the file. Jobs of a matrix may have a different one.
    spec: JobSpec,
    extension: Extension,
    /// Indexes into the run's specifications, by timeout in seconds.
    places: RefCell<HashMap<u32, u16>>,
}

impl<'a> Builder<'a> {
    pub(super) fn new(
        path: &'a str,
        files: Used<'a>,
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
    pub(super) fn made(self) -> (Vec<NewJob>, Vec<SpecBytes>, Vec<PinnedAction>) {
        (self.jobs, self.specs, self.files.pinned())
    }

    /// Adds all jobs of a workflow.
    pub(super) fn workflow(&mut self, place: &Place<'_>) -> Result<(), String> {
        let base = self.jobs.len();
        for job in &place.workflow.jobs {
            let key = format!("{}{}", place.prefix, job.id.value);
            self.push(NewJob { group: place.group, ..NewJob::named(&key) })?;
        }
        let index = |id: &str| place.workflow.jobs.iter().position(|job| job.id.value == id);
        for (number, job) in place.workflow.jobs.iter().enumerate() {
            let needs = job.needs.iter().filter_map(|need| index(&need.value));
            self.jobs[base + number].needs = needs.map(|need| (base + need) as u16).collect();
            self.job(base + number, job, place)?;
            self.count(base + number)?;
        }
        Ok(())
    }

    /// Adds one job that was undecided before. It comes first.
    pub(super) fn only(&mut self, job: &Job, place: &Place<'_>, lasting: bool) -> Result<(), String> {
        self.push(NewJob { lasting, ..NewJob::named(&format!("{}{}", place.prefix, job.id.value)) })?;
        self.decided(0, job, place)
    }

    fn push(&mut self, job: NewJob) -> Result<usize, String> {
        if self.jobs.len() >= limits::MAX_JOBS_PER_RUN {
            let most = limits::MAX_JOBS_PER_RUN;
            return Err(format!(
                "{}: {TOO_LARGE} more than {most} jobs, those of matrices included",
                self.path
            ));
        }
        self.keys.insert(job.key.clone());
        self.jobs.push(job);
        Ok(self.jobs.len() - 1)
    }

    /// Stops a run early whose jobs are far too large. Whether it fits exactly is checked when it is complete.
    fn count(&mut self, index: usize) -> Result<(), String> {
        let job = &self.jobs[index];
        let group = job.concurrency.as_ref().map_or(0, |concurrency| concurrency.group.len());
        self.job_bytes += size_of_job(job) + group + job.environment.as_ref().map_or(0, String::len);
        if self.job_bytes > 4 * limits::MAX_SPEC_BYTES {
            return Err(too_large(self.path, self.bytes + self.job_bytes));
        }
        Ok(())
    }

    fn job(&mut self, index: usize, job: &Job, place: &Place<'_>) -> Result<(), String> {
        if !job.needs.is_empty() && depends_on_needs(job) || depends_on_attempt(job) {
            return self.undecided(index, job, place);
        }
        let condition =
            job.condition.as_ref().map(|found| found.expression.text().trim().to_ascii_lowercase());
        self.jobs[index].condition = match condition.as_deref() {
            None | Some("success()") => Condition::Success,
            Some("failure()") => Condition::Failure,
            Some("always()") => Condition::Always,
            // No job comes before this one, so its condition can be decided now.
            Some(_) => match self.runs_now(job, place)? {
                true => Condition::Always,
                false => Condition::Never,
            },
        };
        self.jobs[index].lasting = self.lasts(job, place)?;
        if self.jobs[index].condition == Condition::Never {
            let written = job.condition.as_ref().map(|found| found.written.as_str()).unwrap_or_default();
            self.jobs[index].skipped = is_false(written).into();
            self.jobs[index].name = shown_name(job);
            self.jobs[index].spec = self.spec(Spec::Job(&JobSpec::default()))?;
            return Ok(());
        }
        self.decided(index, job, place)
    }

    fn runs_now(&self, job: &Job, place: &Place<'_>) -> Result<bool, String> {
        runs(job, &Before::default(), place.contexts).map_err(|found| format!("{}:{found}", place.path))
    }

    /// Whether the job also runs if the run is cancelled.
    fn lasts(&self, job: &Job, place: &Place<'_>) -> Result<bool, String> {
        let cancelled = Before { jobs: Vec::new(), cancelled: true };
        runs(job, &cancelled, place.contexts).map_err(|found| format!("{}:{found}", place.path))
    }

    fn undecided(&mut self, index: usize, job: &Job, place: &Place<'_>) -> Result<(), String> {
        let own = (format!("./{}", place.path), String::from_utf8_lossy(place.bytes).into_owned());
        // Only the files of this job, because all jobs of the run together have limited room.
        let used = self.files.anew();
        match &job.work {
            Work::Steps(work) => {
                let mut unfolding = Unfolding::new(&used, place.source);
                let spec = spec(place.workflow, job, work, &mut unfolding, &mut Complaints::default());
                // An older leader could not decide the job if it cannot read this.
                self.mint.encode(Spec::Job(&spec))?;
            }
            Work::Call(call) => record(call, place.source, &used, place.depth),
        }
        self.files.add_pins_of(&used);
        let mut files = used.all();
        files.retain(|(path, _)| *path != own.0);
        files.insert(0, own);
        let undecided = Undecided { path: place.path.to_owned(), files };
        let spec = self.spec(Spec::Undecided(&undecided))?;
        let contexts = contexts_of(place.contexts)?;
        let name = shown_name(job);
        let new = &mut self.jobs[index];
        (new.form, new.name, new.spec, new.contexts) = (JobForm::Undecided, name, spec, contexts);
        Ok(())
    }

    fn decided(&mut self, index: usize, job: &Job, place: &Place<'_>) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", place.path);
        let made = variants(job, place.contexts).map_err(at)?;
        let Some(first) = made.first() else {
            return Err(format!("{}: the matrix of a job has no combinations", place.path));
        };
        if !matches!(first.contexts.get("matrix"), Some(Value::Object(_))) {
            return self.one(index, job, place, first);
        }
        let strategy = first.contexts.get("strategy").cloned().unwrap_or(Value::Null);
        let of = |name: &str| crate::contexts::of(&strategy, &[name]);
        let max_parallel = of("max-parallel").parse::<u16>().unwrap_or(0);
        // A limit equal to the number of jobs is no limit.
        let max_parallel = if usize::from(max_parallel) >= made.len() { 0 } else { max_parallel };
        let spec = self.spec(Spec::Group(&GroupSpec::default()))?;
        let key = self.jobs[index].key.clone();
        let group = &mut self.jobs[index];
        (group.name, group.spec) = (shown_name(job), spec);
        group.form = JobForm::Group { fail_fast: of("fail-fast") == "true", max_parallel };
        for variant in &made {
            let key = self.free_key(&key, variant);
            let member = self.push(NewJob { group: Some(index as u16), ..NewJob::named(&key) })?;
            self.one(member, job, place, variant)?;
            self.count(member)?;
        }
        Ok(())
    }

    /// A unique key: the group's key and the values of this combination.
    fn free_key(&self, key: &str, variant: &Variant) -> String {
        let shown = match variant.contexts.get("matrix") {
            Some(Value::Object(matrix)) => crate::matrix::shown(matrix),
            _ => String::new(),
        };
        let wanted: String = format!("{key} {shown}").chars().take(200).collect();
        let numbered = |n: usize| if n == 0 { wanted.clone() } else { format!("{wanted} #{n}") };
        (0..).map(numbered).find(|key| !self.keys.contains(key)).unwrap_or(wanted.clone())
    }

    fn one(&mut self, index: usize, job: &Job, place: &Place<'_>, variant: &Variant) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", place.path);
        self.jobs[index].name.clone_from(&variant.name);
        let permissions = permissions::of(job, place.workflow, (place.contexts, !place.prefix.is_empty()));
        let cache_mode = cache_mode::of_job(job, place.workflow, place.contexts);
        let rights = [(PERMISSIONS, permissions), (CACHE_MODE, cache_mode)];
        let rights = Vec::from_iter(rights.into_iter().filter_map(|(name, value)| Some((name, value?))));
        self.jobs[index].contexts = contexts_of(&variant.contexts.with(rights.clone()))?;
        if let Some(found) = &job.concurrency {
            self.jobs[index].concurrency = concurrency(found, &variant.contexts).map_err(at)?;
        }
        match &job.work {
            Work::Steps(work) => self.steps(index, job, work, place, variant),
            Work::Call(call) => self.call(index, call, place, (variant, rights)),
        }
    }

    fn steps(
        &mut self,
        index: usize,
        job: &Job,
        work: &Steps,
        place: &Place<'_>,
        variant: &Variant,
    ) -> Result<(), String> {
        let at = |found: Diagnostic| format!("{}:{found}", place.path);
        let may_fail = match &work.continue_on_error {
            Some(found) => flag(found, &variant.contexts).map_err(at)?,
            None => false,
        };
        let environment = match &work.environment {
            Some(found) => {
                Some(text(&found.name, &variant.contexts).map_err(at)?).filter(|name| !name.is_empty())
            }
            None => None,
        };
        let limit = seconds(match &work.timeout_minutes {
            Some(found) => minutes(found, &variant.contexts).map_err(at)?,
            None => DEFAULT_TIMEOUT_MINUTES,
        });
        let converted = self.converted(job, work, place);
        let known = converted.places.borrow().get(&limit).copied();
        let spec = match known {
            Some(known) => known,
            None => self.spec(Spec::Job(&JobSpec { timeout_seconds: limit, ..converted.spec.clone() }))?,
        };
        converted.places.borrow_mut().insert(limit, spec);
        let new = &mut self.jobs[index];
        new.labels = variant.labels.iter().map(|label| spelled(label, self.labels)).collect();
        (new.resources, new.priority) = (converted.extension.resources, converted.extension.priority);
        (new.retry, new.spread, new.environment) =
            (converted.extension.retry, converted.extension.spread, environment);
        (new.may_fail, new.spec, new.is_unsized) = (may_fail, spec, converted.extension.is_unsized.into());
        let Extension { placement, requirements, .. } = &converted.extension;
        new.requirements = placement.resolve(&variant.contexts, requirements.clone()).map_err(at)?.stored();
        new.image = image(work, &variant.contexts).into();
        Ok(())
    }

    /// Converts a job once for all its variants. Errors are ignored, because the file was checked before.
    fn converted(&mut self, job: &Job, work: &Steps, place: &Place<'_>) -> Rc<ConvertedJob> {
        let Self { converted, files, .. } = self;
        let made = || {
            let mut ignored = Complaints::default();
            let spec =
                spec(place.workflow, job, work, &mut Unfolding::new(files, place.source), &mut ignored);
            let extension = work.extension.as_ref().map(|found| extension(&found.0, &mut ignored));
            Rc::new(ConvertedJob {
                spec,
                extension: extension.unwrap_or_default(),
                places: RefCell::default(),
            })
        };
        let key = (place.path.to_owned(), job.id.value.clone());
        Rc::clone(converted.entry(key).or_insert_with(made))
    }

    fn called(&mut self, uses: &str, path: &str) -> Rc<Result<Workflow, String>> {
        if let Some(known) = self.called.get(uses) {
            return Rc::clone(known);
        }
        let found = match self.files.file(uses) {
            None => Err(format!("there is no workflow {:?} at this commit", cut(uses))),
            Some(bytes) => {
                lint_of(&bytes, self.files.source_of(uses).as_ref(), &self.files).0.map_err(|found| {
                    let lines: Vec<_> = found.iter().take(20).map(|one| format!("{path}:{one}")).collect();
                    format!("the called workflow has errors: {}", lines.join("; "))
                })
            }
        };
        let found = Rc::new(found);
        self.called.insert(uses.to_owned(), Rc::clone(&found));
        found
    }

    fn call(
        &mut self,
        mut index: usize,
        call: &Call,
        place: &Place<'_>,
        (variant, rights): (&Variant, Vec<(&str, Value)>),
    ) -> Result<(), String> {
        let at = |message: String| format!("{}:{}", place.path, call.workflow.at.invalid(message));
        let uses = &seen_from(&call.workflow.value, place.source);
        if place.depth >= MAX_LEVELS {
            return Err(at(format!("workflow calls are nested more than {MAX_LEVELS} levels deep")));
        }
        if Remote::parse(uses).is_some_and(|remote| self.files.pin(&remote) == Pinned::Unknown) {
            // The file is only planned here, so the call stays a group without members.
            let spec = self.spec(Spec::Group(&GroupSpec::default()))?;
            let new = &mut self.jobs[index];
            (new.form, new.spec) = (JobForm::Group { fail_fast: false, max_parallel: 0 }, spec);
            return Ok(());
        }
        let path = directory_of(uses).unwrap_or_else(|| uses.clone().into_owned());
        let called = self.called(uses, &path);
        let called = called.as_ref().as_ref().map_err(|why| at(why.clone()))?;
        let bytes = self.files.file(uses).unwrap_or_default();
        let trigger = called.on.iter().find(|trigger| trigger.event.value == "workflow_call");
        let trigger = trigger.ok_or_else(|| at(format!("{path} has no workflow_call trigger")))?;
        let given = inputs::of_call(trigger, call.with.as_ref(), &variant.contexts);
        let given = given.map_err(|found| format!("{}:{found}", place.path))?;
        let mut contexts = Object::default();
        for (name, value) in place.contexts.iter().filter(|(name, _)| matches!(*name, "github" | "vars")) {
            contexts.insert(name, value.clone());
        }
        contexts.insert("inputs", given);
        rights.into_iter().for_each(|(name, value)| contexts.insert(name, value));
        let prefix = format!("{}/", self.jobs[index].key);
        if let Some(found) = &called.concurrency {
            let own = concurrency(found, &contexts).map_err(|found| format!("{path}:{found}"))?;
            let both = self.jobs[index].concurrency.as_ref().zip(own.as_ref());
            if both.is_some_and(|(of_call, own)| !of_call.group.eq_ignore_ascii_case(&own.group)) {
                index = self.only_member(index)?;
            }
            let of_call = &mut self.jobs[index].concurrency;
            *of_call = own.or(of_call.take());
        }
        // Outputs are computed from these when the called workflow has ended.
        self.jobs[index].contexts = contexts_of(&contexts)?;
        if let Some(secrets) = secrets_of(call, &variant.contexts) {
            contexts.insert("secrets", secrets);
        }
        let group = GroupSpec { outputs: outputs_of(trigger.outputs.as_ref()), is_call: true };
        let spec = self.spec(Spec::Group(&group))?;
        let new = &mut self.jobs[index];
        (new.form, new.spec) = (JobForm::Group { fail_fast: false, max_parallel: 0 }, spec);
        let source = self.files.source_of(uses);
        self.workflow(&Place {
            path: &path,
            bytes: &bytes,
            workflow: called,
            contexts: &contexts,
            prefix: &prefix,
            group: Some(index as u16),
            depth: place.depth + 1,
            source: source.as_ref(),
        })
    }

    /// Makes a job a group, and returns the index of its only member. Each of the two can be in a concurrency group.
    fn only_member(&mut self, index: usize) -> Result<usize, String> {
        let spec = self.spec(Spec::Group(&GroupSpec::default()))?;
        let outer = &mut self.jobs[index];
        (outer.form, outer.spec) = (JobForm::Group { fail_fast: false, max_parallel: 0 }, spec);
        let (key, name) = (format!("{} (called)", outer.key), outer.name.clone());
        self.push(NewJob { name, group: Some(index as u16), ..NewJob::named(&key) })
    }

    /// Adds a specification and returns its index. Equal ones are stored once.
    fn spec(&mut self, spec: Spec<'_>) -> Result<u16, String> {
        let bytes = SpecBytes(self.mint.encode(spec)?.into());
        if let Some(known) = self.specs.iter().position(|other| *other == bytes) {
            return Ok(known as u16);
        }
        self.bytes += bytes.0.len();
        // Stop here, so that memory use is limited, too.
        if self.bytes > limits::MAX_SPEC_BYTES {
            return Err(too_large(self.path, self.bytes));
        }
        self.specs.push(bytes);
        Ok((self.specs.len() - 1) as u16)
    }
}

/// Records the files that a called workflow and its jobs need.
fn record(call: &Call, source: Option<&ActionSource>, used: &Used<'_>, depth: usize) {
    let uses = seen_from(&call.workflow.value, source);
    let (Some(bytes), source) = (used.file(&uses), used.source_of(&uses)) else { return };
    // A workflow with errors is refused when the job is decided.
    let Ok(workflow) = lint_of(&bytes, source.as_ref(), used).0 else { return };
    for job in workflow.jobs.iter().filter(|_| depth < MAX_LEVELS) {
        if let Work::Call(call) = &job.work {
            record(call, source.as_ref(), used, depth + 1);
        }
    }
}

/// Whether a job runs after these earlier jobs. Without a condition, it runs if they succeeded.
pub(super) fn runs(job: &Job, before: &Before<'_>, contexts: &Object) -> Result<bool, Diagnostic> {
    match &job.condition {
        Some(condition) => job_runs(condition, before, contexts),
        None => before.status(Status::Success, &[]).map_err(|why| job.id.at.invalid(why)),
    }
}

/// The error for a run that is larger than the cluster accepts.
pub(super) fn too_large(path: &str, bytes: usize) -> String {
    format!("{path}: {TOO_LARGE} {bytes} bytes, the limit is {}", limits::MAX_SPEC_BYTES)
}

/// The name written in the file, or the id if the name is an expression or missing.
fn shown_name(job: &Job) -> String {
    let name = job.name.as_ref().and_then(|name| name.value.known());
    name.unwrap_or(&job.id.value).clone()
}

/// The reason shown for a job that is skipped because of its condition.
pub(super) fn is_false(condition: &str) -> String {
    match condition.trim() {
        "false" => "its `if` is false".to_owned(),
        condition => format!("{} is false", cut(condition)),
    }
}

/// What differs between jobs, as JSON: the contexts `matrix`, `strategy`, `inputs` and `secrets`, the permissions of the
/// token, and the cache mode.
fn contexts_of(contexts: &Object) -> Result<String, String> {
    let mut kept = Object::default();
    for (name, value) in contexts.iter() {
        let empty = matches!(value, Value::Null)
            || matches!(value, Value::Object(object) if object.is_empty() && !matches!(name, "secrets" | PERMISSIONS));
        if matches!(name, "matrix" | "strategy" | "inputs" | "secrets" | PERMISSIONS | CACHE_MODE) && !empty {
            kept.insert(name, value.clone());
        }
    }
    if kept.is_empty() {
        return Ok(String::new());
    }
    to_json(&Value::Object(Arc::new(kept)), MAX_CONTEXTS)
        .ok_or_else(|| format!("the matrix and inputs of a job are larger than {MAX_CONTEXTS} bytes"))
}

/// The secrets of a called workflow, as text with expressions. None if it inherits all secrets of its caller.
/// The entry with the empty name has the caller's contexts that these expressions use.
fn secrets_of(call: &Call, caller: &Object) -> Option<Value> {
    match &call.secrets {
        Secrets::Inherit => caller.get("secrets").cloned(),
        Secrets::Nothing => Some(Value::Object(Arc::default())),
        Secrets::Given(given) => {
            let mut named = HashSet::new();
            each(given, &mut |expression| {
                expression.visit(&mut |seen| {
                    if let Visit::Context(name) = seen {
                        named.insert(name.to_ascii_lowercase());
                    }
                });
            });
            let of_caller = ["inputs", "matrix", "strategy", "needs", "secrets"].into_iter();
            let of_caller = of_caller.filter(|name| named.contains(*name));
            let of_caller = of_caller.filter_map(|name| Some((name, caller.get(name)?.clone())));
            let around = (String::new(), Value::object(of_caller));
            let given = variables(Some(given)).into_iter().filter(|(name, _)| !name.is_empty());
            let given = given.map(|(name, text)| (name, Value::text(text)));
            Some(Value::object(given.chain([around])))
        }
    }
}

fn outputs_of(outputs: Option<&Template>) -> domain::Variables {
    let Some(Template { content: Content::Map(entries), .. }) = outputs else { return Vec::new() };
    let value = |(key, output): &(Template, Template)| {
        let Content::Map(of) = &output.content else { return None };
        let (_, value) = of.iter().find(|(name, _)| name.text().as_deref() == Some("value"))?;
        let map = Template { at: key.at, content: Content::Map(vec![(key.clone(), value.clone())]) };
        variables(Some(&map)).pop()
    };
    entries.iter().filter_map(value).collect()
}
