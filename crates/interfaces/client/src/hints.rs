//! Suggests what the user can try after a command fails.
//!
//! Some hints match on a problem's `detail`, because the API has no finer code and released nodes send nothing else.
//! That text chooses only the hint, never an exit code or a retry.

use std::collections::BTreeSet;

use super::reference::RunName;
use super::{Failure, times};
use api_model::dto::JobView;
use api_model::{Code, Problem};
use rustls::{CertificateError, InvalidMessage};

/// Ends the hints for somebody who has no valid token.
const LOCAL_LOGIN: &str = "if nobody has an admin token, run as root on any peer: troupe login --local";

/// Maps the resource named in a "not found" error to the subcommand that lists such resources.
pub const LIST_COMMANDS: [(&str, &str); 14] = [
    ("workflow", "workflow list"),
    ("cache", "cache list"),
    ("run", "runs"),
    ("job", "run show RUN"),
    ("attempt", "run show RUN --steps"),
    ("repository", "repo list"),
    ("node", "nodes"),
    ("member", "cluster members"),
    ("token", "token list"),
    ("secret", "secret list REPO"),
    ("variable", "variable list REPO"),
    ("environment", "environment list REPO"),
    ("notification", "notify list"),
    ("connection", "connection list"),
];

/// Explains why a command goes on waiting: once for queued jobs, and once for each kept job.
#[derive(Debug, Default)]
pub struct WhyHint {
    was_shown: bool,
    kept_jobs: BTreeSet<String>,
    hold_reasons: BTreeSet<String>,
}

impl WhyHint {
    /// Returns a hint the first time that a job is kept or held, or that a queued job has a reason to wait.
    pub fn next<'a>(&mut self, jobs: impl IntoIterator<Item = &'a JobView>) -> Option<String> {
        let jobs = Vec::from_iter(jobs);
        let is_new = |job: &&&JobView| job.kept_until.is_some() && self.kept_jobs.insert(job.id.clone());
        let kept = Vec::from_iter(jobs.iter().filter(is_new).map(|job| for_kept_job(job)));
        if !kept.is_empty() {
            return Some(kept.join(". "));
        }

        let held =
            jobs.iter().filter(|job| job.state == "held").filter_map(|job| Some((job, job.reason.as_ref()?)));
        // One hint is enough for the jobs that wait for the same thing.
        let new = held.filter(|(_, reason)| self.hold_reasons.insert((*reason).clone()));
        let held = Vec::from_iter(
            new.map(|(job, reason)| super::table::one_line(&format!("{}: {reason}", job.key))),
        );
        if !held.is_empty() {
            return Some(held.join(". "));
        }

        let job = jobs.into_iter().find(|job| job.state == "queued" && job.reason.is_some())?;
        let is_first = !std::mem::replace(&mut self.was_shown, true);
        is_first.then(|| format!("to see what the queued job waits for: troupe why {}", job.id))
    }
}

#[must_use]
pub fn for_kept_job(job: &JobView) -> String {
    let JobView { id, key, .. } = job;
    let end = times::relative(job.kept_until);
    format!(
        "{key} has failed and is kept; it finishes {end}. To enter it: troupe shell {id}; to let it finish now: troupe job release {id}"
    )
}

#[must_use]
pub fn for_failure(failure: &Failure) -> Option<String> {
    Some(match failure {
        Failure::Problem(problem) => return for_problem(problem),
        Failure::NoToken => format!("to sign in instead: troupe login URL\n{LOCAL_LOGIN}"),
        Failure::LoginTimeout => {
            format!("to get a new code, run `troupe login` again\n{LOCAL_LOGIN}")
        }
        Failure::NotOwnTokens(_) => "to manage your own tokens, add --own".to_owned(),
        Failure::NotOwnRules(_) => {
            "to manage the rules of a repository that you maintain, add --in-repo REPO".to_owned()
        }
        Failure::NoForge => {
            "an administrator can connect one: troupe connection add NAME --kind KIND".to_owned()
        }
        Failure::UnknownRun {
            name: RunName::Number(Some(repo), _) | RunName::Build { repo: Some(repo), .. },
        } => {
            format!("to list the repository's runs: troupe runs --repo {repo}")
        }
        Failure::UnknownRun { .. } => "to list runs: troupe runs".to_owned(),
        Failure::UnknownJob { run, .. } => format!("to list its jobs: troupe run show {run}"),
        Failure::NoJob { job } => format!("to list its jobs: troupe run show {}", job.run),
        Failure::NoAttempt { job, finished: false, .. } => {
            format!("to see what it waits for: troupe why {job}")
        }
        Failure::NoArtifact { attempt, .. } => format!("to list its files: troupe artifacts {attempt}"),
        Failure::Unreachable { tls_errors, .. }
            if tls_errors.contains(&CertificateError::UnknownIssuer.into()) =>
        {
            "to trust the cluster's own certificate, use a whole token of 0.7 or later, or the address with a # from your account's page; \
             for another CA, use --ca-cert FILE or TROUPE_CA_CERT".to_owned()
        }
        Failure::Unreachable { tls_errors, .. }
            if tls_errors.contains(&InvalidMessage::InvalidContentType.into()) =>
        {
            "the node does not seem to use TLS; try http:// in the address".to_owned()
        }
        _ => return None,
    })
}

pub const OMIT_HOST: &str = "name the repository without its host; to list them: troupe repo list";

/// gh also takes `HOST/OWNER/NAME`.
pub fn begins_with_host(repo: &str) -> bool {
    repo.split_once('/').is_some_and(|(first, rest)| first.contains('.') && rest.contains('/'))
}

pub fn for_problem(problem: &Problem) -> Option<String> {
    let hint = match problem.code {
        Code::NotFound if problem.detail.strip_prefix("no repository ").is_some_and(begins_with_host) => {
            OMIT_HOST
        }
        Code::NotFound => {
            let kind = problem.detail.strip_prefix("no ")?.split(' ').next()?;
            let (_, command) = LIST_COMMANDS.iter().find(|(listed, _)| *listed == kind)?;
            return Some(format!("to list them: troupe {command}"));
        }
        Code::Conflict if problem.detail.ends_with("finished, which does not allow opening a shell") => {
            "to run it again and keep it if it fails: troupe run rerun JOB --debug"
        }
        Code::Forbidden if problem.detail.contains("limited to some repositories") => {
            "ask an administrator of the cluster"
        }
        Code::Forbidden if problem.detail.contains("needs the role") => {
            "roles come from your access to the repository in the forge, or from an administrator's `troupe role add`"
        }
        Code::Forbidden if problem.detail.starts_with("use https://") => return None,
        Code::Unauthorized => {
            let hint = "to sign in: troupe login; or an administrator can create a token: troupe token create NAME --right RIGHT [--repo REPO]";
            return Some(format!("{hint}\n{LOCAL_LOGIN}"));
        }
        Code::Forbidden => {
            let hint =
                "an administrator can create a token: troupe token create NAME --right RIGHT [--repo REPO]";
            return Some(format!("{hint}\n{LOCAL_LOGIN}"));
        }
        Code::Invalid
            if !["unknown parameter", "body: unknown field"].iter().any(|it| problem.detail.contains(it)) =>
        {
            return None;
        }
        Code::Invalid | Code::NoRoute => "the node may run an older release; to see versions: troupe nodes",
        Code::Unavailable => "to check the cluster: troupe status",
        Code::OutputUnavailable => "to see which nodes are lost: troupe nodes",
        Code::QueueFull => "to see the limits and what waits: troupe queue",
        _ => return None,
    };
    Some(hint.to_owned())
}
