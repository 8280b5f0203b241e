//! The API operation that streams changes.

use domain::Right;

use super::operation::{Access, Media, Operation, Parameter, Success, Values, of};
use super::parameters::{NODE, RUN};
use crate::api::dto::EventView;
use crate::api::dto::names::{EVENT_ID, REPO_NAME, RUN_KEY};
use crate::api::events;
use crate::api::problem::Code;

pub(super) const TAG: &str = "events";
const ID: Values = Values::Text { pattern: EVENT_ID, example: "1207-0" };

pub(super) const OPERATIONS: &[Operation] = &[Operation::get(
    "/v1/events",
    Access::Token(Right::Read, |api, caller, request| Box::pin(events::watch(api, caller, request))),
)
.named(TAG, "watchEvents", "Watch all changes of runs, jobs and nodes")
.details(
    "Streams server-sent events. Each is named after its type, and its data is an `EventView`. IDs and order \
     are the same on all nodes, so a client can resume at any of them. If the node no longer has the events \
     that a client needs, it sends `gap`, whatever the filters. A frame with only an id gives the position. \
     The stream ends when the token expires or is revoked, and when the node stops.",
)
.query(&[
    Parameter {
        name: "types",
        about: "Send only these types, separated by commas. `run`, `job` and `node` mean all their types.",
        values: Values::Text { pattern: "^[a-z_.*, ]+$", example: "run.finished,node" },
    },
    Parameter {
        name: "repo",
        about: "Send only events of this repository's runs and jobs.",
        values: Values::Text { pattern: REPO_NAME, example: "team/app" },
    },
    Parameter {
        name: "run",
        about: "Send only events of this run and its jobs.",
        values: Values::Text { pattern: RUN_KEY, example: RUN },
    },
    Parameter {
        name: "node",
        about: "Send only events of the node with this name or id, and of its jobs.",
        values: NODE,
    },
    Parameter {
        name: "after",
        about: "Start after this event; `0-0` for all that the node has. Default: start now.",
        values: ID,
    },
])
.headers(&[Parameter {
    name: "Last-Event-ID",
    about: "The last id received. Takes precedence over `after`.",
    values: ID,
}])
.answers(&[Success {
    status: 200,
    about: "The events.",
    media: &[Media::Events(of::<EventView>())],
    headers: &[],
}])
.fails(&[Code::NotFound, Code::Unavailable])];
