//! JavaScript and container actions, with their pre-job and post-job hooks.
//! Rules: actions/runner `ActionRunner.cs`, `NodeScriptActionHandler.cs`, `ContainerActionHandler.cs`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use domain::{Action, ActionHook, ActionSource, BuiltinAction, Program, Runtime, StepSpec, Variables};

use super::contexts::action_contexts;
use super::error::FieldError;
use super::evaluate::{Evaluator, override_variables, to_object};
use super::order::{Args, Image, StepWork};
use super::order_result;
use super::{StepSequencer, frame, server_url};
use crate::budget::{ENTRY_OVERHEAD_BYTES, size_of_variables};
use crate::expression::{Environment, NoEnvironment, Object, Value};
use crate::graph;

/// Contexts that actions do not see, so that they behave the same wherever they are used.
const HIDDEN_FROM_ACTIONS: &[&str] = &["secrets", "vars", "needs"];

/// A post-job hook's step index, and either the work to run or the reason why the hook cannot run.
pub(super) type PreparedPostHook = (u16, Result<(Option<ActionInvocation>, StepWork), FieldError>);

/// Identifies a step, even inside composite actions, by its index at each nesting level.
pub(super) type StepPath = Vec<usize>;

/// The part of an action that an order runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The pre-job hook, which runs before all steps.
    Pre,
    Main,
    /// The post-job hook, which runs after all steps.
    Post,
}

/// One step's use of a JavaScript or container action, with everything needed to run each of its stages.
#[derive(Debug, Clone)]
pub(super) struct ActionInvocation {
    pub(super) path: StepPath,
    pub(super) program: Program,
    /// The step's own `env`, not yet evaluated.
    pub(super) own_env: Variables,
    /// The `env` inherited from enclosing composite actions.
    pub(super) env_around: Variables,
    /// The value of `GITHUB_ACTION` for this step.
    pub(super) step_name: String,
    /// The contexts for evaluating the step's expressions.
    pub(super) contexts: Object,
    /// `continue-on-error` of the step.
    pub(super) may_fail: bool,
    /// The step's timeout, which applies to each stage separately. 0 if there is none.
    pub(super) limit_ms: u64,
}

/// An action's pre-job hook. Its expressions are not evaluated yet.
#[derive(Debug, Clone)]
pub(super) struct PreHook {
    /// The index of the top-level step that the hook belongs to.
    pub(super) step: u16,
    path: StepPath,
    program: Program,
    spec: StepSpec,
    step_name: String,
    /// The unevaluated inputs and `env` of the enclosing composite actions, outermost first.
    around: Vec<Arc<(Variables, Variables)>>,
}

/// A post-job hook that is registered to run after the job's last step.
#[derive(Debug, Clone)]
pub(super) struct PostHook {
    pub(super) step: u16,
    pub(super) what: PostWork,
}

#[derive(Debug, Clone)]
pub(super) enum PostWork {
    Native {
        what: BuiltinAction,
        with: BTreeMap<String, String>,
        env: Variables,
        post: order_result::PostState,
    },
    Program(Box<ActionInvocation>),
}

/// Collects the pre-job hooks of all steps. As on GitHub, skips actions in the run's own repository, because
/// their files are not checked out yet.
pub(super) fn collect_pre_hooks(steps: &[StepSpec]) -> VecDeque<PreHook> {
    let mut found = VecDeque::new();
    collect(steps, &[], &[], &mut found);
    found
}

fn collect(
    steps: &[StepSpec],
    path: &[usize],
    around: &[Arc<(Variables, Variables)>],
    found: &mut VecDeque<PreHook>,
) {
    for (at, step) in steps.iter().enumerate() {
        let path = [path, &[at]].concat();
        match &step.action {
            Action::Composite { inputs, steps, source, .. } if source.is_some() => {
                let own = Arc::new((inputs.clone(), step.env.clone()));
                collect(steps, &path, &[around, &[own]].concat(), found);
            }
            Action::Program(program) if program.source.is_some() && !program.pre.program.is_empty() => {
                found.push_back(PreHook {
                    step: path.first().map_or(0, |step| *step as u16),
                    path,
                    program: (**program).clone(),
                    spec: step.clone(),
                    step_name: frame::step_name(steps, at),
                    around: around.to_vec(),
                });
            }
            _ => {}
        }
    }
}

/// Looks up an input, ignoring case. Empty if it is missing.
pub(super) fn input(with: &BTreeMap<String, String>, name: &str) -> String {
    let found = with.iter().find(|(known, _)| known.eq_ignore_ascii_case(name));
    found.map(|(_, value)| value.clone()).unwrap_or_default()
}

impl StepSequencer {
    /// Evaluates a pre-job hook and returns its work, or None if its `pre-if` is false.
    pub(super) fn prepare_pre_hook(
        &self,
        pre_hook: PreHook,
        files: &dyn Environment,
    ) -> Result<Option<(ActionInvocation, StepWork)>, FieldError> {
        let PreHook { path, program, spec: of, step_name: called, around, .. } = pre_hook;
        let mut contexts = self.contexts(&self.env);
        let mut env_around = Variables::new();
        for (inputs, env) in around.iter().map(Arc::as_ref) {
            (contexts, env_around) = self.with_env(&contexts, &env_around, env, files)?;
            let inputs =
                self.evaluator_with(&contexts, files).variables("with", &without_overridden(inputs))?;
            contexts = contexts.without(HIDDEN_FROM_ACTIONS).with([("inputs", to_object(&inputs))]);
        }
        let evaluator = self.evaluator_with(&contexts, files);
        let may_fail = evaluator.boolean("continue-on-error", &of.continue_on_error)?;
        let limit_ms = evaluator.minutes("timeout-minutes", &of.timeout_minutes)?;
        let invocation = ActionInvocation {
            path,
            program,
            own_env: of.env,
            env_around,
            step_name: called,
            contexts,
            may_fail,
            limit_ms,
        };
        if !self.should_run_hook(&invocation.contexts, &invocation.program.pre, files)? {
            return Ok(None);
        }
        let what = self.stage_work(&invocation, Stage::Pre, files)?;
        Ok(Some((invocation, what)))
    }

    /// Pops and prepares the next post-job hook whose condition holds. Hooks run in reverse step order.
    pub(super) fn next_post_hook(&mut self, files: &dyn Environment) -> Option<PreparedPostHook> {
        while let Some(PostHook { step, what }) = self.post_hooks.pop() {
            match what {
                PostWork::Native { what, with, env, post } => {
                    if self.is_succeeding() || !post.on_success {
                        let what = StepWork::Native { what, version: 0, with, env, post: Some(post.state) };
                        return Some((step, Ok((None, what))));
                    }
                }
                PostWork::Program(mut invocation) => {
                    // Give the hook the final `job` and `steps` contexts. A hook inside a composite action
                    // keeps that action's `steps`.
                    let end = self.contexts(&[]);
                    let names = if invocation.path.len() == 1 { &["job", "steps"][..] } else { &["job"] };
                    let late = names.iter().filter_map(|name| Some((name, end.get(name)?.clone())));
                    invocation.contexts = invocation.contexts.with(late);
                    let with_env = self.with_env(
                        &invocation.contexts,
                        &invocation.env_around,
                        &invocation.own_env,
                        files,
                    );
                    match with_env.and_then(|(contexts, _)| {
                        self.should_run_hook(&contexts, &invocation.program.post, files)
                    }) {
                        Ok(true) => {
                            let what = self.stage_work(&invocation, Stage::Post, files);
                            return Some((step, what.map(|what| (Some(*invocation), what))));
                        }
                        Ok(false) => {}
                        Err(why) => return Some((step, Err(why))),
                    }
                }
            }
        }
        None
    }

    fn evaluator_with<'a>(&self, contexts: &Object, files: &'a dyn Environment) -> Evaluator<'a> {
        Evaluator { contexts: contexts.clone(), files, expressions: true, place: self.input.path.clone() }
    }

    /// Evaluates a step's `own` variables and appends them to those of the enclosing actions. Returns the
    /// contexts with `env` updated, and the combined variables.
    fn with_env(
        &self,
        contexts: &Object,
        around: &Variables,
        own: &Variables,
        files: &dyn Environment,
    ) -> Result<(Object, Variables), FieldError> {
        let seen = |env: &Variables| {
            contexts.with([("env", self.env_context(&[self.env.clone(), env.clone()].concat()))])
        };
        let own = self.evaluator_with(&seen(around), files).variables("env", own)?;
        let all = [around.clone(), own].concat();
        Ok((seen(&all), all))
    }

    /// Evaluates `pre-if` or `post-if`.
    fn should_run_hook(
        &self,
        contexts: &Object,
        hook: &ActionHook,
        files: &dyn Environment,
    ) -> Result<bool, FieldError> {
        let steps = graph::StepStatus {
            failed: !self.is_succeeding(),
            cancelled: self.stopped.is_some(),
            runs_after_cancel: false,
        };
        let condition = match hook.condition.trim() {
            "" => "always()".to_owned(),
            condition => format!("always() && ({condition})"),
        };
        // The action's author wrote the condition, so it must not see `secrets`, `vars` or `needs`.
        self.evaluator_with(&contexts.without(HIDDEN_FROM_ACTIONS), files).condition(&condition, steps)
    }

    /// Stores an action's state for its later hooks.
    pub(super) fn save_state(&mut self, path: &StepPath, states: Variables) {
        override_variables(self.states.entry(path.clone()).or_default(), states);
    }

    /// Registers an action's post-job hook, if it has one.
    pub(super) fn register_post_hook(&mut self, step: u16, invocation: ActionInvocation) {
        if invocation.program.post.program.is_empty() {
            return;
        }
        let known = self.post_hooks.iter_mut().find_map(|later| match &mut later.what {
            PostWork::Program(known) if known.path == invocation.path => Some(known),
            _ => None,
        });
        match known {
            // The hook was registered after the action's pre-job stage, so only update it.
            Some(known) => **known = invocation,
            None => self.post_hooks.push(PostHook { step, what: PostWork::Program(Box::new(invocation)) }),
        }
    }

    /// Returns an action's directory inside the container.
    pub(super) fn action_directory(&self, source: Option<&ActionSource>, path: &str) -> String {
        let root = match source {
            None => self.input.workspace.clone(),
            Some(source) => format!("{}/{}", self.input.actions, source.directory()),
        };
        self.input.system.native_path(&if path.is_empty() { root } else { format!("{root}/{path}") })
    }

    /// Builds the work for one stage of a JavaScript or container action.
    pub(super) fn stage_work(
        &self,
        invocation: &ActionInvocation,
        stage: Stage,
        files: &dyn Environment,
    ) -> Result<StepWork, FieldError> {
        let Program { source, path, inputs, runtime, pre, main, post } = &invocation.program;
        let (contexts, env) =
            self.with_env(&invocation.contexts, &invocation.env_around, &invocation.own_env, files)?;
        let with = self
            .evaluator_with(&action_contexts(&contexts, source.as_ref()), files)
            .variables("with", &without_overridden(inputs))?;
        let program = match stage {
            Stage::Pre => &pre.program,
            Stage::Main => main,
            Stage::Post => &post.program,
        };
        let mut env = self.with_runner_env([self.env.clone(), env].concat(), &invocation.step_name);
        if let Some(source) = source {
            let own =
                [("GITHUB_ACTION_REPOSITORY", &source.repository), ("GITHUB_ACTION_REF", &source.git_ref)];
            override_variables(&mut env, own.map(|(name, value)| (name.to_owned(), value.clone())).into());
        }
        let states = self.states.get(&invocation.path).into_iter().flatten();
        env.extend(states.map(|(name, value)| (format!("STATE_{name}"), value.clone())));
        match runtime {
            Runtime::Node { version } => {
                server_url::override_if_needed(&mut env, source.as_ref());
                env.extend(with.into_iter().map(|(name, value)| (input_variable(&name), value)));
                let node = format!("{}{version}/bin/node", self.input.node);
                let file = format!("{}/{program}", self.action_directory(source.as_ref(), path));
                Ok(StepWork::Run {
                    argv: [&node, &file].map(|path| self.input.system.native_path(path)).into(),
                    script: String::new(),
                    cwd: String::new(),
                    env,
                    path: self.paths.clone(),
                })
            }
            Runtime::Container { image, args, env: own } => {
                let mut contexts = Object::default();
                contexts.insert("inputs", to_object(&with));
                let place = self.input.path.clone();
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
                Ok(StepWork::Docker { image, entrypoint, args, with, env, path: self.paths.clone() })
            }
        }
    }
}

/// Returns the name of the environment variable that carries an action's input, such as `INPUT_TOKEN`.
pub fn input_variable(input: &str) -> String {
    format!("INPUT_{}", input.replace(' ', "_").to_uppercase())
}

/// Keeps the last value of each input, so that passed values replace defaults. Ignores case.
pub(super) fn without_overridden(inputs: &Variables) -> Variables {
    let is_last = |(at, (name, _)): &(usize, &(String, String))| {
        name.is_empty() || inputs[at + 1..].iter().all(|(later, _)| !later.eq_ignore_ascii_case(name))
    };
    inputs.iter().enumerate().filter(is_last).map(|(_, input)| input.clone()).collect()
}

impl ActionInvocation {
    /// Estimates how many bytes are kept in memory until the post-job hook runs.
    pub(super) fn bytes_held_for_post_hook(&self) -> usize {
        if self.program.post.program.is_empty() {
            return 0;
        }
        let own = ["env", "inputs"].into_iter().filter_map(|name| self.contexts.get(name)).map(Value::size);
        // The results of earlier steps are shared, so count only the map that points to them.
        let steps = match self.contexts.get("steps") {
            Some(Value::Object(steps)) => {
                steps.iter().map(|(id, _)| ENTRY_OVERHEAD_BYTES + 2 * id.len()).sum()
            }
            _ => 0,
        };
        own.sum::<usize>() + steps + size_of_variables(&self.env_around)
    }
}
