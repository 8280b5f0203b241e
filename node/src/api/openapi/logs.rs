//! API operations on logs.

use domain::Right;

use super::jobs::TAG;
use super::operation::{Access, Media, Operation, Parameter, Success, Values};
use crate::api::logs;
use crate::api::problem::Code;

const OFFSET: Values = Values::Integer { min: 0, max: u64::MAX, default: Some(0) };
const NUMBER: Values = Values::Integer { min: 0, max: u64::MAX, default: None };

pub(super) const OPERATIONS: &[Operation] = &[Operation::get(
    "/v1/attempts/{job}/{number}/log",
    Access::Token(Right::Read, |api, caller, request| {
        Box::pin(async move { logs::log(api, caller, request).await })
    }),
)
.named(TAG, "readLog", "Read the output of an attempt, from whichever node has it")
.details(
    "With `follow=true` or `Prefer: events`, the answer is a stream of server-sent events. `output` events \
     carry the output in base64, so that NUL and invalid UTF-8 arrive unchanged; their id is the offset of \
     the next byte. `step` events report that a step started or ended, as JSON: the step's number from 1 \
     (`step`), its `name`, the time (`at`) and, when it has ended, `outcome` and `exit_code`. With `tail`, \
     the first event is `start`, with the first offset. With `timestamps`, `time` events give the time of \
     the output after them. The last event is `end`; if no copy of the log can be reached, `error` comes \
     before it. A stream that stops without `end` was interrupted, because the token expired or was revoked \
     or the node stopped: reconnect with the last id.",
)
.query(&[
    Parameter { name: "from", about: "Offset in bytes to start from.", values: OFFSET },
    Parameter {
        name: "follow",
        about: "True: stream events until the attempt ends. False: return the output so far as \
                        bytes.",
        values: Values::Flag,
    },
    Parameter {
        name: "step",
        about: "Return only this step: its number from 1, its name, or a part of its name.",
        values: Values::Text { pattern: "^.*$", example: "1" },
    },
    Parameter { name: "since", about: "Leave out what was written before this time, in milliseconds since 1970.", values: NUMBER },
    Parameter { name: "tail", about: "Start with this many last lines of what the other parameters select.", values: NUMBER },
    Parameter { name: "timestamps", about: "Put the time before each line, or send `time` events.", values: Values::Flag },
    Parameter {
        name: "limit",
        about: "Return one page with at most this many bytes of the job's output. The header `Troupe-Next-Offset` \
                has `from` for the next page. Not with `follow`.",
        values: Values::Integer { min: 1, max: logs::MAX_PAGE_BYTES, default: None },
    },
    Parameter { name: "download", about: "Have a browser save the text as a file. Not with `follow`.", values: Values::Flag },
])
.headers(&[Parameter {
    name: "Last-Event-ID",
    about: "ID of the last event received. Takes precedence over `from` and `tail`.",
    values: OFFSET,
}, Parameter {
    name: "Prefer",
    about: "`events`: return the output so far as events. Other preferences are ignored.",
    values: Values::Text { pattern: "^.*$", example: "events" },
}])
.answers(&[Success {
    status: 200,
    about: "The output: the bytes that the job wrote, or events.",
    media: &[Media::Text("text/plain; charset=utf-8"), Media::Text("text/event-stream")],
    headers: &[],
}])
.fails(&[Code::NotFound, Code::OutputUnavailable])];
