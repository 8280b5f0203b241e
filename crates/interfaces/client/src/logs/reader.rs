//! Reads or follows the output of one attempt. Each byte is written once, even if connections break.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use domain::{AttemptId, JobId};
use reqwest::Response;

use super::selection::LogSelection;
use super::sink::Sink;
use crate::api_client::ApiRequest;
use crate::event_stream::{EventStream, ReconnectPolicy, Retries, to_stderr};
use crate::run_stream::RunStream;
use crate::sse::{Event, Parser};
use crate::{Client, Failure, output};
use api_model::dto::{AttemptView, StepEvent};
use api_model::operations::jobs::GetAttempt;
use api_model::operations::logs::ReadLog;

pub struct LogReader {
    client: Client,
    sink: Box<dyn Sink>,
    selection: LogSelection,
    /// The last job for which the server sent a start offset. `--tail` is not applied to that job again, so
    /// its later attempts are printed from their first line.
    started: Cell<Option<JobId>>,
    /// Step events that were already written, as (attempt, step number, whether the step had ended).
    steps: RefCell<BTreeSet<(AttemptId, u32, bool)>>,
}

enum StreamEnd {
    /// The server closed the stream, either because it sent everything or because it is shutting down.
    Closed,
    /// The attempt's node has no output for it, or the node is lost.
    NoOutput,
}

impl LogReader {
    #[must_use]
    pub fn new(client: &Client, sink: Box<dyn Sink>) -> Self {
        Self {
            client: client.clone(),
            sink,
            selection: LogSelection::default(),
            started: Cell::default(),
            steps: RefCell::default(),
        }
    }

    /// Restricts the output with the `--step`, `--since`, `--tail` and `--timestamps` options.
    #[must_use]
    pub fn with_selection(self, selection: LogSelection) -> Self {
        Self { selection, ..self }
    }

    /// Flushes the sink. Call this before printing anything else to the same stream.
    pub fn end(&self) -> Result<(), Failure> {
        self.sink.end()
    }

    /// Writes the attempt's existing output from byte `from`, without waiting for more.
    pub async fn print(&self, attempt: AttemptId, from: u64) -> Result<(), Failure> {
        let mut offset = from;
        let mut backoff = Retries::new(ReconnectPolicy::default(), to_stderr());
        loop {
            let request = ApiRequest::new(&self.log_operation(attempt, offset)).header("prefer", "events");
            let before = offset;
            match self.client.send(&request).await {
                Ok(response) => match self.write(attempt, response, &mut offset).await {
                    Err(failure) if failure.is_output_unreachable() => {
                        if offset > before {
                            backoff.reset();
                        }
                        backoff.wait(failure).await?;
                    }
                    written => return written,
                },
                // If nothing was printed yet, return the error to the caller. Otherwise retry temporary
                // failures to get the rest of the output.
                Err(failure) if offset == from || !failure.is_temporary() => return Err(failure),
                Err(failure) => backoff.wait(failure).await?,
            }
        }
    }

    fn log_operation(&self, attempt: AttemptId, from: u64) -> ReadLog {
        self.selection.to_operation(attempt, from, self.started.get() != Some(attempt.job))
    }

    /// Writes one response to the sink and advances `offset`.
    async fn write(&self, attempt: AttemptId, response: Response, offset: &mut u64) -> Result<(), Failure> {
        let broken = |why: String| Failure::ConnectionBroken {
            addr: self.client.addr().to_owned(),
            source: why.into(),
        };
        let mut stream = response.bytes_stream();
        let mut parser = Parser::default();
        while let Some(bytes) = self.client.next_bytes(&mut stream).await? {
            parser.push(&bytes);
            while let Some(event) = parser.next_event().map_err(|error| self.client.bad_answer(error))? {
                match event.kind.as_str() {
                    "end" => return Ok(()),
                    "error" => return Err(broken(event.data)),
                    _ => self.handle_event(attempt, &event, offset)?,
                }
            }
        }
        Err(broken("the stream ended too early".to_owned()))
    }

    /// Writes the output until the attempt is finished, and returns the finished attempt.
    ///
    /// If the attempt's node is unreachable, waits until the node returns or the attempt is declared lost.
    pub async fn follow(&self, attempt: AttemptId, from: u64) -> Result<AttemptView, Failure> {
        let mut offset = from;
        let mut view = self.fetch_attempt(attempt).await?;
        let mut backoff = Retries::new(ReconnectPolicy::default(), to_stderr());
        loop {
            let before = offset;
            // If the attempt had finished before this stream opened, the stream returns its complete output.
            let was_finished = view.outcome.is_some();
            let pass = self.read_stream(attempt, &mut offset).await;
            if offset > before {
                backoff.reset();
            }
            let pass = match pass {
                Err(failure) if failure.is_output_unreachable() => {
                    view = self.fetch_attempt(attempt).await?;
                    match view.outcome.as_deref() {
                        // The lost attempt's node is still unreachable, so give up on its output.
                        Some("lost") if was_finished => StreamEnd::NoOutput,
                        Some("lost") => continue,
                        outcome => {
                            if outcome.is_none() {
                                backoff.allow_another_retry();
                            }
                            backoff.wait(failure).await?;
                            continue;
                        }
                    }
                }
                pass => pass?,
            };
            if !was_finished {
                view = self.fetch_attempt(attempt).await?;
            }
            let whole = offset >= view.log_bytes || matches!(pass, StreamEnd::NoOutput);
            if view.outcome.is_some() && (whole || was_finished) {
                if offset < view.log_bytes
                    && (!self.selection.has_gaps() || matches!(pass, StreamEnd::NoOutput))
                {
                    let all = view.log_bytes;
                    output::notice(&format!(
                        "attempt {attempt}: {} of {all} bytes are missing",
                        all - offset
                    ));
                }
                return Ok(view);
            }
            if view.outcome.is_none() {
                self.wait_for_run_change(attempt).await?;
                view = self.fetch_attempt(attempt).await?;
            }
        }
    }

    async fn fetch_attempt(&self, attempt: AttemptId) -> Result<AttemptView, Failure> {
        let mut backoff = Retries::new(ReconnectPolicy::default(), to_stderr());
        loop {
            match self.client.get(&GetAttempt { job: attempt.job.to_string(), number: attempt.number }).await
            {
                Err(failure) if failure.is_temporary() => backoff.wait(failure).await?,
                answer => return answer,
            }
        }
    }

    /// Waits for the run's next state change. Returns at once if the attempt has already finished.
    async fn wait_for_run_change(&self, attempt: AttemptId) -> Result<(), Failure> {
        let mut events =
            RunStream::new(&self.client, attempt.job.run, ReconnectPolicy::default(), to_stderr());
        // The first event is the run's current state. Check the attempt only after receiving it, so that no
        // change is missed in between.
        let run = events.next().await?;
        if run.outcome.is_none() && self.fetch_attempt(attempt).await?.outcome.is_none() {
            events.next().await?;
        }
        Ok(())
    }

    /// Opens a log stream at `offset` and writes its output until the stream ends.
    async fn read_stream(&self, attempt: AttemptId, offset: &mut u64) -> Result<StreamEnd, Failure> {
        let operation = ReadLog { follow: Some(true), ..self.log_operation(attempt, *offset) };
        let mut follow = EventStream::new(&self.client, &operation, ReconnectPolicy::default(), to_stderr())
            .fail_if_output_unreachable();
        // Do not send `Last-Event-ID` together with `tail`, because the header would take precedence.
        if *offset > 0 && self.selection.tail.is_none() {
            follow = follow.after(*offset);
        }
        loop {
            let event = match follow.next().await {
                Ok(event) => event,
                Err(failure) if failure.is_not_found() => return Ok(StreamEnd::NoOutput),
                Err(failure) => return Err(failure),
            };
            if event.kind == "end" {
                return Ok(StreamEnd::Closed);
            }
            self.handle_event(attempt, &event, offset)?;
        }
    }

    /// Passes a log event to the sink, skipping bytes and step events that were already written.
    fn handle_event(&self, attempt: AttemptId, event: &Event, offset: &mut u64) -> Result<(), Failure> {
        let number = || event.data.parse::<u64>().map_err(|error| self.client.bad_answer(error));
        match event.kind.as_str() {
            "start" => {
                *offset = number()?;
                self.started.set(Some(attempt.job));
            }
            "time" => self.sink.time(number()?),
            "output" => {
                let (begin, bytes) = self.decode_output(event)?;
                if begin > *offset && !self.selection.has_gaps() {
                    let why = format!("bytes {offset} to {begin} are missing");
                    return Err(self.client.bad_answer(why));
                }
                *offset = begin.max(*offset);
                // A chunk may start before `offset`. Skip the bytes that were already written.
                let known = ((*offset - begin) as usize).min(bytes.len());
                if known < bytes.len() {
                    self.sink.put(attempt, *offset, &bytes[known..])?;
                    *offset = begin + bytes.len() as u64;
                }
            }
            "step" => {
                let step: StepEvent =
                    serde_json::from_str(&event.data).map_err(|error| self.client.bad_answer(error))?;
                // A resumed stream repeats earlier step events.
                let key = (attempt, step.step, step.outcome.is_some());
                if self.steps.borrow_mut().insert(key) {
                    self.sink.step(attempt, &step)?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Decodes an output event into its start offset and bytes. The event's id is the end offset.
    fn decode_output(&self, event: &Event) -> Result<(u64, Vec<u8>), Failure> {
        let bytes = STANDARD.decode(&event.data).map_err(|error| self.client.bad_answer(error))?;
        let next = event.id.as_deref().and_then(|id| id.parse::<u64>().ok());
        let begin = next.and_then(|next| next.checked_sub(bytes.len() as u64));
        let begin = begin
            .ok_or_else(|| self.client.bad_answer(format!("output with the invalid id {:?}", event.id)))?;
        Ok((begin, bytes))
    }
}
