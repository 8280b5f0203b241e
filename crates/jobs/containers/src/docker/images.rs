//! Finds local images, and pulls images with a timeout for stalled pulls.

use std::cmp::Reverse;
use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bollard::Docker;
use bollard::auth::DockerCredentials;
use bollard::errors::Error as Bollard;
use bollard::models::ImageInspect;
use bollard::query_parameters as query;
use futures::StreamExt;
use parking_lot::Mutex;

use super::super::Error;
use super::classify_error;
use super::confirmations::Confirmations;
use super::options::DockerOptions;
use super::responses::parse_leniently;

use super::ledger::Ledger;
use super::private_images::PrivateImages;
use super::registries::{BUILT_IMAGE_PREFIX, Registries, split, with_url_safe_auth};
use super::registry_outages::RegistryOutages;
use super::registry_relay::RegistryRelay;
use super::start_watch::StartWatch;
use super::tags::OUTAGE_LIMIT;
use crate::eviction::Kind;
use crate::start_ledger::RequestKind;

/// How long a job waits for an unresponsive registry if the node already has a copy of the image.
const STALL_TIMEOUT_WITH_COPY: Duration = Duration::from_secs(30);

/// Held while an image is pulled, built or removed. Stores the time and reason of the last failed pull, so
/// that jobs that waited for that pull do not repeat it.
pub(super) type ImageLock = tokio::sync::Mutex<Option<(Instant, PullFailure)>>;

/// Why a registry has not given an image.
#[derive(Debug, Clone)]
pub(super) struct PullFailure {
    /// The engine's own error text.
    pub(super) why: String,
    /// False if the registry has refused, or lacks the image.
    pub(super) is_outage: bool,
}

#[derive(Debug)]
pub(super) enum PullError {
    Registry(PullFailure),
    Engine(Error),
}

impl From<Error> for PullError {
    fn from(error: Error) -> Self {
        match error {
            Error::ImageMissing { why, .. } => {
                Self::Registry(PullFailure { is_outage: classify_error::is_outage(&why), why })
            }
            other => Self::Engine(other),
        }
    }
}

#[derive(Debug)]
pub(super) struct Images {
    pub(super) docker: Docker,
    pub(super) starts: Arc<StartWatch>,
    pub(super) is_podman: tokio::sync::OnceCell<bool>,
    /// A client whose timeout exceeds `stall`, because the engine answers a pull only once it has progress to
    /// report.
    pub(super) long_timeout_client: Docker,
    pub(super) stall: Duration,
    /// Pauses before retrying a pull that failed for a temporary reason.
    pauses: [Duration; 3],
    pub(super) pull_after: Duration,
    pub(super) registries: Registries,
    pub(super) relay: Arc<RegistryRelay>,
    pub(super) confirmations: Arc<Confirmations>,
    pub(super) outages: RegistryOutages,
    pub(super) private: PrivateImages,
    pub(super) ledger: Arc<Ledger>,
    /// Images named in the node's configuration; every job may use them.
    own: common::live::Live<Vec<String>>,
    /// One lock per image that is currently being worked on or waited for.
    locks: Mutex<HashMap<String, Weak<ImageLock>>>,
}

/// The ids, tags and digests that the engine has and this node did not create.
#[derive(Debug)]
pub(super) struct ForeignImages(BTreeSet<String>);

/// Removes the placeholder names that some engines list for an image without tags or digests.
pub(super) fn real_names(mut names: Vec<String>) -> Vec<String> {
    names.retain(|name| !name.starts_with("<none>") && !name.starts_with("sha256:"));
    names
}

/// Returns whether the engine reported no metadata for an image. Docker's containerd store does that for a
/// pulled image whose layers were downloaded with another image.
pub(super) fn lacks_metadata(image: &ImageInspect) -> bool {
    image.os.as_deref() == Some("") && image.architecture.as_deref() == Some("")
}

/// The tags and digests of an image.
pub(super) fn image_names(image: &ImageInspect) -> Vec<String> {
    real_names(image.repo_tags.iter().chain(&image.repo_digests).flatten().cloned().collect())
}

impl Images {
    pub(super) fn new(
        docker: Docker,
        options: &DockerOptions,
        ledger: Arc<Ledger>,
        starts: Arc<StartWatch>,
        relay: Arc<RegistryRelay>,
    ) -> Self {
        let stall = options.pull_stall;
        let pauses = options.pull_pauses;
        let own = options.own_images.clone();
        let long_timeout_client =
            with_url_safe_auth(docker.clone().with_timeout(stall + Duration::from_secs(60)));
        let private = PrivateImages::open(options.private_images.clone());
        let pull_after = options.pull_after;
        let registries = Registries::new(options);
        let confirmations = Confirmations::open(options.confirmations.clone(), pull_after.max(OUTAGE_LIMIT));
        let locks = Mutex::default();
        Self {
            docker,
            starts,
            is_podman: tokio::sync::OnceCell::new(),
            long_timeout_client,
            stall,
            pauses,
            pull_after,
            registries,
            relay,
            confirmations: Arc::new(confirmations),
            outages: RegistryOutages::new(options),
            private,
            ledger,
            own,
            locks,
        }
    }

    /// Returns the name under which the engine stores an image. An image pulled from a mirror by digest keeps
    /// the mirror's name. Short names are expanded for Podman, which would match them against the end of any
    /// name, even that of an image built for another repository.
    pub(super) async fn local_name(&self, image: &str) -> Result<String, Error> {
        let mut others = Vec::from_iter(self.registries.mirrored(image).filter(|_| image.contains('@')));
        let mut own = image.to_owned();
        let (host, path) = split(image);
        let is_id =
            image.starts_with("sha256:") || image.len() >= 12 && image.bytes().all(|b| b.is_ascii_hexdigit());
        if !is_id && !image.starts_with(&format!("{host}/")) && self.is_podman().await? {
            own = format!("{host}/{path}");
            others.extend([own.clone(), format!("localhost/{image}")]);
        }
        for name in others {
            if self.ask_about(&name).await.is_ok() {
                return Ok(name);
            }
        }
        Ok(own)
    }

    /// If containerd stores the images, this is a job's first request that hangs with it.
    async fn ask_about(&self, name: &str) -> Result<ImageInspect, Bollard> {
        parse_leniently(self.starts.observe(RequestKind::Query, self.docker.inspect_image(name)).await)
    }

    /// Inspects a local image. Unlike `find`, fails if the image is missing.
    pub(super) async fn inspect(&self, image: &str) -> Result<ImageInspect, Error> {
        let found = self.ask_about(&self.local_name(image).await?).await;
        found.map_err(|e| classify_error::start_error("inspect the image", &e))
    }

    /// Returns the id of a build's base image, and its `ONBUILD` instructions.
    pub(super) async fn base(&self, image: &str) -> Result<(String, Vec<String>), Error> {
        let found = self.inspect(image).await?;
        let id = found.id.clone().unwrap_or_default();
        let triggers = match lacks_metadata(&found) || self.is_podman().await? {
            true => super::triggers::read_from_export(&self.long_timeout_client, &id).await?,
            false => found.config.and_then(|config| config.on_build).unwrap_or_default(),
        };
        Ok((id, triggers))
    }

    pub(super) fn own(&self) -> Vec<String> {
        self.own.get()
    }

    pub(super) fn is_configured(&self, image: &str) -> bool {
        self.own().iter().any(|own| own == image)
    }

    /// Returns the local image that a job names, if present. Rejects image ids and the names of
    /// built images, which would let a job use an image built for another repository.
    pub(super) async fn resolve_job_image(&self, image: &str) -> Result<Option<ImageInspect>, Error> {
        if self.is_configured(image) {
            return self.find(image).await;
        }
        let refused = |why: &str| Error::Refused { action: "use an image", why: format!("{image}: {why}") };
        if image.starts_with(crate::runner_images::REPOSITORY) {
            // No registry has it.
            return self.find(image).await?.map(Some).ok_or_else(|| Error::ImageGone(image.to_owned()));
        }
        if image.starts_with(BUILT_IMAGE_PREFIX) {
            return Err(refused("a node has built it for an action; only steps with the action can use it"));
        }
        let Some(found) = self.find(image).await? else { return Ok(None) };
        let id = found.id.as_deref().unwrap_or_default();
        let digits = |id: &str| id.strip_prefix("sha256:").unwrap_or(id).to_owned();
        let latest = format!("{image}:latest");
        let is_tag = found.repo_tags.iter().flatten().any(|tag| tag == image || *tag == latest);
        if !is_tag && digits(id).starts_with(&digits(image)) {
            return Err(refused("it is the id of an image on one machine; write the image's name"));
        }
        Ok(Some(found))
    }

    /// Implements [`crate::ContainerEngine::images`]. Leaves out images built for actions, because no job can name
    /// them.
    pub(super) async fn names(&self) -> Result<Vec<String>, Error> {
        let all = self.docker.list_images(None::<query::ListImagesOptions>).await;
        let mut names = Vec::new();
        for image in all.map_err(|e| classify_error::request_error("list images", &e))? {
            let own = real_names([image.repo_tags, image.repo_digests].concat());
            let own = own.into_iter().filter(|name| !name.starts_with(BUILT_IMAGE_PREFIX));
            names.extend(own.map(|name| (name.contains('@'), Reverse(image.created), name)));
        }
        names.sort_unstable();
        Ok(names.into_iter().map(|(.., name)| name).collect())
    }

    /// Returns an image's id, or `None` if the engine does not have the image.
    pub(super) async fn local_id(&self, image: &str) -> Result<Option<String>, Error> {
        Ok(self.find(image).await?.map(|found| found.id.unwrap_or_default()))
    }

    pub(super) async fn find(&self, image: &str) -> Result<Option<ImageInspect>, Error> {
        match self.ask_about(&self.local_name(image).await?).await {
            Ok(found) => Ok(Some(found)),
            Err(error) => match classify_error::status(&error) {
                // The image is missing or its name is invalid. The pull reports which.
                Some(300..500) => Ok(None),
                Some(_) if classify_error::error_text(&error).contains(classify_error::INVALID_NAME) => {
                    Ok(None)
                }
                _ => Err(classify_error::request_error("inspect the image", &error)),
            },
        }
    }

    /// Returns the lock to hold while pulling, building or removing an image. Volumes use these locks too.
    pub(super) fn image_lock(&self, image: &str) -> Arc<ImageLock> {
        let mut locks = self.locks.lock();
        locks.retain(|_, image_lock| image_lock.strong_count() > 0);
        if let Some(image_lock) = locks.get(image).and_then(Weak::upgrade) {
            return image_lock;
        }
        let image_lock = Arc::new(ImageLock::default());
        locks.insert(image.to_owned(), Arc::downgrade(&image_lock));
        image_lock
    }

    /// Lists the images that this node does not own. Call before a pull or build, so that `claim` can tell
    /// which image is new. If listing fails, the new image is never evicted.
    pub(super) async fn list_foreign_images(&self) -> Option<ForeignImages> {
        let all =
            self.docker.list_images(Some(query::ListImagesOptions { all: true, ..Default::default() })).await;
        let all = all.inspect_err(|error| {
            tracing::warn!(%error, "cannot list images; the one that is brought now will not be removed");
        });
        let mut names = BTreeSet::new();
        for image in all.ok()? {
            let all = image.repo_tags.into_iter().chain(image.repo_digests);
            names.extend(all.filter(|name| !self.ledger.has_name(&image.id, name)));
            if self.ledger.last_use(Kind::Image, &image.id).is_none() {
                names.insert(image.id);
            }
        }
        Some(ForeignImages(names))
    }

    /// Records an image as this node's in the ledger, unless `before` shows that it already existed under any
    /// name.
    pub(super) async fn claim(&self, image: &str, before: Option<&ForeignImages>) -> Result<(), Error> {
        let Some(found) = self.find(image).await? else { return Ok(()) };
        let names = image_names(&found);
        let id = found.id.unwrap_or_default();
        if let Some(ForeignImages(foreign)) = before.filter(|ForeignImages(foreign)| !foreign.contains(&id)) {
            self.ledger.add(Kind::Image, &id, names.into_iter().filter(|name| !foreign.contains(name)));
        }
        self.ledger.touch(Kind::Image, &id);
        self.ledger.save().await;
        Ok(())
    }

    /// Pulls an image, trying the registry's mirror first. A job's own credentials go only to the image's
    /// registry, never to a mirror. With `has_copy`, uses a shorter timeout and does not retry.
    pub(super) async fn pull(
        &self,
        image: &str,
        job_credentials: Option<DockerCredentials>,
        has_copy: bool,
    ) -> Result<(), PullError> {
        let before = self.list_foreign_images().await;
        let stall = if has_copy { self.stall.min(STALL_TIMEOUT_WITH_COPY) } else { self.stall };
        let mut mirror_error = None;
        if let Some(mirrored) = self.registries.mirrored(image).filter(|_| job_credentials.is_none()) {
            let pull = self.pull_from_mirror(image, &mirrored, stall);
            match self.outages.take_turn(&mirrored, has_copy, pull).await {
                Err(Error::ImageMissing { why, .. }) => mirror_error = Some(why),
                pulled => {
                    pulled?;
                    return Ok(self.claim(image, before.as_ref()).await?);
                }
            }
            tracing::warn!(
                mirrored,
                why = mirror_error,
                "cannot pull from a mirror; trying the image's own registry"
            );
        }
        let credentials = match job_credentials {
            None => self.registries.credentials(image).await?,
            explicit => explicit,
        };
        let pulled = match has_copy {
            true => self.outages.take_turn(image, true, self.pull_once(image, credentials, stall)).await,
            false => self.pull_with_retries(image, credentials).await,
        };
        let mut pulled = pulled.map_err(PullError::from);
        if let (Err(PullError::Registry(failure)), Some(mirror_error)) = (&mut pulled, mirror_error) {
            failure.why += &format!("; its mirror failed, too: {mirror_error}");
        }
        pulled?;
        Ok(self.claim(image, before.as_ref()).await?)
    }

    async fn pull_from_mirror(&self, image: &str, mirrored: &str, stall: Duration) -> Result<(), Error> {
        self.pull_once(mirrored, self.registries.credentials(mirrored).await?, stall).await?;
        let (host, path) = split(image);
        let Some((path, tag)) = path.rsplit_once(':').filter(|_| !image.contains('@')) else { return Ok(()) };
        let options =
            query::TagImageOptions { repo: Some(format!("{host}/{path}")), tag: Some(tag.to_owned()) };
        self.docker
            .tag_image(mirrored, Some(options))
            .await
            .map_err(|e| classify_error::request_error("name an image", &e))
    }

    async fn pull_with_retries(
        &self,
        image: &str,
        credentials: Option<DockerCredentials>,
    ) -> Result<(), Error> {
        let pull =
            || self.outages.take_turn(image, false, self.pull_once(image, credentials.clone(), self.stall));
        for pause in self.pauses {
            match pull().await {
                Err(Error::ImageMissing { why, .. }) if classify_error::is_temporary(&why) => {
                    tracing::warn!(
                        image,
                        why,
                        "pull failed; retrying in {}",
                        common::duration::format(pause.as_millis() as u64)
                    );
                    tokio::time::sleep(pause).await;
                }
                done => return done,
            }
        }
        pull().await
    }

    /// Pulls an image without retrying. Dropping the future also aborts the pull in the engine.
    async fn pull_once(
        &self,
        image: &str,
        credentials: Option<DockerCredentials>,
        stall: Duration,
    ) -> Result<(), Error> {
        // Without a tag the engine pulls every tag of the repository.
        let name = image.rsplit('/').next().unwrap_or(image);
        let tag = (!name.contains([':', '@'])).then(|| "latest".to_owned());
        let options =
            query::CreateImageOptions { from_image: Some(image.to_owned()), tag, ..Default::default() };
        let mut progress = self.long_timeout_client.create_image(Some(options), None, credentials);
        loop {
            let since = Instant::now();
            let error = match tokio::time::timeout(stall, progress.next()).await {
                Ok(None) => {
                    self.outages.record_answer(image);
                    return Ok(());
                }
                Ok(Some(Ok(news))) => {
                    // Other news may follow from the manifest alone, and the layers may be on another server.
                    if news.progress_detail.and_then(|detail| detail.current).is_some_and(|bytes| bytes > 0) {
                        self.outages.record_answer(image);
                    }
                    continue;
                }
                Ok(Some(Err(error))) => classify_error::pull_error(image, &error),
                Err(_) => {
                    let time = common::duration::format(stall.as_millis() as u64);
                    let why = format!("pull stalled: no data for {time}");
                    Error::ImageMissing { image: image.to_owned(), why }
                }
            };

            self.outages.record_error(image, &error, since.elapsed());
            return Err(error);
        }
    }
}
