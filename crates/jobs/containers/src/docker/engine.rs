//! The connection to the Docker engine, and the state that all operations on it share.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use bollard::Docker;
use bollard::errors::Error as Bollard;
use domain::NodeId;
use network_guard::NetworkGuard;
use tokio::sync::{Mutex, OnceCell, RwLock};
use tokio_util::task::TaskTracker;

use super::address;
use super::engine_state::{Evictor, FirewallStatus, MemoryGroups, Selinux};
use super::images::Images;
use super::labels::NODE;
use super::ledger::Ledger;
use super::options::{DockerOptions, OwnFolders};
use super::registry_relay::RegistryRelay;
use super::running_builds::RunningBuilds;
use super::start_watch::StartWatch;
use crate::eviction::Budget;
use crate::{ContainerExtras, Reachable};

/// A connection to the engine, made once its socket exists.
#[derive(Debug)]
pub(super) struct Engine {
    pub(super) docker: Docker,
    pub(super) node: NodeId,
    pub(super) init: PathBuf,
    pub(super) images: Images,
    pub(super) builds: RunningBuilds,
    pub(super) starts: Arc<StartWatch>,
    pub(super) ledger: Arc<Ledger>,
    pub(super) budget: Budget,
    pub(super) evictor: Mutex<Evictor>,
    /// How long to wait for the engine to begin a response.
    pub(super) answer_timeout: Duration,
    pub(super) user: Option<String>,
    pub(super) reachable: Option<Vec<Reachable>>,
    pub(super) guard: Option<NetworkGuard>,
    pub(super) engine_capabilities: Vec<String>,
    /// The engine's URL.
    pub(super) address: String,
    pub(super) directories: OnceCell<Vec<PathBuf>>,
    pub(super) relay: Arc<RegistryRelay>,
    /// Set once the engine's installation has been checked.
    pub(super) suitable: OnceCell<()>,
    /// Whether the engine has failed to lift a container's limit for locked memory.
    pub(super) limits_locked_memory: AtomicBool,
    pub(super) firewall: Mutex<Option<FirewallStatus>>,
    /// A lock for each network by its name. Whoever creates or replaces the network holds it for writing.
    pub(super) network_locks: parking_lot::Mutex<HashMap<String, Arc<RwLock<()>>>>,
    /// Held while a network in a shared range is created.
    pub(super) shared_ranges: Mutex<()>,
    pub(super) may_have_firewall_helper: AtomicBool,
    /// The requests that create helper containers.
    pub(super) helper_creations: TaskTracker,
    /// Caches whether an image contains a path, keyed by image id and path.
    pub(super) paths: Mutex<HashMap<(String, String), bool>>,
    pub(super) own_folders: Option<OwnFolders>,
    pub(super) selinux: Selinux,
    pub(super) withholds_raw_sockets: AtomicBool,
    pub(super) memory_groups: MemoryGroups,
    pub(super) has_adopted_groups: OnceCell<()>,
}

impl Engine {
    pub(super) fn connect(
        node: NodeId,
        init: PathBuf,
        options: &DockerOptions,
        guard: Option<&NetworkGuard>,
    ) -> Result<Self, Bollard> {
        let DockerOptions { socket, answer, user, reachable, engine_capabilities, .. } = options;
        let address = socket.as_ref().map_or_else(address::find, |path| format!("unix://{}", path.display()));
        let docker = Docker::connect_with_host(&address)?.with_timeout(*answer);
        let relay = Arc::new(RegistryRelay::new(docker.clone(), options));
        let ledger = Arc::new(Ledger::open(options.ledger.clone()));
        let starts = Arc::<StartWatch>::default();
        let images = Images::new(
            docker.clone(),
            options,
            Arc::clone(&ledger),
            Arc::clone(&starts),
            Arc::clone(&relay),
        );
        Ok(Self {
            docker,
            node,
            init,
            images,
            builds: RunningBuilds::default(),
            starts,
            ledger,
            budget: options.budget,
            evictor: Mutex::default(),
            answer_timeout: *answer,
            user: user.clone(),
            reachable: reachable.clone(),
            guard: guard.cloned(),
            engine_capabilities: engine_capabilities.clone(),
            address,
            relay,
            suitable: OnceCell::new(),
            directories: OnceCell::new(),
            limits_locked_memory: AtomicBool::default(),
            firewall: Mutex::default(),
            network_locks: parking_lot::Mutex::default(),
            shared_ranges: Mutex::default(),
            may_have_firewall_helper: AtomicBool::default(),
            helper_creations: TaskTracker::new(),
            paths: Mutex::default(),
            own_folders: options.own_folders.clone(),
            selinux: Selinux::default(),
            withholds_raw_sockets: AtomicBool::default(),
            memory_groups: MemoryGroups::default(),
            has_adopted_groups: OnceCell::new(),
        })
    }

    /// Returns the label filter that selects this node's engine objects.
    pub(super) fn node_label_filter(&self) -> HashMap<String, Vec<String>> {
        HashMap::from([("label".to_owned(), vec![format!("{NODE}={}", self.node)])])
    }

    /// Sets the default user if the workflow names none. Only a runner image has a home directory for
    /// that user, so elsewhere `HOME` defaults to `/tmp`.
    pub(super) fn apply_default_user(&self, extras: &mut ContainerExtras) {
        let options = &mut extras.options;
        if let (Some(user), None) = (&self.user, &options.user) {
            options.user = Some(user.clone());
            if !extras.is_runner_image && options.env.iter().all(|(name, _)| name != "HOME") {
                options.env.push(("HOME".to_owned(), "/tmp".to_owned()));
            }
        }
    }
}
