//! Starts the container of an attempt, or finds the one that ran before a restart of this node.

use std::sync::Arc;
use std::time::Duration;

use domain::Outcome;
use tokio::time::Instant;
use workflow::contexts::payload_text;

use super::images::ImageSource;
use super::life::{Life, RETRY, lease_of};
use super::native::OBJECTS;
use super::{plan, toolkit};
use containers::{ContainerId, ContainerSpec, Error, Found, FoundState, Mount};
use faults::Point;

/// Number of retries when the executor does not answer. After that the attempt is lost and may be placed
/// elsewhere.
const TRIES: u32 = 30;

pub(super) enum NoStart {
    /// The attempt was cancelled or cannot continue.
    Ended(Outcome, String),
    /// The container existed, but has disappeared.
    Gone,
}

impl Life {
    /// Returns the container, started now or before a restart, and whether it is paused.
    pub(super) async fn begin(&mut self) -> Result<(ContainerId, bool), NoStart> {
        if self.task.adopted {
            match self.left().await {
                Some(found) if found.state == FoundState::Created => {
                    self.parts.end_container(self.task.attempt, self.task.fence).await;
                    // It has started in the last moment. Its first step must not run twice in one attempt.
                    if self.directories.begun() {
                        return Err(NoStart::Gone);
                    }
                }
                Some(found) => return Ok((found.id, found.state == FoundState::Paused)),
                None if self.directories.begun() => return Err(NoStart::Gone),
                None => {}
            }
        }
        // If the first step cannot be computed, no container is needed.
        let end = self.tap.lead().and_then(|lead| lead.end.as_ref());
        if let Some(end) = end.filter(|end| end.outcome == Outcome::Failed) {
            return Err(NoStart::Ended(end.outcome, end.reason.clone()));
        }
        let devices = self.parts.devices(self.task.attempt.job, &self.given.event);
        self.given.containers.extras.devices =
            devices.map_err(|error| NoStart::Ended(error.outcome(), error.to_string()))?;
        self.prepare().await.map_err(|why| NoStart::Ended(Outcome::Lost, why))?;
        faults::at(Point::Prepared).await;
        let (parts, image) = (Arc::clone(&self.parts), self.given.image.clone());
        let credentials = self.given.containers.credentials.clone();
        let _pinned = parts.pinned.pin(&image);
        let source =
            ImageSource { executor: &*parts.executor, name: &image, credentials: credentials.as_ref() };
        let mut deadline = Instant::now() + self.limit();
        self.until(deadline, &format!("pulling image {image}"), self.patiently(|| source.pull())).await?;
        faults::at(Point::Pulled).await;
        let tools = self.tool_cache(source).await?;
        self.given.containers.extras.volumes.extend(tools);
        let (published, lines) = self.until(deadline, "fetching actions", self.bring_actions(source)).await?;
        self.published = published;
        for line in self.given.withheld.clone().into_iter().chain(lines) {
            self.tap.say(0, &line).await;
        }
        let paused = Instant::now();
        let (kill, cancel) = (self.task.kill.clone(), self.task.cancel.clone());
        tokio::select! {
            () = self.stand_by() => {}
            () = kill.cancelled() => return Err(killed()),
            () = cancel.cancelled() => return Err(cancelled()),
        }
        deadline += paused.elapsed();
        let accepted = self.unless_ended(self.task.start.permitted()).await?;
        accepted.map_err(|why| NoStart::Ended(Outcome::Lost, why))?;
        faults::at(Point::Accepted).await;
        self.exposed = true;
        if self.has_other_containers() {
            // Left by an earlier process. No step has used them.
            parts.end_beside(self.task.attempt, self.task.fence).await;
        }
        self.begin_services(deadline).await?;
        let engine = self.begin_engine(deadline).await?;
        let spec = self.container(engine);
        let start = || parts.executor.start(spec.clone());
        Ok((self.patiently(|| source.pull_again_for(start)).await?, false))
    }

    /// Finds the container of an adopted attempt. Retries until the executor answers: until then a container
    /// may be running, so the attempt must not be reported as ended. Meanwhile the init obeys a cancel or
    /// kill.
    async fn left(&self) -> Option<Found> {
        let (attempt, fence) = (self.task.attempt, self.task.fence);
        let (mut cancelled, mut killed) = (false, false);
        loop {
            match self.parts.container(attempt, fence).await {
                Ok(found) => return found,
                Err(error) => {
                    tracing::warn!(%attempt, %error, "cannot look for the container of an adopted attempt yet; retrying")
                }
            }
            tokio::select! {
                biased;
                () = self.task.kill.cancelled(), if !killed => {
                    killed = true;
                    self.tell("kill");
                }
                () = self.task.cancel.cancelled(), if !cancelled => {
                    cancelled = true;
                    self.tell("cancel");
                }
                () = tokio::time::sleep(RETRY) => {}
            }
        }
    }

    /// Sends a line to the init. On failure, logs a warning and returns false.
    pub(super) fn tell(&self, line: &str) -> bool {
        let told = self.directories.tell(line);
        if let Err(error) = &told {
            tracing::warn!(attempt = %self.task.attempt, line, %error, "cannot send a command to the init of an attempt");
        }
        told.is_ok()
    }

    async fn prepare(&mut self) -> Result<(), String> {
        let (attempt, fence, directories) = (self.task.attempt, self.task.fence, self.directories.clone());
        let plan =
            plan::of(&self.given.spec, self.given.workspace.path.clone(), self.parts.options.grace).encode();
        let (permit, first) = (self.permits.now(), self.tap.give());
        let (event, folders) = (Arc::clone(&self.given.event), self.given.containers.folders_of_services());
        let objects = self.given.checked_out().map(|repo| self.parts.mirrors.dir(repo).join("objects"));
        let prepared = tokio::task::spawn_blocking(move || {
            if let Some(objects) = objects {
                std::fs::create_dir_all(objects)?;
            }
            let payload = payload_text(&event);
            let payload = if payload.is_empty() { "{}" } else { &payload };
            directories.prepare(attempt, fence, (&plan, permit, payload))?;
            folders.iter().try_for_each(|folder| folder.make(&directories))?;
            // Write the first order before the container starts, so that its first step need not wait for the
            // node.
            first.map_or(Ok(()), |(number, order)| directories.order(number, &order))
        });
        let prepared = prepared.await.unwrap_or_else(|join| Err(std::io::Error::other(join)));
        prepared.map_err(|error| format!("cannot prepare {}: {error}", self.directories.root.display()))
    }

    /// The objects of the mirror, without which git cannot read a checkout.
    pub(super) fn objects(&self) -> Option<Mount> {
        self.given
            .checked_out()
            .map(|repo| Mount::readable(self.parts.mirrors.dir(repo).join("objects"), OBJECTS))
    }

    fn container(&self, engine: Option<ContainerId>) -> ContainerSpec {
        let mut mounts = vec![self.directories.given_permit()];
        mounts.extend(self.directories.given());
        mounts.extend(self.given.workspace.mounts.iter().cloned());
        mounts.extend(self.given.containers.folders.iter().map(|folder| folder.mount(&self.directories)));
        mounts.extend(self.objects());
        mounts.extend(self.published.iter().cloned());
        mounts.extend(self.engine_socket());
        mounts.extend(self.given.has_toolkit.then(|| toolkit::mount(&self.directories)));
        ContainerSpec {
            attempt: self.task.attempt,
            fence: self.task.fence,
            node: self.parts.options.node,
            image: self.given.image.clone(),
            control_dir: self.directories.control.clone(),
            workspace: self.directories.workspace.clone(),
            mounts,
            env: self.given.env.clone(),
            resources: self.given.containers.resources,
            pids: self.parts.options.pids,
            slot: self.task.slot,
            engine,
            extras: self.given.containers.extras.clone(),
            lease: lease_of(&self.task),
        }
    }

    /// The job's time limit. The preparation before its first step may take as long, in total.
    pub(super) fn limit(&self) -> Duration {
        Duration::from_secs(u64::from(self.given.spec.timeout_seconds))
    }

    /// Ends the attempt if its preparation takes longer than the job's time limit. `doing` completes "timed
    /// out ...".
    pub(super) async fn until<T>(
        &self,
        deadline: Instant,
        doing: &str,
        work: impl Future<Output = Result<T, NoStart>>,
    ) -> Result<T, NoStart> {
        let done = self.unless_ended(tokio::time::timeout_at(deadline, work)).await?;
        done.unwrap_or_else(|_| {
            let why = format!("timed out {doing} after the job's limit of {:?}", self.limit());
            Err(NoStart::Ended(Outcome::TimedOut, why))
        })
    }

    /// Repeats a request until the executor answers, the attempt is ended, or there were too many tries. A
    /// running request is never abandoned, because only its answer tells for certain what happened.
    pub(super) async fn patiently<T, F>(&self, mut ask: impl FnMut() -> F) -> Result<T, NoStart>
    where
        F: Future<Output = Result<T, Error>>,
    {
        let mut tries = 0;
        loop {
            if self.task.kill.is_cancelled() {
                return Err(killed());
            }
            if self.task.cancel.is_cancelled() {
                return Err(cancelled());
            }
            match ask().await {
                Ok(value) => return Ok(value),
                Err(error @ (Error::Unreachable(_) | Error::NoLease)) if tries < TRIES => {
                    tries += 1;
                    tracing::warn!(attempt = %self.task.attempt, %error, "the executor does not answer an attempt yet; retrying");
                    self.unless_ended(tokio::time::sleep(RETRY)).await?;
                }
                Err(
                    error @ (Error::Unreachable(_)
                    | Error::NoLease
                    | Error::Machine { .. }
                    | Error::Gone(_)
                    | Error::ImageGone(_)),
                ) => {
                    return Err(NoStart::Ended(Outcome::Lost, error.to_string()));
                }
                // The job asks for something impossible, such as a missing image or one that cannot start.
                Err(
                    error @ (Error::ImageMissing { .. } | Error::NotAllowed { .. } | Error::Refused { .. }),
                ) => {
                    return Err(NoStart::Ended(Outcome::Failed, error.to_string()));
                }
            }
        }
    }

    /// Runs work that can be abandoned at any time when the attempt is ended.
    pub(super) async fn unless_ended<T>(&self, work: impl Future<Output = T>) -> Result<T, NoStart> {
        tokio::select! {
            done = work => Ok(done),
            () = self.task.kill.cancelled() => Err(killed()),
            () = self.task.cancel.cancelled() => Err(cancelled()),
        }
    }
}

fn cancelled() -> NoStart {
    NoStart::Ended(Outcome::Cancelled, "cancelled before it began".to_owned())
}

fn killed() -> NoStart {
    NoStart::Ended(Outcome::Lost, "given up by its node before it started".to_owned())
}
