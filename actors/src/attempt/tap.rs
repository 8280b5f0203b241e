//! Writes the log of a running attempt from its spool, and passes its events to the [`Lead`].

use std::path::Path;
use std::sync::Arc;

use domain::{Annotation, AttemptId, Outcome, StepResult, Timestamp};
use init::wire;
use tokio::sync::watch;
use workflow::steps::Note;

use super::lead::{Lead, Noted};
use crate::clock;
use crate::runner::work::Told;
use storage::logs::{Content, Error, Event, Listening, LogStore, SpoolCopier, Stream};

/// The only writer of an attempt's log. The log can be sealed once it is dropped.
pub(super) struct Tap {
    attempt: AttemptId,
    logs: LogStore,
    // None only during a blocking call, or after one panicked.
    inner: Option<Box<Inner>>,
    progress: watch::Sender<Told>,
    paused: Option<Option<Timestamp>>,
    expressions: bool,
}

/// The log and the state of the steps. They change together, so that a note about a step comes after the
/// step's output.
struct Inner {
    copier: SpoolCopier,
    lead: Lead,
    /// Number of notes about steps that the log has.
    said: usize,
    /// Whether the events are those from before a restart.
    is_replaying: bool,
}

/// Results of an attempt.
pub(super) struct Left {
    pub(super) steps: Vec<StepResult>,
    pub(super) log_bytes: u64,
    pub(super) annotations: Vec<Annotation>,
}

impl Drop for Tap {
    fn drop(&mut self) {
        self.logs.end(self.attempt);
    }
}

impl Inner {
    /// Handles events in order, and checks after each one what comes next.
    fn take(&mut self, events: Vec<Event>) -> Result<(), Error> {
        for event in events {
            // These events alone cannot change what comes next: a part of a file, a command, or stored data
            // that the lead did not ask for.
            let looks = match &event {
                Event::Told(frame) => !matches!(frame.kind, wire::FrameKind::File { .. }),
                Event::Noted(_) => self.lead.asked().is_some(),
                Event::Heard(_) => false,
            };
            self.lead.take(event);
            if looks {
                self.advance()?;
            }
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<(), Error> {
        let notes = self.lead.advance();
        for (_, note) in &notes {
            if let Note::Named { step, name } = note
                && self.copier.masked(name) != *name
            {
                self.lead.unnamed(*step);
            }
        }
        let (mut words, mut last_step) = (String::new(), 0);
        for (at, note) in notes {
            let (step, content) = match note {
                Note::Summary { .. } | Note::Named { .. } | Note::Detached { .. } => continue,
                Note::Script { step, text } => {
                    if !self.is_replaying {
                        // Masked before it gets its margin, because a secret may span lines.
                        let lines = self.copier.masked(text.trim_end());
                        let shown: String = lines.lines().flat_map(|line| ["  $ ", line, "\n"]).collect();
                        self.copier.say(at, step, &shown, None)?;
                    }
                    continue;
                }
                Note::Said { step, words: more } => {
                    words.extend(["troupe: ", &more, "\n"]);
                    last_step = step;
                    (step, None)
                }
                Note::Started { step } => (step, Some(Content::StepStarted)),
                Note::Finished { step, exit_code, signal, outcome } => {
                    (step, Some(Content::StepFinished { exit_code, signal, outcome }))
                }
            };
            // A message is written with the note that follows it. If the log already has the note, it has the
            // message too.
            let Some(content) = content else { continue };
            if self.said == self.copier.notes() {
                self.copier.say(at, step, &words, Some(content))?;
            }
            self.said += 1;
            words.clear();
        }
        if !words.is_empty() && !self.is_replaying {
            self.copier.say(clock::now(), last_step, &words, None)?;
        }
        Ok(())
    }
}

impl Inner {
    /// Annotations with secrets masked, because people see them.
    fn annotations(&self) -> Vec<Annotation> {
        let mut all = self.lead.annotations();
        all.iter_mut().for_each(|one| one.message = self.copier.masked(&one.message));
        all
    }
}

impl Tap {
    /// Opens the log where an earlier process left it, and restores the state of the steps.
    pub(super) async fn open(
        logs: &LogStore,
        attempt: AttemptId,
        spool: &Path,
        (lead, events, listening): (Lead, usize, Option<Listening>),
        progress: watch::Sender<Told>,
    ) -> Result<Self, Error> {
        let (store, spool, expressions) = (logs.clone(), spool.to_owned(), listening.is_some());
        let inner = blocking(move || {
            let mut seen = Vec::new();
            let copier =
                store.copier(attempt, &spool, events, listening.as_ref(), &mut |event| seen.push(event))?;
            let mut inner = Box::new(Inner { copier, lead, said: 0, is_replaying: !seen.is_empty() });
            inner.advance()?;
            inner.take(seen)?;
            inner.is_replaying = false;
            // Check this only here. Later, a mismatch can only come from data that the job itself wrote into
            // its spool.
            match inner.lead.astray() {
                Some(why) => Err(panicked(why.to_owned())),
                None => Ok(inner),
            }
        })
        .await?;
        progress.send_replace(inner.lead.told.clone());
        let paused = inner.lead.told.paused;
        Ok(Self { attempt, logs: logs.clone(), inner: Some(inner), progress, paused, expressions })
    }

    /// Copies new data, up to one MiB. Returns false if there was none.
    pub(super) async fn pump(&mut self) -> Result<bool, Error> {
        let progressed = self
            .with(|inner| {
                let pumped = inner.copier.pump()?;
                inner.take(pumped.events)?;
                Ok(pumped.progressed)
            })
            .await?;
        self.tell();
        Ok(progressed)
    }

    fn tell(&mut self) {
        let Some(inner) = &mut self.inner else { return };
        inner.lead.told.paused = self.paused;
        let told = &inner.lead.told;
        self.progress.send_if_modified(|last| {
            let news = last != told;
            if news {
                last.clone_from(told);
            }
            news
        });
    }

    /// Records since when the container is paused. None if it runs.
    pub(super) fn stands_still(&mut self, since: Option<Timestamp>) {
        self.paused = Some(since);
        self.tell();
    }

    /// The next order for the init. Returned only once.
    pub(super) fn give(&mut self) -> Option<(u32, wire::Order)> {
        let expressions = self.expressions;
        self.inner.as_mut()?.lead.give(expressions)
    }

    /// The state of the steps. None after a write panicked.
    pub(super) fn lead(&self) -> Option<&Lead> {
        self.inner.as_ref().map(|inner| &inner.lead)
    }

    /// Step summaries.
    pub(super) fn summaries(&mut self) -> Vec<(u16, Vec<u8>)> {
        self.inner.as_mut().map(|inner| std::mem::take(&mut inner.lead.summaries)).unwrap_or_default()
    }

    /// Stores what the node did, also for a restart.
    pub(super) async fn note(&mut self, noted: Noted) -> Result<(), Error> {
        self.with(move |inner| {
            let bytes = noted.encode();
            inner.copier.keep(bytes.clone())?;
            inner.take(vec![Event::Noted(bytes)])
        })
        .await
    }

    /// Writes a message of the node into the log.
    pub(super) async fn say(&mut self, step: u16, words: &str) {
        let line: Arc<str> = format!("troupe: {words}\n").into();
        if let Err(error) = self.with(move |inner| inner.copier.say(clock::now(), step, &line, None)).await {
            tracing::warn!(attempt = %self.attempt, %error, "cannot write to the log of an attempt");
        }
    }

    /// Writes output of a step that the node itself runs.
    pub(super) async fn output(&mut self, step: u16, stream: Stream, bytes: Vec<u8>) -> Result<(), Error> {
        self.with(move |inner| {
            let heard = inner.copier.output(clock::now(), step, stream, bytes)?;
            inner.take(heard)
        })
        .await
    }

    /// Replaces secrets in a text by `***`.
    pub(super) fn masked(&self, words: &str) -> String {
        self.inner.as_ref().map_or_else(|| words.to_owned(), |inner| inner.copier.masked(words))
    }

    /// Copies the rest, syncs it to disk, and ends the log.
    pub(super) async fn close(mut self, outcome: Outcome) -> Left {
        if let Err(error) = self.with(|inner| inner.copier.sync()).await {
            tracing::warn!(attempt = %self.attempt, %error, "cannot sync the log of an attempt; a power failure could damage it");
        }
        let Some(mut inner) = self.inner.take() else {
            return Left { steps: Vec::new(), log_bytes: 0, annotations: Vec::new() };
        };
        Left {
            steps: inner.lead.closed(outcome, clock::now()),
            log_bytes: inner.copier.output_bytes(),
            annotations: inner.annotations(),
        }
    }

    async fn with<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(&mut Inner) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let Some(mut inner) = self.inner.take() else {
            return Err(panicked("an earlier write panicked"));
        };
        let (inner, done) = blocking(move || {
            let done = work(&mut inner);
            Ok((inner, done))
        })
        .await?;
        self.inner = Some(inner);
        done
    }
}

fn panicked(why: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> Error {
    Error::Io { path: "log".into(), action: "write", source: std::io::Error::other(why) }
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Error> + Send + 'static,
) -> Result<T, Error> {
    tokio::task::spawn_blocking(work).await.unwrap_or_else(|join| Err(panicked(join)))
}
