//! Decides which requests of a job's engine are pulls, and where the node looks for their answers. Pure.

use job_protocol::docker_wire::REGISTRY_PATH;

use crate::docker::registries::{HUB, Registries, split};

/// A request for a manifest or a blob. Nothing else gets the node's logins: no push, and no list of names or tags.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Pull {
    origin: Source,
    /// `manifests/REFERENCE` or `blobs/DIGEST`.
    pub(super) object: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct Source {
    /// The registry, as `runner.registries` names it.
    pub(super) host: String,
    pub(super) repository: String,
}

impl Pull {
    /// Builders put the registry's host before the repository. Without a host, it is Docker Hub.
    pub(super) fn parse(method: &str, path: &str) -> Option<Self> {
        let parts = Vec::from_iter(path.strip_prefix(REGISTRY_PATH)?.split('/'));
        // Neither `..` nor an escape may lead out of a mirror's path.
        let is_plain = |part: &&str| {
            !part.is_empty()
                && !part.starts_with('.')
                && part.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-:".contains(&byte))
        };
        let [name @ .., kind @ ("manifests" | "blobs"), reference] = &parts[..] else { return None };
        if !matches!(method, "GET" | "HEAD") || name.is_empty() || !parts.iter().all(is_plain) {
            return None;
        }
        Some(Self { origin: Source::from_image(&name.join("/"))?, object: format!("{kind}/{reference}") })
    }

    /// Lists the mirror, and then Docker Hub if the node has a login there. The engine asks other registries itself.
    pub(super) fn sources(&self, registries: &Registries) -> Vec<Source> {
        let Source { host, repository } = &self.origin;
        let mirror = registries.mirrored(&format!("{host}/{repository}"));
        let hub = (host == HUB && registries.has_hub_login()).then(|| self.origin.clone());
        mirror.as_deref().and_then(Source::from_image).into_iter().chain(hub).collect()
    }
}

impl Source {
    pub(super) fn from_image(image: &str) -> Option<Self> {
        let (host, path) = split(image);
        // A colon would add actions to the scope of a token.
        let repository = path.strip_suffix(":latest").filter(|name| !name.contains(':'))?;
        Some(Self { host: host.to_owned(), repository: repository.to_owned() })
    }

    pub(super) fn url(&self, scheme: &str, server: &str, object: &str) -> String {
        format!("{scheme}://{server}/v2/{}/{object}", self.repository)
    }
}

/// Returns the server of a registry's API. Docker Hub has it under another name, which the engine reports as `index`.
pub(super) fn server_of(host: &str, index: Option<&str>) -> String {
    let index = index.filter(|_| host == HUB).and_then(|address| reqwest::Url::parse(address).ok());
    index.as_ref().map_or(host, reqwest::Url::authority).to_owned()
}

/// Returns a parameter of a `WWW-Authenticate` header, if that asks for a token.
pub(super) fn bearer_parameter<'a>(challenge: &'a str, name: &str) -> Option<&'a str> {
    let (_, mut rest) =
        challenge.split_once(' ').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("bearer"))?;
    loop {
        let (key, after) = rest.split_once('=')?;
        let (value, after) = match after.strip_prefix('"') {
            Some(quoted) => quoted.split_once('"')?,
            None => after.split_once(',').unwrap_or((after, "")),
        };
        if key.trim_matches([' ', ',']).eq_ignore_ascii_case(name) {
            return Some(value);
        }
        rest = after;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Registry;

    #[test]
    fn pull_goes_to_the_mirror_and_then_only_to_docker_hub() {
        let with_login = |mirror: &str| Registry {
            mirror: mirror.to_owned(),
            user: "node".to_owned(),
            ..Registry::default()
        };
        let all = [(HUB, "near.example/hub"), ("far.example:5000", "near.example"), ("near.example", "")];
        let registries = Registries::new(&crate::DockerOptions {
            registries: std::collections::BTreeMap::from(
                all.map(|(host, mirror)| (host.to_owned(), with_login(mirror))),
            )
            .into(),
            ..Default::default()
        });
        assert_eq!(registries.relayed_hosts(), [HUB, "far.example:5000"]);
        let urls = |name: &str| {
            let pull = Pull::parse("GET", &format!("/v2/{name}/manifests/1")).unwrap();
            Vec::from_iter(pull.sources(&registries).iter().map(|source| {
                source.url("https", &server_of(&source.host, Some("https://hub.example/v1/")), &pull.object)
            }))
        };
        let of_hub =
            ["https://near.example/v2/hub/a/b/manifests/1", "https://hub.example/v2/a/b/manifests/1"];
        assert_eq!(urls("a/b"), of_hub);
        assert_eq!(urls("docker.io/a/b"), of_hub);
        assert_eq!(urls("far.example:5000/a"), ["https://near.example/v2/a/manifests/1"]);
        assert!(urls("near.example/private").is_empty() && urls("other.example/a").is_empty());
    }

    #[test]
    fn nothing_but_a_pull_passes() {
        for request in [
            "PUT /v2/a/manifests/1",
            "DELETE /v2/a/blobs/sha256:1",
            "GET /v2/_catalog",
            "GET /v2/a/tags/list",
            "GET /v2/manifests/1",
            "GET /v2/a/../../b/manifests/1",
            "GET /v2/a/%2e%2e/b/manifests/1",
            "GET /v2/a/b:push/manifests/1",
            "GET /v2/a/blobs/..",
        ] {
            let (method, path) = request.split_once(' ').unwrap();
            assert_eq!(Pull::parse(method, path), None, "{request}");
        }
    }

    #[test]
    fn challenge_may_have_commas_in_its_values() {
        let challenge = r#"Bearer scope="a:pull,push", service=near,realm="https://a.example/?b=c""#;
        assert_eq!(bearer_parameter(challenge, "realm"), Some("https://a.example/?b=c"));
        assert_eq!(bearer_parameter(challenge, "service"), Some("near"));
        assert_eq!(bearer_parameter(r#"Basic realm="a""#, "realm"), None);
    }
}
