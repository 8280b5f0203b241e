//! Builds the expression contexts that are known when a job starts, from the replicated state and the node's
//! local facts. Rules: GitHub, "Contexts reference".

use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{ClusterState, JobView};
use common::system::{System, github_architecture};
use domain::{AttemptId, CacheMode, FirstRun, JobId, Repo, RepoId, Run, RunId, Variables};
use forge::Forge;
use serde_json::{Map, Value as Json, json};
use storage::caches::CacheAccess;
use workflow::contexts;
use workflow::expression::{Object, Value};
use workflow::steps::from_json;

use crate::job_secrets::{JobSecrets, SecretValues};

pub mod environment;
mod error;
pub mod identity_claims;
pub mod needs;
pub mod urls;

pub use error::ContextError;

/// Directory where setup actions look for installed tools. An image may contain it.
pub const TOOL_CACHE: &str = "/opt/hostedtoolcache";

/// What a job's machine is.
#[derive(Debug, Clone, Copy)]
pub struct Platform<'a> {
    pub system: System,
    /// As Rust names it.
    pub architecture: &'a str,
    pub tool_cache: &'a str,
}

impl Platform<'static> {
    pub const OF_CONTAINERS: Self =
        Self { system: System::Linux, architecture: std::env::consts::ARCH, tool_cache: TOOL_CACHE };
}

/// The facts about a job's run, node and container that its contexts are built from.
#[derive(Clone, Copy)]
pub struct JobFacts<'a> {
    pub state: &'a JobView,
    pub run: &'a Run,
    /// The original run, if this run is a rerun.
    pub first: Option<&'a FirstRun>,
    /// The job's key in its workflow file.
    pub job: &'a str,
    pub attempt: AttemptId,
    /// None for an ad hoc run.
    pub repo: Option<&'a Repo>,
    /// The node's name.
    pub node: &'a str,
    pub platform: Platform<'a>,
    /// The workspace's path inside the container.
    pub workspace: &'a str,
    /// Path of the file with the event's payload, inside the container.
    pub event_path: &'a str,
    /// Path of the directory for temporary files, inside the container.
    pub temp: &'a str,
    /// Whether debug logging was requested.
    pub debug: bool,
    /// The URL at which the job's node stands in for the forge's API.
    pub api_url: Option<&'a str>,
}

/// Collects a run's facts from the replicated state, so the result is the same on every node.
pub fn run_facts(
    state: &JobView,
    repo: Option<&Repo>,
    id: RunId,
    run: &Run,
    first: Option<&FirstRun>,
) -> contexts::RunFacts {
    contexts::RunFacts {
        workflow: run.name.to_string(),
        run_id: run.github_id(id, first),
        run_number: first.map_or(run.workflow_run_number(), |first| first.number),
        run_attempt: 1 + first.map_or(0, |first| first.attempts),
        path: run.path.to_string(),
        sender_name: token_name(state, &run.event.sender),
        rerun_by: run.rerun_by.as_deref().map(|by| token_name(state, by).unwrap_or_else(|| by.to_owned())),
        ..run.repo.zip(repo).map(|(id, repo)| repository_facts(id, repo)).unwrap_or_default()
    }
}

/// Turns a sender `token:ID` into `token:NAME`. Returns None for other senders, and if the token was removed.
#[must_use]
pub fn token_name(state: &JobView, sender: &str) -> Option<String> {
    Some(state.token_of_sender(sender)?.qualified_name())
}

/// Returns the forge's id of a repository, or else Troupe's.
pub(crate) fn repository_id(id: RepoId, repo: &Repo) -> u64 {
    repo.trust.forge_id.unwrap_or(id.numeric())
}

/// Collects the run facts that depend only on the repository's registration.
pub fn repository_facts(id: RepoId, repo: &Repo) -> contexts::RunFacts {
    let is_own =
        |forge: &Forge| repo.access.status.as_ref().is_some_and(|status| status.forge == forge.as_str());
    // Also accept the name in the forge's API. It differs from the clone URL's path if the forge is served
    // under a path prefix.
    let in_api = Forge::ALL.into_iter().find(is_own).map(|forge| urls::name_at_forge(repo, forge));
    contexts::RunFacts {
        repository: urls::repository_name(repo),
        other_names: in_api.into_iter().chain([repo.name.to_string()]).collect(),
        repository_id: repository_id(id, repo).to_string(),
        owner_id: repo.trust.forge_owner_id.map(|id| id.to_string()).unwrap_or_default(),
        urls: urls::forge_urls(repo),
        ..contexts::RunFacts::default()
    }
}

/// Returns a job's access rights to its repository's caches, or None if the job has no repository.
pub fn cache_access(state: &JobView, job: JobId) -> Option<CacheAccess> {
    let run = state.runs().get(&job.run)?;
    let own = state.contexts().get(&job).and_then(|own| serde_json::from_str::<Json>(own).ok());
    let stated = own.and_then(|own| CacheMode::from_name(own.get(contexts::CACHE_MODE)?.as_str()?));
    let stated = if state.purpose(job.run).uses_caches() { stated } else { Some(CacheMode::None) };
    Some(CacheAccess::new(state, run.repo?, &run.event, stated))
}

/// Returns the labels of all nodes and pools in the cluster.
pub fn cluster_labels(state: &ClusterState) -> BTreeSet<String> {
    let all = BTreeSet::from_iter(state.offered_labels().flat_map(domain::Labels::iter));
    all.into_iter().map(str::to_owned).collect()
}

/// Builds all contexts of a job, by name.
///
/// # Errors
/// Fails if the job's stored contexts cannot be parsed, or if its `needs` or passed secrets cannot be
/// evaluated.
pub fn job_contexts(
    state: &JobView,
    job: JobId,
    facts: &JobFacts<'_>,
    secrets: &JobSecrets,
    variables: &Variables,
) -> Result<Vec<(String, Value)>, ContextError> {
    let variables: BTreeMap<_, _> = variables.iter().cloned().collect();
    let mut all = vec![("vars".to_owned(), json!(variables))];
    let mut passed = None;
    let mut called = Json::Null;
    if let Some(own) = state.contexts().get(&job).filter(|own| !own.is_empty()) {
        let mut own: Map<String, Json> =
            serde_json::from_str(own).map_err(|source| ContextError::Unreadable { job, source })?;
        // These are stored for the node only. Hide them from expressions.
        called = own.remove(contexts::CALLED_WORKFLOW).unwrap_or_default();
        own.remove("permissions");
        own.remove(contexts::CACHE_MODE);
        // A called workflow has only the secrets that its caller passed.
        passed = own.remove("secrets");
        all.extend(own);
    }
    let value = |(name, json): (String, Json)| Ok((name, from_json(&json.to_string())?));
    let mut all = all.into_iter().map(value).collect::<Result<Vec<_>, ContextError>>()?;
    let github = Value::Object(with_token(github(facts), secrets).into());
    let mut of_job = contexts::job_workflow(&github, &facts.run.path, &from_json(&called.to_string())?);
    of_job.insert("check_run_id", Value::Number(crate::run_api::job_id(job) as f64));
    all.push(("job".to_owned(), Value::Object(of_job.into())));
    all.push(("github".to_owned(), github));
    all.push(("runner".to_owned(), Value::Object(runner(facts).into())));
    all.push(("needs".to_owned(), needs::context(state, job)?));
    let job_secrets = match passed {
        None => secrets_context(&secrets.all()),
        Some(passed) => {
            // The calling job has no environment, so its expressions see only the repository's secrets. The
            // secrets of the called job's own environment take precedence over those that were passed.
            all.push(("secrets".to_owned(), secrets_context(&secrets.repository)));
            let from_caller =
                evaluate_passed_secrets(&passed, &all, secrets_object(&secrets.environment), 0)?;
            all.pop();
            with_own_token(from_caller, secrets)
        }
    };
    all.push(("secrets".to_owned(), job_secrets));
    Ok(all)
}

/// Adds the properties of `more` to the `job` context.
pub fn extend_job_context(contexts: &mut [(String, Value)], more: &Value) {
    if let Some((_, Value::Object(job))) = contexts.iter_mut().find(|(name, _)| name == "job")
        && let Value::Object(more) = more
    {
        *job = job.with(more.iter().map(|(name, value)| (name, value.clone()))).into();
    }
}

/// The secret that jobs also see as `github.token`.
pub const TOKEN: &str = "GITHUB_TOKEN";

/// Adds `token` to the `github` context, if the job has a `GITHUB_TOKEN` secret.
fn with_token(github: Object, secrets: &JobSecrets) -> Object {
    match secrets.all().get(TOKEN) {
        Some(Ok(token)) => github.with([("token", Value::text(token))]),
        Some(Err(why)) => {
            let mut github = github.without(&["token"]);
            github.withhold("token", &why.to_string());
            github
        }
        None => github,
    }
}

/// Adds `GITHUB_TOKEN` to a called workflow's secrets. As on GitHub, the caller need not pass it explicitly.
fn with_own_token(secrets: Value, own: &JobSecrets) -> Value {
    let Value::Object(passed) = &secrets else { return secrets };
    let mut all = (**passed).clone();
    match own.all().remove(TOKEN) {
        Some(Ok(token)) => all.insert(TOKEN, Value::text(&token)),
        Some(Err(why)) if all.get(TOKEN).is_none() => all.withhold(TOKEN, &why.to_string()),
        Some(Err(_)) | None => {}
    }
    Value::Object(all.into())
}

fn secrets_context(secrets: &SecretValues) -> Value {
    Value::Object(secrets_object(secrets).into())
}

/// Builds the `secrets` object. A secret that cannot be decrypted fails only the expressions that use it.
fn secrets_object(secrets: &SecretValues) -> Object {
    let mut context = Object::default();
    for (name, value) in secrets {
        match value {
            Ok(value) => context.insert(name, Value::text(value)),
            Err(why) => context.withhold(name, &why.to_string()),
        }
    }
    context
}

/// Maximum nesting of called workflows.
const MAX_CALL_DEPTH: usize = 10;
/// Maximum total size of the secrets that one caller passes. A repository cannot store this much.
const MAX_PASSED_BYTES: usize = 8 << 20;

/// Evaluates the secrets that a caller passed to a called workflow, and adds them to `secrets`. `passed` maps
/// each secret's name to an expression, and maps the empty name to the caller's contexts. If the caller is
/// itself a called workflow, those contexts include the secrets passed to it. Otherwise the expressions see
/// the repository's secrets.
fn evaluate_passed_secrets(
    passed: &Json,
    outer_contexts: &[(String, Value)],
    mut secrets: Object,
    level: usize,
) -> Result<Value, ContextError> {
    let Json::Object(passed) = passed else { return Ok(Value::Object(secrets.into())) };
    if level > MAX_CALL_DEPTH {
        return Err(ContextError::TooManyCalls);
    }
    let mut contexts = Object::default();
    if let Some(Json::Object(caller)) = passed.get("") {
        for (name, value) in caller {
            let value = match name.as_str() {
                "secrets" => evaluate_passed_secrets(value, outer_contexts, Object::default(), level + 1)?,
                _ => from_json(&value.to_string())?,
            };
            contexts.insert(name, value);
        }
    }
    // From the called workflow's contexts, add only those that are the same for the whole run. `insert` does
    // not overwrite the caller's entries.
    for (name, value) in
        outer_contexts.iter().filter(|(name, _)| matches!(&**name, "github" | "vars" | "secrets"))
    {
        contexts.insert(name, value.clone());
    }
    let mut bytes = 0;
    for (name, text) in passed.iter().filter(|(name, _)| !name.is_empty()) {
        let secret = workflow::evaluate_secret(text.as_str().unwrap_or_default(), &contexts);
        let secret = secret.map_err(|error| error.to_string());
        bytes += secret.as_ref().map_or_else(String::len, Value::size);
        if bytes > MAX_PASSED_BYTES {
            return Err(ContextError::SecretsTooLarge { limit_bytes: MAX_PASSED_BYTES });
        }
        match secret {
            Ok(value) => secrets.insert(name, value),
            Err(why) => secrets.withhold(name, &why),
        }
    }
    Ok(Value::Object(secrets.into()))
}

/// Returns the names and values in the `secrets` context.
pub fn secret_values(contexts: &[(String, Value)]) -> Vec<(String, String)> {
    let found = contexts.iter().find(|(name, _)| name == "secrets");
    let Some((_, Value::Object(secrets))) = found else { return Vec::new() };
    secrets.iter().map(|(name, value)| (name.to_owned(), value.as_text().to_string())).collect()
}

pub fn github(facts: &JobFacts<'_>) -> Object {
    let mut known = contexts::RunFacts {
        run_attempt: u32::from(facts.attempt.number) + facts.first.map_or(0, |first| first.attempts),
        ..run_facts(facts.state, facts.repo, facts.attempt.job.run, facts.run, facts.first)
    };
    if let Some(url) = facts.api_url {
        url.clone_into(&mut known.urls.api);
    }
    let mut github = contexts::github(&facts.run.event, &known);
    for (name, value) in
        [("job", facts.job), ("event_path", facts.event_path), ("workspace", facts.workspace)]
    {
        github.insert(name, Value::text(value));
    }
    github
}

pub fn runner(facts: &JobFacts<'_>) -> Object {
    let mut runner = Object::default();
    let parent = facts.workspace.rsplit_once(['/', '\\']).map_or("", |(parent, _)| parent);
    let name = match facts.repo {
        Some(_) => crate::run_api::runner_name(facts.node, facts.attempt.job),
        None => facts.node.to_owned(),
    };
    for (name, value) in [
        ("arch", github_architecture(facts.platform.architecture)),
        ("environment", "self-hosted"),
        ("name", &name),
        ("os", facts.platform.system.name()),
        ("temp", facts.temp),
        ("tool_cache", facts.platform.tool_cache),
        ("workspace", if parent.is_empty() { "/" } else { parent }),
    ] {
        runner.insert(name, Value::text(value));
    }
    if facts.debug {
        runner.insert("debug", Value::text("1"));
    }
    runner
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::job_secrets::SecretError;
    use secrets::OpenError;

    fn secrets(passed: Json) -> Result<Vec<(String, String)>, ContextError> {
        Ok(secret_values(&[("secrets".to_owned(), of_callee(passed)?)]))
    }

    fn of_callee(passed: Json) -> Result<Value, ContextError> {
        let source = OpenError::UnknownKey;
        let unavailable = SecretError::Sealed { name: "GONE".to_owned(), repo: "app".to_owned(), source };
        let own = [("MINE", Ok("a")), ("KEY", Ok("the repository's")), ("GONE", Err(unavailable))];
        let own = own.map(|(name, value)| (name.to_owned(), value.map(str::to_owned)));
        let inputs = Value::object([("e", Value::text("callee"))]);
        let outer_contexts = [("secrets", secrets_context(&own.into())), ("inputs", inputs)];
        evaluate_passed_secrets(
            &passed,
            &outer_contexts.map(|(name, value)| (name.to_owned(), value)),
            Object::default(),
            0,
        )
    }

    #[test]
    fn passed_secrets_cannot_multiply_a_long_text() {
        let mut passed = json!({ "": { "inputs": { "e": "x".repeat(50_000) } } });
        (0..200).for_each(|n| passed[format!("S{n}")] = json!("${{ inputs.e }}"));
        assert_eq!(
            secrets(passed).map_err(|error| error.to_string()),
            Err("secrets: those passed to the workflow take more than 8 MiB".to_owned())
        );
    }

    #[test]
    fn called_workflow_has_only_the_secrets_that_it_was_given() -> Result<(), ContextError> {
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(secrets(json!({}))?, []);
        assert_eq!(secrets(json!({ "KEY": "${{ secrets.MINE }}!" }))?, [pair("KEY", "a!")]);
        // If the caller was itself called, its expressions see what it was given, not the repository's
        // secrets.
        let outer = json!({ "KEY": "${{ secrets.MINE }}" });
        let inner =
            json!({ "X": "${{ secrets.KEY }}", "Y": "[${{ secrets.MINE }}]", "": { "secrets": outer } });
        assert_eq!(secrets(inner)?, [pair("X", "a"), pair("Y", "[]")]);
        // A secret that cannot be evaluated or decrypted fails only the expressions that use it.
        let passed =
            json!({ "KEY": "${{ nope.X }}", "X": "${{ secrets.GONE }}", "Y": "${{ secrets.MINE }}" });
        assert_eq!(secrets(passed.clone())?, [pair("Y", "a")]);
        let mut contexts = Object::default();
        contexts.insert("secrets", of_callee(passed)?);
        let refused = |text| {
            workflow::evaluate_secret(text, &contexts)
                .err()
                .map(|error| error.to_string())
                .unwrap_or_default()
        };
        assert!(refused("${{ secrets.KEY }}").contains("nope"));
        assert!(refused("${{ secrets['x'] }}").contains("the secret GONE of app"));
        for whole in ["${{ toJSON(secrets) }}", "${{ join(secrets.*) }}", "${{ secrets }}"] {
            assert!(!refused(whole).is_empty(), "{whole}");
        }
        assert_eq!(refused("${{ secrets.Y }} ${{ secrets.UNKNOWN }}"), "");
        // Other contexts are the caller's, even if the called workflow has one of the same name.
        let named = "${{ secrets[format('{0}NE', inputs.e)] }}";
        let caller = json!({ "inputs": { "e": "MI" } });
        assert_eq!(secrets(json!({ "KEY": named, "": caller }))?, [pair("KEY", "a")]);
        assert_eq!(secrets(json!({ "KEY": named }))?, [pair("KEY", "")]);
        Ok(())
    }
}
