//! Serves the logs of attempts, as text or as events.

mod events;
mod steps;
pub(crate) mod text;

use std::io::ErrorKind;

use domain::{AttemptId, Timestamp};
use futures::{StreamExt, TryStreamExt, future};
use storage::logs::Selection;
use warp::Reply as _;
use warp::http::{HeaderValue, header};
use warp::reply::Response;

use super::auth::Caller;
use super::jobs::find;
use super::problem::Problem;
use super::request::Request;
use super::routes::Api;
use super::{Answer, shareable, stream_interrupted, unavailable};
use events::Events;
use steps::Steps;
use text::Text;

/// A page is held in memory, because a header says where it ends.
pub(super) const MAX_PAGE_BYTES: u64 = 4 << 20;

struct Query {
    selection: Selection,
    tail: Option<u64>,
    limit: Option<u64>,
    follow: bool,
    events: bool,
    timestamps: bool,
    download: bool,
}

impl Query {
    /// Leaves out the step, which depends on the job.
    fn of(request: &Request) -> Result<Self, Problem> {
        let flag = |name| request.param::<bool>(name).map(Option::unwrap_or_default);
        let resumed = request.header("last-event-id").map(str::parse::<u64>).transpose();
        let resumed = resumed.map_err(|error| Problem::invalid("Last-Event-ID", error))?;
        let from = resumed.or(request.param("from")?).unwrap_or(0);
        let (follow, download, limit) = (flag("follow")?, flag("download")?, request.param("limit")?);
        if limit.is_some_and(|limit| !(1..=MAX_PAGE_BYTES).contains(&limit)) {
            return Err(Problem::invalid("limit", format!("must be 1 to {MAX_PAGE_BYTES} bytes")));
        }
        let needs_text = download || limit.is_some();
        if follow && needs_text {
            return Err(Problem::invalid("follow", "cannot be combined with limit or download"));
        }
        let mut preferences = request.header("prefer").unwrap_or_default().split(',');
        Ok(Self {
            selection: Selection { from, step: None, since: Timestamp(request.param("since")?.unwrap_or(0)) },
            tail: request.param("tail")?.filter(|_| resumed.is_none()),
            limit,
            follow,
            events: follow || !needs_text && preferences.any(|one| one.trim().eq_ignore_ascii_case("events")),
            timestamps: flag("timestamps")?,
            download,
        })
    }
}

pub(super) async fn log(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let query = Query::of(request)?;
    let (attempt, _) = find(api, request)?;
    let steps = Steps::of(&api.store, attempt);
    let step = request.param::<String>("step")?.map(|wanted| steps.find(&wanted)).transpose()?;
    let mut selection = Selection { step, ..query.selection };
    if let Some(lines) = query.tail {
        match api.storage.log_tail(attempt, selection, lines).await {
            // The log may not have begun.
            Err(error) if query.follow && error.kind() == ErrorKind::NotFound => {}
            offset => selection.from = offset.map_err(unavailable)?,
        }
    }
    let mut frames = api.storage.select_log(attempt, selection, query.follow).await.map_err(unavailable)?;
    if query.events {
        let events = Events::new(steps, query.timestamps).stream(frames, query.tail.map(|_| selection.from));
        // If the token or the node ends first, the event `end` is missing.
        let events = events.take_until(stream_interrupted(api, caller));
        let mut response = warp::reply::stream(shareable(events.boxed())).into_response();
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        response.headers_mut().insert(header::CACHE_CONTROL, HeaderValue::from_static("no-cache"));
        return Ok(response);
    }
    let mut text = Text::new(selection.from, query.limit, query.timestamps);
    let mut response;
    if query.limit.is_some() {
        let mut page = Vec::new();
        while !text.is_full()
            && let Some(piece) = frames.try_next().await.map_err(unavailable)?
        {
            page.extend(text.push(&piece));
        }
        response = Response::new(page.into());
        response.headers_mut().insert("troupe-next-offset", text.next_offset().into());
    } else {
        // An empty piece would end the response.
        let pieces = frames
            .map_ok(move |piece| text.push(&piece))
            .try_filter(|piece| future::ready(!piece.is_empty()));
        response = warp::reply::stream(shareable(pieces.boxed())).into_response();
    }
    response
        .headers_mut()
        .insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    if query.download
        && let Ok(value) = attachment(attempt).parse()
    {
        response.headers_mut().insert(header::CONTENT_DISPOSITION, value);
    }
    Ok(response)
}

/// The file's name has only ids, so it needs no escaping.
fn attachment(AttemptId { job, number }: AttemptId) -> String {
    format!("attachment; filename=\"{job}-{number}.log\"")
}
