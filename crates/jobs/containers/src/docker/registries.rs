//! A node's registry mirrors and credentials, and the parsing of image names.

use std::collections::BTreeMap;
use std::path::PathBuf;

use bollard::Docker;
use bollard::auth::DockerCredentials;
use common::error::with_context;

use crate::Error;

/// The default registry, used when an image name has no host.
pub(super) const HUB: &str = "docker.io";
/// Name prefix of the images that a node builds for actions.
pub(super) const BUILT_IMAGE_PREFIX: &str = "troupe.invalid/";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Registry {
    /// `HOST[:PORT][/PATH]` of a registry that has the same images. Empty if there is none.
    pub mirror: String,
    /// Empty if the registry needs no login.
    pub user: String,
    /// Read at each pull, because some clouds' passwords last only hours.
    pub password_file: PathBuf,
}

/// Registry settings, keyed by host.
#[derive(Debug)]
pub(super) struct Registries(common::live::Live<BTreeMap<String, Registry>>);

impl Registries {
    pub(super) fn new(options: &super::DockerOptions) -> Self {
        Self(options.registries.clone())
    }

    fn get(&self, host: &str) -> Option<Registry> {
        self.0.get().remove(host)
    }

    /// Returns the image's name at its registry's mirror, or `None` if there is no mirror.
    pub(super) fn mirrored(&self, image: &str) -> Option<String> {
        let (host, path) = split(image);
        let mirror = self.get(host).filter(|one| !one.mirror.is_empty())?.mirror;
        Some(format!("{}/{path}", mirror.trim_end_matches('/')))
    }

    /// Returns whether the node pulls an image in a way that the engine of a job cannot. For Docker Hub, that engine uses
    /// the node's mirror and login too.
    pub(super) fn has_own_access(&self, image: &str) -> bool {
        let host = split(image).0;
        host != HUB && self.get(host).is_some()
    }

    pub(super) fn has_hub_login(&self) -> bool {
        self.get(HUB).is_some_and(|hub| !hub.user.is_empty())
    }

    /// Lists the registries from which the node pulls for the engines of jobs.
    pub(super) fn relayed_hosts(&self) -> Vec<String> {
        let mut all = self.0.get();
        all.retain(|host, one| !one.mirror.is_empty() || host == HUB && !one.user.is_empty());
        all.into_keys().collect()
    }

    pub(super) async fn credentials(&self, image: &str) -> Result<Option<DockerCredentials>, Error> {
        let host = split(image).0;
        let Some(Registry { user, password_file, .. }) = self.get(host).filter(|one| !one.user.is_empty())
        else {
            return Ok(None);
        };
        let password = tokio::fs::read_to_string(&password_file).await.map_err(|error| Error::Machine {
            action: "read the password of a registry",
            why: with_context(password_file.display().to_string(), error),
        })?;
        let password = common::text::trim_secret(&password).to_owned();
        Ok(Some(DockerCredentials { username: Some(user), password: Some(password), ..Default::default() }))
    }
}

/// Returns a client that sends registry credentials in URL-safe base64. bollard uses standard base64, and an
/// engine that cannot decode the credentials silently pulls without them.
pub(super) fn with_url_safe_auth(docker: Docker) -> Docker {
    docker.with_request_modifier(|mut request| {
        if let Some(header) = request.headers_mut().get_mut("x-registry-auth")
            && let Ok(text) = header.to_str()
            && let Ok(url_safe) = text.replace('+', "-").replace('/', "_").parse()
        {
            *header = url_safe;
        }
        request
    })
}

/// Splits an image name into its registry host and the rest. Adds the implied `library/` and `:latest`.
pub(super) fn split(image: &str) -> (&str, String) {
    let (host, path) = match image.split_once('/') {
        Some((host, path)) if host.strip_prefix("index.") == Some(HUB) => (HUB, path),
        // Image paths are lower case, so a first part with a capital letter must be a host.
        Some((host, path))
            if host.contains(|c: char| c == '.' || c == ':' || c.is_ascii_uppercase())
                || host == "localhost" =>
        {
            (host, path)
        }
        _ => (HUB, image),
    };
    let library = if host == HUB && !path.contains('/') { "library/" } else { "" };
    let tag = if path.contains([':', '@']) { "" } else { ":latest" };
    (host, format!("{library}{path}{tag}"))
}

/// Splits an image name into `HOST/REPOSITORY`, and its digest or else its tag.
pub(super) fn split_reference(image: &str) -> (String, String) {
    let (host, path) = split(image);
    let (tagged, digest) = path.split_once('@').map_or((&*path, None), |(name, digest)| (name, Some(digest)));
    let (repository, tag) = tagged.split_once(':').unwrap_or((tagged, ""));
    (format!("{host}/{repository}"), digest.unwrap_or(tag).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_completed_as_the_engine_completes_them() {
        let mirror = |mirror: &str| Registry { mirror: mirror.to_owned(), ..Registry::default() };
        let all = [(HUB, mirror("near.example/hub/")), ("far.example:5000", mirror("near.example"))];
        let registries = Registries::new(&crate::DockerOptions {
            registries: BTreeMap::from(all.map(|(host, one)| (host.to_owned(), one))).into(),
            ..Default::default()
        });
        for (image, mirrored) in [
            ("ubuntu", Some("near.example/hub/library/ubuntu:latest")),
            ("docker.io/ubuntu:24.04", Some("near.example/hub/library/ubuntu:24.04")),
            ("acme/tool@sha256:ab", Some("near.example/hub/acme/tool@sha256:ab")),
            ("far.example:5000/tool", Some("near.example/tool:latest")),
            ("far.example/tool", None),
            ("localhost/tool", None),
            ("Builder/tool", None),
        ] {
            assert_eq!(registries.mirrored(image).as_deref(), mirrored, "{image}");
        }
    }
}
