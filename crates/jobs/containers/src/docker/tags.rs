//! Gives a job the image that a tag stands for in its registry now. Jobs that wait for the same image share one answer.

use std::time::{Duration, Instant};

use bollard::auth::DockerCredentials;
use bollard::models::ImageInspect;
use sha2::{Digest, Sha256};

use super::confirmations::{Confirmation, Question};
use super::image_origin::{self, ImageOrigin};
use super::images::{Images, PullError, PullFailure, image_names};
use super::ledger;
use super::registries::split;
use crate::eviction::Kind;
use crate::{Error, Freshness, ReadyImage};

/// For how long after a registry's answer [`Freshness::Recent`] accepts its image during an outage.
pub(super) const OUTAGE_LIMIT: Duration = Duration::from_secs(24 * 3600);

/// What the engine has under the name that a job asks for.
#[derive(Debug, PartialEq, Eq)]
enum LocalCopy {
    Missing,
    /// A job has pulled it with its own credentials.
    Private,
    /// No registry can change it: its name has a digest, or it was built or loaded here.
    Fixed,
    /// This node has pulled it.
    Own,
    /// Somebody else has pulled it. Holds its digests.
    Foreign(Vec<String>),
}

impl LocalCopy {
    /// Returns what to add to the error of a pull without credentials.
    fn hint(&self) -> &'static str {
        match self {
            Self::Private => {
                "; another job pulled it with credentials: set container.credentials in this job too"
            }
            Self::Foreign(_) => {
                "; jobs use a copy that was pulled by hand only if the registry confirms it: give the node a login \
                 in runner.registries, or tag the copy with another repository's name and use that"
            }
            Self::Missing | Self::Fixed | Self::Own => "",
        }
    }
}

impl Images {
    /// Implements [`crate::SidecarEngine::ensure_image_as`].
    pub(super) async fn ensure(
        &self,
        image: &str,
        credentials: Option<DockerCredentials>,
        freshness: Freshness,
    ) -> Result<ReadyImage, Error> {
        let since = Instant::now();
        let question = Question { image: image.to_owned(), login: credentials.as_ref().map(login_digest) };
        let is_anonymous = credentials.is_none();
        if self.local_copy(image).await? == LocalCopy::Fixed && is_anonymous {
            return Ok(ReadyImage::new(image));
        }

        let image_lock = self.image_lock(image);
        let mut last_failure = image_lock.lock().await;
        // Someone else may have pulled the image, or failed to, during the wait.
        let copy = if is_anonymous { self.local_copy(image).await? } else { LocalCopy::Missing };
        if copy == LocalCopy::Fixed {
            return Ok(ReadyImage::new(image));
        }
        let earlier = self.confirmed_copy(&question).await?;
        let grace =
            if is_anonymous && freshness != Freshness::Confirmed { self.pull_after } else { Duration::ZERO };
        let max_age = since.elapsed() + grace;
        if let Some(earlier) = earlier.as_ref().filter(|earlier| earlier.age() < max_age) {
            return Ok(ReadyImage::new(&earlier.name));
        }

        let recent =
            earlier.filter(|earlier| freshness != Freshness::Confirmed && earlier.age() < OUTAGE_LIMIT);
        let takes_any = freshness == Freshness::Any && matches!(copy, LocalCopy::Own | LocalCopy::Foreign(_));
        let has_fallback = recent.is_some() || takes_any;
        let shared_failure = last_failure.as_ref().filter(|(at, _)| is_anonymous && *at >= since);
        let failure = match shared_failure {
            Some((_, failure)) => failure.clone(),
            None => match Box::pin(self.confirm(&question, credentials, &copy, has_fallback)).await {
                Ok(name) => return Ok(ReadyImage::new(name)),
                Err(PullError::Engine(error)) => return Err(error),
                Err(PullError::Registry(failure)) if is_anonymous => {
                    last_failure.insert((Instant::now(), failure)).1.clone()
                }
                Err(PullError::Registry(failure)) => failure,
            },
        };

        let PullFailure { why, is_outage } = failure;
        if !is_outage {
            self.confirmations.withdraw(&question).await;
        }
        match recent.filter(|_| is_outage) {
            Some(recent) => {
                let age = common::duration::format(recent.age().as_millis() as u64);
                let warning =
                    format!("using the image {image} as its registry confirmed it {age} ago: {why}");
                Ok(ReadyImage { name: recent.name, warning: Some(warning) })
            }
            None if takes_any => {
                let warning =
                    format!("using the local image {image}, which its registry has not confirmed: {why}");
                Ok(ReadyImage { name: image.to_owned(), warning: Some(warning) })
            }
            None => Err(Error::ImageMissing { image: image.to_owned(), why: why + copy.hint() }),
        }
    }

    /// Implements [`crate::PreparingEngine::pull_for_job_engine`].
    pub(super) async fn pull_for_job_engine(&self, image: &str) -> Result<Option<String>, Error> {
        if self.registries.has_own_access(image) || self.local_copy(image).await? == LocalCopy::Fixed {
            return Ok(None);
        }

        let ready = self.ensure(image, None, Freshness::Recent).await?;
        if ready.warning.is_some() { Ok(None) } else { self.local_id(&ready.name).await }
    }

    async fn local_copy(&self, image: &str) -> Result<LocalCopy, Error> {
        let Some(found) = self.resolve_job_image(image).await? else { return Ok(LocalCopy::Missing) };
        let id = found.id.as_deref().unwrap_or_default();
        if self.private.has(id) && !self.is_configured(image) {
            return Ok(LocalCopy::Private);
        }
        self.ledger.touch(Kind::Image, id);

        let is_own_name = |name: &String| split(name) == split(image) && self.ledger.has_name(id, name);
        if image.contains('@') || image.starts_with(crate::runner_images::REPOSITORY) {
            Ok(LocalCopy::Fixed)
        } else if image_names(&found).iter().any(is_own_name) {
            Ok(LocalCopy::Own)
        } else if let Some(digests) = self.pulled_digests(image, &found).await? {
            Ok(LocalCopy::Foreign(digests))
        } else if self.confirmations.has_given(image, id) {
            // The ledger lacks a pulled image that the engine already had under another name.
            Ok(LocalCopy::Own)
        } else {
            Ok(LocalCopy::Fixed)
        }
    }

    /// Returns None unless the image has come from the registry that its name has.
    async fn pulled_digests(&self, image: &str, found: &ImageInspect) -> Result<Option<Vec<String>>, Error> {
        if found.repo_digests.as_ref().is_none_or(Vec::is_empty) {
            return Ok(None);
        }

        let mirrored = self.registries.mirrored(image);
        match image_origin::read(image, mirrored.as_deref(), found, self.is_podman().await?) {
            ImageOrigin::Local => Ok(None),
            ImageOrigin::Registry(digests) => Ok(Some(digests)),
            ImageOrigin::Unknown(digests) => {
                for digest in &digests {
                    if self.relay.digest(&format!("{image}@{digest}")).await.is_some() {
                        return Ok(Some(digests));
                    }
                }
                Ok(None)
            }
        }
    }

    /// Returns the registry's last answer, if the engine still has that image.
    async fn confirmed_copy(&self, question: &Question) -> Result<Option<Confirmation>, Error> {
        let Some(answer) = self.confirmations.get(question) else { return Ok(None) };
        if self.local_id(&answer.name).await?.as_ref() != Some(&answer.id) {
            return Ok(None);
        }

        self.ledger.touch(Kind::Image, &answer.id);
        Ok(Some(answer))
    }

    /// Asks the registry, and pulls what is missing. Returns the name under which the engine then has the image.
    async fn confirm(
        &self,
        question: &Question,
        credentials: Option<DockerCredentials>,
        copy: &LocalCopy,
        has_fallback: bool,
    ) -> Result<String, PullError> {
        let asked_at = ledger::now();
        let image = &question.image;
        let name = match copy {
            LocalCopy::Foreign(digests) => self.pull_beside(image, digests, has_fallback).await?,
            _ => self.pull(image, credentials, has_fallback).await.map(|()| image.clone())?,
        };

        let missing =
            || Error::Unreachable(format!("the pull of {name} ended, but the image is missing").into());
        let id = self.local_id(&name).await?.ok_or_else(missing)?;
        match question.login {
            Some(_) => self.private.add(id.clone()),
            None => self.private.remove(&id),
        }
        self.confirmations.record(question, Confirmation { name: name.clone(), id, asked_at }).await;
        Ok(name)
    }

    /// Pulls by digest, so that somebody else's tag stays on its image, which has the `digests`. Returns the name to use.
    async fn pull_beside(
        &self,
        image: &str,
        digests: &[String],
        has_fallback: bool,
    ) -> Result<String, PullError> {
        let mirrored = self.registries.mirrored(image);
        let is_silent =
            mirrored.as_deref().into_iter().chain([image]).all(|name| self.outages.is_silent(name));
        // With a fallback, the pull below then fails at once.
        let digest = if is_silent && has_fallback { None } else { self.relay.digest(image).await };

        let name = match digest {
            Some(digest) if digests.contains(&digest) => return Ok(image.to_owned()),
            Some(digest) => format!("{image}@{digest}"),
            // The engine may reach a registry that this process does not. If not, its error says why.
            None => image.to_owned(),
        };
        if name == image || self.local_copy(&name).await? != LocalCopy::Fixed {
            self.pull(&name, None, has_fallback).await?;
        }
        Ok(name)
    }
}

fn login_digest(credentials: &DockerCredentials) -> [u8; 32] {
    Sha256::digest(format!("{:?}", (&credentials.username, &credentials.password))).into()
}
