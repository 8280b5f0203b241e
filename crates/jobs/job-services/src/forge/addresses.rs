//! Translates between the URLs of a forge and those of the node that stands in for it. Pure.

use common::text::is_commit_id;

/// Where an Enterprise Server takes the assets of releases. Clients expect the same path of the node.
const UPLOADS_PATH: &str = "/api/uploads";

#[derive(Clone)]
pub(super) struct Addresses {
    pub(super) forge_api: String,
    pub(super) own_api: String,
}

/// Splits a URL before its path.
pub(crate) fn split_origin(url: &str) -> (&str, &str) {
    let host = url.find("://").map_or(0, |at| at + 3);
    url.split_at(url[host..].find('/').map_or(url.len(), |at| host + at))
}

fn below<'a>(base: &str, path: &'a str) -> Option<&'a str> {
    path.strip_prefix(base).filter(|rest| rest.is_empty() || rest.starts_with('/'))
}

impl Addresses {
    /// Returns None for a forge that takes uploads in its API.
    fn forge_uploads(&self) -> Option<String> {
        match split_origin(&self.forge_api) {
            (origin, "/api/v3") => Some(format!("{origin}{UPLOADS_PATH}")),
            (origin, "") => {
                origin.split_once("://api.").map(|(scheme, host)| format!("{scheme}://uploads.{host}"))
            }
            _ => None,
        }
    }

    /// Returns the URL that a client of GitHub means by a path on the node. Only the API, GraphQL and uploads have one.
    /// The forge's other pages stay out of reach, because the firewall may keep them from jobs.
    pub(super) fn at_forge(&self, path: &str) -> Option<String> {
        let decoded = percent_encoding::percent_decode_str(path).decode_utf8_lossy();
        if decoded.split(['/', '\\']).any(|segment| segment == "..") {
            return None;
        }
        if let Some(rest) = below(UPLOADS_PATH, path) {
            return Some(self.forge_uploads()? + rest);
        }
        let (origin, base) = split_origin(&self.forge_api);
        if base.rsplit_once('/').is_some_and(|(parent, _)| path.strip_prefix(parent) == Some("/graphql")) {
            return Some(format!("{origin}{path}"));
        }
        Some(match Vec::from_iter(below(base, path)?.split('/'))[..] {
            // Some clients take any address but github.com's for an Enterprise Server, and add its paths.
            ["", "api", "v3", ref rest @ ..] | ["", "api", ref rest @ ..] if base.is_empty() => {
                format!("{origin}/{}", rest.join("/"))
            }
            // `nrwl/nx-set-shas` asks whether a run's commit still exists. Gitea and Forgejo answer that elsewhere.
            ["", "repos", owner, name, "commits", id] if base.ends_with("/api/v1") && is_commit_id(id) => {
                format!("{origin}{base}/repos/{owner}/{name}/git/commits/{id}")
            }
            _ => format!("{origin}{path}"),
        })
    }

    /// Returns the URL on the node that leads to one of the forge, if there is one.
    pub(super) fn at_node(&self, url: &str) -> Option<String> {
        if let Some(rest) = below(&self.forge_api, url) {
            return Some(format!("{}{rest}", self.own_api));
        }
        let rest = below(&self.forge_uploads()?, url)?;
        Some(format!("{}{UPLOADS_PATH}{rest}", split_origin(&self.own_api).0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn addresses(api: &str) -> Addresses {
        Addresses { forge_api: api.to_owned(), own_api: format!("http://node{}", split_origin(api).1) }
    }

    #[test]
    fn paths_of_github_are_found_on_each_forge() {
        let id = "a".repeat(40);
        for (api, asked, expected) in [
            ("https://api.h", "/api/v3/user", "https://api.h/user"),
            ("https://api.h", "/api/graphql", "https://api.h/graphql"),
            ("https://api.h", "/repos/a/b/compare/x...y", "https://api.h/repos/a/b/compare/x...y"),
            ("https://h/api/v3", "/api/graphql", "https://h/api/graphql"),
            ("https://h/api/v3", "/api/v3/repos/a/b/commits/ID", "https://h/api/v3/repos/a/b/commits/ID"),
            (
                "http://h:3/x/api/v1",
                "/x/api/v1/repos/a/b/commits/ID",
                "http://h:3/x/api/v1/repos/a/b/git/commits/ID",
            ),
        ] {
            assert_eq!(addresses(api).at_forge(&asked.replace("ID", &id)), Some(expected.replace("ID", &id)));
        }
    }

    #[test]
    fn uploads_lead_through_the_node_and_back() {
        for (api, url) in
            [("https://api.h", "https://uploads.h/x"), ("https://h/api/v3", "https://h/api/uploads/x")]
        {
            assert_eq!(addresses(api).at_node(url).as_deref(), Some("http://node/api/uploads/x"));
            assert_eq!(addresses(api).at_forge("/api/uploads/x").as_deref(), Some(url));
        }
    }

    #[test]
    fn only_the_api_is_passed_on() {
        for path in [
            "/login",
            "/api/v30",
            "/api/uploads/../../login",
            "/api/v3/%2e%2E/x",
            "/api/v3/..\\x",
            "/api/uploads.x",
        ] {
            assert_eq!(addresses("https://h/api/v3").at_forge(path), None, "{path}");
        }
    }
}
