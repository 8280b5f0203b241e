//! Tells from what an engine reports whether a local image has come from the registry that its tag names. Pure.

use bollard::models::ImageInspect;

use super::registries::{HUB, split, split_reference};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum ImageOrigin {
    /// It was built or loaded here. No registry may replace it, because a stranger may own its name there.
    Local,
    /// The registry has had it under these digests.
    Registry(Vec<String>),
    /// It has come from the registry if that has one of these digests.
    Unknown(Vec<String>),
}

/// `mirrored` is the image's name at its registry's mirror.
pub(super) fn read(
    image: &str,
    mirrored: Option<&str>,
    found: &ImageInspect,
    is_podman: bool,
) -> ImageOrigin {
    let repositories: Vec<String> =
        mirrored.into_iter().chain([image]).map(|name| split_reference(name).0).collect();
    let is_its = |name: &&String| repositories.contains(&split_reference(name).0);
    let names = found.repo_digests.iter().flatten().filter(is_its);
    let digests: Vec<String> = names.map(|name| split_reference(name).1).collect();
    if digests.is_empty() {
        return ImageOrigin::Local;
    }

    // Docker 29.2 records where it has pulled an image.
    if let Some(identity) = &found.identity {
        let mut pulled_from = identity.pull.iter().flatten().filter_map(|pull| pull.repository.as_ref());
        return if pulled_from.any(|name| is_its(&name)) {
            ImageOrigin::Registry(digests)
        } else {
            ImageOrigin::Local
        };
    }

    // Podman and containerd's store give every image a digest. In that store, the digest is also the id.
    let is_evidence = !is_podman && found.id.as_ref().is_none_or(|id| !digests.contains(id));
    match split(image).0 {
        _ if is_evidence => ImageOrigin::Registry(digests),
        // The engines give these hosts to every name that has none, so a request would delay most local images.
        HUB | "localhost" => ImageOrigin::Local,
        _ => ImageOrigin::Unknown(digests),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn only_a_digest_that_its_own_registry_has_given_shows_a_pull() -> Result<(), serde_json::Error> {
        let of = |image, found: Value, is_podman| {
            let mirrored = Some("near.example/hub/library/tool:1");
            serde_json::from_value(found).map(|found| read(image, mirrored, &found, is_podman))
        };
        let with = |id: &str, name: &str| json!({ "Id": id, "RepoDigests": [format!("{name}@sha256:d")] });
        let pulled = ImageOrigin::Registry(vec!["sha256:d".to_owned()]);
        let unknown = ImageOrigin::Unknown(vec!["sha256:d".to_owned()]);

        assert_eq!(of("tool:1", json!({ "Id": "sha256:i" }), false)?, ImageOrigin::Local);
        assert_eq!(of("tool:1", with("sha256:i", "other"), false)?, ImageOrigin::Local);
        assert_eq!(of("docker.io/library/tool:1", with("sha256:i", "tool"), false)?, pulled);
        assert_eq!(of("tool:1", with("sha256:i", "near.example/hub/library/tool"), false)?, pulled);

        for (id, is_podman) in [("sha256:d", false), ("sha256:i", true)] {
            assert_eq!(of("tool:1", with(id, "tool"), is_podman)?, ImageOrigin::Local);
            assert_eq!(of("far.example:5000/tool", with(id, "far.example:5000/tool"), is_podman)?, unknown);
        }

        let mut recorded = with("sha256:d", "tool");
        recorded["Identity"] = json!({ "Pull": [{ "Repository": "docker.io/library/tool" }] });
        assert_eq!(of("tool:1", recorded, false)?, pulled);
        Ok(())
    }
}
