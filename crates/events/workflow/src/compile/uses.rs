//! Compiles a step's `uses`: a built-in action, a Docker image, or an action from this or another repository.

use std::cell::OnceCell;
use std::sync::Arc;

use domain::{
    Action, ActionHook, ActionSource, BuiltinAction, DeferredAction, LockedActions, Program, Runtime,
    Variables,
};

use super::step::{Defaults, compile_steps, inputs};
use crate::budget::Budget;
use crate::built_in;
use crate::diagnostic::{Kind, Position, closest_match, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::file_cache::{ActionLocation, FileTracker, LoadError, LockError, Origin, TooManyFiles};
use crate::lock;
use crate::model::{ActionInput, Files, Located, PinResult, Runs};
use crate::remote::{Remote, local_directory};
use crate::template::Template;

/// Maximum nesting depth of composite actions, as on GitHub.
const MAX_DEPTH: usize = 10;
/// Maximum number of steps per workflow file. An action's steps count each time the action is used.
const MAX_STEPS: usize = 10_000;
/// Limits the memory used by one job's steps. Each step holds its own copy of its defaults and its action.
const STEPS_BUDGET: Budget = Budget::mebibytes(8);

/// Recursively expands composite actions into their steps. Enforces the step count and memory limits across
/// all nesting levels.
pub(crate) struct ActionInliner<'a> {
    pub(super) files: &'a FileTracker<'a>,
    remaining_steps: usize,
    budget: Budget,
    /// The actions that are being expanded, the outermost first.
    stack: Vec<ActionLocation>,
    origin: Origin<'a>,
    /// What `actions.lock` says of the workflow. Read when the first action needs it.
    pub(super) locked: OnceCell<Result<Option<Arc<LockedActions>>, LockError>>,
}

impl<'a> ActionInliner<'a> {
    pub(crate) fn new(files: &'a FileTracker<'a>, origin: Origin<'a>) -> Self {
        let (stack, locked) = Default::default();
        Self { files, remaining_steps: MAX_STEPS, budget: STEPS_BUDGET, stack, origin, locked }
    }

    fn locked(&self) -> Result<Option<Arc<LockedActions>>, LockError> {
        self.locked.get_or_init(|| Ok(self.files.locked_actions(self.origin)?.map(Arc::new))).clone()
    }

    /// Replaces the ref by its commit if the workflow is locked.
    fn lock(&self, remote: Remote) -> Result<Remote, LockError> {
        match self.locked()? {
            Some(locked) => Ok(lock::apply(&locked, remote)?),
            None => Ok(remote),
        }
    }

    pub(super) fn begin_job(&mut self) {
        self.budget = STEPS_BUDGET;
    }

    /// Counts the bytes of a step. Reports an error and returns false if the job's steps are too large.
    pub(super) fn count_bytes(&mut self, bytes: usize, at: Position, diags: &mut Diagnostics) -> bool {
        let Err(over) = self.budget.take(bytes) else { return true };
        diags.unsupported(at, format!("the steps of the job take {over}, those of actions included"));
        false
    }

    /// Counts one more step. Reports an error and returns false if that is too many.
    pub(super) fn count_step(&mut self, at: Position, diags: &mut Diagnostics) -> bool {
        if self.remaining_steps == 0 {
            diags.unsupported(at, format!("more than {MAX_STEPS} steps, those of actions included"));
            return false;
        }
        self.remaining_steps -= 1;
        true
    }
}

/// An empty file source, for workflows that have no repository.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoFiles;

impl Files for NoFiles {
    fn file(&self, _: &str) -> Option<Vec<u8>> {
        None
    }
}

/// Compiles a step's action. Also returns a `DeferredAction` if the action may have to be replaced at run
/// time.
pub(super) fn compile_uses(
    action: &Located<String>,
    with: Option<&Template>,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Option<(Action, Option<DeferredAction>)> {
    let name = action.value.as_str();
    if let Some(image) = name.strip_prefix("docker://") {
        if image.is_empty() || image.starts_with('-') || image.contains(char::is_whitespace) {
            diags.unsupported(action.at, format!("invalid image name {:?}", excerpt(image)));
            return None;
        }
        return Some((Action::Docker { image: image.to_owned(), with: inputs(with) }, None));
    }
    if let Some(path) = local_directory(name) {
        if name.starts_with("./") {
            return compile_workspace_action(path, action, inputs(with), inliner, diags);
        }
        // `$/` refers to the repository of the file that contains this step.
        let source = match inliner.stack.last() {
            Some(around) => around.source.clone(),
            None => inliner.origin.source.cloned(),
        };
        let source = source.or_else(|| inliner.files.own_source().cloned());
        let found = inline_action(ActionLocation { source, path }, action, inputs(with), inliner, diags)?;
        return Some((found, None));
    }
    // Strip the server from a URL, so that built-in actions are recognized on any server.
    let path =
        name.split_once("://").and_then(|(_, rest)| rest.split_once('/')).map_or(name, |(_, path)| path);
    let known = path.split_once('@').map_or(path, |(name, _)| name);
    if let Some(what) =
        BuiltinAction::ALL.into_iter().find(|native| native.as_str().eq_ignore_ascii_case(known))
        && (what == BuiltinAction::Checkout
            || !Remote::parse(name)
                .is_some_and(|at| inliner.files.prefers_javascript(&inliner.lock(at.clone()).unwrap_or(at))))
    {
        let git_ref = path.split_once('@').map_or("", |(_, git_ref)| git_ref);
        let mut with = inputs(with);
        let version = super::versions::behaviour_version(what, git_ref);
        let (used, ignored) = built_in::input_names(what);
        warn_about_unknown_input(
            &with,
            &Vec::from_iter(used.split(' ').chain(ignored.split(' '))),
            action.at,
            diags,
        );
        super::versions::add_defaults(what, git_ref, &mut with);
        // Never fall back to the published artifact actions of version 3 or older. They need a service that
        // nodes do not provide.
        let late = match Remote::parse(name)
            .filter(|_| version != 3 && built_in::may_be_unsupported(what, &with))
        {
            Some(remote) => {
                let git_ref = inliner.lock(remote).map_err(|why| refuse(action, &why, diags)).ok()?.git_ref;
                let (published, _) = name.rsplit_once('@')?;
                Some(DeferredAction::Published { uses: format!("{published}@{git_ref}") })
            }
            None => None,
        };
        return Some((Action::Native { what, with, version: version.into() }, late));
    }
    Some((compile_published_action(action, inputs(with), inliner, diags)?, None))
}

/// Warns about the first input that the action does not declare. The input is still passed, as on GitHub.
fn warn_about_unknown_input(provided: &Variables, known: &[&str], at: Position, diags: &mut Diagnostics) {
    let is_unknown =
        |name: &str| !name.is_empty() && known.iter().all(|known| !known.eq_ignore_ascii_case(name));
    if let Some((name, _)) = provided.iter().find(|(name, _)| is_unknown(name)) {
        let hint = closest_match(known.iter().copied(), name).map(|near| format!(". Did you mean {near:?}?"));
        diags.warn(at, format!("the action has no input {:?}{}", excerpt(name), hint.unwrap_or_default()));
    }
}

/// Compiles the commit's version of a local action. At run time, the workspace's version takes precedence.
fn compile_workspace_action(
    path: String,
    action: &Located<String>,
    with: Variables,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Option<(Action, Option<DeferredAction>)> {
    let location = ActionLocation { source: None, path: path.clone() };
    let expected = match inliner.files.action(&location) {
        Err(LoadError::NotFound) => {
            let why = "the step fails unless an earlier one puts it into the workspace";
            diags.warn(
                action.at,
                format!("there is no action.yml in {:?} at this commit; {why}", excerpt(&path)),
            );
            Action::default()
        }
        _ => inline_action(location.clone(), action, with.clone(), inliner, diags)?,
    };
    let locked = inliner.locked().map_err(|why| refuse(action, &why, diags)).ok()?;
    Some((
        expected,
        Some(DeferredAction::InWorkspace { path, with, digest: inliner.files.digest(&location), locked }),
    ))
}

pub(super) fn compile_published_action(
    action: &Located<String>,
    with: Variables,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Option<Action> {
    let name = action.value.as_str();
    let Some(remote) = Remote::parse(name) else {
        diags.invalid(
            action.at,
            format!("{:?} names no action. Expected OWNER/NAME[/PATH]@REF", excerpt(name)),
        );
        return None;
    };
    let is_pinned = common::text::is_commit_id(&remote.git_ref.to_ascii_lowercase());
    if !is_pinned && inliner.locked() == Ok(None) && inliner.files.has_lock(inliner.origin) {
        diags.warn(action.at, "this action is not locked, because actions.lock does not list this workflow; run `gh actions-lock`");
    }
    let written = remote.git_ref.clone();
    let remote = inliner.lock(remote).map_err(|why| refuse(action, &why, diags)).ok()?;
    let hint = if remote.git_ref == written { "" } else { " (the commit is from actions.lock)" };
    match inliner.files.pin(&remote) {
        PinResult::At(source) => {
            let location = ActionLocation { source: Some(source), path: remote.path };
            inline_action(location, action, with, inliner, diags)
        }
        PinResult::Refused(why) => {
            refuse(action, &(why + hint), diags);
            None
        }
        PinResult::Missing(why) => {
            diags.fails_job(action.at, refusal(action, &(why + hint)));
            None
        }
        // The other repository cannot be queried, as when linting. Return a placeholder that never runs.
        PinResult::Unknown => Some(unread_action(remote, with)),
    }
}

/// Its source has no commit.
fn unread_action(remote: Remote, inputs: Variables) -> Action {
    let source = ActionSource {
        repository: remote.repository,
        git_ref: remote.git_ref,
        clone_url: String::new(),
        commit: String::new(),
    };
    Action::Program(Box::new(Program {
        source: Some(source),
        path: remote.path,
        inputs,
        runtime: Runtime::Node { version: 24 },
        pre: ActionHook::default(),
        main: String::new(),
        post: ActionHook::default(),
    }))
}

fn refuse(action: &Located<String>, why: &impl std::fmt::Display, diags: &mut Diagnostics) {
    diags.unsupported(action.at, refusal(action, why));
}

fn refusal(action: &Located<String>, why: &impl std::fmt::Display) -> String {
    format!("cannot use the action {:?}: {why}", excerpt(&action.value))
}

/// Returns an action's default inputs followed by the provided inputs, which override the defaults. Names are
/// matched case-insensitively and take the spelling that the action declares.
fn inputs_with_defaults(declared: &[ActionInput], provided: Variables) -> Variables {
    let defaults =
        declared.iter().map(|input| (input.name.clone(), input.default.clone().unwrap_or_default()));
    let provided = provided.into_iter().map(|(name, value)| {
        let known = declared.iter().find(|input| input.name.eq_ignore_ascii_case(&name));
        (known.map_or(name, |input| input.name.clone()), value)
    });
    defaults.chain(provided).collect()
}

pub(super) fn inline_action(
    location: ActionLocation,
    action: &Located<String>,
    provided: Variables,
    inliner: &mut ActionInliner<'_>,
    diags: &mut Diagnostics,
) -> Option<Action> {
    if let Some(first) = inliner.stack.iter().position(|around| *around == location) {
        let around = inliner.stack[first..].iter().chain([&location]);
        let circle: Vec<_> = around.map(|location| excerpt(&location.to_string())).collect();
        diags.invalid(action.at, format!("the action uses itself: {}", circle.join(", ")));
        return None;
    }
    if inliner.stack.len() >= MAX_DEPTH {
        diags.invalid(action.at, format!("actions are nested more than {MAX_DEPTH} levels deep"));
        return None;
    }
    let (file, read) = match inliner.files.action(&location) {
        Ok(found) => found,
        Err(LoadError::NotFound) => {
            let shown = location.to_string();
            let shown = shown.strip_prefix("./").unwrap_or(&shown);
            diags
                .invalid(action.at, format!("there is no action.yml in {:?} at this commit", excerpt(shown)));
            return None;
        }
        Err(LoadError::TooMany) => {
            diags.unsupported(action.at, TooManyFiles.to_string());
            return None;
        }
    };
    let (read, errors) = &*read;
    if let Some(first) = errors.first() {
        diags.add(action.at.diagnostic(first.kind, format!("in {file}:{first}")));
        return None;
    }
    let read = read.as_ref()?;
    let is_container = matches!(&read.runs, Runs::Program { runtime: Runtime::Container { .. }, .. });
    let built_in = ["args", "entrypoint"].into_iter().filter(|_| is_container);
    let known: Vec<_> = read.inputs.iter().map(|input| input.name.as_str()).chain(built_in).collect();
    warn_about_unknown_input(&provided, &known, action.at, diags);
    let inputs = inputs_with_defaults(&read.inputs, provided);
    let (read, outputs) = match &read.runs {
        Runs::Steps { steps, outputs } => (steps, outputs.clone()),
        Runs::Program { runtime, pre, main, post } => {
            let ActionLocation { source, path } = location;
            if action.value.starts_with("./") && !pre.program.is_empty() {
                diags.warn(
                    action.at,
                    "the action's `pre` does not run, as on GitHub, because the action is in the workspace",
                );
            }
            let runtime = runtime.clone();
            let pre = pre.clone();
            let main = main.clone();
            let post = post.clone();
            let program = Program { source, path, inputs, runtime, pre, main, post };
            return Some(Action::Program(Box::new(program)));
        }
    };
    let mut errors = Diagnostics::default();
    inliner.stack.push(location.clone());
    let steps = compile_steps(read, &Defaults::default(), inliner, &mut errors);
    inliner.stack.pop();
    if errors.has_errors() {
        // Whoever mirrors actions needs all missing ones at once.
        let (of_job, others): (Vec<_>, Vec<_>) =
            errors.into_errors().into_iter().partition(|one| one.kind == Kind::FailsJob);
        for error in others.iter().take(1).chain(&of_job) {
            diags.add(action.at.diagnostic(error.kind, format!("in {file}:{error}")));
        }
        return None;
    }
    let ActionLocation { source, path } = location;
    Some(Action::Composite { path, inputs, steps, outputs, source: source.into() })
}
