//! Gathers the facts that decide an event's trust level, from the git server and the state.

use cluster_state::ClusterState;
use common::text::shorten;
use domain::{Event, EventKind, PullRequest, Repo, RepoId, TrustLevel, TrustSettings, VerifiedFacts};
use git::{Error, Mirrors, Source};
use workflow::contexts;
use workflow::expression::Value;

use super::base_commit;
use super::commit_files::contains_word;
use super::payloads::commit_at;

const MAX_BRANCH_CHARS: usize = 255;
const MAX_ID_CHARS: usize = 64;

/// The payload fields in which the various forges name a pull request's head commit.
const HEAD_COMMIT_FIELDS: [&[&str]; 4] = [
    &["pull_request", "head", "sha"],
    &["merge_request", "last_commit", "id"],
    &["pullrequest", "source", "commit", "hash"],
    &["pullRequest", "fromRef", "latestCommit"],
];

/// Determines an event's trust level and related facts. `subject` must already have checked that the event's
/// ref contains its commit. `source` identifies the repository.
pub(super) async fn verify(
    state: &ClusterState,
    mirrors: &Mirrors,
    repo: &Repo,
    event: &Event,
    source: Source,
    default_ref: String,
    has_conflict: bool,
) -> Result<VerifiedFacts, Error> {
    let is_protected = !event.is_trial() && repo.protects(event.ref_and_commit().0, &default_ref);
    let base_commit = Box::pin(base_commit::find(mirrors, source.repo, event, &default_ref)).await;
    let cause = event.cause.and_then(|run| state.runs.get(&run)).map(|run| &run.event);
    let level = TrustLevel::decide(event, is_protected, cause.map(|cause| cause.trust()));
    let pull_request_head = match cause {
        _ if repo.access.status.is_none() => String::new(),
        Some(cause) => cause.status_commit().to_owned(),
        None => pull_request_head(mirrors, event, source).await?,
    };
    Ok(VerifiedFacts {
        level,
        is_protected,
        default_ref,
        pull_request_head,
        pull_request: pull_request(event),
        has_conflict: has_conflict.into(),
        sender_id: sender_id(event).into(),
        chain_length: Default::default(),
        workflow_commit: Default::default(),
        has_committed_actions: true.into(),
        has_token_aliases: true.into(),
        is_private: Default::default(),
        base_commit: base_commit.into(),
        shadow: Default::default(),
        hold: Default::default(),
    })
}

/// Computes [`VerifiedFacts::is_private`]. Without a connection, only the webhook says what the forge shows.
pub(super) fn is_private(state: &ClusterState, repo: RepoId, event: &Event) -> Option<bool> {
    let status = state.repo_status(repo);
    match status.link {
        _ if status.is_public => Some(false),
        Some(link) => Some(!link.is_public),
        None => contexts::text_at(&contexts::payload(event), &["repository", "private"]).parse().ok(),
    }
}

fn sender_id(event: &Event) -> String {
    shorten(&contexts::text_at(&contexts::payload(event), &["sender", "id"]), MAX_ID_CHARS)
}

fn pull_request(event: &Event) -> Option<PullRequest> {
    let payload = event.kind.builds_pull_request().then(|| contexts::payload(event))?;
    let field = |path: &[&str]| contexts::text_at(&payload, &[&["pull_request"], path].concat());
    let mut branch = field(&["head", "ref"]);
    if event.has_foreign_head() {
        let fork = field(&["head", "repo", "full_name"]);
        branch = format!("{}:{branch}", fork.split_once('/').map_or("fork", |(owner, _)| owner));
    }
    Some(PullRequest { number: field(&["number"]).parse().ok()?, branch: shorten(&branch, MAX_BRANCH_CHARS) })
}

/// Returns a path and a warning for each workflow file that mentions a repository or owner id that was not
/// registered. Scans all files, so call it from a blocking thread.
pub(super) fn unknown_id_warnings(
    trust: &TrustSettings,
    files: &[(String, Vec<u8>)],
) -> Vec<(Option<String>, String)> {
    let ids = [
        (trust.forge_id, "repository_id", "is Troupe's own id", "--forge-id"),
        (trust.forge_owner_id, "repository_owner_id", "is empty", "--forge-owner-id"),
    ];
    let mut warnings = Vec::new();
    for (path, bytes) in files {
        for (_, name, value, option) in ids.iter().filter(|(id, ..)| id.is_none()) {
            if ["github.", "github_"].iter().any(|prefix| contains_word(bytes, &format!("{prefix}{name}"))) {
                let warning = format!(
                    "github.{name} {value}; set the forge's with troupe repo add NAME URL {option} ID"
                );
                warnings.push((Some(path.clone()), warning));
            }
        }
    }
    warnings
}

/// Finds the pull request's head commit for a `pull_request_target` or `issue_comment` event. Returns an
/// empty string for other events, or if no head is found.
async fn pull_request_head(mirrors: &Mirrors, event: &Event, source: Source) -> Result<String, Error> {
    if !matches!(event.kind, EventKind::PullRequestTarget | EventKind::IssueComment) {
        return Ok(String::new());
    }
    let payload = contexts::payload(event);
    if let Some(head) = commit_at(&payload, &HEAD_COMMIT_FIELDS) {
        return Ok(head);
    }
    // Comment payloads from GitHub and Gitea have no commit, so fetch the pull request's ref.
    let Some(number) = commented_pull_request(&payload) else { return Ok(String::new()) };
    match mirrors.ensure_commit(&Source { git_ref: format!("refs/pull/{number}/head"), ..source }).await {
        Err(Error::NoSuchCommit { .. }) => Ok(String::new()),
        found => Ok(found?.commit),
    }
}

fn commented_pull_request(payload: &Value) -> Option<u64> {
    let Value::Object(fields) = payload else { return None };
    let Value::Object(issue) = fields.get("issue")? else { return None };
    let is_pull_request = matches!(issue.get("pull_request"), Some(Value::Object(_)));
    contexts::text_at(payload, &["issue", "number"]).parse().ok().filter(|_| is_pull_request)
}
