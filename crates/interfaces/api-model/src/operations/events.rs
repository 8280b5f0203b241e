//! Declares the operations for the stream of changes.

use crate::declaration::parameters::{NODE, Parameter, RUN, Values, text};
use crate::declaration::{Media, Raw, operation, schema};
use crate::dto::EventView;
use crate::dto::names::{EVENT_ID, REPO_NAME, RUN_KEY};

pub const ID: Values = Values::Text { pattern: EVENT_ID, example: "1207-0" };

operation! {
    /// Watch all changes of runs, jobs and nodes
    ///
    /// Streams server-sent events. Each event is named after its type, and its data is an `EventView`. IDs
    /// and order are the same on all nodes, so a client can resume on any node. If the node no longer has the
    /// events that a client needs, it sends `gap`, regardless of the filters. A frame with only an id reports
    /// the current position. The stream ends when the token expires or is revoked, and when the node stops.
    WatchEvents: GET "/v1/events",
    access: Read,
    limited_tokens: true,
    tag: "events",
    query: {
        types: String = text(
            "Send only these types, separated by commas. `run`, `job` and `node` mean all their types.",
            "^[a-z_.*, ]+$",
            "run.finished,node",
        ),
        repo: String = text("Send only events of this repository's runs and jobs.", REPO_NAME, "team/app"),
        run: String = text("Send only events of this run and its jobs.", RUN_KEY, RUN),
        node: String = Parameter::new(
            "Send only events of the node with this name or id, and of its jobs.",
            NODE,
        ),
        after: String = Parameter::new(
            "Start after this event; `0-0` for all that the node has. Default: start now.",
            ID,
        ),
    },
    headers: [
        Parameter::new("The last id received. Takes precedence over `after`.", ID).named("Last-Event-ID"),
    ],
    answer: Raw as [Media::Events(schema::<EventView>)] { 200 => "The events." },
    errors: [NotFound, Unavailable],
}
