//! Finds what a part of a job takes from its run that a snapshot is built without: secrets, the token, and values that
//! differ with every push.

use domain::{Action, JobSpec, StepSpec, Variables};

use super::{NoSetup, Obstacle};
use crate::ContextReads;

/// The variables that name a run, without their prefix `GITHUB_`, `FORGEJO_` or `CI_`.
const RUN_VARIABLES: [&str; 19] = [
    "ACTOR",
    "ACTOR_ID",
    "ARTIFACTS",
    "ARTIFACTS_LIST",
    "BASE_REF",
    "EVENT_NAME",
    "EVENT_PATH",
    "HEAD_REF",
    "REF",
    "REF_NAME",
    "REF_PROTECTED",
    "REF_TYPE",
    "RUN_ATTEMPT",
    "RUN_ID",
    "RUN_NUMBER",
    "SHA",
    "TRIGGERING_ACTOR",
    "WORKFLOW_REF",
    "WORKFLOW_SHA",
];

/// Values that differ with every push. A snapshot that depends on one would never be used.
const RUN_VALUES: [&str; 14] = [
    "github.sha",
    "github.workflow_sha",
    "github.run_id",
    "github.run_number",
    "github.run_attempt",
    "github.event_path",
    "github.event.after",
    "github.event.head_commit",
    "github.event.pull_request.head.sha",
    "job.check_run_id",
    "job.workflow_sha",
    "job.container",
    "job.services",
    "runner.name",
];

/// The contexts whose JSON differs with every push.
const RUN_CONTEXTS: [&str; 3] = ["job", "github", "env"];

/// Returns whether a variable names the run or its node. Snapshots are built without these.
#[must_use]
pub fn names_run(variable: &str) -> bool {
    let name = ["GITHUB_", "FORGEJO_", "CI_"].iter().find_map(|prefix| variable.strip_prefix(prefix));
    name.is_some_and(|name| RUN_VARIABLES.contains(&name))
        || matches!(variable, "RUNNER_NAME" | "RUNNER_DEBUG")
}

/// The names under which a step can read the job's token. A snapshot is built with an empty one, as in a job that gets
/// none, so a set-up must not name them.
#[derive(Debug, Clone, Default)]
pub(super) struct TokenNames {
    pub(super) variables: Vec<String>,
    /// Inputs of composite actions.
    inputs: Vec<String>,
}

impl TokenNames {
    /// Checks what all steps of the job share.
    pub(super) fn of_job(spec: &JobSpec) -> Result<Self, NoSetup> {
        let mut names = Self::default();
        let container = &spec.container;
        for (name, value) in &spec.env {
            let checked = names.add_variable(name, value);
            checked.map_err(|obstacle| NoSetup::Variable { name: name.clone(), obstacle })?;
        }
        for (name, value) in &container.env {
            names.check_text(value).map_err(|obstacle| NoSetup::Variable { name: name.clone(), obstacle })?;
        }
        let computed = spec.computed_container.as_ref().map(|computed| computed.texts()).unwrap_or_default();
        computed.iter().try_for_each(|text| names.check_text(text)).map_err(NoSetup::Container)?;
        let (user, password) = &container.credentials;
        match [&container.image, &container.options, user, password]
            .iter()
            .any(|text| names.has_secret_or_token(text))
        {
            true => Err(NoSetup::Container(Obstacle::Secret)),
            false => Ok(names),
        }
    }

    /// Checks that a step's condition has the same result in a job and in the run that builds its snapshot.
    pub(super) fn check_condition(&self, step: &StepSpec) -> Result<(), Obstacle> {
        let condition = format!("${{{{ {} }}}}", step.condition);
        let reads = ContextReads::from_text(&condition);
        let is_named_secret = |(name, value): &(String, String)| {
            self.has_secret_or_token(value) && (name.is_empty() || names_variable(&condition, &reads, name))
        };
        match self.has_secret_or_token(&condition) || step.env.iter().any(is_named_secret) {
            true => Err(Obstacle::Secret),
            false => Ok(()),
        }
    }

    /// Checks a step that runs. The token does not count among an action's inputs: most set-up actions take it by
    /// default, against rate limits. For the same reason, the steps of a known set-up action may read its variables.
    pub(super) fn add_step(&mut self, step: &StepSpec, is_in_setup_action: bool) -> Result<(), Obstacle> {
        step.env.iter().try_for_each(|(name, value)| self.add_variable(name, value))?;
        let source = match &step.action {
            Action::Composite { source, .. } => source.as_ref(),
            Action::Program(program) => program.source.as_ref(),
            _ => None,
        };
        if source.is_some_and(domain::ActionSource::is_own_repository) {
            return Err(Obstacle::RunValue { name: "the commit behind `$/`".to_owned() });
        }
        let inputs: &Variables = match &step.action {
            Action::Run { script, shell, working_directory } => {
                let known = if is_in_setup_action { &Self::default() } else { &*self };
                return [script, shell, working_directory].iter().try_for_each(|text| known.check_text(text));
            }
            Action::Native { with, .. } | Action::Docker { with, .. } => with,
            Action::Composite { inputs, .. } => inputs,
            Action::Program(program) => &program.inputs,
            Action::Wait { .. } => return Ok(()),
        };
        for (name, value) in inputs {
            // `actions/setup-java` takes the name of a variable, and leaves it to Maven to read that.
            if !(is_in_setup_action && names_run(value)) {
                check_run_values(value)?;
            }
            if has_secret(value) {
                return Err(Obstacle::Secret);
            }
            if matches!(step.action, Action::Composite { .. }) && self.has_secret_or_token(value) {
                self.inputs.push(name.clone());
            }
        }
        Ok(())
    }

    /// Only a variable that is named as a token may have it. Another one may be computed from it, or be an address.
    fn add_variable(&mut self, name: &str, value: &str) -> Result<(), Obstacle> {
        if name.to_ascii_uppercase().ends_with("TOKEN")
            && !has_secret(value)
            && self.has_secret_or_token(value)
        {
            self.variables.push(name.to_owned());
            return Ok(());
        }
        self.check_text(value)
    }

    fn check_text(&self, text: &str) -> Result<(), Obstacle> {
        if self.has_secret_or_token(text) { Err(Obstacle::Secret) } else { check_run_values(text) }
    }

    fn has_secret_or_token(&self, text: &str) -> bool {
        let reads = ContextReads::from_text(text);
        reads.uses("secrets")
            || reads.names("github", "token")
            || self.inputs.iter().any(|input| reads.names("inputs", input))
            || self.variables.iter().any(|name| names_variable(text, &reads, name))
    }
}

/// Returns whether a shell or an expression may read the variable. `reads` are those of the text.
fn names_variable(text: &str, reads: &ContextReads, name: &str) -> bool {
    words(text).any(|word| word == name) || reads.may_read("env", name)
}

/// Returns whether the text names a secret other than the job's token.
fn has_secret(text: &str) -> bool {
    ContextReads::from_text(text).may_read_other_than("secrets", "GITHUB_TOKEN")
}

fn check_run_values(text: &str) -> Result<(), Obstacle> {
    if let Some(name) = find_run_value(&ContextReads::from_text(text)) {
        return Err(Obstacle::RunValue { name });
    }
    let has_job_secret = |word: &str| matches!(word, "TROUPE_BUILD_CACHE_URL" | "ACTIONS_RUNTIME_TOKEN");
    match words(text).find(|word| names_run(word) || has_job_secret(word)) {
        Some(name) => Err(Obstacle::RunValue { name: name.to_owned() }),
        None => Ok(()),
    }
}

fn find_run_value(reads: &ContextReads) -> Option<String> {
    let named = RUN_VALUES.into_iter().find(|value| {
        value.split_once('.').is_some_and(|(context, path)| reads.names_path(context, path.split('.')))
    });
    let serialized = RUN_CONTEXTS.into_iter().find(|context| reads.serializes(context));
    named.map(str::to_owned).or_else(|| serialized.map(|context| format!("tojson({context})")))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_value_counts_only_where_an_expression_reads_it() {
        for (text, wanted) in [
            ("${{ github.ref }}-${{ GitHub[ 'SHA' ] }}", Some("github.sha")),
            ("${{ github['event'].head_commit.id }}", Some("github.event.head_commit")),
            ("${{ job.services[matrix.name].id }}", Some("job.services")),
            ("${{ toJSON( github ) }}", Some("tojson(github)")),
            ("${{ github.event.pull_request.head.ref }}", None),
            ("${{ matrix.job.container }} ${{ matrix.runner.name }}", None),
            ("${{ 'github.sha' }}", None),
            ("${{ toJSON(env[matrix.name]) }}", None),
        ] {
            assert_eq!(find_run_value(&ContextReads::from_text(text)).as_deref(), wanted, "{text}");
        }
    }
}
