//! The services of a node that handlers and pages use, and the checks that many of them share.

use std::sync::Arc;
use std::time::Duration;

use actors::gateway;
use clock::now;
use cluster_state::{Permissions, UnavailableNodes};
use common::text::count;
use domain::{JobId, Refusal, Reply, RunId, RunKey, settings};
use raft_store::Space;
use secrets::Vault;
use state_machine::Command;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::auth::Caller;
use crate::config;
use crate::dto::WhyView;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::{ApiStore, Queries, RunQueries};

const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
/// Limits concurrent `Absences` requests to the leader, which share the gateway's limit with heartbeats.
static ABSENCE_PERMITS: Semaphore = Semaphore::const_new(8);
/// How long a request waits for this node to apply a committed change.
const APPLY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a request waits for the agreement on a supported release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);

/// The services and limits of this node, shared by all requests.
pub struct Api {
    pub providers: actors::providers::Providers,
    pub store: ApiStore,
    pub http: config::Http,
    pub config: Arc<dyn crate::operations::config::NodeConfig>,
    /// Limits the memory used by webhook bodies being read: one permit for each byte.
    pub hook_memory: crate::HookMemory,
    /// Limits the webhooks that are parsed at the same time.
    pub hook_readers: Arc<Semaphore>,
    /// Limits the memory used by the bodies of all other requests: one permit for each byte.
    pub body_memory: Arc<Semaphore>,
    pub queue: config::Queue,
    /// Logs, artifacts and caches.
    pub storage: replication::ClusterStorage,
    pub actors: actors::health::StatusBoard,
    pub health: crate::health::Monitor,
    /// Sends requests to other nodes.
    pub gateway: actors::gateway::Gateway,
    /// The attempts that run on this node.
    pub runners: actors::runner::Runners,
    /// This node's certificates. Join tokens contain the fingerprint of the CA.
    pub identity: transport::Identity,
    /// Encrypts and decrypts secrets.
    pub vault: Vault,
    /// Issues the identity tokens of jobs.
    pub issuer: job_context::identity::Issuer,
    /// Used to validate notification targets and to send test messages.
    pub notify: notify::Settings,
    /// Calls the connected forges and identity providers.
    pub connector: forge_sync::Connector,
    /// Used to try a repository's credentials.
    pub mirrors: git::Mirrors,
    pub added_workflows: crate::test_results::AddedWorkflows,
    /// Used to survey the workflows of a repository that moves here.
    pub sources: expansion::delivery::WorkflowSources,
    /// Owns the background tasks that produce streamed responses.
    pub tasks: TaskTracker,
    /// Ends all streams when cancelled.
    pub shutdown: CancellationToken,
}

impl Api {
    /// Returns `http.public_url`, without a final `/`. It may be empty.
    #[must_use]
    pub fn public_url(&self) -> String {
        let stored = self.store.state_without_old_runs().stored_setting(&settings::PUBLIC_URL);
        stored.unwrap_or_else(|| self.http.public_url.trim_end_matches('/').to_owned())
    }

    /// Splits [`Self::public_url`] into its origin and its path. Either may be empty.
    #[must_use]
    pub fn public_origin_and_path(&self) -> (String, String) {
        let mut origin = self.public_url();
        let path = origin.split_off(origin.match_indices('/').nth(2).map_or(origin.len(), |(at, _)| at));
        (origin, path)
    }

    /// Returns a snapshot of the current state, as the caller may see it.
    pub fn queries(&self, caller: Option<&Caller>) -> Queries {
        let permissions = caller.map_or(Permissions::EVERYTHING, |caller| caller.permissions.clone());
        Queries::with_permissions(
            self.store.state_without_old_runs(),
            caller.map(|caller| caller.token),
            permissions,
        )
    }

    /// Like [`Self::queries`], but catches up with the leader if `is_present` returns false. The missing
    /// record may have been created through another node a moment ago.
    pub async fn queries_catching_up(
        &self,
        caller: &Caller,
        is_present: impl Fn(&Queries) -> bool,
    ) -> Result<Queries, Problem> {
        let queries = self.queries(Some(caller));
        if is_present(&queries) {
            return Ok(queries);
        }
        self.store.linearizable().await.or_problem()?;
        Ok(self.queries(Some(caller)))
    }

    /// Resolves when the caller's stream must end: the node stops, the caller's access changes, or the
    /// node has not caught up for so long that it may have missed a revocation.
    pub(crate) fn stream_interrupted(&self, caller: &Caller) -> impl Future<Output = ()> + Send + use<> {
        let shutdown = self.shutdown.clone();
        let access_changed = self.access_changed(caller);
        let health = self.health.clone();
        let leaderless_limit = self.http.leaderless_reads();
        async move {
            tokio::select! {
                () = shutdown.cancelled() => {}
                () = health.until_stale_for(leaderless_limit) => {}
                () = access_changed => {}
            }
        }
    }

    /// Refuses a request that would create jobs if the queue or this node's disk is full. The queue limit is
    /// soft here, because the jobs of a delivery or rerun count only once they exist. For submits, the state
    /// machine enforces the limit exactly.
    pub(crate) fn admit_new_jobs(&self) -> Result<(), Problem> {
        self.check_disk_space()?;
        let open = self.store.state_without_old_runs().open_jobs;
        let limit = self.max_open_jobs();
        if open < limit { Ok(()) } else { Err(Refusal::QueueFull { open, limit }.into()) }
    }

    /// Says how long finished runs are kept.
    #[must_use]
    pub fn describe_retention(&self) -> String {
        let agreed = self.store.state_without_old_runs().agreed_setting(&settings::RETENTION_HOURS);
        let hours = agreed.unwrap_or(self.queue.retention().with_defaults().run_hours) as usize;
        let time = if hours.is_multiple_of(24) { count(hours / 24, "day") } else { count(hours, "hour") };
        format!("finished runs are kept for {time}")
    }

    pub(crate) fn max_open_jobs(&self) -> u32 {
        let agreed = self.store.state_without_old_runs().agreed_setting(&settings::MAX_OPEN_JOBS);
        agreed.map_or(self.queue.max_open_jobs, |agreed| agreed as u32)
    }

    /// Fails if this node has not caught up with a leader for so long that it may have missed a token revocation.
    pub fn check_tokens_are_current(&self) -> Result<(), Problem> {
        if !self.health.is_stale_for(self.http.leaderless_reads()) {
            return Ok(());
        }
        let why = format!(
            "this node has not caught up with a leader for more than {} s (http.leaderless_reads_seconds), so it \
             cannot tell whether the token is still valid; ask another node, or see `troupe health`",
            self.http.leaderless_reads_seconds
        );
        Err(Problem::new(Code::Unavailable, why))
    }

    /// Fails until the cluster has agreed on a release in which this build works.
    pub(crate) fn check_supported_release(&self) -> Result<(), Problem> {
        self.store.state_without_old_runs().check_supported_release().or_problem()
    }

    /// Like [`Self::check_supported_release`], but waits briefly. A cluster that is new, restored or upgraded
    /// agrees just after its nodes have started.
    pub(crate) async fn wait_for_supported_release(&self) -> Result<(), Problem> {
        let mut applied = self.store.applied();
        let is_supported = |_: &_| self.store.state_without_old_runs().release.is_supported();
        drop(tokio::time::timeout(RELEASE_TIMEOUT, applied.wait_for(is_supported)).await);
        self.check_supported_release()
    }

    /// Fails if the other nodes could not decrypt a secret that this node encrypts.
    pub(crate) fn check_can_seal(&self) -> Result<(), Problem> {
        let keys = self.vault.key_ids();
        // Let a node without keys pass: encryption then fails with a more specific message.
        if keys.is_empty()
            || actors::keys::may_seal(&self.store.state_without_old_runs(), self.storage.parts().node, &keys)
        {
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

    /// Proposes a command and waits until this node has applied it, so that the caller can read its own
    /// write. If the wait times out, the call still succeeds, because the command is committed.
    pub(crate) async fn propose_and_apply(
        &self,
        caller: &Caller,
        command: Command,
    ) -> Result<Reply, Problem> {
        let committed = self.store.on_behalf_of(&caller.bearer).propose(command).await.or_problem()?;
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

    /// Proposes a command about a run, which may have left the state or be leaving it. Check the caller's right first.
    pub(crate) async fn with_run_in_state<F>(
        &self,
        run: RunId,
        propose: impl Fn() -> F,
    ) -> Result<Reply, Problem>
    where
        F: Future<Output = Result<Reply, Problem>>,
    {
        let is_in_state = || self.store.state_without_old_runs().runs.contains(&run);
        if !is_in_state() {
            self.storage.restore_run(RunKey::Id(run)).await.or_problem()?;
        }
        let answer = propose().await;
        let was_turned_down = match &answer {
            Ok(reply) => matches!(reply, Reply::Refused(_)),
            Err(problem) => problem.code == Code::Forbidden,
        };
        if !was_turned_down || self.store.linearizable().await.is_err() || is_in_state() {
            return answer;
        }
        self.storage.restore_run(RunKey::Id(run)).await.or_problem()?;
        if is_in_state() { propose().await } else { answer }
    }

    /// Asks the leader which nodes currently get no jobs. Returns no nodes if the leader does not answer; the
    /// replicated state is enough to explain most waits.
    pub async fn unavailable_nodes(&self) -> UnavailableNodes {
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

    /// Explains what a job waits for. Returns `None` if the job does not exist.
    pub async fn explain_job(&self, queries: &RunQueries, id: JobId) -> Result<Option<WhyView>, Problem> {
        let absences =
            if queries.is_queued(id) { self.unavailable_nodes().await } else { UnavailableNodes::new() };
        let mut why = queries.scan(move |queries| queries.why_view(id, now(), absences)).await?;
        if let Some(why) = &mut why
            && let Some(overrun) = queries.overrun(self, id).await
        {
            why.job.overrun = Some(overrun);
            why.reason = format!("{}; it is {}", why.reason, overrun.describe());
        }
        Ok(why)
    }
}
