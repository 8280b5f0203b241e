//! Declares the operations for logs.

use crate::declaration::PLAIN_TEXT;
use crate::declaration::parameters::{Parameter, Values, any_text, flag};
use crate::declaration::{Media, Raw, operation};

const OFFSET: Values = Values::Integer { min: 0, max: u64::MAX, default: Some(0) };
const NUMBER: Values = Values::Integer { min: 0, max: u64::MAX, default: None };
/// Maximum `limit`. A page is buffered in memory, because its end offset must be sent first, in a header.
pub const MAX_PAGE_BYTES: u64 = 4 << 20;

operation! {
    /// Read the output of an attempt, from whichever node has it
    ///
    /// With `follow=true` or `Prefer: events`, the answer is a stream of server-sent events. `output` events
    /// carry the output in base64, so that NUL and invalid UTF-8 arrive unchanged; their id is the offset of
    /// the next byte. `step` events report that a step started or ended, as JSON: the step's number from 1
    /// (`step`), its `name`, the time (`at`) and, when it has ended, `outcome` and `exit_code`. With `tail`,
    /// the first event is `start`, with the first offset. With `timestamps`, `time` events give the time of
    /// the output after them. The last event is `end`; if no copy of the log can be reached, `error` comes
    /// before it. A stream that stops without `end` was interrupted, because the token expired or was revoked
    /// or the node stopped: reconnect with the last id.
    ReadLog: GET "/v1/attempts/{job}/{number}/log" { job: String, number: u16 },
    access: Read,
    limited_tokens: true,
    public: true,
    tag: "jobs",
    query: {
        from: u64 = Parameter::new("Offset in bytes to start from.", OFFSET),
        follow: bool = flag(
            "True: stream events until the attempt ends. False: return the output so far as bytes.",
        ),
        step: String = any_text(
            "Return only this step: its number from 1, its name, or a part of its name.",
            "1",
        ),
        since: u64 = Parameter::new(
            "Leave out what was written before this time, in milliseconds since 1970.",
            NUMBER,
        ),
        tail: u64 = Parameter::new(
            "Start with this many last lines of what the other parameters select.",
            NUMBER,
        ),
        timestamps: bool = flag("Put the time before each line, or send `time` events."),
        limit: u64 = Parameter::new(
            "Return one page with at most this many bytes of the job's output. The header \
             `Troupe-Next-Offset` has `from` for the next page. Not with `follow`.",
            Values::Integer { min: 1, max: MAX_PAGE_BYTES, default: None },
        ),
        download: bool = flag("Have a browser save the text as a file. Not with `follow`."),
    },
    headers: [
        Parameter::new(
            "ID of the last event received. Takes precedence over `from` and `tail`.",
            OFFSET,
        ).named("Last-Event-ID"),
        any_text(
            "`events`: return the output so far as events. Other preferences are ignored.",
            "events",
        ).named("Prefer"),
    ],
    answer: Raw as [Media::Text(PLAIN_TEXT), Media::Text("text/event-stream")] {
        200 => "The output: the bytes that the job wrote, or events.",
    },
    errors: [NotFound, OutputUnavailable],
}
