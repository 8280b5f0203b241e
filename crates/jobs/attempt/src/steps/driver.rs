//! Decides an attempt's next step from the events so far: the init's frames, workflow commands in the output,
//! and the node's replay log entries.
//!
//! The same events in the same order always give the same result, so that a restarted node can continue.
//! Pure.

use std::cell::RefCell;

use common::duration;
use domain::{Annotation, Artifact, Outcome, ShellProgram, StepResult, Timestamp};
use job_protocol::wire::{self, FrameKind};
use storage::logs::Event;
use workflow::steps::{
    BuiltInResult, EnvironmentFiles, JobResult, Mode, NextAction, OrderResult, PostState, SequencerInput,
    StepNotice, StepOrder, StepSequencer, StepWork,
};

use super::lookup::{Hashes, KnownHashes, Lookup};
use super::replay::{NodeStepOutput, ReplayEntry, SetupDecision};
use super::shell_place::ShellPlaces;
use super::wire_orders::{outcome_from_wire, to_wire};
use crate::work::AttemptProgress;
use shortcuts::setup::recording::{RecordedOrder, Recorder, Recording, leave_out_head};

const NOT_STARTED: StepResult = StepResult {
    exit_code: None,
    signal: None,
    name: String::new(),
    outcome: None,
    started_at: Timestamp(0),
    finished_at: Timestamp(0),
};
/// Length limit for the reason why a job ended. The job can influence that text.
const MAX_REASON_CHARS: usize = 1000;
/// Longer computed step names are truncated.
const MAX_NAME_CHARS: usize = 100;
/// Maximum total size of a job's step summaries, in bytes.
const MAX_SUMMARY_BYTES: usize = 4 * 1024 * 1024;

/// The state of an attempt's steps.
pub struct StepDriver {
    /// Progress to report to the cluster.
    pub progress: AttemptProgress,
    /// How the job ended. None until all steps are done.
    pub(crate) end: Option<JobResult>,
    pub(crate) summaries: Vec<(u16, Vec<u8>)>,
    /// Loose files that actions have uploaded. Packed artifacts are in the replicated state.
    pub uploaded: Vec<Artifact>,
    pub setup: Option<Box<SetupDecision>>,
    /// Set in an attempt that builds a snapshot.
    pub recorder: Option<Recorder>,
    sequencer: StepSequencer,
    limit_ms: u64,
    /// The current order.
    order: Option<StepOrder>,
    /// Whether the init has started the current order.
    started: bool,
    /// The result of the current order, if the node ran it.
    node_result: Option<(u32, Result<NodeStepOutput, String>)>,
    /// The number of the last order sent to the init.
    last_sent_order: u32,
    /// Whether the init will exit by itself, without a `Finish` order.
    init_will_exit: bool,
    /// Whether the init always waits for a `Finish` order.
    keeps_init: bool,
    shell_places: ShellPlaces,
    stopping: bool,
    has_failed_order: bool,
    command_files: [Vec<u8>; 5],
    /// Results of `hashFiles` that the sequencer needs to continue.
    hashes: Hashes,
    pending_lookup: Option<Lookup>,
    first_frame_at: Option<Timestamp>,
    /// Time of the last frame.
    last_frame_at: Timestamp,
    /// If the last frame was about a background step: that step and the frame's own timestamp, which can be
    /// earlier than `last_frame_at`.
    joined: Option<(u16, Timestamp)>,
    /// Total paused time up to the last frame.
    paused_ms: u64,
    /// Set if the init's reports do not match the orders, or the replay log cannot be read.
    mismatch: Option<String>,
}

impl StepDriver {
    /// Creates the driver for a job that has not started yet.
    pub fn new(inputs: SequencerInput) -> Self {
        let steps = vec![NOT_STARTED; inputs.spec.steps.len()];
        let limit_ms = u64::from(inputs.spec.timeout_seconds) * 1000;
        Self {
            progress: AttemptProgress { steps, ..AttemptProgress::default() },
            end: None,
            summaries: Vec::new(),
            uploaded: Vec::new(),
            sequencer: StepSequencer::new(inputs),
            setup: None,
            recorder: None,
            first_frame_at: None,
            limit_ms,
            order: None,
            started: false,
            node_result: None,
            last_sent_order: 0,
            init_will_exit: false,
            keeps_init: false,
            shell_places: ShellPlaces::default(),
            stopping: false,
            has_failed_order: false,
            command_files: Default::default(),
            hashes: Hashes::new(),
            pending_lookup: None,
            last_frame_at: Timestamp(0),
            joined: None,
            paused_ms: 0,
            mismatch: None,
        }
    }

    /// Makes the driver run only a set-up, and record it for a snapshot. `token` is that of the cache service.
    pub(crate) fn recording(self, sequencer: StepSequencer, token: &str) -> Self {
        Self { sequencer, recorder: Some(Recorder::new(token)), ..self }
    }

    /// Makes the init wait after the last step, so that the node can keep a failed job.
    pub(crate) fn keeping_init(self) -> Self {
        Self { keeps_init: true, ..self }
    }

    /// Returns the step that a shell stands in for, and how to run its program there.
    pub(crate) fn shell_place(&self, program: &ShellProgram) -> (u16, wire::Run) {
        self.shell_places.place(program, self.end.is_some(), self.sequencer.system())
    }

    /// Returns the times of the first and the last frame.
    pub(crate) fn frame_times(&self) -> Option<(Timestamp, Timestamp)> {
        self.first_frame_at.map(|first| (first, self.last_frame_at))
    }

    /// Returns None once an order has failed. The orders after it are not those that were recorded.
    fn reused(&self) -> Option<&Recording> {
        self.setup.as_ref()?.recording.as_ref().filter(|_| !self.has_failed_order)
    }

    /// Returns the orders of a reused set-up that the node handles. It restores the snapshot's files in the last one.
    pub(crate) fn reused_orders(&self) -> &[RecordedOrder] {
        self.reused().map_or(&[], Recording::whole_orders)
    }

    /// Returns the recorded orders up to the one for `order`, if the node handles that.
    pub(crate) fn recorded_until(&self, order: &StepOrder) -> Option<&[RecordedOrder]> {
        self.reused_orders().get(..order.number as usize).filter(|_| !order.stopping)
    }

    fn replacement(&self, order: &StepOrder) -> Option<&RecordedOrder> {
        self.recorded_until(order)?.last().filter(|recorded| !recorded.is_checkout)
    }

    /// Returns the record of the head of the order's script, if the snapshot has the results of that.
    fn reused_head(&self, order: &StepOrder) -> Option<&RecordedOrder> {
        let orders = &self.reused()?.orders;
        orders
            .last()
            .filter(|last| last.is_head() && orders.len() == order.number as usize && last.step == order.step)
    }

    /// Returns whether the node runs an order, not the init.
    fn is_for_node(&self, order: &StepOrder) -> bool {
        !matches!(order.what, StepWork::Run { .. }) || self.replacement(order).is_some()
    }

    pub(crate) fn pending_lookup(&self) -> Option<&Lookup> {
        self.pending_lookup.as_ref()
    }

    /// Returns whether the sequencer knows that the job was cancelled or timed out. Later orders take that
    /// into account.
    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping
    }

    /// Returns whether a step is running that a cancel must let finish.
    pub(crate) fn outlasts_cancel(&self) -> bool {
        self.started && !self.stopping && self.order.as_ref().is_some_and(|order| order.outlasts_cancel)
    }

    pub(crate) fn annotations(&self) -> Vec<Annotation> {
        self.sequencer.annotations().to_vec()
    }

    pub(crate) fn apply_event(&mut self, event: Event) {
        match event {
            Event::Command(command) => {
                self.recorder.iter_mut().for_each(|recorder| recorder.add_command(&command));
                self.sequencer.apply_command(command);
            }
            Event::NodeData(bytes) => match ReplayEntry::decode(&bytes) {
                Some(ReplayEntry::NodeStep(number, output)) => self.node_result = Some((number, output)),
                Some(ReplayEntry::Paused(ms)) => self.paused_ms = ms,
                Some(ReplayEntry::Hash(patterns, hash)) => {
                    self.recorder.iter_mut().for_each(|recorder| recorder.add_hash(&patterns, &hash));
                    self.hashes.push((patterns, hash));
                }
                Some(ReplayEntry::Setup(decision)) => self.setup = Some(decision),
                Some(ReplayEntry::Action(step, found)) => self.sequencer.provide_action(step, found),
                None => {
                    let why = "the replay log was written by a later release of this node and cannot be read";
                    self.mismatch.get_or_insert_with(|| why.to_owned());
                }
            },
            Event::InitFrame(frame) => self.apply_frame(frame),
        }
    }

    fn apply_frame(&mut self, frame: wire::Frame) {
        let joined = self.order.as_ref().filter(|order| matches!(order.mode, Mode::Join { .. }));
        self.joined = joined.map(|order| (order.step, Timestamp(frame.at_ms)));
        self.last_frame_at =
            Timestamp(frame.at_ms.max(if joined.is_some() { self.last_frame_at.0 } else { 0 }));
        self.first_frame_at.get_or_insert(self.last_frame_at);
        self.sequencer.set_time(self.last_frame_at.0.saturating_sub(self.paused_ms));
        match frame.kind {
            FrameKind::Stdout(_) | FrameKind::Stderr(_) | FrameKind::Mask(_) => {}
            FrameKind::OrderStarted { order } => {
                if self.order.as_ref().is_some_and(|open| open.number == order) {
                    self.check_expected_step(frame.step);
                    self.started = true;
                    self.command_files = Default::default();
                    self.sequencer.order_started(order);
                    self.note_reused_head();
                }
            }
            FrameKind::File { file, bytes } => {
                if let Some(written) = self.command_files.get_mut(usize::from(file)) {
                    written.extend(bytes);
                }
            }
            FrameKind::Stopping { outcome } => {
                let (outcome, why) = match outcome {
                    wire::Outcome::TimedOut => (
                        Outcome::TimedOut,
                        format!("the job's limit of {} passed", duration::format(self.limit_ms)),
                    ),
                    _ => (Outcome::Cancelled, "cancelled".to_owned()),
                };
                self.sequencer.stop(outcome, &why);
                self.stopping = true;
            }
            FrameKind::OrderOver { order, exit_code, signal, outcome, bad_files } => {
                let Some(open) = self.order.take_if(|open| open.number == order) else { return };
                self.init_will_exit = open.last && outcome != wire::Outcome::Skipped;
                let over = self.order_result(&open, exit_code, signal, outcome_from_wire(outcome), bad_files);
                let recorded = self.replacement(&open).filter(|_| over.outcome == Outcome::Succeeded);
                let mut over = recorded.map_or(over, RecordedOrder::result);
                self.reused_head(&open).iter().for_each(|head| head.prepend_files(&mut over.written));
                self.recorder
                    .iter_mut()
                    .for_each(|recorder| recorder.add_order(&open, &over, &self.sequencer));
                self.has_failed_order |= over.outcome != Outcome::Succeeded;
                self.shell_places.order_ended(over.outcome);
                self.started = false;
                self.sequencer.complete_order(order, over);
            }
        }
    }

    fn note_reused_head(&mut self) {
        let head = self.order.as_ref().and_then(|order| self.reused_head(order));
        if let Some((head, source)) = head.zip(self.setup.as_ref().and_then(|setup| setup.source())) {
            let words = format!("the installs at the start of this script are reused from {source}");
            self.sequencer.log_message(head.step, &words);
        }
    }

    /// Records a mismatch if the init started a different step than the current order names. This happens if
    /// the job's inputs, such as a secret, changed during a node restart.
    fn check_expected_step(&mut self, reported: u16) {
        if let Some(open) = self.order.as_ref().filter(|open| open.step != reported) {
            let reported = reported + 1;
            let ordered = open.step + 1;
            self.mismatch.get_or_insert(format!(
                "step {reported} ran where step {ordered} was expected: the job's secrets or other inputs have changed since it started"
            ));
        }
    }

    /// Returns why this node cannot continue the job, if the replayed events did not match its steps.
    pub(crate) fn mismatch(&self) -> Option<&str> {
        self.mismatch.as_deref()
    }

    fn order_result(
        &mut self,
        order: &StepOrder,
        exit_code: Option<i32>,
        signal: Option<i32>,
        mut outcome: Outcome,
        mut bad_files: u8,
    ) -> OrderResult {
        let mut written = std::mem::take(&mut self.command_files);
        let mut answer = BuiltInResult::default();
        if self.is_for_node(order) {
            // The node ran this step, so ignore any command files reported from inside the container.
            (written, bad_files) = Default::default();
            let answered = self.node_result.take().filter(|(number, _)| *number == order.number);
            match answered.map(|(_, output)| output) {
                Some(Ok(NodeStepOutput::Native(done))) => {
                    answer.outputs = done.outputs.into_iter().collect();
                    answer.post = done.post.map(|p| PostState { on_success: p.on_success, state: p.state });
                    // An upload replaces all files of an earlier artifact with the same name.
                    let replaced = |old: &Artifact| done.artifacts.iter().any(|new| new.name == old.name);
                    self.uploaded.retain(|old| !replaced(old));
                    self.uploaded.extend(done.artifacts);
                }
                Some(Ok(NodeStepOutput::Docker(done))) => {
                    written = done.files;
                    bad_files = done.bad_files;
                }
                Some(Err(why)) => answer.why = Some(why),
                None if outcome == Outcome::Succeeded => outcome = Outcome::Failed,
                None => {}
            }
        }
        let bad = wire::COMMAND_FILES.iter().enumerate().filter(|(at, _)| bad_files & (1 << at) != 0);
        let bad = bad.map(|(_, (_, variable))| *variable).collect();
        let [output, env, path, summary, state] = written;
        OrderResult {
            exit_code,
            signal,
            outcome,
            written: EnvironmentFiles { output, env, path, summary, state, unreadable: bad },
            answer,
        }
    }

    /// Determines the next order. Returns the step notices to write to the log.
    pub(crate) fn advance(&mut self) -> Vec<(Timestamp, StepNotice)> {
        if self.order.is_none() && self.end.is_none() {
            match self.next() {
                None | Some(NextAction::Wait | NextAction::Read(_)) => {}
                Some(NextAction::Order(mut order)) => {
                    if self.reused_head(&order).is_some() {
                        leave_out_head(&mut order);
                    }
                    order.last &= !self.keeps_init && !self.is_for_node(&order);
                    self.shell_places.order_given(&order, self.sequencer.is_succeeding());
                    self.order = Some(order);
                    self.started = false;
                }
                Some(NextAction::Done(mut end)) => {
                    end.reason = end.reason.chars().take(MAX_REASON_CHARS).collect();
                    self.end = Some(end);
                }
            }
        }
        // Notices get the time of a frame, so those from before the first frame wait for it.
        if self.first_frame_at.is_none() && self.end.is_none() {
            return Vec::new();
        }
        let notes = self.sequencer.take_notices();
        notes.into_iter().map(|note| (self.time_of(&note), self.apply_note(note))).collect()
    }

    fn time_of(&self, note: &StepNotice) -> Timestamp {
        match (note, self.joined) {
            (StepNotice::Started { step } | StepNotice::Finished { step, .. }, Some((joined, at)))
                if *step == joined =>
            {
                at
            }
            _ => self.last_frame_at,
        }
    }

    /// Asks the sequencer what to do next. Returns `None` while a `hashFiles` result is missing.
    fn next(&mut self) -> Option<NextAction> {
        // Until the last order of a reused set-up, the workspace lacks what its steps had made by then.
        let done = self.sequencer.order_count();
        let unfinished =
            self.reused().filter(|recording| !self.stopping && (done as usize) < recording.orders.len());
        let recorded = unfinished.map(|recording| Hashes::from_iter(recording.hashes_after(done)));
        let files = KnownHashes {
            known: recorded.as_ref().unwrap_or(&self.hashes),
            pending_lookup: RefCell::default(),
        };
        // Work on a copy, so that the sequencer stays unchanged if a `hashFiles` result is missing.
        let mut sequencer = self.sequencer.clone();
        let next = sequencer.next(&files);
        self.pending_lookup = files.pending_lookup.into_inner().map(Lookup::Hash);
        if self.pending_lookup.is_some() {
            return None;
        }
        self.sequencer = sequencer;
        match &next {
            // Keep the hashes, because the step's condition is evaluated again once the action is resolved.
            NextAction::Read(wanted) => self.pending_lookup = Some(Lookup::Action(wanted.clone())),
            _ => self.hashes.clear(),
        }
        Some(next)
    }

    /// Applies a notice to the step results. Returns the notice, or a warning if its summary exceeds the size
    /// limit.
    fn apply_note(&mut self, note: StepNotice) -> StepNotice {
        let at = self.time_of(&note);
        match &note {
            StepNotice::Message { .. } | StepNotice::Script { .. } => {}
            StepNotice::Named { step, name } => {
                if let Some(result) = self.progress.steps.get_mut(usize::from(*step)) {
                    result.name =
                        name.lines().next().unwrap_or_default().chars().take(MAX_NAME_CHARS).collect();
                }
            }
            StepNotice::Started { step } | StepNotice::Detached { step } => {
                if let Some(result) = self.progress.steps.get_mut(usize::from(*step)) {
                    result.started_at = at;
                }
            }
            StepNotice::Finished { step, exit_code, signal, outcome } => {
                if let Some(result) = self.progress.steps.get_mut(usize::from(*step)) {
                    result.exit_code = *exit_code;
                    result.signal = *signal;
                    result.outcome = Some(*outcome);
                    result.finished_at = at;
                }
            }
            StepNotice::Summary { step, text } => {
                let bytes: usize = self.summaries.iter().map(|(_, text)| text.len()).sum();
                if bytes + text.len() > MAX_SUMMARY_BYTES {
                    let words = format!(
                        "its summary is dropped: the summaries of the job exceed {} MiB in total",
                        MAX_SUMMARY_BYTES >> 20
                    );
                    return StepNotice::Message { step: *step, words };
                }
                match self.summaries.iter_mut().find(|(of, _)| of == step) {
                    Some((_, before)) => before.extend(text),
                    None => self.summaries.push((*step, text.clone())),
                }
            }
        }
        note
    }

    /// Removes a computed step name that contains a secret. The step falls back to the name in its
    /// specification.
    pub(crate) fn clear_name(&mut self, step: u16) {
        if let Some(result) = self.progress.steps.get_mut(usize::from(step)) {
            result.name.clear();
        }
    }

    /// Returns the next order, if it has not been sent and the init may run it. After a cancel, the init skips an order
    /// that was made before.
    pub(crate) fn unsent_order(&self) -> Option<&StepOrder> {
        let is_unsent = |order: &&StepOrder| !self.started && self.last_sent_order < order.number;
        self.order.as_ref().filter(is_unsent).filter(|order| order.stopping || !self.stopping)
    }

    /// Returns whether a snapshot stands in for an order, so that nothing runs.
    pub(crate) fn is_replaced(&self, order: &StepOrder) -> bool {
        self.replacement(order).is_some()
    }

    /// Returns the next order for the init with its number, and marks the order as sent.
    pub(crate) fn take_next_order(&mut self, expressions: bool) -> Option<(u32, wire::Order)> {
        let (number, order) = match (&self.order, &self.end) {
            (Some(order), _) if !self.started => {
                let mut sent = to_wire(order, expressions);
                if self.is_for_node(order) {
                    sent.work = wire::Work::Host;
                }
                (order.number, sent)
            }
            (None, Some(end)) if !self.init_will_exit => {
                let work = wire::Work::Finish { success: end.outcome == Outcome::Succeeded };
                (
                    self.sequencer.order_count() + 1,
                    wire::Order { step: 0, stopping: true, timeout_ms: 0, work },
                )
            }
            _ => return None,
        };
        if self.last_sent_order >= number {
            return None;
        }
        self.last_sent_order = number;
        Some((number, order))
    }

    /// Returns the current order if the init has reached it and the node must run it.
    pub(crate) fn node_order(&self) -> Option<&StepOrder> {
        let order = self.order.as_ref().filter(|_| self.started)?;
        self.is_for_node(order).then_some(order)
    }

    /// Returns the order number and exit code of the step that the node ran, once that step has finished.
    pub(crate) fn node_exit_code(&self) -> Option<(u32, i32)> {
        let order = self.node_order()?;
        let (number, output) = self.node_result.as_ref().filter(|(number, _)| *number == order.number)?;
        let code = match output {
            Ok(NodeStepOutput::Docker(done)) => done.exit_code,
            Ok(NodeStepOutput::Native(_)) => 0,
            Err(_) => 1,
        };
        Some((*number, code))
    }

    /// Returns the final results of all steps. A step that was still running gets the job's outcome, and a
    /// step that never started is skipped.
    pub(crate) fn close_steps(&mut self, outcome: Outcome, at: Timestamp) -> Vec<StepResult> {
        let mut steps = std::mem::take(&mut self.progress.steps);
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
