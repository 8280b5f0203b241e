//! Guesses whether a job deploys or publishes (docs/adr/0103). A wrong yes only costs time, so every sign counts.
//!
//! The proposer of a job guesses, and not the state machine, so that a later release can know more signs.

use std::collections::BTreeMap;

use domain::{
    Action, Capability, Concurrency, Condition, Effects, Event, EventKind, GroupSpec, Job, JobDecision,
    JobForm, JobId, JobSpec, NewJob, NewRun, SpecBytes, StepSpec, UndecidedSpec, limits,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::{ClusterState, JobView};

/// Signs in the name of a workflow or a job.
const NAMES: &[&str] = &["deploy", "publish"];
/// Signs in a job's steps. "release" and "push" alone would match `--release` and `on: push`.
const COMMANDS: &[&str] = &[
    "deploy",
    "publish",
    "git push",
    "docker push",
    "podman push",
    "gem push",
    "nuget push",
    "--push",
    "build-push",
    "gh release",
    "gh-release",
    "releaser",
    "semantic-release",
    "release-please",
    "make release",
    "run release",
    "release.sh",
    "twine upload",
    "terraform apply",
    "tofu apply",
    "pulumi up",
    "kubectl ",
    "helm upgrade",
    "ansible-playbook",
    "s3 sync",
    "rsync ",
    "scp ",
    "ssh ",
];
/// The oldest system that a build supports, as in `MACOSX_DEPLOYMENT_TARGET`.
const HARMLESS_WORDS: [&str; 2] = ["deployment_target", "deployment-target"];
/// Jobs that only test use these too.
const HARMLESS_SECRETS: &[&str] = &["secrets.github_token", "secrets.codecov_token"];
const PUBLISHING_PERMISSIONS: &[&str] = &["contents", "packages", "pages", "deployments", "id-token"];
/// Signs in the workflow files of an undecided job, whose settings are not known yet.
const SETTINGS: &[&str] = &["environment:", "concurrency:", "retry:", "write-all"];
const OWN_FILTERS: &[&str] = &["event.before", "changed-files", "paths-filter", "head^", "head~"];
/// Many workflows use this action only to build an image.
pub const IMAGE_ACTION: &str = "docker/build-push-action";

/// Sets the [`Effects`] of a run's jobs. `workflow` is the workflow's name and path.
pub fn mark_effects(event: &Event, workflow: &str, jobs: &mut [NewJob], specs: &[SpecBytes]) {
    let mut jobs = Vec::from_iter(jobs.iter_mut().filter(|job| job.condition != Condition::Never));

    let mut of_specs = BTreeMap::new();
    for job in &mut jobs {
        let of_spec = *of_specs.entry(job.spec).or_insert_with(|| {
            let texts = texts_of(job, specs);
            texts.iter().map(|text| effects_of_text(text, job.form)).max().unwrap_or_default()
        });
        *job.effects = of_spec.max(effects_of_settings(job));
    }

    // The workflow's name does not say which job it means, so it goes to those with the strongest signs.
    let strongest = jobs.iter().map(|job| *job.effects).max().unwrap_or_default();
    for job in jobs.iter_mut().filter(|job| *job.effects == strongest) {
        *job.effects = strongest.max(effects_of_name(workflow));
    }

    let is_preview = |name: &str| name.to_lowercase().contains("preview");
    let has_preview =
        is_preview(workflow) || jobs.iter().any(|job| is_preview(&job.key) || is_preview(&job.name));
    for job in jobs.iter_mut().filter(|job| *job.effects == Effects::Possible) {
        if has_preview {
            *job.effects = Effects::Likely;
        } else if event.kind == EventKind::PullRequest {
            // A change under review rarely publishes, so only a clear sign counts.
            *job.effects = Effects::None;
        }
    }
}

/// Returns whether a new run may release, deploy or publish.
#[must_use]
pub fn may_ship(event: &Event, run: &NewRun) -> bool {
    let mut jobs = run.jobs.clone();
    mark_effects(event, &format!("{} {}", run.name, run.path), &mut jobs, &run.specs);
    may_ship_with(event, jobs.iter().map(|job| *job.effects).max().unwrap_or_default())
}

/// Returns whether work for this event and with these effects may release, deploy or publish.
#[must_use]
pub fn may_ship_with(event: &Event, effects: Effects) -> bool {
    // On a protected ref, the means are enough. Elsewhere, they mostly serve tests.
    let is_protected = event.privilege() == domain::TrustLevel::ProtectedRef;
    let enough = if is_protected { Effects::Possible } else { Effects::Likely };
    event.kind.runs_fresh() || event.git_ref.starts_with("refs/tags/") || effects >= enough
}

/// Returns whether a step's name, the address of its action or its evaluated command says that it deploys or publishes.
#[must_use]
pub fn has_deploying_words(step: &StepSpec, command: &str) -> bool {
    let source = match &step.action {
        Action::Program(program) => program.source.as_ref(),
        Action::Composite { source, .. } => source.as_ref(),
        _ => None,
    };
    let repository = source.map_or("", |source| &source.repository);
    let has_words = |text: &str| has_command(&text.to_ascii_lowercase().replace(IMAGE_ACTION, ""));
    may_push_image(step) || [&step.name, repository, command].into_iter().any(has_words)
}

impl JobView {
    /// Returns whether the name of a job, its caller or its workflow says that this job deploys or publishes.
    #[must_use]
    pub fn has_deploying_name(&self, id: JobId) -> bool {
        let Some(run) = self.runs().get(&id.run) else { return false };
        // The effects say which jobs the workflow's name means.
        let jobs = self.job_and_callers(id).filter(|job| *job.effects == Effects::Likely);
        let mut names = jobs.flat_map(|job| [&*job.key, &*job.name, &*run.name, &*run.path]);
        names.any(|name| effects_of_name(name) == Effects::Likely)
    }
}

impl ClusterState {
    /// Sets the [`Effects`] of the jobs that an undecided job becomes.
    pub fn mark_decided_effects(&self, id: JobId, decision: &mut JobDecision) {
        let JobDecision::Become { jobs, specs } = decision else { return };
        self.keep_groups_readable(None, jobs);
        let Some(run) = self.runs.get(&id.run) else {
            return;
        };

        let is_other_job = |(other, job): (JobId, &Job)| {
            other != id && job.form != JobForm::Undecided && *job.effects == Effects::Likely
        };
        let is_name_explained = self.jobs_of(id.run).any(is_other_job);
        let workflow = if is_name_explained { String::new() } else { format!("{} {}", run.name, run.path) };
        mark_effects(&run.event, &workflow, jobs, specs);
    }

    /// Leaves out of new concurrency groups what a peer of release 0.6 cannot read.
    pub(crate) fn keep_groups_readable<'a>(
        &self,
        of_run: Option<&'a mut Concurrency>,
        jobs: &'a mut [NewJob],
    ) {
        if !self.release.has(Capability::Marks) {
            let groups = jobs.iter_mut().filter_map(|job| job.concurrency.as_mut()).chain(of_run);
            groups.for_each(|group| *group.may_cancel = false);
        }
    }

    /// Returns whether a job that is ready comes after one that has run with effects.
    #[must_use]
    pub fn comes_after_effects(&self, id: JobId, job: &Job) -> bool {
        let group = job.group.and_then(|index| self.jobs.get(&JobId { index, ..id }));
        group.is_some_and(|group| *group.follows_effects)
            || job.needs.iter().any(|&index| self.leaves_effects(JobId { index, ..id }))
    }

    fn leaves_effects(&self, id: JobId) -> bool {
        let Some(job) = self.jobs.get(&id) else { return false };
        let is_group = matches!(job.form, JobForm::Group { .. });
        *job.follows_effects
            || job.attempts > 0 && *job.effects != Effects::None
            || is_group && self.members(id.run, id.index).any(|(member, _)| self.leaves_effects(member))
    }
}

/// Returns whether a job of a push looks only at that push's changes, so that the next push does not cover it.
pub(crate) fn filters_own_changes(event: &Event, run: &NewRun) -> bool {
    let jobs = run.jobs.iter().filter(|job| job.condition != Condition::Never);
    let by_spec = BTreeMap::from_iter(jobs.map(|job| (job.spec, job)));
    let has_filter = |job: &NewJob| texts_of(job, &run.specs).iter().any(|text| has_any(text, OWN_FILTERS));
    event.kind == EventKind::Push && by_spec.into_values().any(has_filter)
}

fn effects_of_settings(job: &NewJob) -> Effects {
    if job.environment.is_some() {
        return Effects::Likely;
    }
    let of_contexts =
        serde_json::from_str(&job.contexts).map_or(Effects::None, |value| effects_of_contexts(&value));
    of_contexts.max(effects_of_name(&job.key)).max(effects_of_name(&job.name))
}

fn effects_of_name(name: &str) -> Effects {
    let name = name.to_lowercase();
    if has_any(&without_harmless_words(&name), NAMES) {
        Effects::Likely
    } else if name.contains("release") {
        // That is also a type of build.
        Effects::Possible
    } else {
        Effects::None
    }
}

/// A matrix or an input can hold a command.
fn effects_of_contexts(value: &Value) -> Effects {
    let of_entry = |(name, value): (&String, &Value)| {
        if PUBLISHING_PERMISSIONS.contains(&name.as_str()) {
            if value == "write" { Effects::Possible } else { effects_of_contexts(value) }
        } else if has_command(name) {
            Effects::Likely
        } else {
            effects_of_contexts(value)
        }
    };
    match value {
        Value::String(text) if has_command(text) => Effects::Likely,
        Value::Array(items) => items.iter().map(effects_of_contexts).max().unwrap_or_default(),
        Value::Object(entries) => entries.iter().map(of_entry).max().unwrap_or_default(),
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => Effects::None,
    }
}

fn effects_of_text(text: &str, form: JobForm) -> Effects {
    let is_workflow_file = form == JobForm::Undecided;
    if has_command(text) || is_workflow_file && has_any(text, SETTINGS) {
        Effects::Likely
    } else if uses_secrets(text) || is_workflow_file && may_write(text) {
        Effects::Possible
    } else {
        Effects::None
    }
}

fn texts_of(job: &NewJob, specs: &[SpecBytes]) -> Vec<String> {
    specs.get(usize::from(job.spec)).and_then(|spec| lowercase_texts(spec, job.form)).unwrap_or_default()
}

fn has_any(text: &str, signs: &[&str]) -> bool {
    signs.iter().any(|sign| text.contains(sign))
}

fn has_command(text: &str) -> bool {
    has_any(text, COMMANDS) && has_any(&without_harmless_words(text), COMMANDS)
}

fn without_harmless_words(text: &str) -> String {
    HARMLESS_WORDS.iter().fold(text.to_owned(), |text, word| text.replace(word, ""))
}

fn uses_secrets(text: &str) -> bool {
    let is_harmless = |rest: &str| HARMLESS_SECRETS.iter().any(|secret| rest.starts_with(secret));
    text.match_indices("secrets").any(|(start, _)| !is_harmless(&text[start..]))
}

fn may_write(workflow_file: &str) -> bool {
    let bare = workflow_file.replace(['"', '\'', ' '], "");
    PUBLISHING_PERMISSIONS.iter().any(|name| bare.contains(&format!("{name}:write")))
}

fn lowercase_texts(spec: &SpecBytes, form: JobForm) -> Option<Vec<String>> {
    let lowercase_pairs = |pairs: Vec<(String, String)>| {
        pairs
            .into_iter()
            .flat_map(|(name, value)| [name, value])
            .map(|text| text.to_ascii_lowercase())
            .collect()
    };
    Some(match form {
        JobForm::Job => {
            let job: JobSpec = decode(spec)?;
            let texts = job.texts().into_iter().map(|text| text.as_str().to_ascii_lowercase());
            match job.steps.iter().any(may_push_image) {
                true => texts.collect(),
                false => texts.map(|text| text.replace(IMAGE_ACTION, "")).collect(),
            }
        }
        JobForm::Group { .. } => lowercase_pairs(decode::<GroupSpec>(spec)?.outputs),
        JobForm::Undecided => lowercase_pairs(decode::<UndecidedSpec>(spec)?.files),
    })
}

fn decode<T: DeserializeOwned>(spec: &SpecBytes) -> Option<T> {
    codec::decode(&spec.0, limits::MAX_SPEC_BYTES).ok()
}

/// Returns whether a step uses [`IMAGE_ACTION`] with an input that may write to a registry.
fn may_push_image(step: &StepSpec) -> bool {
    let may_push = |(name, value): &(String, String)| match name.to_ascii_lowercase().as_str() {
        "push" => !matches!(value.trim(), "" | "false" | "False" | "FALSE"),
        "outputs" => has_any(value, &["push", "registry", "${{"]),
        // Without a type, this is the name of an image in a registry.
        "cache-to" => {
            has_any(value, &["registry", "${{"])
                || !value.lines().all(|line| has_any(line, &["type=gha", "type=local", "type=inline"]))
        }
        // An expression computes the whole map of inputs.
        "" => true,
        _ => false,
    };
    match &step.action {
        Action::Composite { steps, .. } => steps.iter().any(may_push_image),
        Action::Program(program) => {
            let repository = program.source.as_ref().map(|source| source.repository.to_ascii_lowercase());
            repository.is_some_and(|name| name.ends_with(IMAGE_ACTION)) && program.inputs.iter().any(may_push)
        }
        _ => false,
    }
}
