//! Turns log frames into server-sent events. This module formats the events itself instead of using warp, so
//! that many events share one buffer and one write.

use std::convert::Infallible;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use domain::Timestamp;
use futures::{Stream, StreamExt};
use storage::blobs::ByteStream;
use storage::logs::{Content, FrameRef};

use super::steps::Steps;
use super::text::output;
use crate::dto::{self, StepEvent};

/// An empty SSE comment is sent after this long without an event, to keep the connection open.
const KEEP_ALIVE: Duration = Duration::from_secs(15);
/// Consecutive frames are merged into one event until its output reaches this size.
const MAX_EVENT_BYTES: usize = 32 * 1024;

pub(crate) struct Events {
    steps: Steps,
    timestamps: bool,
    /// The timestamp in the last `time` event.
    time: Option<Timestamp>,
    has_sent_notice: bool,
    /// Buffered output for the next `output` event. `end` is the log offset after that output.
    pending: Vec<u8>,
    end: u64,
}

impl Events {
    pub(crate) fn new(steps: Steps, timestamps: bool) -> Self {
        Self { steps, timestamps, time: None, has_sent_notice: false, pending: Vec::new(), end: 0 }
    }

    /// Converts log frames to events. If `start` is set, a `start` event first tells the client that offset.
    pub(crate) fn stream(
        mut self,
        mut frames: ByteStream,
        start: Option<u64>,
    ) -> impl Stream<Item = Result<String, Infallible>> {
        let events = async_stream::stream! {
            if let Some(offset) = start {
                yield format!("event:start\ndata:{offset}\nid:{offset}\n\n");
            }
            loop {
                match tokio::time::timeout(KEEP_ALIVE, frames.next()).await {
                    Ok(Some(Ok(piece))) => yield self.push(&piece).await,
                    Ok(Some(Err(error))) => {
                        yield event("error", &error.to_string());
                        break;
                    }
                    Ok(None) => break,
                    Err(_) => yield ":\n\n".to_owned(),
                }
            }
            yield event("end", "");
        };
        events.filter(|text| std::future::ready(!text.is_empty())).map(Ok)
    }

    async fn push(&mut self, frames: &[u8]) -> String {
        let mut out = String::with_capacity(frames.len() / 2 * 3);
        for frame in FrameRef::all(frames) {
            let (outcome, exit_code) = match frame.note {
                Some(Content::StepStarted) => (None, None),
                Some(Content::StepFinished { outcome, exit_code, .. }) => {
                    (Some(dto::outcome(outcome)), exit_code)
                }
                _ => {
                    self.add_output(&frame, &mut out);
                    continue;
                }
            };
            let name = self.steps.name(frame.step).await;
            let step =
                StepEvent { step: u32::from(frame.step) + 1, name, at: frame.at.0, outcome, exit_code };
            self.flush(&mut out);
            out += &event("step", &serde_json::to_string(&step).unwrap_or_default());
        }
        self.flush(&mut out);
        out
    }

    fn add_output(&mut self, frame: &FrameRef<'_>, out: &mut String) {
        let output = output(frame, &mut self.has_sent_notice);
        let is_new_time = self.timestamps && self.time.replace(frame.at) != Some(frame.at);
        if is_new_time || frame.offset != self.end || self.pending.len() + output.len() > MAX_EVENT_BYTES {
            self.flush(out);
        }
        if is_new_time {
            *out += &event("time", &frame.at.0.to_string());
        }
        self.pending.extend_from_slice(&output);
        self.end = frame.offset + output.len() as u64;
    }

    /// Writes the buffered output as one event, in base64 so that NUL and invalid UTF-8 arrive unchanged.
    fn flush(&mut self, out: &mut String) {
        if !self.pending.is_empty() {
            out.extend([
                "event:output\ndata:",
                &STANDARD.encode(&self.pending),
                &format!("\nid:{}\n\n", self.end),
            ]);
            self.pending.clear();
        }
    }
}

fn event(kind: &str, data: &str) -> String {
    format!("event:{kind}\ndata:{}\n\n", data.replace(['\r', '\n'], " "))
}
