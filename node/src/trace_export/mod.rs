//! Exports finished runs as traces (docs/adr/0059).
//!
//! Every peer lists the runs that finish. The leader sends them, and the other peers learn from its checkup how far it
//! has come. The export only reads the state, so no build ever waits for it.

mod metrics;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use actors::checkup::{TraceFailure, TraceStatus};
use actors::gateway::{Answer, Gateway, Request};
use common::Backoff;
use common::tasks::{Task, TaskBoard};
use domain::Repo;
use job_context::contexts::urls;
use parking_lot::Mutex;
use raft_store::Store;
use tokio::sync::watch;
use tokio::time::sleep;
use traces::{Backlog, Batch, Collector, Origin, Receipt, SendError, SettingsError};

use crate::config::Config;
pub(crate) use metrics::{describe as describe_metrics, zero_counters};

/// How often the leader looks for finished runs, and another peer asks the leader while runs wait.
const INTERVAL: Duration = Duration::from_secs(1);
/// Lets one read of the changes cover a burst of entries.
const READ_PAUSE: Duration = Duration::from_millis(100);
const MAX_RUNS_PER_BATCH: usize = 512;
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
/// A wrong `Retry-After` must not stop the export for days.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3600);

/// Where traces go, and what they say about their sender.
pub(crate) struct TraceDestination {
    collector: Collector,
    attributes: BTreeMap<String, String>,
}

impl TraceDestination {
    /// Returns None if the export is off.
    pub(crate) fn from_config(config: &Config) -> Result<Option<Self>, SettingsError> {
        let Some(settings) = config.traces.resolve()? else { return Ok(None) };
        Ok(Some(Self { collector: Collector::new(&settings)?, attributes: settings.attributes }))
    }
}

pub(crate) struct TraceExporter {
    destination: TraceDestination,
    store: Store,
    /// This node's URL for pages. The cluster's `http.public_url` replaces it.
    base_url: String,
    backlog: Mutex<Backlog>,
    status: watch::Sender<TraceStatus>,
    tasks: TaskBoard,
}

impl TraceExporter {
    /// Call this before the node's jobs can finish, because earlier runs count as exported.
    pub(crate) fn new(
        destination: TraceDestination,
        store: Store,
        base_url: String,
        tasks: TaskBoard,
    ) -> Self {
        let backlog = Mutex::new(Backlog::new(store.status().last_log));
        Self { destination, store, base_url, backlog, status: watch::Sender::default(), tasks }
    }

    /// Returns what this peer's checkup says about the export.
    pub(crate) fn status(&self) -> watch::Receiver<TraceStatus> {
        self.status.subscribe()
    }

    /// Runs until the store stops or the future is dropped.
    pub(crate) async fn run(self: Arc<Self>, gateway: Gateway) {
        tracing::info!(collector = self.destination.collector.address(), "exporting traces");
        tokio::select! {
            () = self.list_finished_runs() => {}
            () = self.lead_or_follow(&gateway) => {}
        }
    }

    /// Changes the backlog, and publishes its new position and length.
    fn with_backlog<T>(&self, change: impl FnOnce(&mut Backlog) -> T) -> T {
        let mut backlog = self.backlog.lock();
        let result = change(&mut backlog);
        self.status.send_modify(|status| status.position = backlog.position());
        metrics::set_waiting_runs(backlog.waiting_runs());
        result
    }

    async fn list_finished_runs(&self) {
        let mut applied = self.store.applied();
        loop {
            let dropped = self.with_backlog(|backlog| {
                let changes = self.store.changes_after(backlog.seen(), usize::MAX);
                changes.gap.into_iter().for_each(|gap| backlog.miss(gap));
                backlog.record(&changes.items, changes.next)
            });
            // What another peer drops, the leader may still send.
            if self.store.is_leader() {
                record_dropped_runs(dropped, "too many runs wait");
            }
            sleep(READ_PAUSE).await;
            if applied.changed().await.is_err() {
                return;
            }
        }
    }

    async fn lead_or_follow(&self, gateway: &Gateway) {
        let mut leadership = self.store.leadership();
        loop {
            let leads = leadership.borrow().is_me;
            let change = async { leadership.wait_for(|now| now.is_me != leads).await.is_ok() };
            let is_running = tokio::select! {
                never = self.lead(), if leads => match never {},
                never = self.follow(gateway), if !leads => match never {},
                is_running = change => is_running,
            };
            if !is_running {
                return;
            }
            self.status.send_modify(|status| status.failure = None);
        }
    }

    async fn follow(&self, gateway: &Gateway) -> Infallible {
        loop {
            // Without an answer the runs stay listed, which is safe. `troupe health` reports a silent leader.
            if self.with_backlog(|backlog| backlog.needs_position())
                && let Some(leader) = self.store.live_leader()
                && let Ok(Answer::Checkup(checkup)) = gateway.call(leader, Request::Checkup).await
                && let Some(status) = checkup.traces.as_ref().filter(|_| checkup.leads)
            {
                self.with_backlog(|backlog| backlog.follow(status.position));
            }
            sleep(INTERVAL).await;
        }
    }

    async fn lead(&self) -> Infallible {
        self.with_backlog(Backlog::lead);
        loop {
            if self.with_backlog(Backlog::take_gap) {
                tracing::warn!("this leader has missed changes of the state; some runs may have no trace");
            }
            let Some(batch) = self.next_batch().await else {
                sleep(INTERVAL).await;
                continue;
            };
            if batch.spans > 0 {
                self.deliver(&batch).await;
            }
            record_dropped_runs(batch.removed_runs, "they were removed before their export");
            self.with_backlog(|backlog| backlog.remove(&batch));
        }
    }

    async fn next_batch(&self) -> Option<Batch> {
        let runs = self.with_backlog(|backlog| backlog.oldest(MAX_RUNS_PER_BATCH));
        if runs.is_empty() {
            return None;
        }
        // The state is read after the backlog, so that it has all of those runs.
        let state = self.store.state();
        let public_url = state.agreed_setting(&domain::settings::PUBLIC_URL).filter(|url| !url.is_empty());
        let origin = Origin {
            attributes: self.destination.attributes.clone(),
            base_url: public_url.unwrap_or_else(|| self.base_url.clone()),
            repository_url,
        };
        let built = tokio::task::spawn_blocking(move || Batch::from_state(&state, &origin, &runs)).await;
        built.inspect_err(|error| self.record_outage(format!("cannot build traces: {error}"))).ok()
    }

    /// Sends a batch until the collector has taken or refused it.
    async fn deliver(&self, batch: &Batch) {
        let mut delay = None;
        loop {
            match self.destination.collector.send(&batch.body).await {
                Ok(receipt) => return self.record_receipt(batch.spans, &receipt),
                Err(SendError::Refused { why }) => return self.record_refusal(0, batch.spans, why),
                Err(SendError::Unavailable { why, retry_after }) => {
                    self.record_outage(why);
                    let backoff = *delay.insert(BACKOFF.next(delay));
                    let asked = retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
                    sleep(backoff.mul_f64(rand::random_range(0.5..=1.0)).max(asked)).await;
                }
            }
        }
    }

    fn record_receipt(&self, spans: usize, receipt: &Receipt) {
        let rejected = receipt.rejected_spans.min(spans);
        if rejected > 0 {
            let address = self.destination.collector.address();
            let why = format!("{address} rejected {rejected} of {spans} spans: {}", receipt.message);
            return self.record_refusal(spans - rejected, rejected, why);
        }
        if !receipt.message.is_empty() {
            tracing::warn!(warning = receipt.message, "the collector has accepted traces with a warning");
        }
        metrics::count_spans(spans, 0);
        self.replace_failure(None);
        self.tasks.record_success(Task::Traces, "");
    }

    fn record_refusal(&self, accepted: usize, refused: usize, why: String) {
        tracing::warn!(spans = refused, why, "the collector has refused spans; they are lost");
        metrics::count_spans(accepted, refused);
        self.tasks.record_failure(Task::Traces, "", &why);
        self.replace_failure(Some(TraceFailure::Refused { at: clock::now(), why }));
    }

    fn record_outage(&self, why: String) {
        metrics::count_retry();
        self.tasks.record_failure(Task::Traces, "", &why);
        let previous = self.status.borrow().failure.clone();
        let since =
            if let Some(TraceFailure::Unavailable { since, .. }) = previous { since } else { clock::now() };
        self.replace_failure(Some(TraceFailure::Unavailable { since, why }));
    }

    fn replace_failure(&self, mut failure: Option<TraceFailure>) -> Option<TraceFailure> {
        self.status.send_modify(|status| std::mem::swap(&mut status.failure, &mut failure));
        failure
    }
}

fn record_dropped_runs(runs: usize, why: &str) {
    if runs > 0 {
        tracing::warn!(runs, why, "dropped the traces of some runs");
        metrics::count_dropped_runs(runs);
    }
}

/// The result has only the host and path of the clone URL, and so no credentials.
fn repository_url(repo: &Repo) -> Option<String> {
    let server = urls::forge_urls(repo).server;
    (!server.is_empty()).then(|| format!("{server}/{}", urls::repository_name(repo)))
}
