//! Streams the changes of runs, jobs and nodes as server-sent events.
//!
//! A stream is a position in the store's list of changes, and moves only when its client reads. So a slow client
//! costs one batch of memory, and finds a gap.

use std::convert::Infallible;
use std::time::Duration;

use domain::{ChangeId, Changed, ClusterState, NodeId, RepoId, RunId};
use futures::{Stream, StreamExt};
use raft_store::{Changes, Store};
use tokio::time::{Instant, timeout_at};
use warp::Reply as _;
use warp::http::{HeaderValue, header};

use super::auth::Caller;
use super::dto::EventView;
use super::dto::names::EVENT_TYPES;
use super::problem::{Code, Problem};
use super::request::{Request, choose};
use super::routes::Api;
use super::{Answer, nodes, now, repos, runs, shareable, stream_interrupted};

/// Changes that are read, and written, at once.
const BATCH: usize = 128;
/// The position is sent after this long without an event.
const KEEP_ALIVE: Duration = Duration::from_secs(15);

pub(super) async fn watch(api: &Api, caller: &Caller, request: &Request) -> Answer {
    // A browser reconnects with its first URL, so the header counts more than the parameter.
    let resumed = request.header("last-event-id").filter(|id| !id.is_empty()).map(str::parse::<ChangeId>);
    let resumed = resumed.transpose().map_err(|error| Problem::invalid("Last-Event-ID", error))?;
    let after = resumed.or(request.param("after")?);
    let filter = match Filter::of(api, request).await {
        // This node may not have applied yet what the filter names.
        Err(problem) if problem.code == Code::NotFound => {
            api.store.linearizable().await?;
            Filter::of(api, request).await?
        }
        filter => filter?,
    };
    // A client that resumes may still have to learn that its run was removed.
    if let (Some(run), None) = (filter.run, after) {
        runs::known(api, run).await?;
    }
    let (start, first) = begin(&api.store, after).await?;
    let events = futures::stream::iter([first]).chain(follow(api.store.clone(), filter, start));
    let events = events.take_until(stream_interrupted(api, caller)).map(Ok::<_, Infallible>);
    let mut response = warp::reply::stream(shareable(events.boxed())).into_response();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
    response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    Ok(response)
}

/// Where the stream starts, and the frame that tells the client.
async fn begin(store: &Store, after: Option<ChangeId>) -> Result<(ChangeId, String), Problem> {
    let start = after.unwrap_or_else(|| store.last_change());
    let applied = store.view().current().index;
    if start.index > applied && start.index > store.linearizable().await? {
        // No node has come that far: the id is from another cluster, or from before a restore.
        let last = store.last_change();
        return Ok((last, frame(&EventView::gap(last, now()))));
    }
    Ok((start, position(start)))
}

fn follow(store: Store, filter: Filter, mut after: ChangeId) -> impl Stream<Item = String> {
    async_stream::stream! {
        let (mut applied, mut due) = (store.applied(), Instant::now() + KEEP_ALIVE);
        loop {
            applied.mark_unchanged();
            let changes = store.changes_after(after, BATCH);
            // Read after the changes, the state knows all runs that they name.
            let text = frames(&store.state(), &filter, &changes);
            after = changes.next;
            if !text.is_empty() || due <= Instant::now() {
                yield if text.is_empty() { position(after) } else { text };
                due = Instant::now() + KEEP_ALIVE;
            }
            if changes.items.len() == BATCH {
                tokio::task::yield_now().await;
            } else if let Ok(Err(_)) = timeout_at(due, applied.changed()).await {
                break;
            }
        }
    }
}

/// A gap passes every filter, because nobody knows what is missing.
fn frames(state: &ClusterState, filter: &Filter, changes: &Changes) -> String {
    let gap = changes.gap.map(|until| EventView::gap(until, now()));
    let wanted = changes.items.iter().filter(|change| filter.passes(state, change.subject));
    gap.into_iter()
        .chain(wanted.map(|change| EventView::of(state, change)))
        .map(|event| frame(&event))
        .collect()
}

fn frame(event: &EventView) -> String {
    let data = serde_json::to_string(event).unwrap_or_default();
    format!("event:{}\ndata:{data}\nid:{}\n\n", event.kind, event.id)
}

/// Not an event. It lets a client resume from here, even if its filter has passed nothing for a long time.
fn position(id: ChangeId) -> String {
    format!("id:{id}\n\n")
}

#[derive(Default)]
struct Filter {
    /// Split at the dot. None for all types.
    types: Option<Vec<(&'static str, &'static str)>>,
    repo: Option<RepoId>,
    run: Option<RunId>,
    node: Option<NodeId>,
}

impl Filter {
    async fn of(api: &Api, request: &Request) -> Result<Self, Problem> {
        Ok(Self {
            types: request.param::<String>("types")?.map(|text| types(&text)).transpose()?,
            run: match request.param("run")? {
                Some(key) => Some(super::runs::id_of(api, key).await?),
                None => None,
            },
            repo: request.param("repo")?.map(|name| repos::repo_id(api, &name)).transpose()?,
            node: request.param::<String>("node")?.map(|text| node(api, &text)).transpose()?,
        })
    }

    fn passes(&self, state: &ClusterState, subject: Changed) -> bool {
        let (run, repo, node) = match subject {
            Changed::Run { run, repo, .. } => (Some(run), repo, None),
            Changed::Job { job, attempt, node, .. } => (Some(job.run), None, (attempt > 0).then_some(node)),
            Changed::Node { node, .. } => (None, None, Some(node)),
        };
        self.types.as_ref().is_none_or(|types| types.contains(&EventView::type_of(subject)))
            && (self.run.is_none() || self.run == run)
            && (self.node.is_none() || self.node == node)
            && (self.repo.is_none() || self.repo == repo.or_else(|| state.repo_of(run?)))
    }
}

/// Also finds a removed node, whose last events a client may have missed.
fn node(api: &Api, text: &str) -> Result<NodeId, Problem> {
    nodes::named(api, text).or_else(|problem| {
        let state = api.store.state();
        let removed =
            state.removed.iter().find(|(id, node)| node.name.as_str() == text || id.to_string() == text);
        removed.map(|(id, _)| *id).ok_or(problem)
    })
}

/// Reads a list such as `run.finished,node`.
fn types(text: &str) -> Result<Vec<(&'static str, &'static str)>, Problem> {
    let choices = [&["run", "job", "node"], EVENT_TYPES].concat();
    let wanted = text.split(',').map(|name| choose("types", name.trim().trim_end_matches(".*"), &choices));
    let wanted = wanted.collect::<Result<Vec<_>, _>>()?;
    let split = |name: &&'static str| {
        name.split_once('.').filter(|(subject, _)| wanted.contains(name) || wanted.contains(subject))
    };
    Ok(EVENT_TYPES.iter().filter_map(split).collect())
}

#[cfg(test)]
mod tests {
    use domain::{Change, NodeChange, Timestamp};

    use super::*;

    #[test]
    fn gap_comes_first_and_passes_every_filter() {
        let id = |index| ChangeId { index, ordinal: 0 };
        let subject = Changed::Node { node: NodeId(1), drains: false, how: NodeChange::Lost };
        let changes = Changes {
            gap: Some(id(7)),
            items: vec![Change { id: id(8), at: Timestamp(1), subject }],
            next: id(8),
        };
        for (wanted, expected) in
            [("node", "event:gap id:7-0 event:node.lost id:8-0"), ("run", "event:gap id:7-0")]
        {
            let filter = Filter { types: Some(types(wanted).unwrap()), ..Filter::default() };
            let text = frames(&ClusterState::default(), &filter, &changes);
            let lines: Vec<_> = text.split_whitespace().filter(|line| !line.starts_with("data:")).collect();
            assert_eq!(lines.join(" "), expected);
        }
    }
}
