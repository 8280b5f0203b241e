//! Everything that an attempt needs from the replicated state when it starts.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use domain::{
    Action, AttemptId, ClusterState, Event, JobId, JobSpec, Native, Repo, RepoId, Resource, Variables,
};
use workflow::expression::Value;
use workflow::steps;

use super::Parts;
use super::control::Directories;
use super::engine;
use super::native::{self, GITHUB_HOME, GITHUB_WORKSPACE};
use super::plan;
use super::published::{ACTIONS, RUNTIMES};
use super::services::JobContainers;
use super::size::Size;
use super::token::Tokens;
use super::workspace::Workspace;
use crate::contexts::environment;
use crate::contexts::{self, Facts};
use crate::secrets::{JobSecrets, Unavailable};
use containers::Part;
use storage::artifacts::Shared;
use storage::logs::Listening;

/// Maximum size of a specification, in bytes.
const MAX_SPEC: usize = domain::limits::MAX_SPEC_BYTES;

/// Prefix for the names of secrets that were passed to a called workflow.
const GIVEN: &str = "given:";

pub(super) struct Given {
    pub(super) spec: Arc<JobSpec>,
    pub(super) image: String,
    /// The job's containers with their resources.
    pub(super) containers: JobContainers,
    /// Environment of the container.
    pub(super) env: BTreeMap<String, String>,
    pub(super) size: Size,
    pub(super) workspace: Workspace,
    /// The repository whose installed tools the job may use and change.
    pub(super) tools_of: Option<RepoId>,
    /// Lines for the log about what the job would get in another run.
    pub(super) withheld: Vec<String>,
    pub(super) event: Arc<Event>,
    pub(super) repo: Option<(RepoId, Repo)>,
    /// Whether the job gets the cache and artifact services.
    pub(super) has_toolkit: bool,
    /// Variables that no step can change.
    facts: Variables,
    contexts: Vec<(String, Value)>,
    secrets: BTreeMap<String, String>,
    /// Path of the workflow file.
    path: Arc<str>,
    /// The directory of published actions, and the beginning of that of each Node.js, as the job sees them.
    actions: String,
    node: String,
}

impl Given {
    /// Reads the input of an attempt. `variables` are the values of `vars`, and `tokens` were made for the job. The
    /// error is a message for people, without secrets.
    pub(super) fn read(
        parts: &Parts,
        attempt: AttemptId,
        slot: u16,
        directories: &Directories,
        (variables, tokens): (&Variables, Tokens),
    ) -> Result<Self, String> {
        let mut known = Vec::new();
        Self::made(parts, (attempt, slot), directories, (variables, tokens, &mut known))
            .map_err(|why| without(&why, &known))
    }

    /// Does the work of [`Given::read`]. Adds secrets to `opened` as soon as they are known, because an error
    /// may quote values computed from them.
    fn made(
        parts: &Parts,
        (attempt, slot): (AttemptId, u16),
        directories: &Directories,
        (variables, tokens, opened): (&Variables, Tokens, &mut Vec<String>),
    ) -> Result<Self, String> {
        let state = parts.replica.state();
        let unknown = || format!("job {} is not in this node's state", attempt.job);
        let job = state.jobs.get(&attempt.job).ok_or_else(unknown)?;
        let run = state.runs.get(&attempt.job.run).ok_or_else(unknown)?;
        let bytes = state.specs.get(&attempt.job).ok_or_else(unknown)?;
        let spec: Arc<JobSpec> = codec::decode(&bytes.0, MAX_SPEC)
            .map(Arc::new)
            .map_err(|error| format!("cannot read the specification of job {}: {error}", attempt.job))?;
        let repo = run.repo.and_then(|id| Some((id, state.repos.get(&id)?.clone())));
        let node = parts.options.name.as_str();
        let workspace = Workspace::of(parts, directories, run, repo.as_ref().map(|(_, repo)| repo));
        let capacity = state.nodes.get(&parts.options.node).map(|node| node.capacity).unwrap_or_default();
        let size = Size::of(job, capacity, std::thread::available_parallelism().map_or(1, usize::from));
        let id = if spec.id.is_empty() { &job.key } else { spec.id.as_str() };
        let [event_path, temp] = directories.given().map(|mount| parts.seen(&mount.from, &mount.to));
        let of_repo = repo.as_ref().filter(|_| spec.expressions).map(|(id, _)| *id);
        let mut of_job = secrets(parts, &state, of_repo.map(|repo| (repo, attempt.job)), &run.event);
        if let Some(token) = tokens.forge {
            // A secret of this name was stored on purpose.
            of_job.repository.entry(contexts::TOKEN.to_owned()).or_insert(token.map_err(Unavailable::Token));
        }
        let value = |(name, value): (&String, &Result<String, _>)| Some((name.clone(), value.clone().ok()?));
        let mut secrets: BTreeMap<String, String> = of_job.all().iter().filter_map(value).collect();
        // Also mask repository secrets that an environment secret of the same name hides: a caller may have
        // passed them on.
        let hidden = of_job.repository.iter().filter(|(name, _)| of_job.environment.contains_key(*name));
        secrets
            .extend(hidden.filter_map(value).map(|(name, value)| (format!("{GIVEN}{GIVEN}{name}"), value)));
        opened.extend(secrets.values().cloned());
        let facts = Facts {
            run,
            first: state.first_runs.get(&attempt.job.run),
            job: id,
            attempt,
            repo: repo.as_ref().map(|(_, repo)| repo),
            node,
            workspace: &workspace.path,
            event_path: &event_path,
            temp: &temp,
            debug: is_debugged(&secrets),
        };
        let (known, contexts) = if spec.expressions {
            let contexts = contexts::of_job(&state, attempt.job, &facts, (&of_job, variables))?;
            // Values passed to a called workflow must be masked too.
            for (name, value) in contexts::secrets_of(&contexts) {
                opened.push(value.clone());
                secrets.entry(format!("{GIVEN}{name}")).or_insert(value);
            }
            (environment::facts(facts).into_iter().collect(), contexts)
        } else {
            (Variables::new(), Vec::new())
        };
        let mut given = Self {
            env: environment::of_job(&spec, facts),
            image: String::new(),
            containers: JobContainers::default(),
            size,
            workspace: workspace.clone(),
            tools_of: repo
                .as_ref()
                .map(|(id, _)| *id)
                .filter(|_| run.event.may_use(Resource::InstalledTools)),
            withheld: excluded_secrets(
                &of_job,
                &bytes.0,
                state.contexts.get(&attempt.job).map_or("", |own| own),
            ),
            event: Arc::clone(&run.event),
            repo: repo.clone(),
            has_toolkit: false,
            facts: known,
            contexts,
            secrets,
            path: Arc::clone(&run.path),
            actions: parts.seen(&directories.actions, ACTIONS),
            node: format!("{}/node", parts.seen(&directories.runtimes, RUNTIMES)),
            spec: Arc::clone(&spec),
        };
        let course = steps::Course::new(given.course());
        let mut container = course.container(&spec.container)?;
        let services = course.services()?;
        let volumes = repo.as_ref().map(|(id, repo)| (*id, repo.volume_scope(&run.event)));
        let wants_engine = repo.as_ref().is_some_and(|(_, repo)| *repo.docker);
        let has_engine = wants_engine && run.event.may_use(Resource::Engine);
        if has_engine {
            engine::without_socket(&mut container);
            given.env.extend([engine::variable()]);
        }
        given.containers =
            JobContainers::of(&container, &services, (size, &workspace), (volumes, has_engine))?;
        let level = run.event.trust();
        if wants_engine && !has_engine {
            given.withheld.push(format!("no Docker engine: runs of the trust level `{level}` get none"));
        }
        let temporary =
            |name| format!("volume {name} is empty and ends with the job: this run's trust level is too low");
        given.withheld.extend(given.containers.temporary_volumes.iter().map(temporary));
        given.size.has_memory_option = given.containers.extras.options.memory.is_some();
        if let Some(beside) = parts.executor.beside().filter(|_| spec.expressions) {
            let called = |part: &Part| beside.called(attempt, part, slot);
            given.contexts.push(("job".to_owned(), given.containers.context(called)));
        }
        given.image = match container.image.is_empty() {
            true => {
                parts.options.image(state.policy(), repo.as_ref().map(|(_, repo)| &repo.name), &job.labels)
            }
            false => container.image,
        };
        // Without expressions the log is not masked.
        let caches = contexts::cache_access(&state, attempt.job).filter(|_| spec.expressions);
        if let Some((access, caches)) = tokens.toolkit.zip(caches) {
            given.has_toolkit = true;
            given.env.extend(access.variables(attempt, &caches));
            // No secret of a repository can have this name.
            given.secrets.insert("the runtime token".to_owned(), access.secret);
        }
        given.env.extend(container.env);
        Ok(given)
    }

    /// Input for the job's course.
    pub(super) fn course(&self) -> steps::Given {
        steps::Given {
            spec: Arc::clone(&self.spec),
            path: self.path.to_string(),
            workspace: self.workspace.path.clone(),
            actions: self.actions.clone(),
            node: self.node.clone(),
            contexts: self.contexts.clone(),
            facts: self.facts.clone(),
            secrets: self.secrets.values().cloned().collect(),
        }
    }

    /// How to search the job's output for commands and secrets. None for an ad hoc job.
    pub(super) fn listening(&self, parts: &Parts, directories: &Directories) -> Option<Listening> {
        let debug = is_debugged(&self.secrets);
        let named =
            |(name, value): (&String, &String)| (name.trim_start_matches(GIVEN).to_owned(), value.clone());
        let secrets = || self.secrets.iter().map(named).collect();
        let shared =
            |on_node: &PathBuf, in_job: String| Shared { on_node: on_node.clone(), in_job: in_job.into() };
        let [_, temp] = directories.given();
        let directories = vec![
            shared(&directories.workspace, self.workspace.path.clone()),
            shared(&directories.workspace, parts.seen(&directories.workspace, environment::WORKSPACE)),
            shared(&directories.workspace, GITHUB_WORKSPACE.to_owned()),
            shared(&temp.from, parts.seen(&temp.from, &temp.to)),
            shared(&native::home(directories), GITHUB_HOME.to_owned()),
            shared(&directories.actions, self.actions.clone()),
        ];
        let release = parts.replica.state().release;
        self.spec.expressions.then(|| Listening { secrets: secrets(), debug, directories, release })
    }

    /// The credentials that the job has for an image, if any.
    pub(super) fn credentials_for(&self, image: &str) -> Option<(String, String)> {
        match self.image == image {
            true => self.containers.credentials.clone(),
            false => self.containers.credentials_of_service(image),
        }
    }

    /// The repository whose objects the container may see. Only if a step may check it out. Jobs of a low
    /// level see only the objects of what they check out.
    pub(super) fn checked_out(&self) -> Option<RepoId> {
        let checks_out = |action: &Action| matches!(action, Action::Native { what: Native::Checkout, .. });
        let sees = self.event.may_use(Resource::GitObjects) && plan::may_have(&self.spec.steps, &checks_out);
        self.repo.as_ref().filter(|_| sees).map(|(id, _)| *id)
    }
}

/// Replaces these secrets in a text by `***`. Searches only the original text: a secret `*` would multiply the stars.
fn without(words: &str, secrets: &[String]) -> String {
    let mut is_secret = vec![false; words.len()];
    for secret in secrets {
        words
            .match_indices(secret.as_str())
            .for_each(|(at, found)| is_secret[at..at + found.len()].fill(true));
    }
    let mut shown = String::new();
    for (at, character) in words.char_indices() {
        if !is_secret[at] {
            shown.push(character);
        } else if at == 0 || !is_secret[at - 1] {
            shown.push_str("***");
        }
    }
    shown
}

/// A line for each secret that the job seems to ask for, but whose limits exclude its run.
fn excluded_secrets(secrets: &JobSecrets, spec: &[u8], contexts: &str) -> Vec<String> {
    if secrets.excluded.is_empty() {
        return Vec::new();
    }
    let text = (String::from_utf8_lossy(spec) + contexts).to_ascii_uppercase();
    let named = secrets.excluded.iter().filter(|name| text.contains(&format!("SECRETS.{name}")));
    named
        .map(|name| format!("secret {name} is left out: it is limited to other refs, events or workflows"))
        .collect()
}

/// Whether debug lines are wanted. Set in a secret, as on GitHub.
fn is_debugged(secrets: &BTreeMap<String, String>) -> bool {
    secrets.get("ACTIONS_STEP_DEBUG").is_some_and(|value| value == "true")
}

/// The secrets of a job's repository, by name. They enter a job only here.
fn secrets(parts: &Parts, state: &ClusterState, of: Option<(RepoId, JobId)>, event: &Event) -> JobSecrets {
    match (parts.secrets.get(), of) {
        (Some(secrets), Some(of)) if event.may_use(Resource::Secrets) => secrets(state, of, event),
        _ => JobSecrets::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_replaced_once_also_if_they_overlap_or_are_stars() {
        let mut secrets = ["", "äb", "bc", "b"].map(str::to_owned).to_vec();
        secrets.extend(vec!["*".to_owned(); 40]);
        assert_eq!(without("b: xäbcy ö", &secrets), "***: x***y ö");
    }
}
