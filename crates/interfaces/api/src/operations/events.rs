//! Streams the changes of runs, jobs and nodes as server-sent events.
//!
//! Each stream keeps only a position in the store's change list, and advances when its client reads. A slow
//! client therefore holds at most one batch in memory. If it falls too far behind, it gets a `gap` event.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use domain::{ChangeId, ChangeSubject, NodeId, RepoId, RunChange, RunId, RunKey, Subject, TokenId};
use futures::{Stream, StreamExt};
use raft_store::Changes;
use tokio::time::{Instant, timeout_at};

use super::runs;
use crate::call::Call;
use crate::context::Context;
use crate::declaration::choose;
use crate::dto::EventView;
use crate::dto::names::EVENT_TYPES;
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::{ApiStore, Queries, RunQueries};
use crate::response;
use crate::services::Api;
pub use api_model::operations::events::WatchEvents;

/// Maximum number of changes that are read and sent together.
const BATCH_SIZE: usize = 128;
/// After this long without an event, the stream sends its current position as a keep-alive.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

endpoint!(WatchEvents => watch_events);

async fn watch_events(call: &Call<'_, WatchEvents>) -> Result<RawResponse, Problem> {
    // A browser reconnects with its first URL, so the header takes precedence over the parameter.
    let resumed =
        call.request.header("last-event-id").filter(|id| !id.is_empty()).map(str::parse::<ChangeId>);
    let resumed = resumed.transpose().map_err(|error| Problem::invalid("Last-Event-ID", error))?;
    let after = resumed.or(call.params().after.parse()?);
    let filter = match EventFilter::from_request(call).await {
        // The run, repository or node in the filter may be too new for this node. Catch up and retry.
        Err(problem) if problem.code == Code::NotFound => {
            call.api.store.linearizable().await.or_problem()?;
            EventFilter::from_request(call).await?
        }
        filter => filter?,
    };
    // Require the run to exist only for a new stream. A resuming client may still need `run.removed`.
    if let (Some(run), None) = (filter.run, after) {
        runs::find_run(&call.runs(), run).await?;
    }
    let (start, first) = start_position(&call.api.store, after).await?;
    let events =
        futures::stream::iter([first]).chain(follow(Arc::clone(call.api), call.caller.token, filter, start));
    let events = events.take_until(call.api.stream_interrupted(call.caller)).map(Ok::<_, Infallible>);
    Ok(RawResponse(response::event_stream(events.boxed())))
}

/// Returns the position where the stream starts, and its first frame.
async fn start_position(store: &ApiStore, after: Option<ChangeId>) -> Result<(ChangeId, String), Problem> {
    let start = after.unwrap_or_else(|| store.last_change());
    let applied = store.applied_index();
    if start.index > applied && start.index > store.linearizable().await.or_problem()? {
        // The id is beyond the end of the log, so it is from another cluster or from before a restore.
        let last = store.last_change();
        return Ok((last, frame(&EventView::gap(last, now()))));
    }
    Ok((start, position_frame(start)))
}

fn follow(
    api: Arc<Api>,
    viewer: TokenId,
    filter: EventFilter,
    mut after: ChangeId,
) -> impl Stream<Item = String> {
    async_stream::stream! {
        let mut applied = api.store.applied();
        let mut due = Instant::now() + KEEP_ALIVE;
        loop {
            applied.mark_unchanged();
            let changes = api.store.changes_after(after, BATCH_SIZE);
            // Read the state after the changes, so that it has every run that they name.
            let text = frames(&find_runs(&api, viewer, &filter, &changes).await, &filter, &changes);
            after = changes.next;
            if !text.is_empty() || due <= Instant::now() {
                yield if text.is_empty() { position_frame(after) } else { text };
                due = Instant::now() + KEEP_ALIVE;
            }
            if changes.items.len() == BATCH_SIZE {
                tokio::task::yield_now().await;
            } else if let Ok(Err(_)) = timeout_at(due, applied.changed()).await {
                break;
            }
        }
    }
}

/// On a quiet cluster, the runs of the events that a client resumes with may be old.
async fn find_runs(api: &Api, viewer: TokenId, filter: &EventFilter, changes: &Changes) -> RunQueries {
    let queries = api.store.queries(viewer);
    let ids =
        Vec::from_iter(changes.items.iter().filter_map(|change| filter.needed_run(&queries, change.subject)));
    queries.runs(api).find_available(&ids).await
}

/// Formats the changes that pass the filter as events. A gap is always sent, because the missing events might
/// have passed the filter.
#[doc(hidden)]
pub fn frames(queries: &RunQueries, filter: &EventFilter, changes: &Changes) -> String {
    let gap = changes.gap.map(|until| EventView::gap(until, now()));
    let selected = changes.items.iter().filter(|change| filter.passes(queries, change.subject));
    gap.into_iter()
        .chain(selected.map(|change| queries.event_view(change)))
        .map(|event| frame(&event))
        .collect()
}

fn frame(event: &EventView) -> String {
    let data = serde_json::to_string(event).unwrap_or_default();
    format!("event:{}\ndata:{data}\nid:{}\n\n", event.kind, event.id)
}

/// Formats a frame that has only an id. It advances the client's resume position while no events pass its
/// filter.
fn position_frame(id: ChangeId) -> String {
    format!("id:{id}\n\n")
}

#[derive(Default)]
#[doc(hidden)]
pub struct EventFilter {
    /// The selected event types, split at the dot. `None` selects all types.
    pub types: Option<Vec<(&'static str, &'static str)>>,
    pub repo: Option<RepoId>,
    pub run: Option<RunId>,
    pub node: Option<NodeId>,
}

impl EventFilter {
    async fn from_request(call: &Call<'_, WatchEvents>) -> Result<Self, Problem> {
        let params = call.params();
        Ok(Self {
            types: params.types.text().map(|text| parse_types(&text)).transpose()?,
            run: match params.run.parse()? {
                // Not resolved, because a resuming client may name a run that was removed.
                Some(RunKey::Id(id)) => Some(id),
                Some(key) => Some(call.runs().resolve_run(key).await?.0),
                None => None,
            },
            repo: params.repo.parse()?.map(|name| call.queries().resolve_repo(&name)).transpose()?,
            node: params.node.text().map(|text| resolve_node(call, &text)).transpose()?,
        })
    }

    /// Returns the run that must be loaded to filter or to format the change.
    pub fn needed_run(&self, queries: &Queries, subject: ChangeSubject) -> Option<RunId> {
        let run = match subject {
            ChangeSubject::Run { how: RunChange::Removed, .. } | ChangeSubject::Node { .. } => return None,
            ChangeSubject::Run { run, .. } => run,
            ChangeSubject::Job { job, .. } => job.run,
        };
        self.may_pass(queries, subject).then_some(run)
    }

    /// Checks everything but the repository of a job, which only its run knows.
    fn may_pass(&self, queries: &Queries, subject: ChangeSubject) -> bool {
        let (run, node) = match subject {
            ChangeSubject::Run { run, .. } => (Some(run), None),
            ChangeSubject::Job { job, attempt, node, .. } => (Some(job.run), (attempt > 0).then_some(node)),
            ChangeSubject::Node { node, .. } => (None, Some(node)),
        };
        let repo_may_pass = match subject {
            // The run itself may have been removed.
            ChangeSubject::Run { repo, .. } => {
                self.selects_repo(repo) && queries.can_see(Subject::owner(repo))
            }
            ChangeSubject::Job { .. } => true,
            ChangeSubject::Node { .. } => self.selects_repo(None),
        };
        repo_may_pass
            && self.types.as_ref().is_none_or(|types| types.contains(&EventView::type_parts(subject)))
            && (self.run.is_none() || self.run == run)
            && (self.node.is_none() || self.node == node)
    }

    fn passes(&self, queries: &RunQueries, subject: ChangeSubject) -> bool {
        self.may_pass(queries, subject)
            && match subject {
                ChangeSubject::Job { job, .. } => {
                    queries.may_name(job.run.into()) && self.selects_repo(queries.run_repo(job.run))
                }
                ChangeSubject::Run { run, .. } => !queries.is_hidden_run(run),
                ChangeSubject::Node { .. } => true,
            }
    }

    fn selects_repo(&self, repo: Option<RepoId>) -> bool {
        self.repo.is_none() || self.repo == repo
    }
}

/// Resolves a node name or id. Also finds removed nodes, whose last events a client may have missed.
fn resolve_node(call: &Context<'_>, text: &str) -> Result<NodeId, Problem> {
    let queries = call.queries();
    queries.resolve_node(text).or_else(|problem| queries.resolve_removed_node(text).ok_or(problem))
}

/// Parses a list of event types such as `run.finished,node`.
#[doc(hidden)]
pub fn parse_types(text: &str) -> Result<Vec<(&'static str, &'static str)>, Problem> {
    let choices = [&["run", "job", "node"], EVENT_TYPES].concat();
    let selected = text.split(',').map(|name| choose("types", name.trim().trim_end_matches(".*"), &choices));
    let selected = selected.collect::<Result<Vec<_>, _>>()?;
    let split = |name: &&'static str| {
        name.split_once('.').filter(|(subject, _)| selected.contains(name) || selected.contains(subject))
    };
    Ok(EVENT_TYPES.iter().filter_map(split).collect())
}
