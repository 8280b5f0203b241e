//! What the rest of the node sees of the guard.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Instant;

use domain::{AttemptId, ContactOrigin, NetworkContact, NetworkRecord, NodeId, RecordGap};
use parking_lot::Mutex;
use tokio_util::sync::DropGuard;

use crate::bridge::{Bridge, BridgeUse};
use crate::host::{Connection, GuardError, HelperSocket};
use crate::registry::{SharedRegistry, Watched};
use crate::session::{Progress, Session, Settings};

/// The guard of one node. Cheap to clone.
#[derive(Clone)]
pub struct NetworkGuard {
    node: NodeId,
    registry: SharedRegistry,
    connection: Arc<Mutex<Option<Connection>>>,
}

impl fmt::Debug for NetworkGuard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NetworkGuard").finish_non_exhaustive()
    }
}

impl NetworkGuard {
    #[must_use]
    pub fn new(node: NodeId) -> Self {
        Self { node, registry: SharedRegistry::default(), connection: Arc::default() }
    }

    /// Waits for the helper, sets the firewall rules, and begins to serve. `resolves_on_host` says that the engine
    /// asks every name server from the machine's network.
    ///
    /// # Errors
    /// The helper has ended, or the machine lacks something.
    pub async fn connect(&self, socket: HelperSocket, resolves_on_host: bool) -> Result<(), GuardError> {
        let opened =
            Connection::open(socket, self.node, resolves_on_host, Arc::clone(&self.registry)).await?;
        *self.connection.lock() = Some(opened);
        Ok(())
    }

    /// Returns whether the guard is serving.
    ///
    /// # Errors
    /// Says once why it has stopped.
    pub fn is_connected(&self) -> Result<bool, GuardError> {
        let mut connection = self.connection.lock();
        match connection.as_mut().and_then(Connection::take_failure) {
            Some(error) => {
                *connection = None;
                Err(error)
            }
            None => Ok(connection.is_some()),
        }
    }

    /// Begins to watch an attempt, before it has a container. `earlier` is for one that ran before the node restarted.
    #[must_use]
    pub fn watch(
        &self,
        attempt: AttemptId,
        slot: u16,
        settings: Settings,
        earlier: Option<Progress>,
    ) -> NetworkWatch {
        // The slot's last job may have left packets.
        self.read_log();
        let is_adopted = earlier.is_some();
        let mut registry = self.registry.lock();
        let mut session = Session::new(
            settings,
            Arc::clone(&registry.resolver),
            earlier.unwrap_or_default(),
            Instant::now(),
        );
        if is_adopted {
            session.add_gap(RecordGap::Restart);
        }
        let bridge = Bridge {
            node: self.node,
            used_by: BridgeUse::Slot(slot),
            is_restricted: session.is_restricted(),
        };
        let watched = Arc::new(Watched::new(attempt, session));
        let ended = watched.ended.clone().drop_guard();
        registry.attempts.insert(bridge.to_string(), Arc::clone(&watched));
        NetworkWatch { loan: BridgeLoan { guard: self.clone(), bridge, watched }, _ended: ended }
    }

    /// Returns whether the attempt's containers must join a restricted network.
    #[must_use]
    pub fn restricts(&self, attempt: AttemptId) -> bool {
        self.registry.lock().find(attempt).is_some_and(|one| one.session.lock().is_restricted())
    }

    /// Treats the packets of one more bridge as the attempt's. Returns None if the attempt is not watched.
    #[must_use]
    pub fn lend(&self, attempt: AttemptId, bridge: Bridge) -> Option<BridgeLoan> {
        let mut registry = self.registry.lock();
        let watched = registry.find(attempt)?;
        registry.attempts.insert(bridge.to_string(), Arc::clone(&watched));
        Some(BridgeLoan { guard: self.clone(), bridge, watched })
    }

    /// Notes in the record of the bridge's attempt that its network still has a bridge from before the node's start.
    pub fn note_missing(&self, bridge: Bridge) {
        if let Some(watched) = self.registry.lock().attempts.get(&bridge.to_string()) {
            watched.session.lock().add_gap(RecordGap::Restart);
        }
    }

    async fn check_rules(&self, reused_bridge: Option<String>) -> Result<(), GuardError> {
        let check = self.connection.lock().as_ref().map(|connection| connection.check_rules(reused_bridge));
        check.ok_or(GuardError::Stopped)?.await.map_err(|_| GuardError::Stopped)
    }

    /// Takes in the packets that have left so far.
    fn read_log(&self) {
        let capture = self.connection.lock().as_ref().and_then(Connection::capture);
        if let Some(capture) = capture {
            capture.catch_up();
        }
    }
}

/// Gives a bridge to an attempt until it is dropped. Nothing new leaves a restricted bridge after that.
pub struct BridgeLoan {
    guard: NetworkGuard,
    bridge: Bridge,
    watched: Arc<Watched>,
}

impl BridgeLoan {
    /// Makes sure that the firewall has its rules, and passes nothing for the bridge's earlier attempts. Call before a
    /// restricted bridge gets the attempt's first container.
    ///
    /// # Errors
    /// The guard has stopped.
    pub async fn confirm_rules(&self) -> Result<(), GuardError> {
        self.guard.check_rules(Some(self.bridge.to_string())).await
    }
}

impl Drop for BridgeLoan {
    fn drop(&mut self) {
        self.guard.read_log();
        let own = self.bridge.to_string();
        self.guard
            .registry
            .lock()
            .attempts
            .retain(|name, one| *name != own || !Arc::ptr_eq(one, &self.watched));
    }
}

/// An attempt's side of the guard. No host that it returns is masked.
pub struct NetworkWatch {
    loan: BridgeLoan,
    _ended: DropGuard,
}

impl NetworkWatch {
    #[must_use]
    pub fn is_restricted(&self) -> bool {
        self.loan.bridge.is_restricted
    }

    /// Does [`BridgeLoan::confirm_rules`] for the attempt's own bridge.
    ///
    /// # Errors
    /// The guard has stopped.
    pub async fn confirm_rules(&self) -> Result<(), GuardError> {
        self.loan.confirm_rules().await?;
        let mut registry = self.loan.guard.registry.lock();
        let losses = registry.rule_losses;
        registry.known_losses.insert(self.loan.bridge.to_string(), losses);
        self.session().clear_gaps();
        Ok(())
    }

    /// Looks at the firewall, and returns whether its rules are known to have held since the attempt began.
    pub async fn have_rules_held(&self) -> bool {
        self.loan.guard.check_rules(None).await.is_ok() && !self.has_lost_rules()
    }

    /// Returns whether another program has removed or bypassed the rules that restrict the attempt.
    #[must_use]
    pub fn has_lost_rules(&self) -> bool {
        let registry = self.loan.guard.registry.lock();
        let known = || registry.known_losses.get(&self.loan.bridge.to_string()).copied().unwrap_or_default();
        self.is_restricted() && registry.rule_losses != known()
    }

    /// Call before the step or the service starts.
    pub fn set_origin(&self, origin: ContactOrigin) {
        self.loan.guard.read_log();
        self.session().set_origin(origin);
    }

    pub fn add_service(&self, address: IpAddr, name: String) {
        self.session().add_service(address, name);
    }

    /// Returns the refusals and warnings since the last call.
    #[must_use]
    pub fn take_news(&self) -> Vec<NetworkContact> {
        self.session().take_news()
    }

    /// Returns None if nothing has happened since the last call.
    #[must_use]
    pub fn take_progress(&self) -> Option<Progress> {
        self.session().take_progress()
    }

    /// Call once, after the attempt's containers have ended. There may be news afterwards.
    #[must_use]
    pub fn finish(&self) -> NetworkRecord {
        self.loan.guard.read_log();
        self.session().finish()
    }

    fn session(&self) -> parking_lot::MutexGuard<'_, Session> {
        self.loan.watched.session.lock()
    }
}
