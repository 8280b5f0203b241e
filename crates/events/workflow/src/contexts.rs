//! The `github` and `vars` contexts of a run. Rules: GitHub, "Contexts reference".

use std::collections::BTreeSet;

use std::borrow::Cow;
use std::io::Read as _;

use domain::{ActionSource, Resource};
use flate2::read::ZlibDecoder;
use serde::{Deserialize, Serialize};

use crate::expression::{Object, Value};
use crate::remote::Remote;

/// The key under which a job's stored contexts hold its `cache-mode`. Expressions cannot access it.
pub const CACHE_MODE: &str = "cache-mode";

/// The key under which they hold the `path` of the called workflow that has the job, and its `commit` and full
/// `ref` if that is in another repository.
pub const CALLED_WORKFLOW: &str = domain::CALLED_WORKFLOW;

/// What is known about a run when its jobs are created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunFacts {
    /// The repository's name, taken from its clone URL.
    pub repository: String,
    /// Other names under which the repository is registered.
    pub other_names: Vec<String>,
    /// Empty if the run has no repository.
    pub repository_id: String,
    /// The forge's id for the repository's owner. Empty if unknown.
    pub owner_id: String,
    pub workflow: String,
    pub run_id: String,
    /// The run's number within its workflow. During expansion, this is the first number to assign to
    /// workflows that have no entry in `run_numbers`.
    pub run_number: u64,
    /// The next run number of each workflow, by path.
    pub run_numbers: Vec<(String, u64)>,
    /// The value of `github.run_attempt`. 0 is treated as 1.
    pub run_attempt: u32,
    /// The name of the event's sender, if the event has only an id.
    pub sender_name: Option<String>,
    /// Who started the rerun. None if this is not a rerun.
    pub rerun_by: Option<String>,
    /// The path of the workflow file.
    pub path: String,
    pub urls: Urls,
    /// The names and values for the `vars` context.
    pub variables: Vec<(String, String)>,
    /// The labels of all nodes in the cluster.
    pub labels: BTreeSet<String>,
}

/// A forge's URLs. Unknown URLs are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Urls {
    /// The web server's URL, in the form `https://HOST`.
    pub server: String,
    /// The base URL of the API.
    pub api: String,
    pub graphql: String,
}

impl RunFacts {
    /// Builds the `vars` context.
    #[must_use]
    pub fn vars(&self) -> Value {
        Value::object(self.variables.iter().map(|(name, value)| (name.clone(), Value::text(value))))
    }
}

/// Builds the part of the `github` context that is known before any job runs. Omits `retention_days` and the
/// ids of an action's repository, which have no equivalent in Troupe. `env` and `path` are available only as
/// environment variables of each step.
#[must_use]
pub fn github(event: &domain::Event, facts: &RunFacts) -> Object {
    github_with_payload(event, payload(event), facts)
}

/// Works like [`github`], but takes a parsed payload to avoid parsing it again.
pub(crate) fn github_with_payload(event: &domain::Event, payload: Value, facts: &RunFacts) -> Object {
    let (git_ref, commit) = event.ref_and_commit();
    let (kind, ref_name) = ref_type_and_name(git_ref);
    // Use the repository name from the webhook only if an administrator has registered that name.
    let is_known = |name: &String| {
        let mut known = facts.other_names.iter().chain([&facts.repository]);
        name.contains('/') && known.any(|known| known.eq_ignore_ascii_case(name))
    };
    let claimed_name = Some(text_at(&payload, &["repository", "full_name"])).filter(is_known);
    let repository = claimed_name.as_ref().unwrap_or(&facts.repository);
    let base = event.base_ref.strip_prefix("refs/heads/").unwrap_or(&event.base_ref);
    let head = text_at(&payload, &["pull_request", "head", "ref"]);
    // Runs for forks use the base branch's workflow.
    let (workflow_at, workflow_sha) = if event.has_foreign_head() {
        (event.base_ref.as_str(), workflow_commit(event))
    } else {
        (git_ref, commit)
    };
    let path = format!("{repository}/{}@{workflow_at}", facts.path);
    let host = facts.urls.server.split_once("://").map(|(_, host)| host);
    let texts = [
        ("event_name", event.kind.as_str()),
        ("sha", commit),
        ("ref", git_ref),
        ("ref_name", ref_name),
        ("ref_type", kind),
        ("actor", facts.sender_name.as_ref().unwrap_or(&event.sender)),
        ("actor_id", &text_at(&payload, &["sender", "id"])),
        ("triggering_actor", facts.rerun_by.as_ref().or(facts.sender_name.as_ref()).unwrap_or(&event.sender)),
        ("repository", repository),
        ("repository_id", &facts.repository_id),
        ("repository_owner", repository.rsplit_once('/').map_or("", |(owner, _)| owner)),
        ("repository_owner_id", &facts.owner_id),
        ("repositoryUrl", &host.map_or(String::new(), |host| format!("git://{host}/{repository}.git"))),
        ("workflow", &facts.workflow),
        ("workflow_ref", if facts.path.is_empty() { "" } else { &path }),
        ("workflow_sha", if facts.path.is_empty() { "" } else { workflow_sha }),
        ("run_id", &facts.run_id),
        ("run_attempt", &facts.run_attempt.max(1).to_string()),
        ("head_ref", &head),
        ("base_ref", base),
        ("server_url", &facts.urls.server),
        ("api_url", &facts.urls.api),
        ("graphql_url", &facts.urls.graphql),
        ("secret_source", if event.may_use(Resource::Secrets) { "Actions" } else { "None" }),
        ("token", ""),
    ];
    let mut github = Object::default();
    for (name, value) in texts {
        github.insert(name, Value::text(value));
    }
    // A warm-up shows another ref than its own.
    let is_protected =
        event.warm_up.is_none() && event.verified.as_ref().is_some_and(|verified| verified.is_protected);
    github.insert("ref_protected", Value::Boolean(is_protected));
    if facts.run_number > 0 {
        github.insert("run_number", Value::text(facts.run_number.to_string()));
    }
    github.insert("event", payload);
    github
}

/// Empty for an event from before release 0.5, and in a dry run.
fn workflow_commit(event: &domain::Event) -> &str {
    event.verified.as_ref().map_or("", |verified| &verified.workflow_commit)
}

/// Returns what `$/` means in the files of the run's own repository. Without it, such an action is in the workspace.
#[must_use]
pub fn own_source(event: &domain::Event, repository: &str) -> Option<ActionSource> {
    let commit =
        event.verified.as_ref().filter(|verified| *verified.has_committed_actions)?.workflow_commit.as_str();
    Some(ActionSource {
        // The name comes from a clone URL, and becomes a path on the node.
        repository: Vec::from_iter(repository.split('/').filter(|part| !matches!(*part, "" | "." | "..")))
            .join("/"),
        git_ref: commit.to_owned(),
        clone_url: String::new(),
        commit: commit.to_owned(),
    })
}

/// Builds the properties of the `job` context that name the file which defines the job. `run_path` is the file of its
/// run, and `called` is what the job stores under [`CALLED_WORKFLOW`].
#[must_use]
pub fn job_workflow(github: &Value, run_path: &str, called: &Value) -> Object {
    let called = |part| Some(text_at(called, &[part])).filter(|text| !text.is_empty());
    let path = called("path").unwrap_or_else(|| run_path.to_owned());
    let (file, commit) = Remote::parse(&path).zip(called("commit")).unwrap_or_else(|| {
        let repository = text_at(github, &["repository"]);
        let of_run = text_at(github, &["workflow_ref"]);
        let git_ref =
            of_run.strip_prefix(&format!("{repository}/{run_path}@")).unwrap_or_default().to_owned();
        (Remote { repository, path, git_ref }, text_at(github, &["workflow_sha"]))
    });
    let after_server = file.repository.split_once("://").and_then(|(_, rest)| rest.split_once('/'));
    let repository = after_server.map_or(file.repository.as_str(), |(_, name)| name);
    let git_ref = called("ref").unwrap_or(file.git_ref);
    Object::default().with([
        ("workflow_ref", Value::text(format!("{repository}/{}@{git_ref}", file.path))),
        ("workflow_sha", Value::text(commit)),
        ("workflow_repository", Value::text(repository)),
        ("workflow_file_path", Value::text(file.path)),
    ])
}

/// Returns a ref's type and short name. For a pull request, GitHub uses `branch` and a name like `7/merge`.
fn ref_type_and_name(git_ref: &str) -> (&'static str, &str) {
    if let Some(tag) = git_ref.strip_prefix("refs/tags/") {
        return ("tag", tag);
    }
    let of_branches = ["refs/heads/", "refs/pull/", "refs/merge-requests/", "refs/pull-requests/"];
    let name = of_branches.iter().find_map(|prefix| git_ref.strip_prefix(prefix));
    ("branch", name.unwrap_or(git_ref))
}

/// Maximum size of a decompressed payload. Every stored payload is smaller.
const MAX_PAYLOAD_BYTES: u64 = 4 << 20;

/// Returns an event's payload as JSON text, decompressed if necessary. Empty if the event has no payload.
#[must_use]
pub fn payload_text(event: &domain::Event) -> Cow<'_, str> {
    if event.whole.is_empty() {
        return Cow::Borrowed(&event.payload);
    }
    let mut text = String::new();
    let read = ZlibDecoder::new(&event.whole[..]).take(MAX_PAYLOAD_BYTES).read_to_string(&mut text);
    // Treat a damaged payload as missing.
    if read.is_err() {
        text.clear();
    }
    Cow::Owned(text)
}

/// Parses an event's payload. Returns an empty object if the payload is missing or invalid.
#[must_use]
pub fn payload(event: &domain::Event) -> Value {
    match crate::expression::from_json(&payload_text(event)) {
        Ok(value @ Value::Object(_)) => value,
        _ => Value::Object(std::sync::Arc::default()),
    }
}

/// Follows `path` through nested objects and returns the scalar there as text, or else an empty string.
#[must_use]
pub fn text_at(value: &Value, path: &[&str]) -> String {
    let mut at = value;
    for name in path {
        let Value::Object(object) = at else { return String::new() };
        let Some(next) = object.get(name) else { return String::new() };
        at = next;
    }
    if at.is_primitive() { at.as_text().to_string() } else { String::new() }
}

/// Parses a job's stored contexts from JSON. Returns an empty object if the text is empty or invalid.
#[must_use]
pub fn parse_stored(text: &str) -> Object {
    match crate::expression::from_json(text) {
        Ok(Value::Object(object)) => (*object).clone(),
        _ => Object::default(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use domain::{Event, EventKind};

    fn known(event: &Event) -> Object {
        let urls = Urls {
            server: "https://forge.example:8443".to_owned(),
            api: "https://forge.example:8443/api/v3".to_owned(),
            graphql: String::new(),
        };
        let path = ".github/workflows/ci.yml".to_owned();
        github(
            event,
            &RunFacts {
                repository: "team/app".to_owned(),
                repository_id: "3".to_owned(),
                path,
                urls,
                ..RunFacts::default()
            },
        )
    }

    #[test]
    fn github_context_names_ref_and_workflow() {
        let commit = "c".repeat(40);
        let event = |kind, git_ref: &str, from_fork| Event {
            git_ref: git_ref.to_owned(),
            commit: commit.clone(),
            base_ref: "refs/heads/main".to_owned(),
            payload: r#"{"sender":{"id":5},"repository":{"id":7,"full_name":"pay/api","owner":{"id":9}}}"#
                .to_owned(),
            from_fork,
            ..Event::new(kind)
        };
        let push = EventKind::Push;
        let request = EventKind::PullRequest;
        let of_file = |at: &str| format!("team/app/.github/workflows/ci.yml@{at}");
        for (event, kind, name, workflow, sha) in [
            (event(push, "refs/heads/a/b", false), "branch", "a/b", "refs/heads/a/b", commit.as_str()),
            (event(push, "refs/tags/v1", false), "tag", "v1", "refs/tags/v1", &commit),
            (event(request, "refs/pull/7/head", false), "branch", "7/head", "refs/pull/7/head", &commit),
            (event(request, "refs/merge-requests/7/head", true), "branch", "7/head", "refs/heads/main", ""),
            (
                event(request, "refs/pull-requests/7/from", false),
                "branch",
                "7/from",
                "refs/pull-requests/7/from",
                &commit,
            ),
        ] {
            let found = Value::Object(known(&event).into());
            for (key, wanted) in [
                ("ref_type", kind),
                ("ref_name", name),
                ("workflow_ref", &of_file(workflow)),
                ("workflow_sha", sha),
                ("secret_source", if event.from_fork { "None" } else { "Actions" }),
                ("run_attempt", "1"),
                ("actor_id", "5"),
                ("repository_id", "3"),
                ("repository_owner_id", ""),
                ("repositoryUrl", "git://forge.example:8443/team/app.git"),
                ("server_url", "https://forge.example:8443"),
                ("api_url", "https://forge.example:8443/api/v3"),
                ("ref_protected", "false"),
            ] {
                assert_eq!(text_at(&found, &[key]), wanted, "{key} of {}", event.git_ref);
            }
        }
    }
}
