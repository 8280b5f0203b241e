//! Writes the log of a running attempt from its spool, and passes its events to the [`StepDriver`].

use std::path::Path;
use std::sync::Arc;

use domain::{Annotation, AttemptId, Outcome, StepResult, Timestamp};
use job_protocol::wire;
use storage::logs::{Content, Error, Event, FilterSettings, LogStore, SpoolCopier, Stream};
use tokio::sync::watch;
use traced::spawn_blocking;
use workflow::steps::StepNotice;

use super::driver::StepDriver;
use super::replay::ReplayEntry;
use crate::work::AttemptProgress;

/// The only writer of an attempt's log. The log can be sealed once this writer is dropped.
pub struct LogPump {
    attempt: AttemptId,
    logs: LogStore,
    // None only during a blocking call, or after one panicked.
    state: Option<Box<PumpState>>,
    progress: watch::Sender<AttemptProgress>,
    paused: Option<Option<Timestamp>>,
    expressions: bool,
}

/// The log and the state of the steps. They are updated together, so that a step's notices follow its output
/// in the log.
struct PumpState {
    copier: SpoolCopier,
    driver: StepDriver,
    /// How many step start and finish notices have been handled. Used to skip those that the log already has
    /// after a restart.
    logged_notes: usize,
    /// Whether events from before a restart are being replayed.
    is_replaying: bool,
}

/// The parts of an attempt's result that are known once its log is closed.
pub struct LogSummary {
    pub steps: Vec<StepResult>,
    pub log_bytes: u64,
    pub annotations: Vec<Annotation>,
}

impl Drop for LogPump {
    fn drop(&mut self) {
        self.logs.end(self.attempt);
    }
}

impl PumpState {
    /// Applies events in order, advancing the driver after each event that can change the next step.
    fn apply_events(&mut self, events: Vec<Event>) -> Result<(), Error> {
        for event in events {
            // File chunks, workflow commands and node data that the driver is not waiting for cannot change
            // the next step by themselves.
            let may_advance = match &event {
                Event::InitFrame(frame) => !matches!(frame.kind, wire::FrameKind::File { .. }),
                Event::NodeData(_) => self.driver.pending_lookup().is_some(),
                Event::Command(_) => false,
            };
            self.driver.apply_event(event);
            if may_advance {
                self.advance()?;
            }
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<(), Error> {
        let notes = self.driver.advance();
        for (_, note) in &notes {
            if let StepNotice::Named { step, name } = note
                && self.copier.masked(name) != *name
            {
                self.driver.clear_name(*step);
            }
        }
        let mut message = String::new();
        let mut last_step = 0;
        for (at, note) in notes {
            // A job that ends without an order has no frame to take the time from.
            let at = if at.0 == 0 { clock::now() } else { at };
            let (step, content) = match note {
                StepNotice::Summary { .. } | StepNotice::Named { .. } | StepNotice::Detached { .. } => {
                    continue;
                }
                StepNotice::Script { step, text } => {
                    if !self.is_replaying {
                        // Mask before indenting, because a secret may span several lines.
                        let lines = self.copier.masked(text.trim_end());
                        let shown: String = lines.lines().flat_map(|line| ["  $ ", line, "\n"]).collect();
                        self.copier.write_message(at, step, &shown, None)?;
                    }
                    continue;
                }
                StepNotice::Message { step, words: more } => {
                    message.extend(["troupe: ", &more, "\n"]);
                    last_step = step;
                    (step, None)
                }
                StepNotice::Started { step } => (step, Some(Content::StepStarted)),
                StepNotice::Finished { step, exit_code, signal, outcome } => {
                    (step, Some(Content::StepFinished { exit_code, signal, outcome }))
                }
            };
            // Messages are written together with the next start or finish notice. So if the log already has
            // that notice, it has the messages too.
            let Some(content) = content else { continue };
            if self.logged_notes == self.copier.step_marker_count() {
                self.copier.write_message(at, step, &message, Some(content))?;
            }
            self.logged_notes += 1;
            message.clear();
        }
        if !message.is_empty() && !self.is_replaying {
            self.copier.write_message(clock::now(), last_step, &message, None)?;
        }
        Ok(())
    }
}

impl PumpState {
    /// Returns the job's annotations with secrets masked.
    fn annotations(&self) -> Vec<Annotation> {
        let mut all = self.driver.annotations();
        all.iter_mut().for_each(|one| one.message = self.copier.masked(&one.message));
        all
    }
}

impl LogPump {
    /// Opens the log. After a restart, continues the existing log and replays its events to restore the state
    /// of the steps.
    pub async fn open(
        logs: &LogStore,
        attempt: AttemptId,
        spool: &Path,
        driver: StepDriver,
        events: usize,
        listening: Option<FilterSettings>,
        progress: watch::Sender<AttemptProgress>,
    ) -> Result<Self, Error> {
        let store = logs.clone();
        let spool = spool.to_owned();
        let expressions = listening.is_some();
        let state = blocking(move || {
            let mut replayed = Vec::new();
            let copier = store
                .copier(attempt, &spool, events, listening.as_ref(), &mut |event| replayed.push(event))?
                .with_corrected_times(clock::correct);
            let mut state =
                Box::new(PumpState { copier, driver, logged_notes: 0, is_replaying: !replayed.is_empty() });
            state.advance()?;
            state.apply_events(replayed)?;
            state.is_replaying = false;
            // Check for a mismatch only after the replay. A later mismatch can only come from the job writing
            // into its own spool.
            match state.driver.mismatch() {
                Some(why) => Err(write_error(why.to_owned())),
                None => Ok(state),
            }
        })
        .await?;
        progress.send_replace(state.driver.progress.clone());
        let paused = state.driver.progress.paused;
        Ok(Self { attempt, logs: logs.clone(), state: Some(state), progress, paused, expressions })
    }

    /// Copies up to 1 MiB of new data from the spool to the log. Returns false if there was none.
    pub async fn pump(&mut self) -> Result<bool, Error> {
        let progressed = self
            .with_state(|state| {
                let pumped = state.copier.pump()?;
                state.apply_events(pumped.events)?;
                Ok(pumped.progressed)
            })
            .await?;
        self.publish_progress();
        Ok(progressed)
    }

    fn publish_progress(&mut self) {
        let Some(state) = &mut self.state else { return };
        state.driver.progress.paused = self.paused;
        let progress = &state.driver.progress;
        self.progress.send_if_modified(|last| {
            let has_changed = last != progress;
            if has_changed {
                last.clone_from(progress);
            }
            has_changed
        });
    }

    /// Publishes the time at which the container was paused, or `None` if it is running.
    pub(crate) fn set_paused_since(&mut self, since: Option<Timestamp>) {
        self.paused = Some(since);
        self.publish_progress();
    }

    /// Returns the next order for the init. Each order is returned only once.
    pub fn take_next_order(&mut self) -> Option<(u32, wire::Order)> {
        let expressions = self.expressions;
        self.state.as_mut()?.driver.take_next_order(expressions)
    }

    /// Returns the step driver, or `None` after a write has panicked.
    pub fn driver(&self) -> Option<&StepDriver> {
        self.state.as_ref().map(|state| &state.driver)
    }

    pub(crate) fn take_summaries(&mut self) -> Vec<(u16, Vec<u8>)> {
        self.state.as_mut().map(|state| std::mem::take(&mut state.driver.summaries)).unwrap_or_default()
    }

    /// Appends an entry to the replay log and applies it to the driver.
    pub async fn record(&mut self, entry: ReplayEntry) -> Result<(), Error> {
        self.with_state(move |state| {
            let bytes = entry.encode();
            state.copier.record_node_data(bytes.clone())?;
            state.apply_events(vec![Event::NodeData(bytes)])
        })
        .await
    }

    /// Writes a `troupe:` message to the job's log.
    pub async fn write_message(&mut self, step: u16, message: &str) {
        let line: Arc<str> = format!("troupe: {message}\n").into();
        if let Err(error) =
            self.with_state(move |state| state.copier.write_message(clock::now(), step, &line, None)).await
        {
            tracing::warn!(attempt = %self.attempt, %error, "cannot write to the log of an attempt");
        }
    }

    /// Writes output of a step that the node itself runs.
    pub(crate) async fn write_output(
        &mut self,
        step: u16,
        stream: Stream,
        bytes: Vec<u8>,
    ) -> Result<(), Error> {
        self.with_state(move |state| {
            let events = state.copier.output(clock::now(), step, stream, bytes)?;
            state.apply_events(events)
        })
        .await
    }

    /// Masks one more secret from now on. After a restart, it must be among the settings of [`Self::open`].
    pub(crate) async fn add_secret(&mut self, secret: String) -> Result<(), Error> {
        self.with_state(move |state| {
            state.copier.add_secret(&secret);
            Ok(())
        })
        .await
    }

    /// Replaces each secret in `message` with `***`.
    pub fn masked(&self, message: &str) -> String {
        self.state.as_ref().map_or_else(|| message.to_owned(), |state| state.copier.masked(message))
    }

    /// Returns the parts of a host name around its secrets, whatever their case.
    pub(crate) fn split_at_secrets(&self, host: &str) -> Vec<String> {
        self.state
            .as_ref()
            .map_or_else(|| vec![String::new(); 2], |state| state.copier.split_at_secrets(host))
    }

    /// Runs blocking work with a function that does what [`Self::masked`] does.
    pub(crate) async fn with_mask<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&dyn Fn(&str) -> String) -> T + Send + 'static,
    ) -> Result<T, Error> {
        self.with_state(|state| Ok(work(&|text| state.copier.masked(text)))).await
    }

    /// Syncs and closes the log. Returns the final step results and annotations.
    pub async fn close(mut self, outcome: Outcome) -> LogSummary {
        if let Err(error) = self.with_state(|state| state.copier.sync()).await {
            tracing::warn!(attempt = %self.attempt, %error, "cannot sync the log of an attempt; a power failure could damage it");
        }
        let Some(mut state) = self.state.take() else {
            return LogSummary { steps: Vec::new(), log_bytes: 0, annotations: Vec::new() };
        };
        LogSummary {
            steps: state.driver.close_steps(outcome, clock::now()),
            log_bytes: state.copier.output_bytes(),
            annotations: state.annotations(),
        }
    }

    async fn with_state<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut PumpState) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let Some(mut state) = self.state.take() else {
            return Err(write_error("an earlier write panicked"));
        };
        let (state, done) = blocking(move || {
            let done = work(&mut state);
            Ok((state, done))
        })
        .await?;
        self.state = Some(state);
        done
    }
}

fn write_error(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Io { path: "log".into(), action: "write", source: std::io::Error::other(why) }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    spawn_blocking(work).await.unwrap_or_else(|join| Err(write_error(join)))
}
