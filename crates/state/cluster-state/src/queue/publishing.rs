//! Guesses whether a run deploys or publishes. A wrong yes only costs time, so every sign counts.

use std::collections::BTreeSet;

use domain::{
    Action, Condition, Event, EventKind, GroupSpec, JobForm, JobSpec, NewRun, SpecBytes, StepSpec,
    UndecidedSpec, limits,
};
use serde::de::DeserializeOwned;
use serde_json::Value;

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
/// Jobs that only test use these too.
const HARMLESS_SECRETS: &[&str] = &["secrets.github_token", "secrets.codecov_token"];
const PUBLISHING_PERMISSIONS: &[&str] = &["contents", "packages", "pages", "deployments", "id-token"];
/// Signs in the workflow files of an undecided job, whose settings are not known yet.
const SETTINGS: &[&str] = &["environment:", "concurrency:", "retry:", "write-all"];
/// Signs that a job looks only at the changes of its own push, so that the next push does not cover it.
const OWN_FILTERS: &[&str] = &["event.before", "changed-files", "paths-filter", "head^", "head~"];
/// Many workflows use this action only to build an image.
pub const IMAGE_ACTION: &str = "docker/build-push-action";

/// What the names, texts and permissions of a run's jobs show.
#[derive(Debug, Default, Clone, Copy)]
pub struct Signs {
    has_clear: bool,
    /// Those that tests have too, such as secrets and permissions, or "release" as a type of build.
    has_weak: bool,
    names_preview: bool,
}

impl Signs {
    pub fn from_run(event: &Event, run: &NewRun) -> Self {
        let mut signs = Self::default();
        let jobs = Vec::from_iter(run.jobs.iter().filter(|job| job.condition != Condition::Never));
        for name in jobs.iter().flat_map(|job| [&job.key, &job.name]).chain([&run.name, &run.path]) {
            signs.add_name(&name.to_lowercase());
        }
        let mut seen = BTreeSet::new();
        for job in jobs {
            if let Ok(contexts) = serde_json::from_str(&job.contexts) {
                signs.add_contexts(&contexts);
            }
            if let Some(spec) = run.specs.get(usize::from(job.spec)).filter(|_| seen.insert(job.spec)) {
                for text in lowercase_texts(spec, job.form).unwrap_or_default() {
                    signs.add_text(&text, job.form, event.kind);
                }
            }
        }
        signs
    }

    pub fn is_empty(self) -> bool {
        !self.has_clear && !self.has_weak
    }

    /// Returns whether the signs count for a change under review too.
    pub fn is_clear(self) -> bool {
        self.has_clear || self.names_preview
    }

    fn add_name(&mut self, name: &str) {
        self.has_clear |= has_any(name, NAMES);
        self.has_weak |= name.contains("release");
        self.names_preview |= name.contains("preview");
    }

    /// A matrix or an input can hold a command.
    fn add_contexts(&mut self, value: &Value) {
        match value {
            Value::String(text) => self.has_clear |= has_any(text, COMMANDS),
            Value::Array(items) => items.iter().for_each(|item| self.add_contexts(item)),
            Value::Object(entries) => {
                for (name, value) in entries {
                    if PUBLISHING_PERMISSIONS.contains(&name.as_str()) {
                        self.has_weak |= value == "write";
                    } else {
                        self.has_clear |= has_any(name, COMMANDS);
                    }
                    self.add_contexts(value);
                }
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {}
        }
    }

    fn add_text(&mut self, text: &str, form: JobForm, kind: EventKind) {
        let is_workflow_file = form == JobForm::Undecided;
        self.has_clear |= has_any(text, COMMANDS) || is_workflow_file && has_any(text, SETTINGS);
        self.has_weak |= uses_secrets(text)
            || is_workflow_file && may_write(text)
            || kind == EventKind::Push && has_any(text, OWN_FILTERS);
    }
}

fn has_any(text: &str, signs: &[&str]) -> bool {
    signs.iter().any(|sign| text.contains(sign))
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
