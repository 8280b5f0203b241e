//! The state machine that decides which step of a job runs next.
//!
//! It issues one *order* at a time: a piece of work, such as a script, for the caller to run. The orders are the
//! actions' pre-job hooks, then the steps, then the post-job hooks. A composite action adds a *level* with its own
//! steps. A background step takes two orders: one *detaches* its process, and a later one *joins* it, which means
//! waiting for its end. `completion` processes each order's result, and `prepare` turns a step into an order.
//!
//! A sequencer may also run only the job's *set-up*: the leading steps that install tools, whose result can be
//! kept as a snapshot. It then ends at the first step that cannot be part of a snapshot.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use common::system::System;
use domain::{Annotation, Outcome, StepSpec, Variables};

use super::background::BackgroundSteps;
use super::carry_over::CarryOverBudget;
use super::commands::Command;
use super::error::FieldError;
use super::frame::StepFrame;
use super::order::{ActionLookup, Mode, NextAction, SequencerInput, StepOrder, StepWork};
use super::order_result::StepEffects;
use super::programs::{self, ActionInvocation, PostHook, PreHook, Stage, StepPath};
use super::report::{Annotations, JobResult, StepNotice};
use crate::expression::Environment;
use crate::setup::{Obstacle, SetupScope};

/// Begins the message before the output of a post-job hook.
pub const POST_HEADING: &str = "post-job part of ";

/// The running order, and the state needed to process its result.
#[derive(Debug, Clone)]
pub(super) struct ActiveOrder {
    pub(super) order: StepOrder,
    pub(super) stage: Stage,
    /// Set if the order runs a JavaScript or container action.
    pub(super) invocation: Option<ActionInvocation>,
    /// Whether the step has `continue-on-error`.
    pub(super) may_fail: bool,
    /// Set if the timeout of an enclosing composite action ends before the step's own. Holds that action's level.
    pub(super) limited_by: Option<usize>,
    /// The script to show in the log.
    pub(super) logged_script: Option<String>,
    /// Outputs, variables and state set by workflow commands.
    pub(super) commands: StepEffects,
    /// A command that the step printed although it is not allowed. It fails the step.
    pub(super) disabled_command: Option<&'static str>,
}

/// Decides which step of a job runs next. Performs no I/O: the caller gets an order from
/// [`StepSequencer::next`], runs it, and passes the result to [`StepSequencer::complete_order`].
#[derive(Debug, Clone)]
pub struct StepSequencer {
    pub(super) input: SequencerInput,
    /// The job's environment variables, including those that earlier steps added.
    pub(super) env: Variables,
    /// The directories that earlier steps added to `PATH`.
    pub(super) paths: Vec<String>,
    /// The job's own steps, followed by those of each composite action that is running. Never empty.
    pub(super) levels: Vec<StepFrame>,
    /// Pre-job hooks that have not run yet.
    pre_hooks: VecDeque<PreHook>,
    /// Post-job hooks. The last one runs first.
    pub(super) post_hooks: Vec<PostHook>,
    /// The state that actions have saved for their later hooks.
    pub(super) states: BTreeMap<StepPath, Variables>,
    /// Limits how much data the steps may pass on to later steps.
    pub(super) carry_over: CarryOverBudget,
    pub(super) active: Option<ActiveOrder>,
    pub(super) background: BackgroundSteps,
    /// The answer to the last [`NextAction::Read`], with which the sequencer asks the caller for an action's files.
    pub(super) lookup_result: Option<(StepPath, ActionLookup)>,
    /// The number of the last order.
    pub(super) order_count: u32,
    /// The current time in milliseconds, excluding time during which the job was paused.
    pub(super) now: u64,
    /// The last step that was reported as started.
    last_started: Option<u16>,
    /// The evaluated names of the top-level steps whose names have expressions.
    pub(super) names: BTreeMap<u16, Arc<str>>,
    /// Set if the job was cancelled or timed out.
    pub(super) stopped: Option<Outcome>,
    /// The first failure, with its reason.
    pub(super) first_failure: Option<(Outcome, String)>,
    pub(super) annotations: Annotations,
    /// Why a step inside the current composite action failed. Becomes the action's failure reason.
    pub(super) inner_failure: Option<String>,
    /// What the caller has yet to log or report.
    pub(super) notices: Vec<StepNotice>,
    /// Set once the job has ended.
    end: Option<JobResult>,
    /// Set if only the job's set-up runs.
    pub(super) setup: Option<SetupScope>,
}

impl StepSequencer {
    #[must_use]
    pub fn new(input: SequencerInput) -> Self {
        let mut sequencer = Self {
            env: Variables::new(),
            paths: Vec::new(),
            levels: vec![StepFrame::new(&input.spec.steps, None)],
            pre_hooks: programs::collect_pre_hooks(&input.spec.steps),
            post_hooks: Vec::new(),
            states: BTreeMap::new(),
            carry_over: CarryOverBudget::default(),
            active: None,
            background: BackgroundSteps::default(),
            lookup_result: None,
            order_count: 0,
            now: 0,
            last_started: None,
            names: BTreeMap::new(),
            stopped: None,
            first_failure: None,
            annotations: Annotations::default(),
            inner_failure: None,
            notices: Vec::new(),
            end: None,
            setup: None,
            input,
        };

        // For a job without expressions, its `env` is already part of the container's environment.
        if sequencer.input.spec.expressions {
            sequencer.evaluate_job_env();
        }
        sequencer
    }

    /// Evaluates the job's `env`. An error ends the job before its first step.
    fn evaluate_job_env(&mut self) {
        let evaluated = self.pre_job_evaluator().variables("env", &self.input.spec.env);
        match evaluated {
            Ok(env) => self.env = env,
            Err(error) => {
                let reason = error.to_string();
                self.end = Some(JobResult { outcome: Outcome::Failed, reason, outputs: Vec::new() });
            }
        }
    }

    #[must_use]
    pub fn system(&self) -> System {
        self.input.system
    }

    /// Makes the job end with its set-up, and without post-job hooks.
    pub(crate) fn within(self, scope: SetupScope) -> Self {
        Self { setup: Some(scope), ..self }
    }

    /// Returns whether only the set-up runs, and ends in the middle of a script.
    #[must_use]
    pub fn has_split_script(&self) -> bool {
        self.setup.as_ref().is_some_and(|scope| scope.is_split)
    }

    /// Returns whether only the set-up runs, and its latest order belongs to a known set-up action.
    #[must_use]
    pub fn is_in_setup_action(&self) -> bool {
        self.setup.as_ref().is_some_and(SetupScope::is_in_setup_action)
    }

    pub(crate) fn into_scope(self) -> SetupScope {
        self.setup.unwrap_or_default()
    }

    /// Returns whether the current step may run. If only the set-up runs, `ask` decides from the set-up's scope and the
    /// step's [`Self::path`]. If the whole job runs, every step may.
    pub(super) fn setup_allows(&mut self, ask: impl FnOnce(&mut SetupScope, &[usize]) -> bool) -> bool {
        if self.setup.is_none() {
            return true;
        }

        let path = self.path();
        self.setup.as_mut().is_none_or(|scope| ask(scope, &path))
    }

    /// Ends the set-up before the current step. Returns false, and does nothing, if the whole job runs.
    pub(super) fn end_setup(&mut self, obstacle: Obstacle) -> bool {
        let path = self.path();
        let Some(scope) = &mut self.setup else { return false };

        scope.refuse(&path, obstacle);
        true
    }

    /// Returns and clears the notices collected since the last call.
    pub fn take_notices(&mut self) -> Vec<StepNotice> {
        std::mem::take(&mut self.notices)
    }

    /// Returns the annotations of all steps so far.
    #[must_use]
    pub fn annotations(&self) -> &[Annotation] {
        &self.annotations.entries
    }

    /// Returns the number of orders issued so far.
    #[must_use]
    pub fn order_count(&self) -> u32 {
        self.order_count
    }

    /// True if no step has failed and the job has not been stopped.
    #[must_use]
    pub fn is_succeeding(&self) -> bool {
        self.first_failure.is_none() && self.stopped.is_none()
    }

    /// Marks the job as cancelled or timed out. Later steps run only if their condition allows it, as
    /// `always()` does.
    pub fn stop(&mut self, outcome: Outcome, reason: &str) {
        if self.stopped.is_none() && self.end.is_none() {
            self.stopped = Some(outcome);
            self.first_failure = Some((outcome, reason.to_owned()));
        }
    }

    /// Records that the order with this number has started.
    pub fn order_started(&mut self, number: u32) {
        let Some(active) = &mut self.active else { return };
        if active.order.number != number || active.stage != Stage::Main {
            return;
        }

        let StepOrder { step, mode, .. } = active.order;
        // A background step shows its script when it is joined, together with its output.
        let script = if mode == Mode::Detach { None } else { active.logged_script.take() };

        match mode {
            Mode::Foreground => {
                self.start_timeouts();
                self.report_started(step);
            }
            Mode::Detach => self.notices.push(StepNotice::Detached { step }),
            Mode::Join { .. } => self.notices.push(StepNotice::Started { step }),
        }
        self.notices.extend(script.map(|text| StepNotice::Script { step, text }));
    }

    /// Handles a command from the output of the current step.
    pub fn apply_command(&mut self, command: Command) {
        let Some(active) = &mut self.active else { return };

        match command {
            Command::Annotate(annotation) => self.annotations.add(active.order.step, annotation),
            Command::Output(name, value) => active.commands.outputs.push((name, value)),
            Command::Env(name, value) if active.order.allows_unsecure_commands() => {
                active.commands.env.push((name, value))
            }
            Command::Path(path) if active.order.allows_unsecure_commands() => {
                active.commands.paths.push(path)
            }
            Command::Env(..) => active.disabled_command = Some("set-env"),
            Command::Path(_) => active.disabled_command = Some("add-path"),
            Command::Refused(name) => active.disabled_command = Some(name),
            // The log's limit on masked secrets also bounds `input.secrets`, provided that both count alike. So follow
            // the log: ignore a blank secret, and trim line endings.
            Command::Mask(secret) if secret.trim().is_empty() => {}
            Command::Mask(secret) => {
                self.input.secrets.insert(secret.trim_end_matches(['\r', '\n']).to_owned());
            }
            Command::State(name, value) => active.commands.states.push((name, value)),
            Command::Stop(_)
            | Command::Debug
            | Command::DisplayOnly
            | Command::AddMatcher(_)
            | Command::RemoveMatcher { .. }
            | Command::Matchers { .. } => {}
        }
    }

    /// Returns what the caller must do next. `files` implements `hashFiles`.
    pub fn next(&mut self, files: &dyn Environment) -> NextAction {
        loop {
            if self.active.is_some() {
                return NextAction::Wait;
            }
            if let Some(end) = &self.end {
                return NextAction::Done(end.clone());
            }

            if let Some(action) = self.advance(files) {
                return action;
            }
        }
    }

    /// Moves on by one hook or step. Returns None if that leaves the caller nothing to do, as when a step is
    /// skipped.
    fn advance(&mut self, files: &dyn Environment) -> Option<NextAction> {
        if let Some(hook) = self.pre_hooks.pop_front() {
            return self.start_pre_hook(hook, files);
        }

        let is_timed_out = self.is_action_timed_out();
        let innermost = self.levels.len() - 1;
        let level = &mut self.levels[innermost];
        // A composite action that is out of time skips its remaining steps. If none remain, it has not timed out.
        if is_timed_out && level.step().is_some() {
            level.time_out();
        }

        match level.step().cloned() {
            Some(step) => self.start_step(&step, files),
            None if innermost == 0 => self.advance_after_last_step(files),
            None => {
                let finished = self.levels.remove(innermost);
                self.leave_composite(finished, files);
                None
            }
        }
    }

    fn start_pre_hook(&mut self, hook: PreHook, files: &dyn Environment) -> Option<NextAction> {
        let step = hook.step;
        match self.prepare_pre_hook(hook, files) {
            Ok(Some((invocation, work))) => {
                Some(self.issue_order(step, invocation.limit_ms, Stage::Pre, Some(invocation), work))
            }
            Ok(None) => None,
            Err(error) => {
                self.hook_failed(step, &error);
                None
            }
        }
    }

    fn start_step(&mut self, step: &StepSpec, files: &dyn Environment) -> Option<NextAction> {
        // If only the set-up runs and this step is beyond it, the job ends here.
        if !self.setup_allows(|scope, path| scope.reaches(path, step)) {
            self.end = Some(self.conclude(files));
            return None;
        }

        match self.prepare(step, files) {
            Ok(action) => action,
            Err(error) => {
                let may_fail = false;
                self.fail_step(&error, may_fail);
                None
            }
        }
    }

    /// Joins the steps that still run in the background, then runs the post-job hooks, then ends the job.
    fn advance_after_last_step(&mut self, files: &dyn Environment) -> Option<NextAction> {
        if let Some(join) = self.join_remaining() {
            return Some(join);
        }

        let post_hook = if self.setup.is_some() { None } else { self.next_post_hook(files) };
        match post_hook {
            Some((step, Ok((invocation, work)))) => {
                // A built-in action says for itself what it does.
                if invocation.is_some() {
                    self.log_message(step, &format!("{POST_HEADING}{}", self.describe_step(step)));
                }

                let limit_ms = invocation.as_ref().map_or(0, |invocation| invocation.limit_ms);
                return Some(self.issue_order(step, limit_ms, Stage::Post, invocation, work));
            }
            Some((step, Err(error))) => self.hook_failed(step, &error),
            None => self.end = Some(self.conclude(files)),
        }
        None
    }

    /// Numbers a new order, and makes it the active one.
    pub(super) fn issue_order(
        &mut self,
        step: u16,
        timeout_ms: u64,
        stage: Stage,
        invocation: Option<ActionInvocation>,
        what: StepWork,
    ) -> NextAction {
        self.order_count += 1;
        let order = StepOrder {
            number: self.order_count,
            step,
            stopping: self.stopped.is_some(),
            timeout_ms,
            last: false,
            outlasts_cancel: false,
            mode: Mode::Foreground,
            what,
        };

        self.active = Some(ActiveOrder {
            order: order.clone(),
            stage,
            invocation,
            may_fail: false,
            limited_by: None,
            logged_script: None,
            commands: StepEffects::default(),
            disabled_command: None,
        });
        NextAction::Order(order)
    }

    /// Fails the job because a pre-job or post-job hook could not start.
    fn hook_failed(&mut self, step: u16, error: &FieldError) {
        let why = error.to_string();
        self.log_message(step, &why);
        self.fail_outside_steps(Outcome::Failed, why);
    }

    /// Fails the job without failing a step. Later steps run only if their condition allows running after a
    /// failure.
    pub(super) fn fail_outside_steps(&mut self, outcome: Outcome, why: String) {
        self.first_failure.get_or_insert((outcome, why));
        self.levels[0].outcome.get_or_insert(outcome);
    }

    /// Returns the current step's index at each nesting level. A level's `at` is the index of its current or next
    /// step.
    pub(super) fn path(&self) -> StepPath {
        self.levels.iter().map(|level| level.at).collect()
    }

    /// Returns the index of the current top-level step, even while a composite action's steps are running.
    pub(super) fn top_level_index(&self) -> u16 {
        self.levels[0].at as u16
    }

    /// Reports a top-level step as started, once. A composite action has many orders for one such step.
    pub(super) fn report_started(&mut self, step: u16) {
        let is_finished = usize::from(step) < self.levels[0].at;
        if self.last_started != Some(step) && !is_finished {
            self.last_started = Some(step);
            self.notices.push(StepNotice::Started { step });
        }
    }

    /// Adds a line of Troupe's own to a step's log.
    pub fn log_message(&mut self, step: u16, words: &str) {
        self.notices.push(StepNotice::Message { step, words: words.to_owned() });
    }
}
