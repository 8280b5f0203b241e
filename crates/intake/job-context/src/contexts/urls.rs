//! Derives a forge's URLs from a repository's clone URL and API URL. Performs no I/O, and leaves a URL empty
//! rather than guessing it.

use domain::Repo;
use forge::Forge;
use url::Url;
use workflow::contexts::Urls;

pub fn forge_urls(repo: &Repo) -> Urls {
    derive_urls(&repo.clone_url, repo.access.status.as_ref().map_or("", |status| &status.api_url))
}

/// Returns the repository's `owner/name` from its clone URL. Falls back to the repository's name in Troupe if
/// the URL's path has no owner.
pub fn repository_name(repo: &Repo) -> String {
    repository_path(&repo.clone_url).unwrap_or_else(|| repo.name.to_string())
}

/// Returns the name by which the forge's API knows the repository.
pub fn name_at_forge(repo: &Repo, forge: Forge) -> String {
    api_name(repo.name.as_str(), &repo.clone_url, forge)
}

/// Derives the API name from the clone URL's path: the whole path for GitLab, and the last two segments for
/// other forges. If the path ends with the `owner/name` registered in Troupe, that name is used instead.
fn api_name(name: &str, clone_url: &str, forge: Forge) -> String {
    let path = match clone_url.split_once("://") {
        Some((_, rest)) => rest.split_once('/').map_or("", |(_, path)| path),
        None => clone_url,
    };
    let path = path.trim_end_matches('/').trim_end_matches(".git").trim_matches('/');
    let is_end = path.strip_suffix(name).is_some_and(|before| before.is_empty() || before.ends_with('/'));
    if name.contains('/') && is_end {
        return name.to_owned();
    }
    let parts: Vec<&str> = path.split('/').collect();
    if forge.has_subgroups() { path.to_owned() } else { parts[parts.len().saturating_sub(2)..].join("/") }
}

/// Returns the host of a clone URL. Also accepts the form `git@HOST:PATH`.
pub fn host(clone_url: &str) -> Option<String> {
    match Url::parse(clone_url) {
        Ok(url) => url.host_str().map(str::to_owned),
        Err(_) => Some(clone_url.split_once(':')?.0.rsplit('@').next()?.to_owned()),
    }
}

/// Returns the git host for a forge's API URL, such as `github.com` for `https://api.github.com`.
pub fn host_of_api(api_url: &str) -> Option<String> {
    host(&server_of_api(api_url)?)
}

fn repository_path(clone_url: &str) -> Option<String> {
    let path = match Url::parse(clone_url) {
        Ok(url) => url.path().to_owned(),
        // Not a URL, so assume the form `git@HOST:PATH`.
        Err(_) => clone_url.split_once(':')?.1.to_owned(),
    };
    let path = path.trim_matches('/');
    let path = path.strip_suffix(".git").unwrap_or(path);
    // Bitbucket Data Center serves its git repositories under `/scm`.
    let path = path.strip_prefix("scm/").unwrap_or(path);
    path.contains('/').then(|| path.to_owned())
}

fn derive_urls(clone_url: &str, api_url: &str) -> Urls {
    let configured = api_url.trim_end_matches('/');
    let server = origin(clone_url).or_else(|| server_of_api(configured)).unwrap_or_default();
    let api = match (configured, server.as_str()) {
        ("", "https://github.com") => "https://api.github.com",
        (configured, _) => configured,
    };
    Urls { graphql: graphql(api), api: api.to_owned(), server }
}

/// Returns the scheme, host and port of an HTTP or HTTPS URL.
fn origin(text: &str) -> Option<String> {
    let url = Url::parse(text).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    Some(url.origin().ascii_serialization())
}

fn server_of_api(api: &str) -> Option<String> {
    let origin = origin(api)?;
    Some(match origin.as_str() {
        "https://api.github.com" => "https://github.com".to_owned(),
        "https://api.bitbucket.org" => "https://bitbucket.org".to_owned(),
        _ => origin,
    })
}

/// Derives the GraphQL URL from the API URL. Empty for forges other than GitHub and GitLab.
fn graphql(api: &str) -> String {
    match api.strip_suffix("/api/v3").or_else(|| api.strip_suffix("/api/v4")) {
        Some(server) => format!("{server}/api/graphql"),
        None if api == "https://api.github.com" => format!("{api}/graphql"),
        None => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repository_name_comes_from_the_clone_url() {
        for (clone_url, wanted) in [
            ("https://github.com/o/r.git", Some("o/r")),
            ("git@gitlab.com:group/sub/app.git", Some("group/sub/app")),
            ("ssh://git@g.example:22/o/r", Some("o/r")),
            ("https://b.example/scm/PROJ/app.git", Some("PROJ/app")),
            ("git://127.0.0.1/demo", None),
        ] {
            assert_eq!(repository_path(clone_url).as_deref(), wanted, "{clone_url}");
        }
    }

    #[test]
    fn name_at_forge_comes_from_the_clone_url() {
        for (name, url, forge, wanted) in [
            ("app", "https://github.com/team/app.git", Forge::GitHub, "team/app"),
            ("team/app", "https://github.com/team/app", Forge::GitHub, "team/app"),
            ("app", "ssh://git@h:7999/TEAM/app.git", Forge::BitbucketDataCenter, "TEAM/app"),
            ("app", "https://h/scm/team/app.git", Forge::BitbucketDataCenter, "team/app"),
            ("app", "https://h/group/sub/app.git/", Forge::GitLab, "group/sub/app"),
            ("sub/app", "https://h/gitlab/sub/app.git", Forge::GitLab, "sub/app"),
            ("b/app", "https://h/team/club/app.git", Forge::GitLab, "team/club/app"),
            ("other/name", "https://codeberg.org/team/app.git", Forge::Forgejo, "team/app"),
        ] {
            assert_eq!(api_name(name, url, forge), wanted, "{name} {url}");
        }
    }

    #[test]
    fn forge_urls_are_derived_and_not_guessed() {
        for (clone_url, api_url, wanted) in [
            (
                "https://github.com/o/r.git",
                "",
                ["https://github.com", "https://api.github.com", "https://api.github.com/graphql"],
            ),
            (
                "git@github.com:o/r.git",
                "https://api.github.com",
                ["https://github.com", "https://api.github.com", "https://api.github.com/graphql"],
            ),
            (
                "https://g.example:8443/o/r",
                "https://g.example:8443/api/v4/",
                [
                    "https://g.example:8443",
                    "https://g.example:8443/api/v4",
                    "https://g.example:8443/api/graphql",
                ],
            ),
            (
                "ssh://git@g.example/o/r",
                "https://g.example/api/v1",
                ["https://g.example", "https://g.example/api/v1", ""],
            ),
            ("https://g.example/o/r", "", ["https://g.example", "", ""]),
            ("ssh://git@g.example/o/r", "", ["", "", ""]),
        ] {
            let Urls { server, api, graphql } = derive_urls(clone_url, api_url);
            assert_eq!([server.as_str(), api.as_str(), graphql.as_str()], wanted, "{clone_url}");
        }
    }
}
