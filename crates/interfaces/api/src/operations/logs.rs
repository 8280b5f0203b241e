//! Serves the logs of attempts, as text or as events.

use std::io::ErrorKind;

use domain::{AttemptId, Timestamp};
use futures::{StreamExt, TryStreamExt, future};
use storage::logs::Selection;
use warp::http::header;
use warp::reply::Response;

use crate::call::Call;
use crate::endpoint::{RawResponse, endpoint};
use crate::logs::events::Events;
use crate::logs::steps::Steps;
use crate::logs::text::Text;
use crate::problem::Problem;
use crate::response;
use crate::response::{PLAIN_TEXT, set_header};
use api_model::operations::logs::MAX_PAGE_BYTES;
pub use api_model::operations::logs::ReadLog;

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
    /// Parses all parameters except `step`, which can only be resolved once the job is known.
    fn from_request(call: &Call<'_, ReadLog>) -> Result<Self, Problem> {
        let params = call.params();
        let resumed = call.request.header("last-event-id").map(str::parse::<u64>).transpose();
        let resumed = resumed.map_err(|error| Problem::invalid("Last-Event-ID", error))?;
        let from = resumed.or(params.from.value()?).unwrap_or(0);
        let follow = params.follow.is_true()?;
        let download = params.download.is_true()?;
        let limit = params.limit.value()?;
        if limit.is_some_and(|limit| !(1..=MAX_PAGE_BYTES).contains(&limit)) {
            return Err(Problem::invalid("limit", format!("must be 1 to {MAX_PAGE_BYTES} bytes")));
        }
        let needs_text = download || limit.is_some();
        if follow && needs_text {
            return Err(Problem::invalid("follow", "cannot be combined with limit or download"));
        }
        let mut preferences = call.request.header("prefer").unwrap_or_default().split(',');
        Ok(Self {
            selection: Selection { from, step: None, since: Timestamp(params.since.value()?.unwrap_or(0)) },
            tail: params.tail.value()?.filter(|_| resumed.is_none()),
            limit,
            follow,
            events: follow || !needs_text && preferences.any(|one| one.trim().eq_ignore_ascii_case("events")),
            timestamps: params.timestamps.is_true()?,
            download,
        })
    }
}

endpoint!(ReadLog => read_log);

async fn read_log(call: &Call<'_, ReadLog>) -> Result<RawResponse, Problem> {
    let query = Query::from_request(call)?;
    let (attempt, queries) = call.path_attempt().await?;
    let steps = Steps::new(&call.api.store, &queries, call.caller.token, attempt);
    let storage = queries.storage_for_log(call.api, attempt);
    let step = call.params().step.text().map(|wanted| steps.find(&wanted)).transpose()?;
    let mut selection = Selection { step, ..query.selection };
    if let Some(lines) = query.tail {
        match storage.log_tail(attempt, selection, lines).await {
            // The log may not exist yet. Follow it from the requested offset.
            Err(error) if query.follow && error.kind() == ErrorKind::NotFound => {}
            offset => selection.from = offset.map_err(Problem::unreadable_output)?,
        }
    }
    let mut frames =
        storage.select_log(attempt, selection, query.follow).await.map_err(Problem::unreadable_output)?;
    if query.events {
        let events = Events::new(steps, query.timestamps).stream(frames, query.tail.map(|_| selection.from));
        // An interrupted stream lacks the `end` event, which tells the client to reconnect.
        let events = events.take_until(call.api.stream_interrupted(call.caller));
        return Ok(RawResponse(response::event_stream(events.boxed())));
    }
    let mut text = Text::new(selection.from, query.limit, query.timestamps);
    let mut response;
    if query.limit.is_some() {
        let mut page = Vec::new();
        while !text.is_full()
            && let Some(piece) = frames.try_next().await.map_err(Problem::unreadable_output)?
        {
            page.extend(text.push(&piece));
        }
        response = response::with_content_type(Response::new(page.into()), PLAIN_TEXT);
        response.headers_mut().insert("troupe-next-offset", text.next_offset().into());
    } else {
        // Skip empty chunks, which would end the response.
        let pieces = frames
            .map_ok(move |piece| text.push(&piece))
            .try_filter(|piece| future::ready(!piece.is_empty()));
        response = response::stream(pieces.boxed(), PLAIN_TEXT);
    }
    if query.download {
        set_header(&mut response, header::CONTENT_DISPOSITION, &content_disposition(attempt));
    }
    Ok(RawResponse(response))
}

/// Returns the `Content-Disposition` value for a log. The file name contains only ids, so it needs no
/// escaping.
fn content_disposition(AttemptId { job, number }: AttemptId) -> String {
    format!("attachment; filename=\"{job}-{number}.log\"")
}
