//! Lists organizations and repositories on Gitea and Forgejo.

use forge::status::encode_segment;
use serde::Deserialize;

use crate::github_format::Repository;
use crate::request::if_permitted;
use crate::{Error, ForgeApi, ForgeRepo};

#[derive(Deserialize)]
struct Organization {
    name: String,
}

#[derive(Deserialize)]
struct Team {
    name: String,
    organization: Organization,
}

pub(crate) async fn organizations(api: &ForgeApi<'_>) -> Result<Vec<String>, Error> {
    let organizations: Vec<Organization> =
        api.pages("list the account's organizations", "/user/orgs").all().await?;
    let teams: Vec<Team> = if_permitted(api.pages("list the account's teams", "/user/teams").all().await)?;
    let teams = teams.into_iter().map(|team| format!("{}/{}", team.organization.name, team.name));
    Ok(organizations.into_iter().map(|organization| organization.name).chain(teams).collect())
}

pub(crate) async fn own_repos(api: &ForgeApi<'_>, purpose: &str) -> Result<Vec<ForgeRepo>, Error> {
    let repos: Vec<Repository> = api.pages(purpose, "/user/repos").all().await?;
    Ok(repos.into_iter().map(ForgeRepo::from).collect())
}

pub(crate) async fn organization_repos(
    api: &ForgeApi<'_>,
    purpose: &str,
    organization: &str,
) -> Result<Vec<ForgeRepo>, Error> {
    let path = format!("/orgs/{}/repos", encode_segment(organization));
    let repos: Vec<Repository> = api.pages(purpose, &path).all().await?;
    Ok(repos.into_iter().filter(|repo| !repo.archived).map(ForgeRepo::from).collect())
}
