//! Variables of repositories and of their environments: the values of `vars` in workflows. They are not secret.

use domain::{Command, PutEnvironmentVariable, RemoveEnvironmentVariable, Reply, RepoId};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{PutVariable, VariablePut, VariableRemoved, VariableView};
use super::page::Page;
use super::problem::Problem;
use super::repos::repo_id;
use super::request::{self, Request};
use super::routes::Api;
use super::secrets::{environment_of, name_of, registered};
use super::{Answer, json, unexpected};

/// The variables of an environment, or those of the repository itself.
fn all(api: &Api, repo: RepoId, environment: Option<&str>) -> Result<Vec<VariableView>, Problem> {
    let state = api.store.state();
    registered(&state, repo, environment)?;
    let view = |(name, value): (&str, &str)| VariableView { name: name.to_owned(), value: value.to_owned() };
    Ok(match environment {
        None => state.variables_of(repo).map(view).collect(),
        Some(environment) => state.variables_of_environment(repo, environment).map(view).collect(),
    })
}

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    json(StatusCode::OK, &Page { items: all(api, repo, environment_of(request)?.as_deref())?, next: None })
}

pub(super) async fn put(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let (name, environment) = (name_of(request, "variable")?, environment_of(request)?);
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let PutVariable { value } = request::json(&body)?;
    let existed = all(api, repo, environment.as_deref())?.iter().any(|known| known.name == name);
    let command = match environment {
        None => Command::PutVariable { repo, name: name.clone(), value },
        Some(environment) => PutEnvironmentVariable { repo, environment, name: name.clone(), value }.into(),
    };
    match api.change(caller, command).await? {
        Reply::Done => {
            let status = if existed { StatusCode::OK } else { StatusCode::CREATED };
            json(status, &VariablePut { name, existed })
        }
        other => Err(unexpected(other)),
    }
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let repo = repo_id(api, &request.id("repo")?)?;
    let name = name_of(request, "variable")?;
    let command = match environment_of(request)? {
        None => Command::RemoveVariable { repo, name: name.clone() },
        Some(environment) => RemoveEnvironmentVariable { repo, environment, name: name.clone() }.into(),
    };
    match api.change(caller, command).await? {
        Reply::Done => json(StatusCode::OK, &VariableRemoved { removed: name }),
        other => Err(unexpected(other)),
    }
}
