//! Checks calls of other workflows: whether the called workflow exists and accepts what it is given. Rules:
//! actions/languageservices `workflow-parser/src/model/converter/referencedWorkflow.ts`, `job/inputs.ts` and
//! `job/secrets.ts`.
//!
//! Must not depend on where the called files come from: [`Files`] provides them.

use std::collections::HashSet;

use domain::ActionSource;
use serde::{Deserialize, Serialize};

use super::fields::{Dynamic, entries};
use super::job::{Call, Job, Secrets, Work};
use super::permissions::{Level, Permissions};
use super::workflow::Workflow;
use crate::complaints::Complaints;
use crate::diagnostic::{Diagnostic, cut};
use crate::library::{Library, Used, seen_from};
use crate::remote::Remote;

/// Provides the files of called workflows and actions.
pub trait Files {
    /// Reads the file that a job's `uses` names, or a file of the repository by its path, which then begins
    /// with `./`. None if there is no such file or it is too large.
    fn file(&self, uses: &str) -> Option<Vec<u8>>;
    /// Finds the commit that a ref of another repository names.
    fn pin(&self, _: &Remote) -> Pinned {
        Pinned::Unknown
    }
    /// Reads a file of another repository at the commit that [`Self::pin`] found. None as for [`Self::file`].
    fn remote_file(&self, _: &ActionSource, _path: &str) -> Option<Vec<u8>> {
        None
    }
    /// Whether this cache or artifact action runs as its published JavaScript instead of the built-in version.
    fn prefers_javascript(&self, _: &Remote) -> bool {
        false
    }
}

/// The result of a search for an action of another repository.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Pinned {
    /// Other repositories cannot be asked here, for example while a file is only checked.
    Unknown,
    /// The action cannot be used, for this reason.
    Refused(String),
    At(ActionSource),
}

/// Includes the first workflow. The same as GitHub's.
const MAX_LEVELS: usize = 10;
/// Different called files, including those that called workflows call. The same as GitHub's.
const MAX_FILES: usize = 50;
/// Calls that are followed, including repeated ones.
const MAX_CALLS: usize = 256;

/// Checks the calls of a workflow. Reports called workflows that are missing or invalid, that do not accept
/// the given inputs or secrets, or that ask for more permissions than the caller has. Errors in nested calls
/// are reported at the call in this workflow that leads there.
///
/// `permissions` are the repository's, for callers that do not set their own.
#[must_use]
pub fn check_calls(workflow: &Workflow, files: &dyn Files, permissions: &Permissions) -> Vec<Diagnostic> {
    calls((workflow, None), &Used::new(&Library::new(files)), permissions)
}

/// As [`check_calls`], and records the files in `files`.
pub(crate) fn calls(
    first: (&Workflow, Option<&ActionSource>),
    files: &Used<'_>,
    permissions: &Permissions,
) -> Vec<Diagnostic> {
    let mut c = Complaints::default();
    Calls { files, called: HashSet::new(), followed: 0 }.check(first, permissions, 1, &mut c);
    c.sorted()
}

struct Calls<'a> {
    files: &'a Used<'a>,
    /// The values of `uses` that were followed.
    called: HashSet<String>,
    followed: usize,
}

impl Calls<'_> {
    /// `level` is 1 for the first workflow. `source` is where the workflow is, if in another repository.
    fn check(
        &mut self,
        (workflow, source): (&Workflow, Option<&ActionSource>),
        permissions: &Permissions,
        level: usize,
        c: &mut Complaints,
    ) {
        for job in &workflow.jobs {
            let Work::Call(call) = &job.work else { continue };
            let at = call.workflow.at;
            if level >= MAX_LEVELS {
                c.invalid(at, format!("workflow calls are nested more than {MAX_LEVELS} levels deep"));
                return;
            }
            self.followed += 1;
            if self.followed > MAX_CALLS {
                c.unsupported(at, format!("more than {MAX_CALLS} calls to other workflows"));
                return;
            }
            let uses = seen_from(&call.workflow.value, source);
            self.called.insert(uses.clone().into_owned());
            if self.called.len() > MAX_FILES {
                c.invalid(at, format!("more than {MAX_FILES} different workflows are called"));
                return;
            }
            if Remote::parse(&uses).is_some_and(|remote| self.files.pin(&remote) == Pinned::Unknown) {
                continue;
            }
            let Some(read) = self.files.workflow(&uses) else {
                c.invalid(at, "Unable to find reusable workflow");
                continue;
            };
            let (called, wrong) = &*read;
            let mut found = wrong.clone();
            if let Some(called) = called.as_ref().filter(|_| wrong.is_empty()) {
                check(call, called, c);
                let allowed =
                    job.permissions.as_ref().or(workflow.permissions.as_ref()).unwrap_or(permissions);
                check_permissions(job, call, called, allowed, c);
                let mut within = Complaints::default();
                let source = self.files.source_of(&uses);
                self.check((called, source.as_ref()), allowed, level + 1, &mut within);
                found = within.sorted();
            }
            if let Some(first) = found.first() {
                let message = format!("Error from called workflow {}:{first}", cut(&call.workflow.value));
                c.add(at.says_of(first.kind, message));
            }
        }
    }
}

fn check(call: &Call, called: &Workflow, c: &mut Complaints) {
    let at = call.workflow.at;
    let Some(takes) = called.on.iter().find(|trigger| trigger.event.value == "workflow_call") else {
        c.invalid(at, "workflow_call key is not defined in the referenced workflow.");
        return;
    };
    let inputs: Vec<_> = takes.inputs.iter().map(|one| (one.name.value.as_str(), one.required)).collect();
    let given: Vec<_> = call.with.iter().flat_map(entries).collect();
    compare(&inputs, &given, ("Input", "input"), call, c);
    let secrets: Vec<_> = takes.secrets.iter().map(|one| (one.name.value.as_str(), one.required)).collect();
    let given: Vec<_> = match &call.secrets {
        // Every secret is passed, so there is nothing to compare.
        Secrets::Inherit => return,
        Secrets::Nothing => Vec::new(),
        Secrets::Given(given) => entries(given).collect(),
    };
    compare(&secrets, &given, ("Secret", "secret"), call, c);
}

/// A called workflow must not ask for more permissions than its caller has.
fn check_permissions(job: &Job, call: &Call, called: &Workflow, allowed: &Permissions, c: &mut Complaints) {
    let workflow = cut(&call.workflow.value);
    let mut complain = |who: String, asked: &Permissions| {
        let beyond = asked.beyond(allowed);
        if beyond.is_empty() {
            return;
        }
        let list = |level: fn(&(&str, Level, Level)) -> Level| {
            let shown = beyond.iter().map(|one| format!("{}: {}", one.0, level(one).as_str()));
            shown.collect::<Vec<_>>().join(", ")
        };
        let (asked, allowed) = (list(|one| one.1), list(|one| one.2));
        let message = format!("Error calling workflow '{workflow}'. The {who} is requesting '{asked}'");
        c.invalid(job.id.at, format!("{message}, but is only allowed '{allowed}'."));
    };
    if let Some(asked) = &called.permissions {
        complain(format!("workflow '{workflow}'"), asked);
    }
    for nested in &called.jobs {
        if let Some(asked) = &nested.permissions {
            let name = match nested.name.as_ref().map(|name| &name.value) {
                Some(Dynamic::Is(name)) => name,
                _ => &nested.id.value,
            };
            complain(format!("nested job '{}'", cut(name)), asked);
        }
    }
}

/// Reports required values that are not given, and given values that are not declared. Names are compared
/// without case.
fn compare(
    taken: &[(&str, bool)],
    given: &[super::fields::Entry<'_>],
    (capital, word): (&str, &str),
    call: &Call,
    c: &mut Complaints,
) {
    let given_names: HashSet<_> = given.iter().map(|entry| entry.key.to_ascii_lowercase()).collect();
    for (name, _) in taken.iter().filter(|(_, required)| *required) {
        if !given_names.contains(&name.to_ascii_lowercase()) {
            let message = format!("{capital} {} is required, but not provided while calling.", cut(name));
            c.invalid(call.workflow.at, message);
        }
    }
    let taken_names: HashSet<_> = taken.iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
    for entry in given.iter().filter(|entry| !taken_names.contains(&entry.key.to_ascii_lowercase())) {
        let name = cut(entry.key);
        let message = format!("Invalid {word}, {name} is not defined in the referenced workflow.");
        c.invalid(entry.value.at, message);
    }
}
