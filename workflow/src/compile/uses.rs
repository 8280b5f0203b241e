//! Converts `uses` of a step: actions built into Troupe, images, and actions of this and other repositories.

use domain::{Action, ActionSource, LateAction, Native, Program, Runtime, Variables};

use super::step::{Defaults, inputs, steps};
use crate::budget::Budget;
use crate::built_in;
use crate::complaints::Complaints;
use crate::diagnostic::{At, cut, nearest};
use crate::library::{Missing, Place, Used};
use crate::model::{ActionInput, Files, Located, Pinned, Runs};
use crate::remote::Remote;
use crate::template::Template;

/// The same as GitHub's.
const MAX_DEPTH: usize = 10;
/// Per workflow file. The steps of an action count each time it is used.
const MAX_STEPS: usize = 10_000;
/// For the steps of one job. Each has its own copy of its defaults, and of the action that it uses.
const STEPS: Budget = Budget::mebibytes(8);

/// How the names of actions begin that report to a run on GitHub, or need its identity.
const NEED_GITHUB: [&str; 3] = ["github/codeql-action/", "actions/deploy-pages", "actions/attest"];

/// Expands actions into their steps, which may use actions themselves. One limit covers all steps, however
/// they are nested.
pub(crate) struct Unfolding<'a> {
    pub(super) files: &'a Used<'a>,
    left: usize,
    budget: Budget,
    /// The actions that are being expanded, the outermost first.
    within: Vec<Place>,
    /// Where the workflow is, if it is in another repository.
    source: Option<&'a ActionSource>,
}

impl<'a> Unfolding<'a> {
    pub(crate) fn new(files: &'a Used<'a>, source: Option<&'a ActionSource>) -> Self {
        Self { files, left: MAX_STEPS, budget: STEPS, within: Vec::new(), source }
    }

    pub(super) fn begin_job(&mut self) {
        self.budget = STEPS;
    }

    /// Counts the bytes of a step. Reports an error and returns false if the job's steps are too large.
    pub(super) fn take_bytes(&mut self, bytes: usize, at: At, c: &mut Complaints) -> bool {
        let Err(over) = self.budget.take(bytes) else { return true };
        c.unsupported(at, format!("the steps of the job take {over}, those of actions included"));
        false
    }

    /// Counts one more step. Reports an error and returns false if that is too many.
    pub(super) fn take(&mut self, at: At, c: &mut Complaints) -> bool {
        if self.left == 0 {
            c.unsupported(at, format!("more than {MAX_STEPS} steps, those of actions included"));
            return false;
        }
        self.left -= 1;
        true
    }
}

/// For workflows without a repository.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoFiles;

impl Files for NoFiles {
    fn file(&self, _: &str) -> Option<Vec<u8>> {
        None
    }
}

/// The path in `uses: ./path` or `$/path`, which is in the same repository.
pub(crate) fn own_path(uses: &str) -> Option<&str> {
    uses.strip_prefix("./").or_else(|| uses.strip_prefix("$/"))
}

/// The directory in the repository that `uses` names. None if it names something elsewhere or a path outside
/// the repository.
#[must_use]
pub fn directory_of(uses: &str) -> Option<String> {
    let path = own_path(uses)?;
    let parts: Vec<_> = path.split('/').filter(|part| !matches!(*part, "" | ".")).collect();
    let fine = |part: &&str| *part != ".." && !part.contains(char::is_control);
    parts.iter().all(fine).then(|| parts.join("/"))
}

/// The step's action, and what may take its place when the step is reached.
pub(super) fn uses(
    action: &Located<String>,
    with: Option<&Template>,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Option<(Action, Option<LateAction>)> {
    let name = action.value.as_str();
    if let Some(image) = name.strip_prefix("docker://") {
        if image.is_empty() || image.starts_with('-') || image.contains(char::is_whitespace) {
            c.unsupported(action.at, format!("invalid image name {:?}", cut(image)));
            return None;
        }
        return Some((Action::Docker { image: image.to_owned(), with: inputs(with) }, None));
    }
    if let Some(path) = directory_of(name) {
        if name.starts_with("./") {
            return in_workspace(path, action, inputs(with), unfolding, c);
        }
        // `$/` is the repository of the file that says it.
        let source = match unfolding.within.last() {
            Some(around) => around.source.clone(),
            None => unfolding.source.cloned(),
        };
        let found = unfold(Place { source, path }, action, inputs(with), unfolding, c)?;
        if matches!(&found, Action::Program(program) if program.source.is_none()) {
            c.warn(
                action.at,
                "only action.yml comes from the commit here; the action's program is read from the workspace"
                    .to_owned(),
            );
        }
        return Some((found, None));
    }
    // The same action is built in under the URL of any server.
    let path =
        name.split_once("://").and_then(|(_, rest)| rest.split_once('/')).map_or(name, |(_, path)| path);
    let known = path.split_once('@').map_or(path, |(name, _)| name);
    if let Some(what) = Native::ALL.into_iter().find(|native| native.as_str().eq_ignore_ascii_case(known))
        && (what == Native::Checkout
            || !Remote::parse(name).is_some_and(|at| unfolding.files.prefers_javascript(&at)))
    {
        let (git_ref, mut with) = (path.split_once('@').map_or("", |(_, git_ref)| git_ref), inputs(with));
        let version = super::versions::behaviour(what, git_ref);
        let (used, ignored) = built_in::input_names(what);
        check_inputs(&with, &Vec::from_iter(used.split(' ').chain(ignored.split(' '))), action.at, c);
        super::versions::add_defaults(what, git_ref, &mut with);
        // The published artifact actions up to version 3 need a service that nodes do not have.
        let late = (version != 3 && built_in::may_fall_short(what, &with))
            .then(|| LateAction::Published { uses: name.to_owned() });
        return Some((Action::Native { what, with, version: version.into() }, late));
    }
    if NEED_GITHUB.iter().any(|start| known.to_ascii_lowercase().starts_with(start)) {
        c.warn(action.at, "this action works only in runs on GitHub; see docs/move-from-github.md");
    }
    Some((published(action, inputs(with), unfolding, c)?, None))
}

/// Warns of an unknown input. The action still gets it, as on GitHub.
fn check_inputs(given: &Variables, known: &[&str], at: At, c: &mut Complaints) {
    let is_unknown =
        |name: &str| !name.is_empty() && known.iter().all(|known| !known.eq_ignore_ascii_case(name));
    if let Some((name, _)) = given.iter().find(|(name, _)| is_unknown(name)) {
        let hint = nearest(known.iter().copied(), name).map(|near| format!(". Did you mean {near:?}?"));
        c.warn(at, format!("the action has no input {:?}{}", cut(name), hint.unwrap_or_default()));
    }
}

/// The commit's action is only what the step expects to find in the workspace.
fn in_workspace(
    path: String,
    action: &Located<String>,
    with: Variables,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Option<(Action, Option<LateAction>)> {
    let place = Place { source: None, path: path.clone() };
    let expected = match unfolding.files.action(&place) {
        Err(Missing::NotThere) => {
            let why = "the step fails unless an earlier one puts it into the workspace";
            c.warn(action.at, format!("there is no action.yml in {:?} at this commit; {why}", cut(&path)));
            Action::default()
        }
        _ => unfold(place.clone(), action, with.clone(), unfolding, c)?,
    };
    Some((expected, Some(LateAction::InWorkspace { path, with, digest: unfolding.files.digest(&place) })))
}

pub(super) fn published(
    action: &Located<String>,
    with: Variables,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Option<Action> {
    let name = action.value.as_str();
    let Some(remote) = Remote::parse(name) else {
        c.invalid(action.at, format!("{:?} names no action. Expected OWNER/NAME[/PATH]@REF", cut(name)));
        return None;
    };
    match unfolding.files.pin(&remote) {
        Pinned::At(source) => {
            let place = Place { source: Some(source), path: remote.path };
            unfold(place, action, with, unfolding, c)
        }
        Pinned::Refused(why) => {
            c.unsupported(action.at, format!("cannot use the action {:?}: {why}", cut(name)));
            None
        }
        // The file is only checked here. Nothing can be said about this step, and nobody runs it.
        Pinned::Unknown => Some(Action::default()),
    }
}

/// The inputs of an action: first the defaults, then the given values, which win because later ones do. Names
/// are matched without case and spelled as the action declares them.
fn taken(declared: &[ActionInput], given: Variables) -> Variables {
    let defaults =
        declared.iter().map(|input| (input.name.clone(), input.default.clone().unwrap_or_default()));
    let given = given.into_iter().map(|(name, value)| {
        let known = declared.iter().find(|input| input.name.eq_ignore_ascii_case(&name));
        (known.map_or(name, |input| input.name.clone()), value)
    });
    defaults.chain(given).collect()
}

pub(super) fn unfold(
    place: Place,
    action: &Located<String>,
    given: Variables,
    unfolding: &mut Unfolding<'_>,
    c: &mut Complaints,
) -> Option<Action> {
    if let Some(first) = unfolding.within.iter().position(|around| *around == place) {
        let around = unfolding.within[first..].iter().chain([&place]);
        let circle: Vec<_> = around.map(|place| cut(&place.to_string())).collect();
        c.invalid(action.at, format!("the action uses itself: {}", circle.join(", ")));
        return None;
    }
    if unfolding.within.len() >= MAX_DEPTH {
        c.invalid(action.at, format!("actions are nested more than {MAX_DEPTH} levels deep"));
        return None;
    }
    let (file, read) = match unfolding.files.action(&place) {
        Ok(found) => found,
        Err(Missing::NotThere) => {
            let shown = place.to_string();
            let shown = shown.strip_prefix("./").unwrap_or(&shown);
            c.invalid(action.at, format!("there is no action.yml in {:?} at this commit", cut(shown)));
            return None;
        }
        Err(Missing::TooMany) => {
            c.unsupported(action.at, Missing::too_many());
            return None;
        }
    };
    let (read, wrong) = &*read;
    if let Some(first) = wrong.first() {
        c.add(action.at.says_of(first.kind, format!("in {file}:{first}")));
        return None;
    }
    let read = read.as_ref()?;
    let is_container = matches!(&read.runs, Runs::Program { runtime: Runtime::Container { .. }, .. });
    let built_in = ["args", "entrypoint"].into_iter().filter(|_| is_container);
    let known: Vec<_> = read.inputs.iter().map(|input| input.name.as_str()).chain(built_in).collect();
    check_inputs(&given, &known, action.at, c);
    let inputs = taken(&read.inputs, given);
    let (read, outputs) = match &read.runs {
        Runs::Steps { steps, outputs } => (steps, outputs.clone()),
        Runs::Program { runtime, pre, main, post } => {
            let Place { source, path } = place;
            let (runtime, pre, main, post) = (runtime.clone(), pre.clone(), main.clone(), post.clone());
            let program = Program { source, path, inputs, runtime, pre, main, post };
            return Some(Action::Program(Box::new(program)));
        }
    };
    let mut wrong = Complaints::default();
    unfolding.within.push(place.clone());
    let steps = steps(read, &Defaults::default(), unfolding, &mut wrong);
    unfolding.within.pop();
    if let Some(first) = wrong.sorted().first() {
        c.add(action.at.says_of(first.kind, format!("in {file}:{first}")));
        return None;
    }
    let Place { source, path } = place;
    Some(Action::Composite { path, inputs, steps, outputs, source: source.into() })
}
