//! Records the images that attempts use, and holds a rebuild to the recorded ones.

use containers::sidecar::ImageIdentity;
use containers::{Error, ReadyImage};
use domain::{AttemptId, Material, MaterialKind};

use super::ContainerExecutor;
use super::images::ImageSource;
use attempt::node::materials::MASK;

fn hexadecimal(digest: &str) -> &str {
    digest.trim_start_matches("sha256:")
}

fn is_same_image(found: &ImageIdentity, pinned: &Material) -> bool {
    found.manifest.iter().chain([&found.id]).any(|digest| hexadecimal(digest) == pinned.digest)
}

/// Removes the tag and the digest from the name of an image.
pub fn repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    name.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).map_or(name, |(repository, _)| repository)
}

impl ContainerExecutor {
    /// Pulls the image for a container. A rebuild gets the recorded image or fails.
    pub(super) async fn pull_image(
        &self,
        attempt: AttemptId,
        container: &str,
        image: ImageSource<'_>,
    ) -> Result<ReadyImage, Error> {
        let freshness = self.freshness(attempt);
        let name = match self.node.runner_images.get() {
            Some(images) => images
                .resolve(image.name, |_| {})
                .await
                .map_err(|error| Error::Machine { action: "get the runner image", why: error.into() })?,
            None => image.name.to_owned(),
        };
        let image = ImageSource { name: &name, ..image };
        let Some((pinned, engine)) =
            self.node.pinned(attempt, MaterialKind::Image, container).zip(self.engine.sidecars())
        else {
            return image.pull(freshness).await;
        };
        let (tag, manifest) = pinned
            .resolved
            .split_once('@')
            .map_or((&*pinned.resolved, None), |(tag, manifest)| (tag, Some(manifest)));
        // Nodes may have different default images, so prefer the recorded name.
        let tag = if tag.contains(MASK) { image.name } else { tag };
        // An image that was built or loaded on each node has only its tag.
        let has_it =
            async || engine.identify_image(tag).await.is_ok_and(|found| is_same_image(&found, &pinned));
        if has_it().await
            && (ImageSource { name: tag, ..image }).pull(freshness).await.is_ok()
            && has_it().await
        {
            return Ok(ReadyImage::new(tag));
        }
        if manifest.is_none() {
            let why = format!(
                "the original job used {tag} with the id {:.12}, which came from no registry; load that image on this node",
                pinned.digest
            );
            return Err(Error::NotAllowed { action: "rebuild with another image", why });
        }
        let name = format!("{}@sha256:{}", repository(tag), pinned.digest);
        match (ImageSource { name: &name, ..image }).pull(freshness).await {
            // With containerd's image store, an image that was never pushed has a manifest too.
            Err(Error::ImageMissing { image, why }) => Err(Error::ImageMissing {
                image,
                why: format!("{why} (if no registry has it, load it on this node)"),
            }),
            pulled => pulled,
        }
    }

    /// Call right before the container starts, because another job's pull may move the tag.
    pub(super) async fn record_image(
        &self,
        attempt: AttemptId,
        container: &str,
        image: &str,
    ) -> Result<(), Error> {
        let Some(engine) = self.engine.sidecars() else { return Ok(()) };
        let ImageIdentity { id, manifest, .. } = engine.identify_image(image).await?;
        let resolved = match &manifest {
            Some(manifest) if !image.contains('@') => format!("{image}@{manifest}"),
            _ => image.to_owned(),
        };
        let digest = hexadecimal(&manifest.unwrap_or(id)).to_owned();
        let material = Material { kind: MaterialKind::Image, name: container.to_owned(), digest, resolved };
        self.node
            .record(attempt, material)
            .await
            .map_err(|error| Error::Machine { action: "start a container", why: error.into() })
    }
}
