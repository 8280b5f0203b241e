//! The services of a node that handlers and pages use, and the checks that many of them share.

use std::sync::Arc;
use std::time::Duration;

use actors::gateway;
use domain::{Command, JobId, Refusal, Reply, Right, RunId, RunKey, UnavailableNodes, settings};
use expansion::clock::now;
use raft_store::{Space, Store};
use secrets::Vault;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::auth::{self, Caller};
use crate::config;
use crate::dto::WhyView;
use crate::problem::{Code, Problem};
use crate::query::Queries;
use crate::request::Request;

const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits concurrent requests to the leader, because they share the gateway's limit with heartbeats.
static ABSENCE_PERMITS: Semaphore = Semaphore::const_new(8);
/// How long to wait until this node has applied a change that is committed.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// The services and limits of this node, shared by all requests.
pub struct Api {
    /// The replicated state.
    pub store: Store,
    /// Limits for requests.
    pub http: config::Http,
    /// Limits the memory used by webhook bodies being read: one permit for each byte.
    pub hook_memory: Arc<Semaphore>,
    /// Limits the webhooks that are parsed at the same time.
    pub hook_readers: Arc<Semaphore>,
    /// Limits the memory used by the bodies of all other requests: one permit for each byte.
    pub body_memory: Arc<Semaphore>,
    /// Limits of the queue.
    pub queue: config::Queue,
    /// Logs, artifacts and caches.
    pub storage: replication::ClusterStorage,
    /// Health of this node's actors.
    pub actors: actors::health::StatusBoard,
    /// Health of the cluster.
    pub health: crate::health::Monitor,
    /// Sends requests to other nodes.
    pub gateway: actors::gateway::Gateway,
    /// This node's attempts.
    pub runners: actors::runner::Runners,
    /// This node's certificates. Join tokens contain the fingerprint of the CA.
    pub identity: transport::Identity,
    /// Seals secrets.
    pub vault: Vault,
    /// Checks the receivers of notifications, and sends test messages.
    pub notify: notify::Settings,
    /// Owns the tasks that feed streams.
    pub tasks: TaskTracker,
    /// Ends all streams when cancelled.
    pub shutdown: CancellationToken,
}

impl Api {
    /// The present state, as the caller may see it.
    pub fn queries(&self, caller: Option<&Caller>) -> Queries {
        Queries::new(self.store.state(), caller.map(|caller| caller.token))
    }

    /// Like [`Self::queries`], but first catches up with the leader if the state lacks something. It may have been
    /// created through another node a moment ago.
    pub async fn queries_with(
        &self,
        caller: &Caller,
        is_present: impl Fn(&Queries) -> bool,
    ) -> Result<Queries, Problem> {
        let queries = self.queries(Some(caller));
        if is_present(&queries) {
            return Ok(queries);
        }
        self.store.linearizable().await?;
        Ok(self.queries(Some(caller)))
    }

    /// A number names the latest rerun, so this node first applies everything that is committed.
    pub async fn resolve_run(&self, caller: &Caller, key: RunKey) -> Result<RunId, Problem> {
        if matches!(key, RunKey::Number(_)) {
            self.store.linearizable().await?;
        }
        self.queries(Some(caller)).find_run(key).ok_or_else(|| Problem::not_found("run", &key))
    }

    /// Checks that the request's token has the needed right. `what` names the operation in the log, so it must not
    /// come from the request.
    ///
    /// # Errors
    /// 401 without a valid token, 403 if its right is not enough.
    pub fn authorize(&self, request: &Request, needed: Right, what: &str) -> Result<Caller, Problem> {
        self.authorize_secret(auth::bearer_secret(request, what)?, needed, what)
    }

    /// Like [`Self::authorize`], for a secret that is not in the `Authorization` header.
    pub fn authorize_secret(&self, secret: &str, needed: Right, what: &str) -> Result<Caller, Problem> {
        auth::check_secret(&self.store.state(), secret, needed, what, now())
    }

    /// Resolves when a stream must end: the node stops, or the caller's token has ended or may have.
    pub(crate) fn stream_interrupted(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let (shutdown, store, token) = (self.shutdown.clone(), self.store.clone(), caller.token);
        let (health, leaderless_limit) = (self.health.clone(), self.http.leaderless_reads());
        async move {
            tokio::select! {
                        () = shutdown.cancelled() => {}
                        () = health.until_leaderless_for(leaderless_limit) => {}
                        () = auth::token_ended(store, token) => {}
            }
        }
    }

    /// Refuses requests that lead to new jobs while the queue is full. This limit is soft: jobs of a delivery
    /// or rerun are counted only once they exist. For submits, the state machine enforces it exactly.
    pub(crate) fn admit_new_jobs(&self) -> Result<(), Problem> {
        self.check_disk_space()?;
        let (open, limit) = (self.store.state().open_jobs, self.max_open_jobs());
        if open < limit { Ok(()) } else { Err(Refusal::QueueFull { open, limit }.into()) }
    }

    pub(crate) fn max_open_jobs(&self) -> u32 {
        let agreed = self.store.state().agreed_setting(&settings::MAX_OPEN_JOBS);
        agreed.map_or(self.queue.max_open_jobs, |agreed| agreed as u32)
    }

    /// Refuses a request if this node may have missed that its token was revoked.
    pub fn check_tokens_are_current(&self) -> Result<(), Problem> {
        if !self.health.is_leaderless_for(self.http.leaderless_reads()) {
            return Ok(());
        }
        let why = format!(
            "this node has had no leader for more than {} s (http.leaderless_reads_seconds), so it cannot tell \
             whether the token is still valid; ask another node, or see `troupe health`",
            self.http.leaderless_reads_seconds
        );
        Err(Problem::new(Code::Unavailable, why))
    }

    /// Refuses to seal a secret that the other nodes could not open.
    pub(crate) fn may_seal(&self) -> Result<(), Problem> {
        let keys = self.vault.ids();
        // Without any key, sealing fails with its own message.
        if keys.is_empty() || actors::keys::may_seal(&self.store.state(), self.storage.parts().node, &keys) {
            return Ok(());
        }
        let why = "cannot store a secret: this node's secrets.key_file differs from that of the other nodes; \
                   use another node, and see `troupe health`";
        Err(Problem::new(Code::Conflict, why))
    }

    /// Refuses new work while this node's disk is nearly full, even if the leader has enough space.
    pub(crate) fn check_disk_space(&self) -> Result<(), Problem> {
        if self.store.space() == Space::Enough {
            return Ok(());
        }
        let why = "the disk of this node has too little free space for new work \
                   (raft.min_free_mib); nothing was changed";
        Err(Problem::new(Code::NoSpace, why))
    }

    /// Proposes a change and waits until this node has applied it, so that the caller can read it
    /// here at once. The change is committed by then, so a node that is too far behind reports success too.
    pub(crate) async fn change(&self, caller: &Caller, command: Command) -> Result<Reply, Problem> {
        let committed = self.store.on_behalf_of(&caller.bearer).propose(command).await?;
        let mut applied = self.store.applied();
        let seen = applied.wait_for(|index| *index >= committed.index);
        if tokio::time::timeout(APPLY_TIMEOUT, seen).await.is_err() {
            tracing::warn!(
                index = committed.index,
                "timed out waiting for this node to apply a committed change"
            );
        }
        Ok(committed.reply)
    }

    /// Asks the leader which nodes get no jobs now. Empty without an answer: the state explains most waits.
    pub async fn absences(&self) -> UnavailableNodes {
        let Some(leader) = self.store.live_leader() else { return UnavailableNodes::new() };
        let call = async {
            let _permit = ABSENCE_PERMITS.acquire().await;
            self.gateway.call(leader, gateway::Request::Absences).await
        };
        match tokio::time::timeout(LEADER_TIMEOUT, call).await {
            Ok(Ok(gateway::Answer::Absences(absences))) => absences,
            _ => UnavailableNodes::new(),
        }
    }

    /// None if the job does not exist.
    pub async fn explain_job(&self, queries: &Queries, id: JobId) -> Result<Option<WhyView>, Problem> {
        let absences = if queries.is_queued(id) { self.absences().await } else { UnavailableNodes::new() };
        queries.scan(move |queries| queries.why_view(id, now(), absences)).await
    }
}
