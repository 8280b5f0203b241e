//! Runs containers on the Docker engine, with defaults that a job cannot loosen. The only module that uses
//! bollard.

mod answers;
mod beside;
mod blame;
mod body;
mod build;
mod devices;
mod dockerfile;
mod evict;
#[cfg(test)]
mod golden;
mod guard;
mod images;
mod ledger;
mod lines;
mod look;
mod networks;
mod own_engine;
mod parcel;
mod podman;
mod private;
mod registries;
mod triggers;
mod volume_sizes;
mod whole;

use std::collections::{BTreeMap, HashMap};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bollard::errors::Error as Bollard;
use bollard::models::{
    ContainerCreateBody, ContainerStateStatusEnum, ContainerSummary, ContainerSummaryStateEnum,
};
use bollard::query_parameters as query;
use bollard::{API_DEFAULT_VERSION, Docker};
use domain::{AttemptId, Fence, NodeId};
use futures::future::BoxFuture;
use futures::{FutureExt, StreamExt};
use tokio::sync::Mutex;

use self::answers::mended;
use self::blame::{request_error, start_error, status, words};
use self::build::Builds;
use self::evict::Evictor;
use self::images::Images;
use self::ledger::Ledger;
use self::networks::network_of;
pub use self::registries::Registry;
use super::eviction::Budget;
use super::options::ContainerOptions;
use super::{
    Beside, ContainerId, ContainerSpec, Error, Executor, Exit, Found, FoundState, Lease, Part, Reachable,
};
use faults::{Bug, Point};

const NODE: &str = "troupe.node";
const ATTEMPT: &str = "troupe.attempt";
const FENCE: &str = "troupe.fence";
const SLOT: &str = "troupe.slot";
/// Says what a container is to its attempt: the job itself, a service or a step. The first release had no
/// such label.
const PART: &str = "troupe.part";

#[derive(Debug, Clone)]
pub struct DockerOptions {
    /// The engine's socket. None uses `DOCKER_HOST` or the default socket.
    pub socket: Option<PathBuf>,
    /// Timeout for the start of an answer, in whole seconds, at least one.
    pub answer: Duration,
    /// A pull is given up after this long without data.
    pub pull_stall: Duration,
    /// Pauses before retrying a pull that failed because of a rate limit, a timeout or a registry's internal
    /// error.
    pub pull_pauses: [Duration; 3],
    /// A tag that this node has pulled is pulled again when it is needed after this long.
    pub pull_after: Duration,
    /// By host.
    pub registries: BTreeMap<String, Registry>,
    /// `UID:GID` for containers that see a workspace and whose workflow names no user. None uses the image's
    /// user.
    pub user: Option<String>,
    /// Ports of this node and link-local addresses that jobs may reach. None allows all: no firewall rules
    /// are set.
    pub reachable: Option<Vec<Reachable>>,
    /// Images named in the node's configuration. Every job may use them, however they were pulled.
    pub own_images: Vec<String>,
    /// File that remembers which images were pulled with credentials. None forgets them when this process ends.
    pub private_images: Option<PathBuf>,
    /// File that remembers which images and volumes this node brought. None forgets them when this process ends.
    pub ledger: Option<PathBuf>,
    /// When what this node brought is removed.
    pub budget: Budget,
    /// Capabilities of a Docker engine that a job gets.
    pub engine_capabilities: Vec<String>,
}

impl Default for DockerOptions {
    fn default() -> Self {
        Self {
            socket: None,
            answer: Duration::from_secs(120),
            pull_stall: Duration::from_secs(300),
            pull_pauses: [2, 10, 30].map(Duration::from_secs),
            pull_after: Duration::from_secs(3600),
            registries: BTreeMap::new(),
            user: None,
            reachable: None,
            own_images: Vec::new(),
            private_images: None,
            ledger: None,
            budget: Budget::default(),
            engine_capabilities: vec!["ALL".to_owned()],
        }
    }
}

/// A connection to the engine, made once its socket exists.
#[derive(Debug)]
struct Engine {
    docker: Docker,
    node: NodeId,
    init: PathBuf,
    images: Images,
    builds: Builds,
    ledger: Arc<Ledger>,
    budget: Budget,
    evictor: Mutex<Evictor>,
    answer: Duration,
    user: Option<String>,
    reachable: Option<Vec<Reachable>>,
    engine_capabilities: Vec<String>,
    guarded: Mutex<Option<guard::LastTry>>,
    /// Whether an image, by its id, has a path.
    paths: Mutex<HashMap<(String, String), bool>>,
}

impl Engine {
    fn connect(node: NodeId, init: PathBuf, options: &DockerOptions) -> Result<Self, Bollard> {
        let DockerOptions { socket, answer, user, reachable, engine_capabilities, .. } = options;
        let docker = match socket {
            Some(path) => {
                Docker::connect_with_unix(&path.to_string_lossy(), answer.as_secs(), API_DEFAULT_VERSION)
            }
            None => Docker::connect_with_defaults(),
        };
        let docker = docker?.with_timeout(*answer);
        let ledger = Arc::new(Ledger::open(options.ledger.clone()));
        let images = Images::new(docker.clone(), options, Arc::clone(&ledger));
        Ok(Self {
            docker,
            node,
            init,
            images,
            builds: Builds::default(),
            ledger,
            budget: options.budget,
            evictor: Mutex::default(),
            answer: *answer,
            user: user.clone(),
            reachable: reachable.clone(),
            engine_capabilities: engine_capabilities.clone(),
            guarded: Mutex::default(),
            paths: Mutex::default(),
        })
    }

    /// Filters for objects that belong to this node.
    fn mine(&self) -> HashMap<String, Vec<String>> {
        HashMap::from([("label".to_owned(), vec![format!("{NODE}={}", self.node)])])
    }

    /// Sets the default user when the workflow names none. That user has no home directory in the image, so
    /// HOME is /tmp.
    fn as_user(&self, options: &mut ContainerOptions) {
        if let (Some(user), None) = (&self.user, &options.user) {
            options.user = Some(user.clone());
            if options.env.iter().all(|(name, _)| name != "HOME") {
                options.env.push(("HOME".to_owned(), "/tmp".to_owned()));
            }
        }
    }

    async fn create(&self, mut spec: ContainerSpec) -> Result<ContainerId, Error> {
        self.as_user(&mut spec.extras.options);
        let network = match &spec.engine {
            Some(engine) => format!("container:{}", engine.0),
            None => self.network(network_of(self.node, spec.slot)).await?,
        };
        self.make_volumes(&spec.extras).await?;
        let by_name = faults::is(Bug::AdoptByName);
        let name = match by_name {
            true => format!("troupe-{}", spec.attempt.job).replace('/', "-"),
            false => beside::named(spec.attempt, &Part::Job),
        };
        let (whose, lease) = ((spec.attempt, spec.fence, Part::Job), spec.lease.clone());
        let body = body::of_job(spec, &self.init, network)?;
        let (id, ran) = match self.make(&name, whose, body).await {
            Err(Error::Unreachable(_)) if by_name => return Ok(ContainerId(name)),
            made => made?,
        };
        if ran {
            return Ok(id);
        }
        faults::at(Point::Created).await;
        self.start_made(&id, &lease).await?;
        Ok(id)
    }

    /// Creates a container and returns its id and whether it was ever started. If the name is taken by a
    /// container of the same attempt and fence, returns that one.
    async fn make(
        &self,
        name: &str,
        (attempt, fence, part): (AttemptId, Fence, Part),
        mut body: ContainerCreateBody,
    ) -> Result<(ContainerId, bool), Error> {
        self.adapt(&mut body).await?;
        let options = query::CreateContainerOptions { name: Some(name.to_owned()), ..Default::default() };
        match self.docker.create_container(Some(options), body).await {
            Ok(made) => Ok((ContainerId(made.id), false)),
            Err(e) if status(&e) == Some(409) || words(&e).contains("already in use") => {
                let found = self.all().await?;
                let same =
                    found.into_iter().find(|f| f.attempt == attempt && f.fence == fence && f.part == part);
                let id = same.ok_or_else(|| start_error("create the container", &e))?.id;
                let ran = self.was_started(&id).await?;
                Ok((id, ran))
            }
            Err(e) => Err(start_error("create the container", &e)),
        }
    }

    /// Fits the description of a container to this engine.
    async fn adapt(&self, body: &mut ContainerCreateBody) -> Result<(), Error> {
        if let Some(image) = &mut body.image {
            *image = self.images.local_name(image).await?;
        }
        if self.images.is_podman().await? { podman::adapt(body) } else { Ok(()) }
    }

    async fn start_made(&self, id: &ContainerId, lease: &Lease) -> Result<(), Error> {
        if !lease.holds() {
            return Err(Error::NoLease);
        }
        match self.docker.start_container(&id.0, None).await {
            Ok(()) => Ok(()),
            Err(e) => {
                if status(&e) == Some(404) {
                    self.discard(id).await;
                }
                Err(start_error("start the container", &e))
            }
        }
    }

    /// Removes a container that cannot start because something it needs is gone (such as its network), so
    /// that the next try creates a new one. Not forced: if the container runs after all, it stays.
    async fn discard(&self, id: &ContainerId) {
        if let Err(error) = self.docker.remove_container(&id.0, None).await {
            tracing::debug!(id = id.0, %error, "cannot remove a container that did not start");
        }
    }

    /// A container that was started may have ended already. Starting it again would run the attempt twice.
    /// The engine locks a container while it starts it, so the answer comes after that.
    async fn was_started(&self, id: &ContainerId) -> Result<bool, Error> {
        let seen = mended(self.docker.inspect_container(&id.0, None).await);
        let seen = seen.map_err(|e| request_error("inspect the container", &e))?;
        Ok(seen.state.and_then(|state| state.status) != Some(ContainerStateStatusEnum::CREATED))
    }

    async fn end(&self, id: String) -> Result<Exit, Error> {
        let mut ends = self.docker.wait_container(&id, None::<query::WaitContainerOptions>).boxed();
        let (code, error) = match ends.next().await {
            Some(Ok(end)) => (end.status_code, None),
            Some(Err(Bollard::DockerContainerWaitError { error, code })) => (code, Some(error)),
            Some(Err(e)) if status(&e) == Some(404) => return Err(Error::Gone(id)),
            Some(Err(e)) => return Err(request_error("wait for the container", &e)),
            None => {
                return Err(Error::Unreachable("lost the connection while waiting for the container".into()));
            }
        };
        let seen = mended(self.docker.inspect_container(&id, None).await);
        let state = match seen {
            Ok(seen) => seen.state,
            Err(e) if status(&e) == Some(404) => None,
            Err(e) => return Err(request_error("inspect the container", &e)),
        };
        let oom_killed = state.and_then(|s| s.oom_killed).unwrap_or(false);
        Ok(Exit { code, oom_killed, error: error.filter(|e| !e.is_empty()) })
    }

    async fn all(&self) -> Result<Vec<Found>, Error> {
        let options =
            query::ListContainersOptions { all: true, filters: Some(self.mine()), ..Default::default() };
        let all = mended(self.docker.list_containers(Some(options)).await);
        let all = all.map_err(|e| request_error("list containers", &e))?;
        Ok(all.into_iter().filter_map(found).collect())
    }
}

impl Engine {
    async fn stop(&self, id: &str, grace: Duration) -> Result<(), Error> {
        // The engine takes whole seconds: round up, so that the grace period is never shortened.
        let seconds = i32::try_from(grace.as_millis().div_ceil(1000)).unwrap_or(i32::MAX);
        let options = query::StopContainerOptions { t: Some(seconds), ..Default::default() };
        // The engine answers only when the container has ended.
        let docker = self.docker.clone().with_timeout(self.answer.saturating_add(grace));
        let stopped = match docker.stop_container(id, Some(options.clone())).await {
            // Podman stops no paused container.
            Err(e) if words(&e).contains("state improper") => {
                ignore_already_done(docker.unpause_container(id).await, "unpause the container")?;
                docker.stop_container(id, Some(options)).await
            }
            stopped => stopped,
        };
        ignore_missing(stopped, "stop the container")
    }

    /// Pauses the job's container, then its services and steps.
    async fn pause(&self, id: &ContainerId) -> Result<(), Error> {
        ignore_already_done(self.docker.pause_container(&id.0).await, "pause the container")?;
        for beside in self.all_beside(id).await? {
            ignore_already_done(self.docker.pause_container(&beside.0).await, "pause the container")?;
        }
        Ok(())
    }

    /// Unpauses services first, because the job's container looks for them when it wakes.
    async fn unpause(&self, id: &ContainerId) -> Result<(), Error> {
        for beside in self.all_beside(id).await? {
            ignore_already_done(self.docker.unpause_container(&beside.0).await, "unpause the container")?;
        }
        ignore_already_done(self.docker.unpause_container(&id.0).await, "unpause the container")
    }

    async fn all_beside(&self, id: &ContainerId) -> Result<Vec<ContainerId>, Error> {
        let all = self.all().await?;
        let Some(own) = all.iter().find(|found| found.id == *id) else { return Ok(Vec::new()) };
        let same =
            |found: &&Found| found.attempt == own.attempt && found.fence == own.fence && found.id != *id;
        Ok(all.iter().filter(same).map(|found| found.id.clone()).collect())
    }

    async fn remove(&self, id: &str) -> Result<(), Error> {
        let options = query::RemoveContainerOptions { force: true, v: true, ..Default::default() };
        ignore_missing(self.docker.remove_container(id, Some(options)).await, "remove the container")
    }
}

#[derive(Debug)]
pub struct DockerExecutor {
    node: NodeId,
    init: PathBuf,
    options: DockerOptions,
    engine: OnceLock<Engine>,
}

impl DockerExecutor {
    /// Uses the engine at `DOCKER_HOST` or the default socket. `init` is the path of the installed init. The
    /// engine need not run yet.
    ///
    /// # Errors
    /// [`Error::Unreachable`] when the address is invalid.
    pub fn connect(node: NodeId, init: PathBuf) -> Result<Self, Error> {
        Self::connect_with(node, init, DockerOptions::default())
    }

    /// As [`DockerExecutor::connect`], with options.
    ///
    /// # Errors
    /// As [`DockerExecutor::connect`].
    pub fn connect_with(node: NodeId, init: PathBuf, options: DockerOptions) -> Result<Self, Error> {
        let executor = Self { node, init, options, engine: OnceLock::new() };
        match Engine::connect(node, executor.init.clone(), &executor.options) {
            Ok(engine) => drop(executor.engine.set(engine)),
            // The engine has not started yet, as after a reboot. Every later use tries to connect again.
            Err(Bollard::SocketNotFoundError(_)) => {}
            Err(error) => return Err(Error::Unreachable(error.to_string())),
        }
        Ok(executor)
    }

    /// Whether the engine is rootless: root in a container is then the user who started the engine.
    ///
    /// # Errors
    /// [`Error::Unreachable`].
    pub async fn is_rootless(&self) -> Result<bool, Error> {
        let about =
            self.engine()?.docker.info().await.map_err(|e| request_error("report its settings", &e))?;
        Ok(about.security_options.unwrap_or_default().iter().any(|option| option == "name=rootless"))
    }

    fn engine(&self) -> Result<&Engine, Error> {
        if let Some(engine) = self.engine.get() {
            return Ok(engine);
        }
        let engine = Engine::connect(self.node, self.init.clone(), &self.options);
        let engine = engine.map_err(|error| Error::Unreachable(error.to_string()))?;
        Ok(self.engine.get_or_init(|| engine))
    }
}

impl Executor for DockerExecutor {
    fn seen(&self, _: &Path, inside: &str) -> PathBuf {
        PathBuf::from(inside)
    }

    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>> {
        let image = image.to_owned();
        async move { self.engine()?.images.ensure(&image).await }.boxed()
    }

    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        async move { self.engine()?.create(spec).await }.boxed()
    }

    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>> {
        let id = id.0.clone();
        async move { self.engine()?.end(id).await }.boxed()
    }

    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.clone();
        async move { self.engine()?.pause(&id).await }.boxed()
    }

    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.clone();
        async move { self.engine()?.unpause(&id).await }.boxed()
    }

    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.0.clone();
        async move { self.engine()?.stop(&id, grace).await }.boxed()
    }

    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        let id = id.0.clone();
        async move { self.engine()?.remove(&id).await }.boxed()
    }

    fn list(&self) -> BoxFuture<'_, Result<Vec<Found>, Error>> {
        async move { self.engine()?.all().await }.boxed()
    }

    fn has_started(&self, id: &ContainerId) -> BoxFuture<'_, Result<bool, Error>> {
        let id = id.clone();
        async move { self.engine()?.was_started(&id).await }.boxed()
    }

    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.forget_networks(from).await }.boxed()
    }

    fn guard(&self) -> BoxFuture<'_, Result<(), Error>> {
        async move { self.engine()?.guard().await }.boxed()
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<String>, Error>> {
        async move { self.engine()?.images.names().await }.boxed()
    }

    fn beside(&self) -> Option<&dyn Beside> {
        Some(self)
    }
}

/// Reads a container's labels. Labels of the first release never change; new facts get new labels.
fn found(container: ContainerSummary) -> Option<Found> {
    let labels = container.labels?;
    let attempt = parse_attempt(labels.get(ATTEMPT)?)?;
    let fence = Fence(labels.get(FENCE)?.parse().ok()?);
    let part = labels.get(PART).map_or(Ok(Part::Job), |part| part.parse()).ok()?;
    let state = match container.state? {
        ContainerSummaryStateEnum::CREATED => FoundState::Created,
        ContainerSummaryStateEnum::PAUSED => FoundState::Paused,
        ContainerSummaryStateEnum::EXITED | ContainerSummaryStateEnum::DEAD => FoundState::Ended,
        _ => FoundState::Running,
    };
    let slot = labels.get(SLOT).and_then(|slot| slot.parse().ok());
    Some(Found { id: ContainerId(container.id?), attempt, fence, part, slot, state })
}

fn parse_attempt(text: &str) -> Option<AttemptId> {
    let (job, number) = text.split_once('/')?;
    Some(AttemptId { job: job.parse().ok()?, number: number.parse().ok()? })
}

/// Ignores errors that say the container is already in the wanted state or has ended.
fn ignore_already_done(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    // Not every engine version has a separate status for this.
    let so = |e: &Bollard| {
        ["is not paused", "is already paused", "is not running"].iter().any(|so| words(e).contains(so))
    };
    match done {
        Err(e) if !matches!(status(&e), Some(404 | 409)) && !so(&e) => Err(request_error(action, &e)),
        _ => Ok(()),
    }
}

fn ignore_missing(done: Result<(), Bollard>, action: &'static str) -> Result<(), Error> {
    match done {
        Err(e) if status(&e) != Some(404) => Err(request_error(action, &e)),
        _ => Ok(()),
    }
}
