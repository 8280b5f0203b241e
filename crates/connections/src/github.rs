//! Lists organizations and repositories on GitHub, with the tokens of an App.

use serde::Deserialize;

use crate::github_format::Repository;
use crate::request::if_permitted;
use crate::{Error, ForgeApi, ForgeRepo};

pub(crate) const API_URL: &str = "https://api.github.com";

#[derive(Deserialize)]
struct Organization {
    login: String,
}

#[derive(Deserialize)]
struct Membership {
    organization: Organization,
}

#[derive(Deserialize)]
struct Team {
    slug: String,
    organization: Organization,
}

#[derive(Deserialize)]
struct Installation {
    id: u64,
}

pub(crate) async fn organizations(api: &ForgeApi<'_>) -> Result<Vec<String>, Error> {
    // `/user/orgs` is empty for fine-grained tokens. Without the state, open invitations would count.
    let memberships: Vec<Membership> =
        api.pages("list the account's organizations", "/user/memberships/orgs?state=active").all().await?;
    let teams: Vec<Team> = if_permitted(api.pages("list the account's teams", "/user/teams").all().await)?;
    let teams = teams.into_iter().map(|team| format!("{}/{}", team.organization.login, team.slug));
    Ok(memberships.into_iter().map(|membership| membership.organization.login).chain(teams).collect())
}

pub(crate) async fn own_repos(api: &ForgeApi<'_>, purpose: &str) -> Result<Vec<ForgeRepo>, Error> {
    let installations: Vec<Installation> =
        api.pages(purpose, "/user/installations").in_field("installations").all().await?;
    let mut all = Vec::new();
    for Installation { id } in installations {
        let path = format!("/user/installations/{id}/repositories");
        // An organization that suspended the App or requires single sign-on must not block the others.
        let repos: Vec<Repository> =
            if_permitted(api.pages(purpose, &path).in_field("repositories").all().await)?;
        all.extend(repos.into_iter().map(ForgeRepo::from));
    }
    Ok(all)
}

pub(crate) async fn organization_repos(
    api: &ForgeApi<'_>,
    purpose: &str,
    organization: &str,
) -> Result<Vec<ForgeRepo>, Error> {
    // The organization's own list would include public repositories where the App is not installed.
    let mut repos: Vec<Repository> =
        api.pages(purpose, "/installation/repositories").in_field("repositories").all().await?;
    repos.retain(|repo| !repo.archived && repo.owner.login.eq_ignore_ascii_case(organization));
    Ok(repos.into_iter().map(ForgeRepo::from).collect())
}
