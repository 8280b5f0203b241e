//! Builds the claims of a job's identity token. Rules: GitHub, "OpenID Connect reference".

use cluster_state::{ClusterState, JobView};
use domain::{AttemptId, Event, Resource, Timestamp, TrustLevel};
use serde_json::{Map, Value as Json};
use workflow::contexts::{self, CALLED_WORKFLOW};
use workflow::expression::Value;

use super::JobFacts;

const VALID_SECONDS: u64 = 300;
/// The clock of whoever checks the token may be behind.
const EARLY_SECONDS: u64 = 600;

/// Claims that have the value of the same field in the `github` context.
const FROM_CONTEXT: [&str; 16] = [
    "actor",
    "actor_id",
    "base_ref",
    "event_name",
    "head_ref",
    "ref",
    "ref_protected",
    "ref_type",
    "repository_id",
    "repository_owner_id",
    "run_attempt",
    "run_id",
    "run_number",
    "sha",
    "workflow",
    "workflow_sha",
];
const OTHERS: [&str; 17] = [
    "aud",
    "environment",
    "exp",
    "iat",
    "iss",
    "job_workflow_ref",
    "job_workflow_sha",
    "jti",
    "nbf",
    "repository",
    "repository_owner",
    "repository_visibility",
    "runner_environment",
    "sub",
    "troupe_attempt",
    "trust",
    "workflow_ref",
];

pub fn names() -> impl Iterator<Item = &'static str> {
    OTHERS.into_iter().chain(FROM_CONTEXT)
}

/// Returns why the runs of an event get no token.
#[must_use]
pub fn why_refused(event: &Event) -> Option<&'static str> {
    if event.is_trial() {
        Some("this run is a trial")
    } else if event.shadow().is_some() {
        Some("this run is in shadow")
    } else if !event.may_use(Resource::IdentityTokens) {
        Some("runs of the trust level `fork` get none")
    } else {
        event
            .verified
            .is_none()
            .then_some("the run's ref was not verified, because it is from before release 0.3")
    }
}

/// Returns None if the job or its repository is gone.
#[must_use]
pub fn subject(state: &JobView, attempt: AttemptId) -> Option<String> {
    let run = state.runs().get(&attempt.job.run)?;
    let facts = super::repository_facts(run.repo?, state.repos().get(&run.repo?)?);
    let github = Value::Object(contexts::github(&run.event, &facts).into());
    subject_from(state, &github, attempt)
}

fn subject_from(state: &JobView, github: &Value, attempt: AttemptId) -> Option<String> {
    let run = state.runs().get(&attempt.job.run)?;
    let repo = state.repos().get(&run.repo?)?;
    let environment = state.jobs().get(&attempt.job)?.environment.as_deref();
    let is_lowered = state.restricting_influences(attempt).any(|one| one.level < run.event.privilege());
    let field = |name: &str| contexts::text_at(github, &[name]);
    let repository = with_ids(repo.name.as_str(), &field("repository_owner_id"), &field("repository_id"));
    Some(format!("repo:{repository}:{}", purpose(&run.event, environment, is_lowered)))
}

/// Returns None if the job or its repository is gone.
pub(crate) fn build(
    state: &ClusterState,
    attempt: AttemptId,
    issuer: &str,
    audience: Option<String>,
    now: Timestamp,
) -> Option<Json> {
    let job = state.jobs.get(&attempt.job)?;
    let run = state.runs.get(&attempt.job.run)?;
    let repo = state.repos.get(&run.repo?)?;
    let first = state.first_runs.get(&attempt.job.run);
    let [node, workspace, event_path, temp] = [""; 4];
    let facts = JobFacts {
        state,
        run,
        first,
        job: "",
        attempt,
        repo: Some(repo),
        node,
        platform: super::Platform::OF_CONTAINERS,
        workspace,
        event_path,
        temp,
        debug: false,
        api_url: None,
    };
    let github = Value::Object(super::github(&facts).into());
    let field = |name: &str| contexts::text_at(&github, &[name]);

    // `github.repository` comes from the clone URL, which several forges can have in common. This name is unique.
    let name = repo.name.as_str();
    let git_ref = field("ref");
    let owner = name.rsplit_once('/').map_or("", |(owner, _)| owner);
    let stored =
        state.contexts.get(&attempt.job).map(|text| contexts::parse_stored(text)).unwrap_or_default();
    let called = |part| {
        stored.get(CALLED_WORKFLOW).map(|called| contexts::text_at(called, &[part])).unwrap_or_default()
    };
    // The repository `a` with the file `b/.github/workflows/c.yml` must not pass for the repository `a/b`.
    let in_repository = |path: &str| {
        let is_usual = path.starts_with('.') && path.matches('/').count() == 2;
        format!("{name}/{}{path}@{git_ref}", if is_usual { "" } else { "./" })
    };
    let (job_workflow_ref, job_workflow_sha) = match (called("path"), called("commit")) {
        (path, _) if path.is_empty() => (in_repository(&run.path), field("workflow_sha")),
        (path, commit) if commit.is_empty() => (in_repository(&path), field("workflow_sha")),
        elsewhere => elsewhere,
    };
    let default_audience = match field("server_url") {
        server if server.is_empty() => issuer.to_owned(),
        server => format!("{server}/{owner}"),
    };
    let is_public = run.repo.is_some_and(|id| state.repo_status(id).is_public);
    let trust = state.restricting_influences(attempt).map(|one| one.level).fold(run.event.trust(), Ord::min);
    let texts = [
        ("iss", issuer.to_owned()),
        ("sub", subject_from(state, &github, attempt)?),
        ("aud", audience.unwrap_or(default_audience)),
        ("jti", format!("{:032x}", rand::random::<u128>())),
        ("repository", name.to_owned()),
        ("repository_owner", owner.to_owned()),
        ("repository_visibility", if is_public { "public" } else { "private" }.to_owned()),
        ("runner_environment", "self-hosted".to_owned()),
        ("workflow_ref", in_repository(&run.path)),
        ("job_workflow_ref", job_workflow_ref),
        ("job_workflow_sha", job_workflow_sha),
        ("trust", trust.as_str().to_owned()),
        ("troupe_attempt", attempt.to_string()),
    ];
    let environment = job.environment.as_deref().map(|name| ("environment", name.to_owned()));
    let texts = texts.into_iter().chain(environment).chain(FROM_CONTEXT.map(|name| (name, field(name))));
    let seconds = now.0 / 1000;
    let times =
        [("iat", seconds), ("nbf", seconds.saturating_sub(EARLY_SECONDS)), ("exp", seconds + VALID_SECONDS)];
    let all =
        texts.map(|(name, text)| (name, Json::from(text))).chain(times.map(|(name, at)| (name, at.into())));
    Some(Map::from_iter(all.map(|(name, value)| (name.to_owned(), value))).into())
}

/// The ids tell a repository from a later one of the same name.
fn with_ids(name: &str, owner_id: &str, id: &str) -> String {
    match name.rsplit_once('/').filter(|_| !owner_id.is_empty()) {
        Some((owner, name)) => format!("{owner}@{owner_id}/{name}@{id}"),
        None => format!("{name}@{id}"),
    }
}

/// Returns the part of the subject that follows the repository. `is_lowered` says that something less trusted than the run
/// has reached the job.
fn purpose(event: &Event, environment: Option<&str>, is_lowered: bool) -> String {
    let environment =
        environment.map(|name| format!("environment:{}", name.replace('%', "%25").replace(':', "%3A")));
    let kind = event.kind.as_str();
    let git_ref = event.ref_and_commit().0;
    // GitHub gives these the subject of the default branch, although strangers or other branches cause them.
    let weaker = match event.trust() {
        TrustLevel::OutsideEvent => Some(format!("outside_event:{kind}")),
        _ if event.follows_unprotected_branch() => Some("after_branch".to_owned()),
        _ if is_lowered => Some("untrusted_input".to_owned()),
        _ => None,
    };
    if let Some(weaker) = weaker {
        return Vec::from_iter([weaker].into_iter().chain(environment)).join(":");
    }
    match environment {
        Some(environment) => environment,
        None if event.kind.builds_pull_request() => "pull_request".to_owned(),
        None if git_ref.is_empty() => format!("event:{kind}"),
        None => format!("ref:{git_ref}"),
    }
}

#[cfg(test)]
mod tests {
    use domain::EventKind::{Deployment, PullRequest, PullRequestTarget, Push, WorkflowRun};

    use super::*;

    #[test]
    fn subject_names_the_ref_the_environment_or_the_event() {
        for (kind, git_ref, environment, expected) in [
            (Push, "refs/heads/main", None, "ref:refs/heads/main"),
            (Push, "refs/heads/main", Some("a:b%3A"), "environment:a%3Ab%253A"),
            (PullRequest, "refs/pull/1/head", None, "pull_request"),
            (PullRequestTarget, "refs/heads/main", None, "outside_event:pull_request_target"),
            (
                PullRequestTarget,
                "refs/heads/main",
                Some("live"),
                "outside_event:pull_request_target:environment:live",
            ),
            (WorkflowRun, "refs/heads/main", None, "after_branch"),
            (Deployment, "", None, "event:deployment"),
        ] {
            assert_eq!(
                purpose(&Event { git_ref: git_ref.to_owned(), ..Event::new(kind) }, environment, false),
                expected
            );
        }
        assert_eq!([with_ids("a/b", "1", "2"), with_ids("a/b", "", "2")], ["a@1/b@2", "a/b@2"]);
    }
}
