//! The state machine that decides which step of a job runs next.

use std::collections::{BTreeMap, VecDeque};

use common::system::System;
use common::text::{one_line, shorten};
use domain::{Annotation, Outcome, Variables};

use super::background::BackgroundSteps;
use super::carry_over::CarryOverBudget;
use super::commands::Command;
use super::error::{FieldError, StepError};
use super::evaluate::{Evaluator, override_variables};
use super::frame::StepFrame;
use super::order::{ActionLookup, Mode, NextAction, SequencerInput, StepOrder, StepWork};
use super::order_result::{OrderResult, StepEffects, StepExit};
use super::programs::{self, ActionInvocation, PostHook, PostWork, PreHook, Stage, StepPath};
use super::report::{Annotations, JobResult, StepNotice};
use crate::budget::size_of_variables;
use crate::expression::Environment;
use crate::setup::{Obstacle, SetupScope};

/// How much of a step's name a reason quotes.
const MAX_NAME_CHARS: usize = 60;

/// The running order, and the state needed to process its result.
#[derive(Debug, Clone)]
pub(super) struct ActiveOrder {
    pub(super) order: StepOrder,
    stage: Stage,
    /// Set if the order runs a JavaScript or container action.
    used: Option<ActionInvocation>,
    pub(super) may_fail: bool,
    /// The nesting level of the enclosing action whose timeout ends before the step's own timeout, if any.
    pub(super) limited_by: Option<usize>,
    /// The script to show in the log.
    pub(super) logged_script: Option<String>,
    /// Outputs, variables and state set by workflow commands.
    commands: StepEffects,
    disabled_command: Option<&'static str>,
}

/// Decides which step of a job runs next. Performs no I/O: the caller gets an order from
/// [`StepSequencer::next`], runs it, and passes the result to [`StepSequencer::complete_order`].
#[derive(Debug, Clone)]
pub struct StepSequencer {
    pub(super) input: SequencerInput,
    /// The job's environment variables, including those that earlier steps added.
    pub(super) env: Variables,
    pub(super) paths: Vec<String>,
    pub(super) levels: Vec<StepFrame>,
    /// Pre-job hooks that have not run yet.
    pre_hooks: VecDeque<PreHook>,
    /// Post-job hooks. The last one runs first.
    pub(super) post_hooks: Vec<PostHook>,
    /// The state that actions have saved for their later hooks.
    pub(super) states: BTreeMap<StepPath, Variables>,
    carry_over: CarryOverBudget,
    pub(super) active: Option<ActiveOrder>,
    pub(super) background: BackgroundSteps,
    /// The answer to the last [`NextAction::Read`].
    pub(super) lookup_result: Option<(StepPath, ActionLookup)>,
    pub(super) count: u32,
    /// The current time in milliseconds, excluding time during which the job was paused.
    pub(super) now: u64,
    /// The last step that was reported as started.
    last_started: Option<u16>,
    /// Set if the job was cancelled or timed out.
    pub(super) stopped: Option<Outcome>,
    /// The first failure, with its reason.
    pub(super) first_failure: Option<(Outcome, String)>,
    pub(super) annotations: Annotations,
    /// Why a step inside the current composite action failed. Becomes the action's failure reason.
    inner_failure: Option<String>,
    pub(super) notes: Vec<StepNotice>,
    end: Option<JobResult>,
    /// Set if only the job's set-up runs.
    pub(super) setup: Option<SetupScope>,
}

impl StepSequencer {
    #[must_use]
    pub fn new(given: SequencerInput) -> Self {
        let steps = StepFrame::new(&given.spec.steps, None);
        let mut sequencer = Self {
            env: Variables::new(),
            paths: Vec::new(),
            levels: vec![steps],
            pre_hooks: VecDeque::new(),
            post_hooks: Vec::new(),
            states: BTreeMap::new(),
            carry_over: CarryOverBudget::default(),
            active: None,
            background: BackgroundSteps::default(),
            lookup_result: None,
            count: 0,
            now: 0,
            last_started: None,
            stopped: None,
            first_failure: None,
            annotations: Annotations::default(),
            inner_failure: None,
            notes: Vec::new(),
            end: None,
            setup: None,
            input: given,
        };
        // For a job without expressions, its `env` is already part of the container's environment.
        if sequencer.input.spec.expressions {
            let evaluator = sequencer.pre_job_evaluator();
            match evaluator.variables("env", &sequencer.input.spec.env) {
                Ok(env) => sequencer.env = env,
                Err(error) => {
                    sequencer.end = Some(JobResult {
                        outcome: Outcome::Failed,
                        reason: error.to_string(),
                        outputs: Vec::new(),
                    })
                }
            }
        }
        sequencer.pre_hooks = programs::collect_pre_hooks(&sequencer.input.spec.steps);
        sequencer
    }

    #[must_use]
    pub fn system(&self) -> System {
        self.input.system
    }

    /// Makes the job end with its set-up, and without post-job hooks.
    pub(crate) fn within(self, scope: SetupScope) -> Self {
        Self { setup: Some(scope), ..self }
    }

    /// Returns whether only the set-up runs, and its last order has just the head of a script.
    #[must_use]
    pub fn has_split_script(&self) -> bool {
        self.setup.as_ref().is_some_and(|scope| scope.is_split)
    }

    pub(crate) fn into_scope(self) -> SetupScope {
        self.setup.unwrap_or_default()
    }

    /// Returns false if only the set-up runs, and it ends before the current step.
    pub(super) fn setup_allows(&mut self, ask: impl FnOnce(&mut SetupScope, &[usize]) -> bool) -> bool {
        let path = if self.setup.is_some() { self.path() } else { return true };
        self.setup.as_mut().is_none_or(|scope| ask(scope, &path))
    }

    /// Ends the set-up before the current step. Returns false if the whole job runs.
    pub(super) fn end_setup(&mut self, obstacle: Obstacle) -> bool {
        !self.setup_allows(|scope, path| {
            scope.refuse(path, obstacle);
            false
        })
    }

    /// Returns and clears the notices collected since the last call.
    pub fn take_notices(&mut self) -> Vec<StepNotice> {
        std::mem::take(&mut self.notes)
    }

    /// Returns the annotations of all steps so far.
    #[must_use]
    pub fn annotations(&self) -> &[Annotation] {
        &self.annotations.entries
    }

    /// Returns the number of orders issued so far.
    #[must_use]
    pub fn order_count(&self) -> u32 {
        self.count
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
        let open =
            self.active.as_mut().filter(|open| open.order.number == number && open.stage == Stage::Main);
        let Some(open) = open else { return };
        let step = open.order.step;
        let mode = open.order.mode;
        let shown = open.logged_script.take_if(|_| mode != Mode::Detach);
        match mode {
            Mode::Foreground => {
                self.start_timeouts();
                self.report_started(step);
            }
            Mode::Detach => self.notes.push(StepNotice::Detached { step }),
            Mode::Join { .. } => self.notes.push(StepNotice::Started { step }),
        }
        self.notes.extend(shown.map(|text| StepNotice::Script { step, text }));
    }

    /// Handles a command from the output of the current step.
    pub fn apply_command(&mut self, command: Command) {
        let Some(open) = &mut self.active else { return };
        match command {
            Command::Annotate(annotation) => self.annotations.add(open.order.step, annotation),
            Command::Output(name, value) => open.commands.outputs.push((name, value)),
            Command::Env(name, value) if open.order.allows_unsecure_commands() => {
                open.commands.env.push((name, value))
            }
            Command::Path(path) if open.order.allows_unsecure_commands() => open.commands.paths.push(path),
            Command::Env(..) => open.disabled_command = Some("set-env"),
            Command::Path(_) => open.disabled_command = Some("add-path"),
            Command::Refused(name) => open.disabled_command = Some(name),
            // Ignore blank masks and trim line endings, because the log's limit on the number of masks does
            // not count such variants.
            Command::Mask(secret) if secret.trim().is_empty() => {}
            Command::Mask(secret) => {
                self.input.secrets.insert(secret.trim_end_matches(['\r', '\n']).to_owned());
            }
            Command::State(name, value) => open.commands.states.push((name, value)),
            Command::Stop(_)
            | Command::Debug
            | Command::DisplayOnly
            | Command::AddMatcher(_)
            | Command::RemoveMatcher { .. }
            | Command::Matchers { .. } => {}
        }
    }

    /// Processes the result of the order with this number. Ignores unknown or repeated numbers.
    pub fn complete_order(&mut self, number: u32, mut over: OrderResult) {
        let Some(mut open) = self.active.take_if(|open| open.order.number == number) else { return };
        let step = open.order.step;
        if over.outcome == Outcome::TimedOut {
            self.expire_timeout(open.limited_by);
        }
        let mode = open.order.mode;
        if mode == Mode::Detach && over.outcome != Outcome::Skipped {
            return self.detach(open);
        }
        if mode == Mode::Foreground && over.outcome == Outcome::Skipped || mode == Mode::Detach {
            // The order did not run. If the job was stopped after the order was created, evaluate the step's
            // condition again.
            let again = self.stopped.is_some() && !open.order.stopping;
            if let (true, Stage::Post, Some(used)) = (again, open.stage, open.used) {
                self.post_hooks.push(PostHook { step, what: PostWork::Program(Box::new(used)) });
            } else if !again && open.stage == Stage::Main {
                self.finish(Outcome::Skipped.into(), open.may_fail, &[], String::new());
            }
            return;
        }
        let effects = self.collect_effects(&mut open, &mut over);
        let mut reason = over.answer.why.unwrap_or_default();
        if !reason.is_empty() {
            self.log_message(step, &reason);
        }
        let mut outcome = over.outcome;
        let mut exit_code = over.exit_code;
        for why in effects.errors {
            self.log_message(step, &why);
            if outcome == Outcome::Succeeded {
                (outcome, exit_code, reason) = (Outcome::Failed, None, why);
            }
        }
        if let Some(why) = effects.warning {
            self.log_message(step, &why);
            self.annotations.add_message(step, domain::AnnotationLevel::Warning, why);
        }
        if effects.has_node_options {
            let why = "NODE_OPTIONS cannot be set for later steps; set it in `env` instead";
            self.log_message(step, why);
            self.annotations.add_message(step, domain::AnnotationLevel::Error, why.to_owned());
        }
        override_variables(&mut self.env, effects.env);
        self.paths.extend(effects.paths);
        if !over.written.summary.is_empty() {
            self.notes.push(StepNotice::Summary { step, text: over.written.summary });
        }
        let outputs = effects.outputs;
        let mut may_fail = open.may_fail;
        if let Some(used) = open.used {
            may_fail = used.may_fail;
            self.save_state(&used.path, effects.states);
            if open.stage != Stage::Post {
                self.register_post_hook(step, used);
            }
        }
        if let (Some(post), StepWork::Native { what, with, env, .. }) = (over.answer.post, open.order.what) {
            self.post_hooks.push(PostHook { step, what: PostWork::Native { what, with, env, post } });
        }
        let reason = if reason.is_empty() {
            self.failure_reason(step, exit_code, over.signal, outcome)
        } else {
            reason
        };
        let exit = StepExit { exit_code, signal: over.signal, outcome };
        match open.stage {
            Stage::Main if mode != Mode::Foreground => {
                let is_cancelled = matches!(mode, Mode::Join { cancel: true, .. });
                self.finish_background(step, is_cancelled, exit, may_fail, &outputs, reason);
            }
            Stage::Main => self.finish(exit, may_fail, &outputs, reason),
            Stage::Pre | Stage::Post if outcome == Outcome::Succeeded || may_fail => {}
            stage => {
                let part = if stage == Stage::Pre { "pre-job" } else { "post-job" };
                let reason = format!("the {part} part of step {} failed: {reason}", step + 1);
                self.fail_outside_steps(outcome, reason);
            }
        }
    }

    /// Collects a step's effects from its commands, files and result. Drops them if they exceed
    /// the job's budget.
    fn collect_effects(&mut self, open: &mut ActiveOrder, over: &mut OrderResult) -> StepEffects {
        if self.input.system == System::Windows {
            over.written.convert_from_windows();
        }
        let mut found = over.written.parse_into(std::mem::take(&mut open.commands));
        if let Some(name) = open.disabled_command {
            found.errors.push(format!(
                "the command {name} is disabled; write to the file $GITHUB_ENV or $GITHUB_PATH instead"
            ));
        }
        found.outputs.append(&mut over.answer.outputs);
        let of_post = match (&open.used, &open.order.what) {
            (Some(used), _) if open.stage != Stage::Post => used.bytes_held_for_post_hook(),
            (_, StepWork::Native { with, env, .. }) if over.answer.post.is_some() => {
                size_of_variables(env) + with.values().map(String::len).sum::<usize>()
            }
            _ => 0,
        };
        let Err(error) = self.carry_over.take(found.size() + of_post) else { return found };
        (open.used, over.answer.post) = (None, None);
        found.errors.push(error.to_string());
        StepEffects { errors: found.errors, warning: found.warning, ..StepEffects::default() }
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
            if let Some(hook) = self.pre_hooks.pop_front() {
                let step = hook.step;
                match self.prepare_pre_hook(hook, files) {
                    Ok(Some((used, what))) => {
                        return self.issue_order(step, used.limit_ms, Stage::Pre, Some(used), what);
                    }
                    Ok(None) => {}
                    Err(error) => self.hook_failed(step, &error),
                }
                continue;
            }
            let is_late = self.is_action_timed_out();
            let last = self.levels.len() - 1;
            let level = &mut self.levels[last];
            if is_late && level.step().is_some() {
                level.time_out();
            }
            let Some(step) = level.step() else {
                if last == 0
                    && let Some(next) = self.join_remaining()
                {
                    return next;
                }
                match (self.levels.len() > 1).then(|| self.levels.pop()).flatten() {
                    Some(level) => self.leave_composite(level, files),
                    None if self.setup.is_some() => self.end = Some(self.conclude(files)),
                    None => match self.next_post_hook(files) {
                        Some((step, Ok((used, what)))) => {
                            let limit_ms = used.as_ref().map_or(0, |used| used.limit_ms);
                            return self.issue_order(step, limit_ms, Stage::Post, used, what);
                        }
                        Some((step, Err(error))) => self.hook_failed(step, &error),
                        None => self.end = Some(self.conclude(files)),
                    },
                }
                continue;
            };
            let step = step.clone();
            if !self.setup_allows(|scope, path| scope.reaches(path, &step)) {
                self.end = Some(self.conclude(files));
                continue;
            }
            match self.prepare(&step, files) {
                Ok(None) => {}
                Ok(Some(next)) => return next,
                Err(error) => self.fail_step(&error, false),
            }
        }
    }

    /// Fails the current step because it could not be started.
    pub(super) fn fail_step(&mut self, error: &StepError, may_fail: bool) {
        if self.end_setup(Obstacle::Unevaluated) {
            return;
        }
        let why = error.to_string();
        let at = self.top_level_index();
        self.report_started(at);
        self.log_message(at, &why);
        self.finish(Outcome::Failed.into(), may_fail, &[], why);
    }

    pub(super) fn issue_order(
        &mut self,
        step: u16,
        timeout_ms: u64,
        stage: Stage,
        used: Option<ActionInvocation>,
        what: StepWork,
    ) -> NextAction {
        self.count += 1;
        let stopping = self.stopped.is_some();
        let order = StepOrder {
            number: self.count,
            step,
            stopping,
            timeout_ms,
            last: false,
            mode: Mode::Foreground,
            what,
        };
        self.active = Some(ActiveOrder {
            order: order.clone(),
            stage,
            used,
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

    /// Ends the current step, whether or not it was run.
    pub(super) fn finish(
        &mut self,
        exit: StepExit,
        may_fail: bool,
        outputs: &[(String, String)],
        reason: String,
    ) {
        let StepExit { exit_code, signal, outcome } = exit;
        let index = self.top_level_index();
        let top = self.levels.len() == 1;
        if top && self.levels[0].step().is_some_and(|step| *step.background) {
            self.levels[0].at += 1;
            return self.finish_background(index, false, exit, may_fail, outputs, reason);
        }
        let last = self.levels.len() - 1;
        let conclusion = self.levels[last].finish(outcome, may_fail, outputs);
        if !top {
            // `continue-on-error` does not apply once the enclosing action itself has timed out.
            if outcome == Outcome::TimedOut && self.is_action_timed_out() {
                self.levels[last].outcome.get_or_insert(outcome);
            }
            // Keep the inner step's reason, to report it as the composite action's failure reason.
            if let Some(why) =
                Some(reason).filter(|_| conclusion == Outcome::Failed || conclusion == Outcome::TimedOut)
            {
                self.inner_failure = Some(why);
            }
            return;
        }
        self.notes.push(StepNotice::Finished { step: index, exit_code, signal, outcome });
        if !matches!(conclusion, Outcome::Succeeded | Outcome::Skipped) {
            self.first_failure.get_or_insert((conclusion, reason));
        }
    }

    /// Ends a composite action after its last step.
    fn leave_composite(&mut self, level: StepFrame, files: &dyn Environment) {
        let Some(action) = &level.action else { return };
        let mut outcome = level.outcome.unwrap_or(Outcome::Succeeded);
        let may_fail = action.may_fail;
        let variables = action.outputs.clone();
        let env = [self.env.clone(), action.env.clone()].concat();
        // Push the action's frame back temporarily, because its outputs refer to its own `steps` and
        // `inputs`.
        self.levels.push(level);
        let step = self.levels.get(self.levels.len() - 2).and_then(StepFrame::step);
        let place = step.map(|step| Evaluator::place(&self.input.path, step)).unwrap_or_default();
        let outputs = self.evaluator(&env, files, place).variables("outputs", &variables);
        self.levels.pop();
        let outputs = outputs
            .map_err(StepError::from)
            .and_then(|outputs| self.carry_over.take(size_of_variables(&outputs)).map(|()| outputs));
        let mut reason = self.inner_failure.take();
        let outputs = outputs.unwrap_or_else(|error| {
            let why = error.to_string();
            self.log_message(self.top_level_index(), &why);
            if outcome == Outcome::Succeeded {
                (outcome, reason) = (Outcome::Failed, Some(why));
            }
            Vec::new()
        });
        let reason =
            reason.unwrap_or_else(|| self.failure_reason(self.top_level_index(), None, None, outcome));
        self.finish(outcome.into(), may_fail, &outputs, reason);
    }

    /// Returns the current step's index at each nesting level.
    pub(super) fn path(&self) -> StepPath {
        self.levels.iter().map(|level| level.at).collect()
    }

    /// Returns the index of the current top-level step, even while a composite action's steps are running.
    pub(super) fn top_level_index(&self) -> u16 {
        self.levels[0].at as u16
    }

    pub(super) fn report_started(&mut self, step: u16) {
        if self.last_started != Some(step) && usize::from(step) >= self.levels[0].at {
            self.last_started = Some(step);
            self.notes.push(StepNotice::Started { step });
        }
    }

    pub fn log_message(&mut self, step: u16, words: &str) {
        self.notes.push(StepNotice::Message { step, words: words.to_owned() });
    }

    /// Uses the step's name as its file has it, which can hold no secret.
    fn failure_reason(
        &self,
        index: u16,
        exit_code: Option<i32>,
        signal: Option<i32>,
        outcome: Outcome,
    ) -> String {
        // The only step of an ad hoc job has no name worth quoting.
        let steps = if self.input.spec.expressions { &self.input.spec.steps[..] } else { &[] };
        let name = steps.get(usize::from(index)).map(|step| one_line(&step.name));
        let name =
            name.filter(|name| !name.is_empty()).map(|name| format!(" ({})", shorten(&name, MAX_NAME_CHARS)));
        let step = format!("step {}{}", index + 1, name.unwrap_or_default());
        match (outcome, exit_code, signal) {
            (Outcome::TimedOut, ..) => format!("{step} timed out"),
            (_, Some(code), _) => format!("{step} exited with {code}"),
            (_, _, Some(signal)) => format!("{step} was killed by signal {signal}"),
            (Outcome::Cancelled, ..) => format!("{step} was cancelled"),
            _ => format!("{step} could not start"),
        }
    }
}
