//! Decides the next step of an attempt from the events so far: reports of the init, commands in the output,
//! and the node's own notes.
//!
//! The same events in the same order always give the same result, so that a restarted node can continue.
//! Pure. Must not depend on how orders reach the init, or on the workspace: it asks for file hashes and
//! actions ([`Lead::asked`]) and gets them as events.

use std::cell::RefCell;

use domain::{Annotation, Artifact, Outcome, StepResult, Timestamp};
use init::wire::{self, FrameKind};
use serde::{Deserialize, Serialize};
use workflow::expression::{Environment, Status, Value};
use workflow::steps::{
    Answer, Course, End, Found, Given, Mode, Next, Note, Order, Over, Post, Wanted, What, Written,
};

use super::native::{DockerDone, NativeDone};
use crate::runner::work::Told;
use storage::logs::Event;

const UNTOUCHED: StepResult = StepResult {
    exit_code: None,
    signal: None,
    name: String::new(),
    outcome: None,
    started_at: Timestamp(0),
    finished_at: Timestamp(0),
};
/// Maximum length of the reason for a job's end, in characters, because the job can influence it.
const MAX_REASON: usize = 1000;
/// In characters. Longer computed names of steps are cut.
const MAX_NAME: usize = 100;
/// Maximum total size of summaries, in bytes.
const MAX_SUMMARIES: usize = 4 * 1024 * 1024;

/// What the node stores in the journal for a restart.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Noted {
    /// The result of `hashFiles` for these patterns. Needed until the course has passed the question.
    Hash(Vec<String>, Result<String, String>),
    /// The result of an order that the node ran itself.
    Answer(u32, Result<Did, String>),
    /// Total time for which the job was paused, in milliseconds. Written just before it resumes.
    Paused(u64),
    /// The action of this step. Only for runs of the third release.
    Action(Vec<usize>, Found),
}

/// What the course must know to continue.
#[derive(Debug, Clone)]
pub(super) enum Question {
    /// The result of `hashFiles` for these patterns.
    Hash(Vec<String>),
    Action(Wanted),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) enum Did {
    Native(NativeDone),
    Docker(DockerDone),
}

impl Noted {
    pub(super) fn encode(&self) -> Vec<u8> {
        // Cannot fail: every field can be encoded.
        codec::encode(self).unwrap_or_default()
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes, bytes.len()).ok()
    }
}

/// The state of an attempt's steps.
pub(super) struct Lead {
    /// Progress to report to the cluster.
    pub(super) told: Told,
    /// How the job ended. None until all steps are done.
    pub(super) end: Option<End>,
    /// Step summaries.
    pub(super) summaries: Vec<(u16, Vec<u8>)>,
    /// Loose files that actions have uploaded. Packed artifacts are in the replicated state.
    pub(super) uploaded: Vec<Artifact>,
    course: Course,
    limit_ms: u64,
    /// The current order.
    order: Option<Order>,
    /// Whether the init has started the current order.
    started: bool,
    /// The result of the current order, if the node ran it.
    answer: Option<(u32, Result<Did, String>)>,
    /// Number of the last order given to the init.
    given: u32,
    /// Whether the init ends without a further order.
    ends: bool,
    stopping: bool,
    written: [Vec<u8>; 5],
    /// Results of `hashFiles` that the course needs to continue.
    hashes: Hashes,
    asked: Option<Question>,
    /// Time of the last frame.
    at: Timestamp,
    /// The background step that the last frame was about, and when that really happened.
    joined: Option<(u16, Timestamp)>,
    /// Total paused time up to the last frame.
    paused_ms: u64,
    /// What was told does not fit to what was ordered.
    astray: Option<String>,
}

impl Lead {
    /// State of a job that has not started.
    pub(super) fn new(given: Given) -> Self {
        let steps = vec![UNTOUCHED; given.spec.steps.len()];
        let limit_ms = u64::from(given.spec.timeout_seconds) * 1000;
        Self {
            told: Told { steps, ..Told::default() },
            end: None,
            summaries: Vec::new(),
            uploaded: Vec::new(),
            course: Course::new(given),
            limit_ms,
            order: None,
            started: false,
            answer: None,
            given: 0,
            ends: false,
            stopping: false,
            written: Default::default(),
            hashes: Hashes::new(),
            asked: None,
            at: Timestamp(0),
            joined: None,
            paused_ms: 0,
            astray: None,
        }
    }

    pub(super) fn asked(&self) -> Option<&Question> {
        self.asked.as_ref()
    }

    /// Whether the job is cancelled or out of time, and the next orders take that into account.
    pub(super) fn is_stopping(&self) -> bool {
        self.stopping
    }

    pub(super) fn annotations(&self) -> Vec<Annotation> {
        self.course.annotations().to_vec()
    }

    pub(super) fn take(&mut self, event: Event) {
        match event {
            Event::Heard(command) => self.course.hear(command),
            Event::Noted(bytes) => match Noted::decode(&bytes) {
                Some(Noted::Answer(number, did)) => self.answer = Some((number, did)),
                Some(Noted::Paused(ms)) => self.paused_ms = ms,
                Some(Noted::Hash(patterns, hash)) => self.hashes.push((patterns, hash)),
                Some(Noted::Action(step, found)) => self.course.read(step, found),
                None => {
                    let why = "the journal was written by a later release of this node and cannot be read";
                    self.astray.get_or_insert_with(|| why.to_owned());
                }
            },
            Event::Told(frame) => self.frame(frame),
        }
    }

    fn frame(&mut self, frame: wire::Frame) {
        let joined = self.order.as_ref().filter(|order| matches!(order.mode, Mode::Join { .. }));
        self.joined = joined.map(|order| (order.step, Timestamp(frame.at_ms)));
        self.at = Timestamp(frame.at_ms.max(if joined.is_some() { self.at.0 } else { 0 }));
        self.course.at(self.at.0.saturating_sub(self.paused_ms));
        match frame.kind {
            FrameKind::Stdout(_) | FrameKind::Stderr(_) => {}
            FrameKind::OrderStarted { order } => {
                if self.order.as_ref().is_some_and(|open| open.number == order) {
                    self.look_astray(frame.step);
                    self.started = true;
                    self.written = Default::default();
                    self.course.started(order);
                }
            }
            FrameKind::File { file, bytes } => {
                if let Some(written) = self.written.get_mut(usize::from(file)) {
                    written.extend(bytes);
                }
            }
            FrameKind::Stopping { outcome } => {
                let (outcome, why) = match outcome {
                    wire::Outcome::TimedOut => {
                        (Outcome::TimedOut, format!("the job's limit of {} ms passed", self.limit_ms))
                    }
                    _ => (Outcome::Cancelled, "cancelled".to_owned()),
                };
                self.course.stop(outcome, &why);
                self.stopping = true;
            }
            FrameKind::OrderOver { order, exit_code, signal, outcome, bad_files } => {
                let Some(open) = self.order.take_if(|open| open.number == order) else { return };
                self.ends = open.last && outcome != wire::Outcome::Skipped;
                let over = self.over(&open, (exit_code, signal, outcome_of(outcome)), bad_files);
                self.started = false;
                self.course.over(order, over);
            }
        }
    }

    /// Detects that another step has started than the current order's. That happens if the job's input, such
    /// as a secret, changed while the node was restarted.
    fn look_astray(&mut self, told: u16) {
        if let Some(open) = self.order.as_ref().filter(|open| open.step != told) {
            let (told, ordered) = (told + 1, open.step + 1);
            self.astray.get_or_insert(format!(
                "step {told} ran where step {ordered} was expected: the job's secrets or other inputs have changed since it started"
            ));
        }
    }

    /// Why this node cannot continue the job, if so.
    pub(super) fn astray(&self) -> Option<&str> {
        self.astray.as_deref()
    }

    fn over(
        &mut self,
        order: &Order,
        (exit_code, signal, mut outcome): (Option<i32>, Option<i32>, Outcome),
        mut bad_files: u8,
    ) -> Over {
        let mut written = std::mem::take(&mut self.written);
        let mut answer = Answer::default();
        if !matches!(order.what, What::Run { .. }) {
            // The job's own report about a step that the node ran does not count.
            (written, bad_files) = Default::default();
            let answered = self.answer.take().filter(|(number, _)| *number == order.number);
            match answered.map(|(_, did)| did) {
                Some(Ok(Did::Native(done))) => {
                    answer.outputs = done.outputs.into_iter().collect();
                    answer.post = done.post.map(|p| Post { on_success: p.on_success, state: p.state });
                    // An artifact replaces an earlier one of the same name as a whole.
                    let replaced = |old: &Artifact| done.artifacts.iter().any(|new| new.name == old.name);
                    self.uploaded.retain(|old| !replaced(old));
                    self.uploaded.extend(done.artifacts);
                }
                Some(Ok(Did::Docker(done))) => (written, bad_files) = (done.files, done.bad_files),
                Some(Err(why)) => answer.why = Some(why),
                None if outcome == Outcome::Succeeded => outcome = Outcome::Failed,
                None => {}
            }
        }
        let bad = wire::FILES.iter().enumerate().filter(|(at, _)| bad_files & (1 << at) != 0);
        let bad = bad.map(|(_, (_, variable))| *variable).collect();
        let [output, env, path, summary, state] = written;
        Over {
            exit_code,
            signal,
            outcome,
            written: Written { output, env, path, summary, state, bad },
            answer,
        }
    }

    /// Determines the next order. Returns notes about steps for the log.
    pub(super) fn advance(&mut self) -> Vec<(Timestamp, Note)> {
        if self.order.is_none() && self.end.is_none() {
            match self.next() {
                None | Some(Next::Wait | Next::Read(_)) => {}
                Some(Next::Order(order)) => (self.order, self.started) = (Some(order), false),
                Some(Next::Done(mut end)) => {
                    end.reason = end.reason.chars().take(MAX_REASON).collect();
                    self.end = Some(end);
                }
            }
        }
        let notes = self.course.notes();
        notes.into_iter().map(|note| (self.time_of(&note), self.note(note))).collect()
    }

    fn time_of(&self, note: &Note) -> Timestamp {
        match (note, self.joined) {
            (Note::Started { step } | Note::Finished { step, .. }, Some((joined, at))) if *step == joined => {
                at
            }
            _ => self.at,
        }
    }

    /// The next order, or None while a `hashFiles` result is missing.
    fn next(&mut self) -> Option<Next> {
        let files = Files { known: &self.hashes, asked: RefCell::default() };
        // Work on a copy, because a missing result means that nothing has happened yet.
        let mut course = self.course.clone();
        let next = course.next(&files);
        self.asked = files.asked.into_inner().map(Question::Hash);
        if self.asked.is_some() {
            return None;
        }
        self.course = course;
        match &next {
            // The step's condition is evaluated again with the answer.
            Next::Read(wanted) => self.asked = Some(Question::Action(wanted.clone())),
            _ => self.hashes.clear(),
        }
        Some(next)
    }

    /// Applies a note to the steps' results. Returns the note, or a message in its place.
    fn note(&mut self, note: Note) -> Note {
        let at = self.time_of(&note);
        match &note {
            Note::Said { .. } | Note::Script { .. } => {}
            Note::Named { step, name } => {
                if let Some(result) = self.told.steps.get_mut(usize::from(*step)) {
                    result.name = name.lines().next().unwrap_or_default().chars().take(MAX_NAME).collect();
                }
            }
            Note::Started { step } | Note::Detached { step } => {
                if let Some(result) = self.told.steps.get_mut(usize::from(*step)) {
                    result.started_at = at;
                }
            }
            Note::Finished { step, exit_code, signal, outcome } => {
                if let Some(result) = self.told.steps.get_mut(usize::from(*step)) {
                    (result.exit_code, result.signal) = (*exit_code, *signal);
                    (result.outcome, result.finished_at) = (Some(*outcome), at);
                }
            }
            Note::Summary { step, text } => {
                let bytes: usize = self.summaries.iter().map(|(_, text)| text.len()).sum();
                if bytes + text.len() > MAX_SUMMARIES {
                    let words = format!(
                        "its summary is dropped: the summaries of the job exceed {} MiB in total",
                        MAX_SUMMARIES >> 20
                    );
                    return Note::Said { step: *step, words };
                }
                match self.summaries.iter_mut().find(|(of, _)| of == step) {
                    Some((_, before)) => before.extend(text),
                    None => self.summaries.push((*step, text.clone())),
                }
            }
        }
        note
    }

    /// Removes a computed name that must not be shown. The step then has the name in its specification.
    pub(super) fn unnamed(&mut self, step: u16) {
        if let Some(result) = self.told.steps.get_mut(usize::from(step)) {
            result.name.clear();
        }
    }

    /// The number and content of the next order for the init. Marks it as given.
    pub(super) fn give(&mut self, expressions: bool) -> Option<(u32, wire::Order)> {
        let (number, order) = match (&self.order, &self.end) {
            (Some(order), _) if !self.started => (order.number, to_wire(order, expressions)),
            (None, Some(end)) if !self.ends => {
                let work = wire::Work::Finish { success: end.outcome == Outcome::Succeeded };
                (u32::MAX, wire::Order { step: 0, stopping: true, timeout_ms: 0, work })
            }
            _ => return None,
        };
        let number = if number == u32::MAX { self.finish_number() } else { number };
        if self.given >= number {
            return None;
        }
        self.given = number;
        Some((number, order))
    }

    fn finish_number(&self) -> u32 {
        self.course.count() + 1
    }

    /// The current order, if the node must run it itself.
    pub(super) fn wanted(&self) -> Option<&Order> {
        let order = self.order.as_ref().filter(|_| self.started)?;
        (!matches!(order.what, What::Run { .. })).then_some(order)
    }

    /// The result of that order, once it is known.
    pub(super) fn answered(&self) -> Option<(u32, i32)> {
        let order = self.wanted()?;
        let (number, did) = self.answer.as_ref().filter(|(number, _)| *number == order.number)?;
        let code = match did {
            Ok(Did::Docker(done)) => done.exit_code,
            Ok(Did::Native(_)) => 0,
            Err(_) => 1,
        };
        Some((*number, code))
    }

    /// The results of all steps at the end of the job. A step that was still running gets the job's outcome.
    pub(super) fn closed(&mut self, outcome: Outcome, at: Timestamp) -> Vec<StepResult> {
        let mut steps = std::mem::take(&mut self.told.steps);
        for step in &mut steps {
            if step.outcome.is_none() {
                let began = step.started_at != Timestamp(0);
                step.outcome = Some(if began { outcome } else { Outcome::Skipped });
                step.finished_at = if began { at } else { Timestamp(0) };
            }
        }
        steps
    }
}

/// Patterns with their results of `hashFiles`.
type Hashes = Vec<(Vec<String>, Result<String, String>)>;

/// Answers `hashFiles` from known results, and remembers the first question without an answer.
struct Files<'a> {
    known: &'a Hashes,
    asked: RefCell<Option<Vec<String>>>,
}

impl Environment for Files<'_> {
    fn status(&self, _: Status, _: &[Value]) -> Result<bool, String> {
        Err("status functions can only be used in `if`".to_owned())
    }

    fn hash_files(&self, patterns: &[String]) -> Result<String, String> {
        let known = self.known.iter().find(|(of, _)| of == patterns);
        known.map(|(_, hash)| hash.clone()).unwrap_or_else(|| {
            self.asked.borrow_mut().get_or_insert_with(|| patterns.to_vec());
            Err("not known yet".to_owned())
        })
    }
}

fn to_wire(order: &Order, files: bool) -> wire::Order {
    let work = match (&order.what, order.mode) {
        (_, Mode::Join { detached, cancel }) => wire::Work::Join { detached, cancel },
        (What::Run { argv, script, cwd, env, path }, mode) => {
            let run = wire::Run {
                argv: argv.clone(),
                script: script.clone().into_bytes(),
                cwd: cwd.clone(),
                env: env.clone(),
                path: path.clone(),
                files,
                last: order.last,
            };
            if mode == Mode::Detach { wire::Work::Detach(run) } else { wire::Work::Run(run) }
        }
        (What::Native { .. } | What::Docker { .. }, _) => wire::Work::Host,
    };
    wire::Order { step: order.step, stopping: order.stopping, timeout_ms: order.timeout_ms, work }
}

fn outcome_of(outcome: wire::Outcome) -> Outcome {
    match outcome {
        wire::Outcome::Succeeded => Outcome::Succeeded,
        wire::Outcome::Failed => Outcome::Failed,
        wire::Outcome::Cancelled => Outcome::Cancelled,
        wire::Outcome::TimedOut => Outcome::TimedOut,
        wire::Outcome::Skipped => Outcome::Skipped,
    }
}
