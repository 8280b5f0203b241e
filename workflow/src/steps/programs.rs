//! Actions that bring their own program: what they run, and what they do before and after all steps of a job.
//! Rules: actions/runner `ActionRunner.cs`, `NodeScriptActionHandler.cs`, `ContainerActionHandler.cs`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use domain::{Action, ActionSource, Hook, Native, Program, Runtime, StepSpec, Variables};

use super::contexts::of_action;
use super::evaluate::{Evaluator, replace, to_object};
use super::order::{Args, Image, What};
use super::over;
use super::{Course, level, server_url};
use crate::expression::{Environment, NoEnvironment, Object};
use crate::graph;

/// Contexts that actions do not see, so that they behave the same wherever they are used.
const OUTSIDE_ACTIONS: &[&str] = &["secrets", "vars", "needs"];

/// What an action does after all steps: the index of its step, and what to run, or why it cannot run.
pub(super) type Post = (u16, Result<(Option<UsedProgram>, What), String>);

/// Identifies a step, also within actions: its index at each level.
pub(super) type StepPath = Vec<usize>;

/// The part of an action that an order runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// Before all steps.
    Pre,
    Main,
    /// After all steps.
    Post,
}

/// A step's use of an action.
#[derive(Debug, Clone)]
pub(super) struct UsedProgram {
    pub(super) path: StepPath,
    pub(super) program: Program,
    /// The step's own `env`. Text.
    pub(super) own_env: Variables,
    /// From the actions around the step.
    pub(super) env_around: Variables,
    /// The step's name in `GITHUB_ACTION`.
    pub(super) called: String,
    /// What the expressions of the step see.
    pub(super) contexts: Object,
    /// Whether a failure of this action fails the job.
    pub(super) may_fail: bool,
    /// The step's time limit, which applies to each part. 0 if there is none.
    pub(super) limit_ms: u64,
}

/// The use of an action that has something to do before all steps. Nothing is evaluated yet.
#[derive(Debug, Clone)]
pub(super) struct Early {
    /// The index of the job's step.
    pub(super) step: u16,
    path: StepPath,
    program: Program,
    of: StepSpec,
    called: String,
    /// Inputs and `env` of the actions around it, the outermost first. Text.
    around: Vec<Arc<(Variables, Variables)>>,
}

/// What an action left to do at the end of the job.
#[derive(Debug, Clone)]
pub(super) struct Later {
    pub(super) step: u16,
    pub(super) what: ToDo,
}

#[derive(Debug, Clone)]
pub(super) enum ToDo {
    Native { what: Native, with: BTreeMap<String, String>, env: Variables, post: over::Post },
    Program(Box<UsedProgram>),
}

/// The actions that have something to do before all steps. As on GitHub, actions of the run's own repository do
/// not: their files are not there yet.
pub(super) fn with_pre(steps: &[StepSpec]) -> VecDeque<Early> {
    let mut found = VecDeque::new();
    collect(steps, &[], &[], &mut found);
    found
}

fn collect(
    steps: &[StepSpec],
    path: &[usize],
    around: &[Arc<(Variables, Variables)>],
    found: &mut VecDeque<Early>,
) {
    for (at, step) in steps.iter().enumerate() {
        let path = [path, &[at]].concat();
        match &step.action {
            Action::Composite { inputs, steps, source, .. } if source.is_some() => {
                let own = Arc::new((inputs.clone(), step.env.clone()));
                collect(steps, &path, &[around, &[own]].concat(), found);
            }
            Action::Program(program) if program.source.is_some() && !program.pre.program.is_empty() => {
                found.push_back(Early {
                    step: path.first().map_or(0, |step| *step as u16),
                    path,
                    program: (**program).clone(),
                    of: step.clone(),
                    called: level::called(steps, at),
                    around: around.to_vec(),
                });
            }
            _ => {}
        }
    }
}

/// The value of an input, whose name has no case. Empty if it is not given.
pub(super) fn input(with: &BTreeMap<String, String>, name: &str) -> String {
    let found = with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.clone()).unwrap_or_default()
}

impl Course {
    /// The next thing that an action does before all steps. None if its condition is false.
    pub(super) fn pre(
        &self,
        early: Early,
        files: &dyn Environment,
    ) -> Result<Option<(UsedProgram, What)>, String> {
        let Early { path, program, of, called, around, .. } = early;
        let (mut contexts, mut env_around) = (self.contexts(&self.env), Variables::new());
        for (inputs, env) in around.iter().map(Arc::as_ref) {
            (contexts, env_around) = self.with_env(&contexts, (&env_around, env), files)?;
            let inputs = self.seeing(&contexts, files).variables("with", &last_of_each(inputs))?;
            contexts = contexts.without(OUTSIDE_ACTIONS).with([("inputs", to_object(&inputs))]);
        }
        let evaluator = self.seeing(&contexts, files);
        let may_fail = evaluator.boolean("continue-on-error", &of.continue_on_error)?;
        let limit_ms = evaluator.minutes("timeout-minutes", &of.timeout_minutes)?;
        let used =
            UsedProgram { path, program, own_env: of.env, env_around, called, contexts, may_fail, limit_ms };
        if !self.is_wanted(&used.contexts, &used.program.pre, files)? {
            return Ok(None);
        }
        let what = self.program(&used, Stage::Pre, files)?;
        Ok(Some((used, what)))
    }

    /// The next thing that an action left to do. The last action comes first.
    pub(super) fn next_later(&mut self, files: &dyn Environment) -> Option<Post> {
        while let Some(Later { step, what }) = self.later.pop() {
            match what {
                ToDo::Native { what, with, env, post } => {
                    if self.is_succeeding() || !post.on_success {
                        let what = What::Native { what, version: 0, with, env, post: Some(post.state) };
                        return Some((step, Ok((None, what))));
                    }
                }
                ToDo::Program(mut used) => {
                    // It sees the end of the job. Within another action, `steps` stays that action's.
                    let end = self.contexts(&[]);
                    let names = if used.path.len() == 1 { &["job", "steps"][..] } else { &["job"] };
                    let late = names.iter().filter_map(|name| Some((name, end.get(name)?.clone())));
                    used.contexts = used.contexts.with(late);
                    let with_env = self.with_env(&used.contexts, (&used.env_around, &used.own_env), files);
                    match with_env
                        .and_then(|(contexts, _)| self.is_wanted(&contexts, &used.program.post, files))
                    {
                        Ok(true) => {
                            let what = self.program(&used, Stage::Post, files);
                            return Some((step, what.map(|what| (Some(*used), what))));
                        }
                        Ok(false) => {}
                        Err(why) => return Some((step, Err(why))),
                    }
                }
            }
        }
        None
    }

    fn seeing<'a>(&self, contexts: &Object, files: &'a dyn Environment) -> Evaluator<'a> {
        Evaluator { contexts: contexts.clone(), files, expressions: true, place: self.given.path.clone() }
    }

    /// Evaluates a step's `env` and adds it to that of the actions around. Returns the contexts with it, and all
    /// of it.
    fn with_env(
        &self,
        contexts: &Object,
        (around, own): (&Variables, &Variables),
        files: &dyn Environment,
    ) -> Result<(Object, Variables), String> {
        let seen =
            |env: &Variables| contexts.with([("env", to_object(&[self.env.clone(), env.clone()].concat()))]);
        let own = self.seeing(&seen(around), files).variables("env", own)?;
        let all = [around.clone(), own].concat();
        Ok((seen(&all), all))
    }

    /// Whether an action's condition for what it does before or after all steps is true.
    fn is_wanted(&self, contexts: &Object, hook: &Hook, files: &dyn Environment) -> Result<bool, String> {
        let steps =
            graph::Steps { failed: !self.is_succeeding(), cancelled: self.stopped.is_some(), lasting: false };
        let condition = match hook.condition.trim() {
            "" => "always()".to_owned(),
            condition => format!("always() && ({condition})"),
        };
        // The action's author wrote the condition, and must not learn anything about these.
        self.seeing(&contexts.without(OUTSIDE_ACTIONS), files).condition(&condition, steps)
    }

    /// Keeps what an action has saved for its later parts.
    pub(super) fn save(&mut self, path: &StepPath, states: Variables) {
        replace(self.states.entry(path.clone()).or_default(), states);
    }

    /// Notes that an action has something to do after all steps.
    pub(super) fn leave_post(&mut self, step: u16, used: UsedProgram) {
        if used.program.post.program.is_empty() {
            return;
        }
        let known = self.later.iter_mut().find_map(|later| match &mut later.what {
            ToDo::Program(known) if known.path == used.path => Some(known),
            _ => None,
        });
        match known {
            // What it did before all steps has already noted it.
            Some(known) => **known = used,
            None => self.later.push(Later { step, what: ToDo::Program(Box::new(used)) }),
        }
    }

    /// The directory of an action, as the steps see it.
    pub(super) fn directory(&self, source: Option<&ActionSource>, path: &str) -> String {
        let root = match source {
            None => self.given.workspace.clone(),
            Some(source) => format!("{}/{}", self.given.actions, source.directory()),
        };
        if path.is_empty() { root } else { format!("{root}/{path}") }
    }

    /// What a part of an action runs.
    pub(super) fn program(
        &self,
        used: &UsedProgram,
        stage: Stage,
        files: &dyn Environment,
    ) -> Result<What, String> {
        let Program { source, path, inputs, runtime, pre, main, post } = &used.program;
        let (contexts, env) = self.with_env(&used.contexts, (&used.env_around, &used.own_env), files)?;
        let with = self
            .seeing(&of_action(&contexts, source.as_ref()), files)
            .variables("with", &last_of_each(inputs))?;
        let program = match stage {
            Stage::Pre => &pre.program,
            Stage::Main => main,
            Stage::Post => &post.program,
        };
        let mut env = self.with_facts([self.env.clone(), env].concat(), &used.called);
        if let Some(source) = source {
            let own =
                [("GITHUB_ACTION_REPOSITORY", &source.repository), ("GITHUB_ACTION_REF", &source.git_ref)];
            replace(&mut env, own.map(|(name, value)| (name.to_owned(), value.clone())).into());
        }
        let states = self.states.get(&used.path).into_iter().flatten();
        env.extend(states.map(|(name, value)| (format!("STATE_{name}"), value.clone())));
        match runtime {
            Runtime::Node { version } => {
                server_url::adapt(&mut env, source.as_ref());
                env.extend(with.into_iter().map(|(name, value)| (input_variable(&name), value)));
                let file = format!("{}/{program}", self.directory(source.as_ref(), path));
                Ok(What::Run {
                    argv: vec![format!("{}{version}/bin/node", self.given.node), file],
                    script: String::new(),
                    cwd: String::new(),
                    env,
                    path: self.paths.clone(),
                })
            }
            Runtime::Container { image, args, env: own } => {
                let mut contexts = Object::default();
                contexts.insert("inputs", to_object(&with));
                let place = self.given.path.clone();
                let evaluator = Evaluator { contexts, files: &NoEnvironment, expressions: true, place };
                let with: BTreeMap<_, _> = with.into_iter().collect();
                let args = match args {
                    Some(args) => Args::List(evaluator.texts("args", args)?),
                    None => Args::Text(input(&with, "args")),
                };
                let own = evaluator.variables("env", own)?;
                let absent = |(name, _): &(String, String)| env.iter().all(|(known, _)| known != name);
                let own: Vec<_> = own.into_iter().filter(absent).collect();
                env.extend(own);
                let image = match image.strip_prefix("docker://") {
                    Some(name) => Image::Name(name.to_owned()),
                    None => Image::Dockerfile {
                        source: source.clone().map(Box::new),
                        directory: path.clone(),
                        file: image.clone(),
                    },
                };
                let own = Some(program).filter(|program| !program.is_empty());
                let entrypoint = own.cloned().unwrap_or_else(|| input(&with, "entrypoint"));
                Ok(What::Docker { image, entrypoint, args, with, env, path: self.paths.clone() })
            }
        }
    }
}

/// The environment variable of an input.
pub fn input_variable(input: &str) -> String {
    format!("INPUT_{}", input.replace(' ', "_").to_uppercase())
}

/// Without the defaults of inputs that are given. Names have no case.
pub(super) fn last_of_each(inputs: &Variables) -> Variables {
    let is_last = |(at, (name, _)): &(usize, &(String, String))| {
        name.is_empty() || inputs[at + 1..].iter().all(|(later, _)| !later.eq_ignore_ascii_case(name))
    };
    inputs.iter().enumerate().filter(is_last).map(|(_, input)| input.clone()).collect()
}
