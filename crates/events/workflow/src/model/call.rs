//! Checks calls of other workflows: whether the called workflow exists and accepts what it is given. Rules:
//! actions/languageservices `workflow-parser/src/model/converter/referencedWorkflow.ts`, `job/inputs.ts` and
//! `job/secrets.ts`.

use std::collections::HashSet;

use domain::ActionSource;
use serde::{Deserialize, Serialize};

use super::fields::{Dynamic, entries};
use super::job::{Call, Job, Secrets, Work};
use super::permissions::{Level, Permissions};
use super::workflow::Workflow;
use crate::diagnostic::{Diagnostic, excerpt};
use crate::diagnostic_list::Diagnostics;
use crate::file_cache::{FileCache, FileTracker, qualify_uses};
use crate::remote::Remote;

/// Provides the files of called workflows and actions.
pub trait Files {
    /// Reads a file, named either by a job's `uses` or by a repository path that starts with `./`. Returns
    /// None if the file does not exist or is too large.
    fn file(&self, uses: &str) -> Option<Vec<u8>>;
    /// Resolves a ref of another repository to a commit.
    fn pin(&self, _: &Remote) -> PinResult {
        PinResult::Unknown
    }
    /// Reads a file of another repository at the commit that [`Self::pin`] resolved. Returns None if the file
    /// does not exist or is too large.
    fn remote_file(&self, _: &ActionSource, _path: &str) -> Option<Vec<u8>> {
        None
    }
    /// Returns the full name of the branch or tag that [`Self::pin`] resolved, such as `refs/tags/v1`.
    fn full_ref(&self, _: &ActionSource) -> Option<String> {
        None
    }
    /// Whether this cache or artifact action runs as its published JavaScript instead of the built-in version.
    fn prefers_javascript(&self, _: &Remote) -> bool {
        false
    }
}

/// The result of resolving another repository's ref to a commit.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PinResult {
    /// Other repositories cannot be queried, for example while a file is only being linted.
    Unknown,
    /// The repository or ref cannot be used. Holds the reason.
    Refused(String),
    /// The server lacks the repository or ref, or does not share it. That can change without a new commit.
    Missing(String),
    At(ActionSource),
}

/// GitHub's limit on nested workflow calls. The top-level workflow counts as one level.
const MAX_LEVELS: usize = 10;
/// GitHub's limit on distinct called workflows, including those in nested calls.
const MAX_FILES: usize = 50;
/// Maximum number of calls to check. Repeated calls of the same workflow count each time.
const MAX_CALLS: usize = 256;

/// Checks the calls of a workflow. Reports called workflows that are missing or invalid, that do not accept
/// the given inputs or secrets, or that ask for more permissions than the caller has. Errors in nested calls
/// are reported at the call in this workflow that leads there.
///
/// `permissions` are the repository's defaults. They apply to callers that do not set their own.
#[must_use]
pub fn check_calls(workflow: &Workflow, files: &dyn Files, permissions: &Permissions) -> Vec<Diagnostic> {
    check_and_record_calls(workflow, None, &FileTracker::new(&FileCache::new(files)), permissions)
}

/// Works like [`check_calls`], but also records the used files in `files`.
pub(crate) fn check_and_record_calls(
    workflow: &Workflow,
    source: Option<&ActionSource>,
    files: &FileTracker<'_>,
    permissions: &Permissions,
) -> Vec<Diagnostic> {
    let mut diags = Diagnostics::default();
    CallChecker { files, called: HashSet::new(), followed: 0 }.check(
        workflow,
        source,
        permissions,
        1,
        &mut diags,
    );
    diags.into_errors()
}

struct CallChecker<'a> {
    files: &'a FileTracker<'a>,
    /// The distinct `uses` values checked so far.
    called: HashSet<String>,
    followed: usize,
}

impl CallChecker<'_> {
    /// Checks a workflow's calls recursively. `level` is 1 for the top-level workflow. `source` is the
    /// workflow's repository, or None for the run's own repository.
    fn check(
        &mut self,
        workflow: &Workflow,
        source: Option<&ActionSource>,
        permissions: &Permissions,
        level: usize,
        diags: &mut Diagnostics,
    ) {
        for job in &workflow.jobs {
            let Work::Call(call) = &job.work else { continue };
            let at = call.workflow.at;
            if level >= MAX_LEVELS {
                diags.invalid(at, format!("workflow calls are nested more than {MAX_LEVELS} levels deep"));
                return;
            }
            self.followed += 1;
            if self.followed > MAX_CALLS {
                diags.unsupported(at, format!("more than {MAX_CALLS} calls to other workflows"));
                return;
            }
            let uses = qualify_uses(&call.workflow.value, source);
            self.called.insert(uses.clone().into_owned());
            if self.called.len() > MAX_FILES {
                diags.invalid(at, format!("more than {MAX_FILES} different workflows are called"));
                return;
            }
            if Remote::parse(&uses).is_some_and(|remote| self.files.pin(&remote) == PinResult::Unknown) {
                continue;
            }
            let Some(read) = self.files.workflow(&uses) else {
                diags.invalid(at, "Unable to find reusable workflow");
                continue;
            };
            let (called, errors) = &*read;
            let mut found = errors.clone();
            if let Some(called) = called.as_ref().filter(|_| errors.is_empty()) {
                check(call, called, diags);
                let allowed =
                    job.permissions.as_ref().or(workflow.permissions.as_ref()).unwrap_or(permissions);
                check_permissions(job, call, called, allowed, diags);
                let mut within = Diagnostics::default();
                let source = self.files.resolve_source(&uses);
                self.check(called, source.as_ref(), allowed, level + 1, &mut within);
                found = within.into_errors();
            }
            if let Some(first) = found.first() {
                let message = format!("Error from called workflow {}:{first}", excerpt(&call.workflow.value));
                diags.add(at.diagnostic(first.kind, message));
            }
        }
    }
}

fn check(call: &Call, called: &Workflow, diags: &mut Diagnostics) {
    let at = call.workflow.at;
    let Some(callee_trigger) = called.on.iter().find(|trigger| trigger.event.value == "workflow_call") else {
        diags.invalid(at, "workflow_call key is not defined in the referenced workflow.");
        return;
    };
    let inputs: Vec<_> =
        callee_trigger.inputs.iter().map(|one| (one.name.value.as_str(), one.required)).collect();
    let provided: Vec<_> = call.with.iter().flat_map(entries).collect();
    check_arguments(&inputs, &provided, "Input", "input", call, diags);
    let secrets: Vec<_> =
        callee_trigger.secrets.iter().map(|one| (one.name.value.as_str(), one.required)).collect();
    let provided: Vec<_> = match &call.secrets {
        // Every secret is passed, so there is nothing to compare.
        Secrets::Inherit => return,
        Secrets::Nothing => Vec::new(),
        Secrets::Explicit(provided) => entries(provided).collect(),
    };
    check_arguments(&secrets, &provided, "Secret", "secret", call, diags);
}

/// Reports a called workflow, or a job in it, that requests more permissions than its caller has.
fn check_permissions(
    job: &Job,
    call: &Call,
    called: &Workflow,
    allowed: &Permissions,
    diags: &mut Diagnostics,
) {
    let workflow = excerpt(&call.workflow.value);
    let mut complain = |who: String, asked: &Permissions| {
        let beyond = asked.exceeding(allowed);
        if beyond.is_empty() {
            return;
        }
        let list = |level: fn(&(&str, Level, Level)) -> Level| {
            let shown = beyond.iter().map(|one| format!("{}: {}", one.0, level(one).as_str()));
            shown.collect::<Vec<_>>().join(", ")
        };
        let asked = list(|one| one.1);
        let allowed = list(|one| one.2);
        let message = format!("Error calling workflow '{workflow}'. The {who} is requesting '{asked}'");
        diags.invalid(job.id.at, format!("{message}, but is only allowed '{allowed}'."));
    };
    if let Some(asked) = &called.permissions {
        complain(format!("workflow '{workflow}'"), asked);
    }
    for nested in &called.jobs {
        if let Some(asked) = &nested.permissions {
            let name = match nested.name.as_ref().map(|name| &name.value) {
                Some(Dynamic::Literal(name)) => name,
                _ => &nested.id.value,
            };
            complain(format!("nested job '{}'", excerpt(name)), asked);
        }
    }
}

/// Reports required inputs or secrets that are missing, and provided ones that are not declared. Names are
/// compared case-insensitively.
fn check_arguments(
    declared: &[(&str, bool)],
    provided: &[super::fields::Entry<'_>],
    capital: &str,
    word: &str,
    call: &Call,
    diags: &mut Diagnostics,
) {
    let given_names: HashSet<_> = provided.iter().map(|entry| entry.key.to_ascii_lowercase()).collect();
    for (name, _) in declared.iter().filter(|(_, required)| *required) {
        if !given_names.contains(&name.to_ascii_lowercase()) {
            let message = format!("{capital} {} is required, but not provided while calling.", excerpt(name));
            diags.invalid(call.workflow.at, message);
        }
    }
    let taken_names: HashSet<_> = declared.iter().map(|(name, _)| name.to_ascii_lowercase()).collect();
    for entry in provided.iter().filter(|entry| !taken_names.contains(&entry.key.to_ascii_lowercase())) {
        let name = excerpt(entry.key);
        let message = format!("Invalid {word}, {name} is not defined in the referenced workflow.");
        diags.invalid(entry.value.at, message);
    }
}
