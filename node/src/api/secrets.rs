//! Secrets of repositories and of their environments. They are stored sealed, listed by name, and never
//! shown.

use domain::{
    ClusterState, Command, PutEnvironmentSecret, PutLimitedSecret, RemoveEnvironmentSecret, Reply, RepoId,
    RepoName,
};
use vault::Purpose;
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{MAX_SECRET_BYTES, PutSecret, SecretLimitsView, SecretNames, SecretPut, SecretRemoved};
use super::problem::{Code, Problem};
use super::repos::repo_id;
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, environments, json, registration, unexpected};

/// Limit for the name of a secret or variable, in bytes.
const MAX_NAME_BYTES: usize = 255;

/// The environment that the request is for; None for the repository itself.
pub(super) fn environment_of(request: &Request) -> Result<Option<String>, Problem> {
    request.param("environment")
}

/// Names of secrets, in order.
pub(super) fn names(state: &ClusterState, repo: RepoId, environment: Option<&str>) -> Vec<String> {
    match environment {
        None => state.secrets_of(repo).map(|(name, _)| name.to_owned()).collect(),
        Some(environment) => {
            state.secrets_of_environment(repo, environment).map(|(name, _)| name.to_owned()).collect()
        }
    }
}

/// Fails with `NotFound` if the environment is not registered.
pub(super) fn registered(
    state: &ClusterState,
    repo: RepoId,
    environment: Option<&str>,
) -> Result<(), Problem> {
    let Some(name) = environment else { return Ok(()) };
    if environments::find(state, repo, name).is_some() {
        return Ok(());
    }
    let detail = format!("no environment {name:?}; register it first with `troupe environment set`");
    Err(Problem::new(Code::NotFound, detail))
}

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let environment = environment_of(request)?;
    let state = api.store.state();
    registered(&state, repo, environment.as_deref())?;
    let names = names(&state, repo, environment.as_deref());
    let limits_of = |name: &String| {
        Some((
            name.clone(),
            SecretLimitsView::of(state.limits_of_secret(repo, environment.as_deref(), name)?),
        ))
    };
    let limits = names.iter().filter_map(limits_of).collect();
    json(StatusCode::OK, &SecretNames { names, limits })
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let repo: RepoName = request.id("repo")?;
    let (name, environment) = (name_of(request, "secret")?, environment_of(request)?);
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let PutSecret { value, limits } = request::json(&body)?;
    if let Some(bytes) =
        value.as_ref().map(String::len).filter(|bytes| !(1..=MAX_SECRET_BYTES).contains(bytes))
    {
        let why = format!("{bytes} bytes, expected 1 to {MAX_SECRET_BYTES}");
        return Err(Problem::invalid("value", why));
    }
    let limits = limits.map(SecretLimitsView::parse).transpose();
    let limits = limits.map_err(|why| Problem::invalid("limits.events", why))?;
    let id = repo_id(api, &repo)?;
    registered(&api.store.state(), id, environment.as_deref())?;
    let existed = names(&api.store.state(), id, environment.as_deref()).contains(&name);
    let lower = environment.as_deref().map(str::to_lowercase);
    let purpose = lower.as_deref().map_or(Purpose::Jobs(&name), |of| Purpose::Environment(of, &name));
    let value = value.map(|value| registration::seal(api, repo.as_str(), purpose, &value)).transpose()?;
    let command = match (value, limits, environment) {
        (value, Some(limits), environment) => {
            PutLimitedSecret { repo: id, environment, name: name.clone(), value, limits }.into()
        }
        (Some(value), None, None) => Command::PutSecret { repo: id, name: name.clone(), value },
        (Some(value), None, Some(environment)) => {
            PutEnvironmentSecret { repo: id, environment, name: name.clone(), value }.into()
        }
        (None, None, _) => return Err(Problem::invalid("value", "required, unless the request has limits")),
    };
    match api.change(caller, command).await? {
        Reply::Done => {
            let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
            json(status, &SecretPut { name, existed })
        }
        other => Err(unexpected(other)),
    }
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let name = name_of(request, "secret")?;
    let command = match environment_of(request)? {
        None => Command::RemoveSecret { repo, name: name.clone() },
        Some(environment) => RemoveEnvironmentSecret { repo, environment, name: name.clone() }.into(),
    };
    match api.change(caller, command).await? {
        Reply::Done => json(StatusCode::OK, &SecretRemoved { removed: name }),
        other => Err(unexpected(other)),
    }
}

/// The name of a secret or variable from the path. The rules are GitHub's: upper-case letters, digits and
/// `_`; the prefix `GITHUB_` is reserved, except for `GITHUB_TOKEN`, which no forge provides here.
pub(super) fn name_of(request: &Request, what: &'static str) -> Result<String, Problem> {
    let name: String = request.id(what)?;
    let first = |c: char| c.is_ascii_uppercase() || c == '_';
    let fine = name.len() <= MAX_NAME_BYTES
        && name.starts_with(first)
        && name.chars().all(|c| first(c) || c.is_ascii_digit())
        && (what == "secret" && name == "GITHUB_TOKEN" || !name.starts_with("GITHUB_"));
    if fine {
        return Ok(name);
    }
    let except = if what == "secret" { ", except for GITHUB_TOKEN" } else { "" };
    let why = format!(
        "expected 1 to {MAX_NAME_BYTES} upper-case letters, digits and _, not beginning with a digit or \
         GITHUB_{except}"
    );
    Err(Problem::invalid(what, why))
}
