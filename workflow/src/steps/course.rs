//! See [`Course`].

use std::collections::{BTreeMap, VecDeque};

use domain::{Action, Annotation, Native, Outcome, StepSpec, Variables};

use super::commands::Command;
use super::contexts::of_action;
use super::end::{Annotations, End, Note};
use super::evaluate::{Evaluator, replace, to_object};
use super::kept::Kept;
use super::level::{self, Level};
use super::order::{Args, Given, Image, Next, Order, What};
use super::over::{Over, Understood};
use super::programs::{self, Early, Later, Stage, StepPath, ToDo, UsedProgram, input, last_of_each};
use super::shell;
use crate::budget::size_of_variables;
use crate::contexts;
use crate::expression::Environment;
use crate::graph;

/// The same as GitHub's.
const MAX_NESTING: usize = 10;

/// The order that is being carried out.
#[derive(Debug, Clone)]
struct Open {
    order: Order,
    stage: Stage,
    /// The action whose program runs, if it brings its own.
    used: Option<UsedProgram>,
    may_fail: bool,
    /// The level of the action whose time limit applies, if it ends before the step's own.
    limited_by: Option<usize>,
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
    open: Option<Open>,
    count: u32,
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
    notes: Vec<Note>,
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
        let open = self.open.as_ref().filter(|open| open.order.number == number);
        if let Some(step) = open.filter(|open| open.stage == Stage::Main).map(|open| open.order.step) {
            self.begin_limits();
            self.begin(step);
        }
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
        if over.outcome == Outcome::Skipped {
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
                Err(why) => {
                    let at = self.index();
                    self.begin(at);
                    self.say(at, &why);
                    self.finish((None, None, Outcome::Failed), false, &[], why);
                }
            }
        }
    }

    /// Creates the order for a step. None if the step is skipped or is a composite action, whose steps come
    /// next.
    fn prepare(&mut self, step: &StepSpec, files: &dyn Environment) -> Result<Option<Next>, String> {
        let place = Evaluator::place(&self.given.path, step);
        let around = self.env_around();
        let mut e = self.evaluator(&around, files, place);
        let own = e.variables("env", &step.env)?;
        let env = [around, own.clone()].concat();
        e.contexts = self.contexts(&env);
        if self.levels.len() == 1 && step.name.contains("${{") && !is_about_secrets(step) {
            // If a name cannot be evaluated or would show a secret, keep it as written.
            let name = e.text("name", &step.name).ok().filter(|name| !self.holds_secret(name));
            self.notes.extend(name.map(|name| Note::Named { step: self.index(), name }));
        }
        let status = self.levels[self.levels.len() - 1].status(self.stopped.is_some());
        if !e.condition(&step.condition, status)? {
            self.finish((None, None, Outcome::Skipped), false, &[], String::new());
            return Ok(None);
        }
        let may_fail = e.boolean("continue-on-error", &step.continue_on_error)?;
        let own_limit = e.minutes("timeout-minutes", &step.timeout_minutes)?;
        let mut used = None;
        let what = match &step.action {
            Action::Composite { path, inputs, steps, outputs, source } => {
                let lasting =
                    e.condition(&step.condition, graph::Steps { cancelled: true, ..status }) == Ok(true);
                e.contexts = of_action(&e.contexts, source.as_ref());
                let inputs = e.variables("with", &last_of_each(inputs))?;
                if self.levels.len() > MAX_NESTING {
                    return Err(format!("{path}: actions are nested more than {MAX_NESTING} levels deep"));
                }
                let inputs = to_object(&inputs);
                let path = self.directory(source.as_ref(), path);
                let (outputs, index, source) = (outputs.clone(), self.index(), (**source).clone());
                let env = [self.env_of_actions(), own].concat();
                let (limit_ms, ends_at) = (own_limit, None);
                let action = level::Action {
                    path,
                    source,
                    inputs,
                    outputs,
                    env,
                    limit_ms,
                    ends_at,
                    may_fail,
                    lasting,
                };
                self.begin(index);
                self.levels.push(Level::new(steps, Some(action)));
                return Ok(None);
            }
            Action::Run { script, shell, working_directory } => {
                let shell = e.text("shell", shell)?;
                // With `container:`, the default shell is sh, even if the image has bash.
                let image = self.before().text("container", &self.given.spec.container.image);
                let is_own = self.given.spec.expressions && image.is_ok_and(|image| !image.is_empty());
                let argv = shell::argv(if is_own && shell.trim().is_empty() { "sh" } else { &shell })?;
                What::Run {
                    script: shell::framed(&argv, e.text("run", script)?),
                    argv,
                    cwd: e.text("working-directory", working_directory)?,
                    env: self.with_facts(env, &self.called()),
                    path: self.paths.clone(),
                }
            }
            Action::Native { what, with, version } => {
                let mut with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
                if *what == Native::Checkout && input(&with, "token").is_empty() {
                    // The default in GitHub's own action.
                    let token = e.contexts.get("github").map(|github| contexts::of(github, &["token"]));
                    with.extend(
                        token.filter(|token| !token.is_empty()).map(|token| ("token".to_owned(), token)),
                    );
                }
                let env = self.with_facts(env, &self.called());
                What::Native { what: *what, version: **version, with, env, post: None }
            }
            Action::Docker { image, with } => {
                let with: BTreeMap<_, _> = e.variables("with", with)?.into_iter().collect();
                What::Docker {
                    image: Image::Name(e.text("uses", image)?),
                    entrypoint: input(&with, "entrypoint"),
                    args: Args::Text(input(&with, "args")),
                    with,
                    env: self.with_facts(env, &self.called()),
                    path: self.paths.clone(),
                }
            }
            Action::Program(program) => {
                let of = UsedProgram {
                    path: self.path(),
                    program: (**program).clone(),
                    own_env: step.env.clone(),
                    env_around: self.env_of_actions(),
                    called: self.called(),
                    contexts: e.contexts.clone(),
                    may_fail,
                    limit_ms: own_limit,
                };
                let what = self.program(&of, Stage::Main, files)?;
                used = Some(of);
                what
            }
        };
        let last = self.levels.len() == 1
            && self.later.is_empty()
            && self.levels[0].at + 1 == self.levels[0].steps.len()
            && matches!(step.action, Action::Run { .. });
        let (timeout_ms, limited_by) = self.limit(own_limit);
        let mut next = self.order(self.index(), timeout_ms, (Stage::Main, used), what);
        if let (Some(open), Next::Order(order)) = (&mut self.open, &mut next) {
            (open.limited_by, open.may_fail) = (limited_by, may_fail);
            (open.order.last, order.last) = (last, last);
        }
        Ok(Some(next))
    }

    fn order(
        &mut self,
        step: u16,
        timeout_ms: u64,
        (stage, used): (Stage, Option<UsedProgram>),
        what: What,
    ) -> Next {
        self.count += 1;
        let stopping = self.stopped.is_some();
        let order = Order { number: self.count, step, stopping, timeout_ms, last: false, what };
        self.open = Some(Open {
            order: order.clone(),
            stage,
            used,
            may_fail: false,
            limited_by: None,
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
    fn fail_outside_steps(&mut self, outcome: Outcome, why: String) {
        self.first.get_or_insert((outcome, why));
        self.levels[0].outcome.get_or_insert(outcome);
    }

    /// Ends the current step, whether or not it was run.
    fn finish(
        &mut self,
        (exit_code, signal, outcome): (Option<i32>, Option<i32>, Outcome),
        may_fail: bool,
        outputs: &[(String, String)],
        reason: String,
    ) {
        let (index, top) = (self.index(), self.levels.len() == 1);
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
    fn path(&self) -> StepPath {
        self.levels.iter().map(|level| level.at).collect()
    }

    /// The index of the job's current step, also within an action.
    fn index(&self) -> u16 {
        self.levels[0].at as u16
    }

    fn begin(&mut self, step: u16) {
        if self.begun != Some(step) && usize::from(step) >= self.levels[0].at {
            self.begun = Some(step);
            self.notes.push(Note::Started { step });
        }
    }

    pub(super) fn say(&mut self, step: u16, words: &str) {
        self.notes.push(Note::Said { step, words: words.to_owned() });
    }
}

/// Whether a step is named after a line of its script that may have a value which is not masked yet, or is a part of a
/// secret.
fn is_about_secrets(step: &StepSpec) -> bool {
    let name = step.name.to_ascii_lowercase();
    matches!(&step.action, Action::Run { script, .. } if step.name == crate::title_of(script))
        && (name.contains("add-mask") || name.contains("secrets"))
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
