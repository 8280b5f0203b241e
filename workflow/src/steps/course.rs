//! See [`Course`].

use std::collections::{BTreeMap, VecDeque};

use domain::{Annotation, Outcome, Variables};

use super::background::Background;
use super::commands::Command;
use super::end::{Annotations, End, Note};
use super::evaluate::{Evaluator, replace};
use super::kept::Kept;
use super::late::Found;
use super::level::Level;
use super::order::{Given, Mode, Next, Order, What};
use super::over::{Over, Understood};
use super::programs::{self, Early, Later, Stage, StepPath, ToDo, UsedProgram};
use crate::budget::size_of_variables;
use crate::expression::Environment;

/// The order that is being carried out.
#[derive(Debug, Clone)]
pub(super) struct Open {
    pub(super) order: Order,
    stage: Stage,
    /// The action whose program runs, if it brings its own.
    used: Option<UsedProgram>,
    pub(super) may_fail: bool,
    /// The level of the action whose time limit applies, if it ends before the step's own.
    pub(super) limited_by: Option<usize>,
    /// The script to show in the log.
    pub(super) shown: Option<String>,
    /// What the commands in its output have set.
    commands: Understood,
    refused: Option<&'static str>,
}

/// Controls the steps of a job. It is pure: call [`Course::next`] for an order and [`Course::over`] with its
/// result, in turn.
#[derive(Debug, Clone)]
pub struct Course {
    pub(super) given: Given,
    /// The environment of all steps, including what steps added.
    pub(super) env: Variables,
    pub(super) paths: Vec<String>,
    pub(super) levels: Vec<Level>,
    /// What actions do before all steps.
    early: VecDeque<Early>,
    /// What actions left to do at the end of the job.
    pub(super) later: Vec<Later>,
    /// What actions have saved for their later parts.
    pub(super) states: BTreeMap<StepPath, Variables>,
    kept: Kept,
    pub(super) open: Option<Open>,
    pub(super) background: Background,
    /// The answer to the last [`Next::Read`].
    pub(super) found: Option<(StepPath, Found)>,
    pub(super) count: u32,
    /// Milliseconds. Pauses of the job do not count.
    pub(super) now: u64,
    /// The last step that was reported as started.
    begun: Option<u16>,
    /// Set if the job was cancelled or timed out.
    pub(super) stopped: Option<Outcome>,
    /// The first failure, with its reason.
    pub(super) first: Option<(Outcome, String)>,
    pub(super) annotations: Annotations,
    /// Why the current action fails.
    why_within: Option<String>,
    pub(super) notes: Vec<Note>,
    end: Option<End>,
}

impl Course {
    #[must_use]
    pub fn new(given: Given) -> Self {
        let steps = Level::new(&given.spec.steps, None);
        let mut course = Self {
            env: Variables::new(),
            paths: Vec::new(),
            levels: vec![steps],
            early: VecDeque::new(),
            later: Vec::new(),
            states: BTreeMap::new(),
            kept: Kept::default(),
            open: None,
            background: Background::default(),
            found: None,
            count: 0,
            now: 0,
            begun: None,
            stopped: None,
            first: None,
            annotations: Annotations::default(),
            why_within: None,
            notes: Vec::new(),
            end: None,
            given,
        };
        // Without expressions, these variables are already in the container's environment.
        if course.given.spec.expressions {
            let evaluator = course.before();
            match evaluator.variables("env", &course.given.spec.env) {
                Ok(env) => course.env = env,
                Err(why) => {
                    course.end = Some(End { outcome: Outcome::Failed, reason: why, outputs: Vec::new() })
                }
            }
        }
        course.early = programs::with_pre(&course.given.spec.steps);
        course
    }

    /// Returns the notes since the last call.
    pub fn notes(&mut self) -> Vec<Note> {
        std::mem::take(&mut self.notes)
    }

    /// The annotations of all steps.
    #[must_use]
    pub fn annotations(&self) -> &[Annotation] {
        &self.annotations.kept
    }

    /// The number of orders so far.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.count
    }

    /// True if no step has failed and the job has not been stopped.
    #[must_use]
    pub fn is_succeeding(&self) -> bool {
        self.first.is_none() && self.stopped.is_none()
    }

    /// The job was cancelled or timed out. From now on, only steps run whose condition allows that.
    pub fn stop(&mut self, outcome: Outcome, reason: &str) {
        if self.stopped.is_none() && self.end.is_none() {
            self.stopped = Some(outcome);
            self.first = Some((outcome, reason.to_owned()));
        }
    }

    /// The order with this number has started.
    pub fn started(&mut self, number: u32) {
        let open = self.open.as_mut().filter(|open| open.order.number == number && open.stage == Stage::Main);
        let Some(open) = open else { return };
        let (step, mode) = (open.order.step, open.order.mode);
        let shown = open.shown.take_if(|_| mode != Mode::Detach);
        match mode {
            Mode::Foreground => {
                self.begin_limits();
                self.begin(step);
            }
            Mode::Detach => self.notes.push(Note::Detached { step }),
            Mode::Join { .. } => self.notes.push(Note::Started { step }),
        }
        self.notes.extend(shown.map(|text| Note::Script { step, text }));
    }

    /// Handles a command from the output of the current step.
    pub fn hear(&mut self, command: Command) {
        let Some(open) = &mut self.open else { return };
        match command {
            Command::Annotate(annotation) => self.annotations.add(open.order.step, annotation),
            Command::Output(name, value) => open.commands.outputs.push((name, value)),
            Command::Env(name, value) if open.order.allows_unsecure_commands() => {
                open.commands.env.push((name, value))
            }
            Command::Path(path) if open.order.allows_unsecure_commands() => open.commands.paths.push(path),
            Command::Env(..) => open.refused = Some("set-env"),
            Command::Path(_) => open.refused = Some("add-path"),
            Command::Refused(name) => open.refused = Some(name),
            // The log limits the number of masks, but does not count blanks or what only differs in line ends.
            Command::Mask(secret) if secret.trim().is_empty() => {}
            Command::Mask(secret) => {
                self.given.secrets.insert(secret.trim_end_matches(['\r', '\n']).to_owned());
            }
            Command::State(name, value) => open.commands.states.push((name, value)),
            Command::Stop(_)
            | Command::Debug
            | Command::Shown
            | Command::AddMatcher(_)
            | Command::RemoveMatcher { .. }
            | Command::Matchers { .. } => {}
        }
    }

    /// The order with this number has ended. Unknown or repeated numbers are ignored.
    pub fn over(&mut self, number: u32, mut over: Over) {
        let Some(mut open) = self.open.take_if(|open| open.order.number == number) else { return };
        let step = open.order.step;
        if over.outcome == Outcome::TimedOut {
            self.end_limit(open.limited_by);
        }
        let mode = open.order.mode;
        if mode == Mode::Detach && over.outcome != Outcome::Skipped {
            return self.detach(open);
        }
        if mode == Mode::Foreground && over.outcome == Outcome::Skipped || mode == Mode::Detach {
            // It was ordered before the stop was known. Evaluate the step's condition again.
            let again = self.stopped.is_some() && !open.order.stopping;
            if let (true, Stage::Post, Some(used)) = (again, open.stage, open.used) {
                self.later.push(Later { step, what: ToDo::Program(Box::new(used)) });
            } else if !again && open.stage == Stage::Main {
                self.finish((None, None, Outcome::Skipped), open.may_fail, &[], String::new());
            }
            return;
        }
        let understood = self.understand(&mut open, &mut over);
        let mut reason = over.answer.why.unwrap_or_default();
        if !reason.is_empty() {
            self.say(step, &reason);
        }
        let (mut outcome, mut exit_code) = (over.outcome, over.exit_code);
        for why in understood.wrong {
            self.say(step, &why);
            if outcome == Outcome::Succeeded {
                (outcome, exit_code, reason) = (Outcome::Failed, None, why);
            }
        }
        if let Some(why) = understood.left_out {
            self.say(step, &why);
            self.annotations.note(step, domain::Level::Warning, why);
        }
        if understood.has_node_options {
            let why = "NODE_OPTIONS cannot be set for later steps; set it in `env` instead";
            self.say(step, why);
            self.annotations.note(step, domain::Level::Error, why.to_owned());
        }
        replace(&mut self.env, understood.env);
        self.paths.extend(understood.paths);
        if !over.written.summary.is_empty() {
            self.notes.push(Note::Summary { step, text: over.written.summary });
        }
        let outputs = understood.outputs;
        let mut may_fail = open.may_fail;
        if let Some(used) = open.used {
            may_fail = used.may_fail;
            self.save(&used.path, understood.states);
            if open.stage != Stage::Post {
                self.leave_post(step, used);
            }
        }
        if let (Some(post), What::Native { what, with, env, .. }) = (over.answer.post, open.order.what) {
            self.later.push(Later { step, what: ToDo::Native { what, with, env, post } });
        }
        let reason = if reason.is_empty() { describe(step, exit_code, over.signal, outcome) } else { reason };
        match open.stage {
            Stage::Main if mode != Mode::Foreground => {
                let is_cancelled = matches!(mode, Mode::Join { cancel: true, .. });
                self.finish_background(
                    (step, is_cancelled),
                    (exit_code, over.signal, outcome),
                    (may_fail, &outputs),
                    reason,
                );
            }
            Stage::Main => self.finish((exit_code, over.signal, outcome), may_fail, &outputs, reason),
            Stage::Pre | Stage::Post if outcome == Outcome::Succeeded || may_fail => {}
            stage => {
                let part = if stage == Stage::Pre { "pre-job" } else { "post-job" };
                let reason = format!("the {part} part of step {} failed: {reason}", step + 1);
                self.fail_outside_steps(outcome, reason);
            }
        }
    }

    /// Takes all that a step leaves for later: from its commands, its files and its answer. Drops it if the job
    /// has no room for it.
    fn understand(&mut self, open: &mut Open, over: &mut Over) -> Understood {
        let mut found = over.written.understand(std::mem::take(&mut open.commands));
        if let Some(name) = open.refused {
            found.wrong.push(format!(
                "the command {name} is disabled; write to the file $GITHUB_ENV or $GITHUB_PATH instead"
            ));
        }
        found.outputs.append(&mut over.answer.outputs);
        let of_post = match (&open.used, &open.order.what) {
            (Some(used), _) if open.stage != Stage::Post => used.size_of_post(),
            (_, What::Native { with, env, .. }) if over.answer.post.is_some() => {
                size_of_variables(env) + with.values().map(String::len).sum::<usize>()
            }
            _ => 0,
        };
        let Err(why) = self.kept.take(found.size() + of_post) else { return found };
        (open.used, over.answer.post) = (None, None);
        found.wrong.push(why);
        Understood { wrong: found.wrong, left_out: found.left_out, ..Understood::default() }
    }

    /// The next order. `files` answers `hashFiles`.
    pub fn next(&mut self, files: &dyn Environment) -> Next {
        loop {
            if self.open.is_some() {
                return Next::Wait;
            }
            if let Some(end) = &self.end {
                return Next::Done(end.clone());
            }
            if let Some(early) = self.early.pop_front() {
                let step = early.step;
                match self.pre(early, files) {
                    Ok(Some((used, what))) => {
                        return self.order(step, used.limit_ms, (Stage::Pre, Some(used)), what);
                    }
                    Ok(None) => {}
                    Err(why) => self.hook_failed(step, why),
                }
                continue;
            }
            let is_late = self.is_late();
            let last = self.levels.len() - 1;
            let level = &mut self.levels[last];
            if is_late && level.step().is_some() {
                level.run_out();
            }
            let Some(step) = level.step() else {
                if last == 0
                    && let Some(next) = self.join_the_rest()
                {
                    return next;
                }
                match (self.levels.len() > 1).then(|| self.levels.pop()).flatten() {
                    Some(level) => self.leave(level, files),
                    None => match self.next_later(files) {
                        Some((step, Ok((used, what)))) => {
                            let limit_ms = used.as_ref().map_or(0, |used| used.limit_ms);
                            return self.order(step, limit_ms, (Stage::Post, used), what);
                        }
                        Some((step, Err(why))) => self.hook_failed(step, why),
                        None => self.end = Some(self.conclude(files)),
                    },
                }
                continue;
            };
            let step = step.clone();
            match self.prepare(&step, files) {
                Ok(None) => {}
                Ok(Some(next)) => return next,
                Err(why) => self.fail_step(why, false),
            }
        }
    }

    /// Ends the current step, which could not be started.
    pub(super) fn fail_step(&mut self, why: String, may_fail: bool) {
        let at = self.index();
        self.begin(at);
        self.say(at, &why);
        self.finish((None, None, Outcome::Failed), may_fail, &[], why);
    }

    pub(super) fn order(
        &mut self,
        step: u16,
        timeout_ms: u64,
        (stage, used): (Stage, Option<UsedProgram>),
        what: What,
    ) -> Next {
        self.count += 1;
        let stopping = self.stopped.is_some();
        let order = Order {
            number: self.count,
            step,
            stopping,
            timeout_ms,
            last: false,
            mode: Mode::Foreground,
            what,
        };
        self.open = Some(Open {
            order: order.clone(),
            stage,
            used,
            may_fail: false,
            limited_by: None,
            shown: None,
            commands: Understood::default(),
            refused: None,
        });
        Next::Order(order)
    }

    /// What an action does before or after all steps could not be started.
    fn hook_failed(&mut self, step: u16, why: String) {
        self.say(step, &why);
        self.fail_outside_steps(Outcome::Failed, why);
    }

    /// Fails the job for something other than a step. Later steps run only if their conditions allow a failure.
    pub(super) fn fail_outside_steps(&mut self, outcome: Outcome, why: String) {
        self.first.get_or_insert((outcome, why));
        self.levels[0].outcome.get_or_insert(outcome);
    }

    /// Ends the current step, whether or not it was run.
    pub(super) fn finish(
        &mut self,
        (exit_code, signal, outcome): (Option<i32>, Option<i32>, Outcome),
        may_fail: bool,
        outputs: &[(String, String)],
        reason: String,
    ) {
        let (index, top) = (self.index(), self.levels.len() == 1);
        if top && self.levels[0].step().is_some_and(|step| *step.background) {
            self.levels[0].at += 1;
            return self.finish_background(
                (index, false),
                (exit_code, signal, outcome),
                (may_fail, outputs),
                reason,
            );
        }
        let last = self.levels.len() - 1;
        let conclusion = self.levels[last].finish(outcome, may_fail, outputs);
        if !top {
            // `continue-on-error` does not help if the time of the whole action is over.
            if outcome == Outcome::TimedOut && self.is_late() {
                self.levels[last].outcome.get_or_insert(outcome);
            }
            // The failure of an inner step is the reason why the action fails.
            if let Some(why) =
                Some(reason).filter(|_| conclusion == Outcome::Failed || conclusion == Outcome::TimedOut)
            {
                self.why_within = Some(why);
            }
            return;
        }
        self.notes.push(Note::Finished { step: index, exit_code, signal, outcome });
        if !matches!(conclusion, Outcome::Succeeded | Outcome::Skipped) {
            self.first.get_or_insert((conclusion, reason));
        }
    }

    /// Ends a composite action after its last step.
    fn leave(&mut self, level: Level, files: &dyn Environment) {
        let Some(action) = &level.action else { return };
        let (mut outcome, may_fail) = (level.outcome.unwrap_or(Outcome::Succeeded), action.may_fail);
        let (variables, env) = (action.outputs.clone(), [self.env.clone(), action.env.clone()].concat());
        // Its outputs are evaluated with its own steps and inputs, so its level must be there.
        self.levels.push(level);
        let step = self.levels.get(self.levels.len() - 2).and_then(Level::step);
        let place = step.map(|step| Evaluator::place(&self.given.path, step)).unwrap_or_default();
        let outputs = self.evaluator(&env, files, place).variables("outputs", &variables);
        self.levels.pop();
        let outputs =
            outputs.and_then(|outputs| self.kept.take(size_of_variables(&outputs)).map(|()| outputs));
        let mut reason = self.why_within.take();
        let outputs = outputs.unwrap_or_else(|why| {
            self.say(self.index(), &why);
            if outcome == Outcome::Succeeded {
                (outcome, reason) = (Outcome::Failed, Some(why));
            }
            Vec::new()
        });
        let reason = reason.unwrap_or_else(|| describe(self.index(), None, None, outcome));
        self.finish((None, None, outcome), may_fail, &outputs, reason);
    }

    /// Where the current step is: its index at each level.
    pub(super) fn path(&self) -> StepPath {
        self.levels.iter().map(|level| level.at).collect()
    }

    /// The index of the job's current step, also within an action.
    pub(super) fn index(&self) -> u16 {
        self.levels[0].at as u16
    }

    pub(super) fn begin(&mut self, step: u16) {
        if self.begun != Some(step) && usize::from(step) >= self.levels[0].at {
            self.begun = Some(step);
            self.notes.push(Note::Started { step });
        }
    }

    pub(super) fn say(&mut self, step: u16, words: &str) {
        self.notes.push(Note::Said { step, words: words.to_owned() });
    }
}

fn describe(index: u16, exit_code: Option<i32>, signal: Option<i32>, outcome: Outcome) -> String {
    let step = index + 1;
    match (outcome, exit_code, signal) {
        (Outcome::TimedOut, ..) => format!("step {step} timed out"),
        (_, Some(code), _) => format!("step {step} exited with {code}"),
        (_, _, Some(signal)) => format!("step {step} was killed by signal {signal}"),
        (Outcome::Cancelled, ..) => format!("step {step} was cancelled"),
        _ => format!("step {step} could not start"),
    }
}
