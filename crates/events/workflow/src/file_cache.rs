//! Caches the files that workflows use from their repository. Each file is fetched and parsed once, however
//! often it is used, and their number and size are limited.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::rc::Rc;

use domain::{ActionSource, LockedActions};
use sha2::{Digest, Sha256};

use crate::budget::Budget;
use crate::diagnostic::{Diagnostic, Position};
use crate::dialect::Dialect;
use crate::empty_properties;
use crate::lock::{self, Lock};
use crate::model::{ActionFile, Files, PinResult, Workflow, parse_action};
use crate::read::read_all;
use crate::remote::{Remote, local_directory};
use crate::template::Template;

/// Maximum number of files to fetch. Each file costs a request to git.
const MAX_FILES: usize = 512;
/// Maximum total size of the fetched files, before parsing.
const MAX_BYTES: usize = 32 * 1024 * 1024;
/// Maximum total size of the parsed files. Aliases and expressions make them larger than their source.
const PARSED_MIB: usize = 64;

/// The files that can define an action, in order of precedence.
const ACTION_FILES: [&str; 4] = ["action.yml", "action.yaml", "Dockerfile", "dockerfile"];

/// A parsed file and its errors.
pub(crate) type ParseResult<T> = (Option<T>, Vec<Diagnostic>);

/// Caches the files that are read while one event is expanded.
pub(crate) struct FileCache<'a> {
    files: &'a dyn Files,
    /// See [`crate::contexts::own_source`].
    own_source: Option<ActionSource>,
    /// The warnings about missing properties in each parsed file.
    property_warnings: RefCell<HashMap<String, Vec<Diagnostic>>>,
    cached: RefCell<BTreeMap<String, Option<Rc<[u8]>>>>,
    bytes: Cell<usize>,
    parsed: RefCell<Budget>,
    workflows: RefCell<HashMap<String, Option<Rc<ParseResult<Workflow>>>>>,
    actions: RefCell<HashMap<String, Rc<ParseResult<ActionFile>>>>,
    locks: RefCell<HashMap<String, Result<Lock, LockError>>>,
    /// The resolved commits of other repositories, keyed by `REPOSITORY@REF`.
    pins: RefCell<HashMap<String, PinResult>>,
}

/// Where a workflow file is. The default is for a file that is only linted.
#[derive(Clone, Copy, Default)]
pub(crate) struct Origin<'a> {
    /// In another repository, this is `REPOSITORY/PATH@REF`.
    pub(crate) path: &'a str,
    /// None for the run's own repository.
    pub(crate) source: Option<&'a ActionSource>,
}

/// An action's repository and directory. `source` is None for the workspace.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ActionLocation {
    pub(crate) source: Option<ActionSource>,
    /// The action's directory. Empty for the repository's root.
    pub(crate) path: String,
}

impl ActionLocation {
    fn join(&self, name: &str) -> String {
        if self.path.is_empty() { name.to_owned() } else { format!("{}/{name}", self.path) }
    }
}

impl std::fmt::Display for ActionLocation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.source {
            None => write!(f, "./{}", self.path),
            Some(source) => f.write_str(&remote_key(source, &self.path)),
        }
    }
}

/// Formats a path in another repository as `REPOSITORY/PATH@REF`, the syntax of `uses`.
pub(crate) fn remote_key(source: &ActionSource, path: &str) -> String {
    let slash = if path.is_empty() { "" } else { "/" };
    format!("{}{slash}{path}@{}", source.repository, source.git_ref)
}

/// Names the stored entry that has the full ref of `source`. No ref has a space, so no file has this name.
pub(crate) fn full_ref_key(source: &ActionSource) -> String {
    format!("{} ref", source.reference())
}

/// Why a file is not available.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum LoadError {
    /// The repository does not have the file, or the file is too large.
    NotFound,
    /// The limits on the number or total size of files are exceeded.
    TooMany,
}

/// The error to show for [`LoadError::TooMany`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "workflows and actions use more than {MAX_FILES} files or {} MiB at this commit, or take more than \
     {PARSED_MIB} MiB when they are parsed",
    MAX_BYTES / (1024 * 1024)
)]
pub(crate) struct TooManyFiles;

/// Why `actions.lock` gives no commit for an action.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum LockError {
    #[error(transparent)]
    TooManyFiles(#[from] TooManyFiles),
    #[error("{file}:{diagnostic}")]
    Invalid { file: String, diagnostic: Diagnostic },
    #[error(transparent)]
    NotListed(#[from] lock::NotListed),
}

impl<'a> FileCache<'a> {
    pub(crate) fn new(files: &'a dyn Files) -> Self {
        Self {
            files,
            own_source: None,
            property_warnings: RefCell::default(),
            cached: RefCell::default(),
            bytes: Cell::default(),
            parsed: RefCell::new(Budget::mebibytes(PARSED_MIB)),
            workflows: RefCell::default(),
            actions: RefCell::default(),
            locks: RefCell::default(),
            pins: RefCell::default(),
        }
    }

    pub(crate) fn with_own_source(self, own_source: Option<ActionSource>) -> Self {
        Self { own_source, ..self }
    }

    fn record_parsed(&self, name: &str, template: &Template) {
        self.parsed.borrow_mut().add(template.size());
        self.property_warnings.borrow_mut().insert(name.to_owned(), empty_properties::never_set(template));
    }

    fn file(&self, name: &str) -> Result<Rc<[u8]>, LoadError> {
        let Some(remote) = Remote::parse(name) else { return self.cached(name, || self.files.file(name)) };
        match self.pin(&remote) {
            PinResult::At(source) => self.repository_file(Some(&source), &remote.path).1,
            PinResult::Unknown | PinResult::Refused(_) | PinResult::Missing(_) => Err(LoadError::NotFound),
        }
    }

    fn cached(&self, name: &str, read: impl FnOnce() -> Option<Vec<u8>>) -> Result<Rc<[u8]>, LoadError> {
        if let Some(known) = self.cached.borrow().get(name) {
            return known.clone().ok_or(LoadError::NotFound);
        }
        if self.cached.borrow().len() >= MAX_FILES || self.bytes.get() >= MAX_BYTES {
            return Err(LoadError::TooMany);
        }
        let found: Option<Rc<[u8]>> = read().map(Rc::from);
        self.bytes.set(self.bytes.get() + found.as_ref().map_or(0, |bytes| bytes.len()));
        self.cached.borrow_mut().insert(name.to_owned(), found.clone());
        found.ok_or(LoadError::NotFound)
    }

    /// Returns the parsed workflow that a job's `uses` refers to, or None if the file is not available.
    pub(crate) fn workflow(&self, uses: &str) -> Option<Rc<ParseResult<Workflow>>> {
        if let Some(known) = self.workflows.borrow().get(uses) {
            return known.clone();
        }
        let parse = |bytes: Rc<[u8]>| {
            if self.parsed.borrow().check().is_err() {
                return (None, vec![Position::START.unsupported(TooManyFiles.to_string())]);
            }
            let (read, complaints) = read_all(&bytes, Dialect::from_path(uses));
            read.iter().for_each(|(_, template)| self.record_parsed(uses, template));
            (read.map(|(workflow, _)| workflow), complaints.into_errors())
        };
        let found = self.file(uses).ok().map(parse).map(Rc::new);
        self.workflows.borrow_mut().insert(uses.to_owned(), found.clone());
        found
    }

    fn pin(&self, at: &Remote) -> PinResult {
        let place = at.repository_at_ref();
        if let Some(known) = self.pins.borrow().get(&place) {
            return known.clone();
        }
        if self.pins.borrow().len() >= MAX_FILES {
            return PinResult::Refused(TooManyFiles.to_string());
        }
        let found = self.files.pin(at);
        self.pins.borrow_mut().insert(place, found.clone());
        found
    }

    /// Reads a file from `source`, or from the run's own repository. Returns the file's cache key and
    /// contents.
    fn repository_file(
        &self,
        source: Option<&ActionSource>,
        path: &str,
    ) -> (String, Result<Rc<[u8]>, LoadError>) {
        let name = source.map_or_else(|| format!("./{path}"), |source| remote_key(source, path));
        let read = self.cached(&name, || match source {
            None => self.files.file(&name),
            Some(source) => self.files.remote_file(source, path),
        });
        (name, read)
    }

    fn get_or_parse_action(
        &self,
        name: &str,
        bytes: &[u8],
    ) -> Result<Rc<ParseResult<ActionFile>>, LoadError> {
        if let Some(known) = self.actions.borrow().get(name) {
            return Ok(Rc::clone(known));
        }
        self.parsed.borrow().check().map_err(|_| LoadError::TooMany)?;
        let (read, complaints) = parse_action(bytes);
        read.iter().for_each(|(_, template)| self.record_parsed(name, template));
        let read = Rc::new((read.map(|(action, _)| action), complaints.into_errors()));
        self.actions.borrow_mut().insert(name.to_owned(), Rc::clone(&read));
        Ok(read)
    }
}

/// Converts `$/path` to `./path`, so that a file has only one name in the cache.
fn canonical_name(uses: &str) -> Cow<'_, str> {
    match uses.strip_prefix("$/") {
        Some(path) => format!("./{path}").into(),
        None => uses.into(),
    }
}

/// Rewrites a local `uses` inside another repository's workflow to the full `REPOSITORY/PATH@REF` form.
/// `around` is the calling workflow's repository. If it is None, `uses` is returned unchanged.
pub(crate) fn qualify_uses<'a>(uses: &'a str, around: Option<&ActionSource>) -> Cow<'a, str> {
    let path = around.and_then(|source| Some((source, local_directory(uses)?)));
    path.map_or_else(|| uses.into(), |(source, path)| remote_key(source, &path).into())
}

/// Records which files a workflow uses. Deferred jobs store these files, because they are expanded later.
pub(crate) struct FileTracker<'a> {
    cache: &'a FileCache<'a>,
    names: RefCell<BTreeSet<String>>,
    pins: RefCell<BTreeMap<String, ActionSource>>,
    /// Why each ref is missing, by [`missing_key`].
    missing: RefCell<BTreeMap<String, String>>,
}

impl<'a> FileTracker<'a> {
    pub(crate) fn new(cache: &'a FileCache<'a>) -> Self {
        Self { cache, names: RefCell::default(), pins: RefCell::default(), missing: RefCell::default() }
    }

    /// Returns an empty tracker that shares this tracker's cache.
    pub(crate) fn fresh(&self) -> Self {
        Self::new(self.cache)
    }

    /// Copies the resolved action commits from `other` into this tracker.
    pub(crate) fn merge_pins(&self, other: &Self) {
        self.pins.borrow_mut().extend(other.pins.borrow().clone());
    }

    fn record_if_found<T>(&self, name: &str, found: Option<T>) -> Option<T> {
        if found.is_some() {
            self.names.borrow_mut().insert(name.to_owned());
        }
        found
    }

    pub(crate) fn file(&self, name: &str) -> Option<Rc<[u8]>> {
        let name = canonical_name(name);
        self.resolve_source(&name);
        self.record_if_found(&name, self.cache.file(&name).ok())
    }

    pub(crate) fn workflow(&self, uses: &str) -> Option<Rc<ParseResult<Workflow>>> {
        let uses = canonical_name(uses);
        self.resolve_source(&uses);
        self.record_if_found(&uses, self.cache.workflow(&uses))
    }

    /// Resolves the repository and commit that `uses` refers to. Returns None for a local or unresolvable
    /// path.
    pub(crate) fn resolve_source(&self, uses: &str) -> Option<ActionSource> {
        match self.pin(&Remote::parse(uses)?) {
            PinResult::At(source) => {
                // A deferred job must store the ref with the workflow.
                self.full_ref(&source);
                Some(source)
            }
            PinResult::Unknown | PinResult::Refused(_) | PinResult::Missing(_) => None,
        }
    }

    pub(crate) fn own_source(&self) -> Option<&ActionSource> {
        self.cache.own_source.as_ref()
    }

    /// See [`Files::full_ref`].
    pub(crate) fn full_ref(&self, source: &ActionSource) -> Option<String> {
        let name = full_ref_key(source);
        let found = self.cache.cached(&name, || self.cache.files.full_ref(source).map(String::into_bytes));
        self.record_if_found(&name, found.ok()).map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
    }

    /// Returns a warning for each missing property that the workflows and actions used so far ask for.
    pub(crate) fn property_warnings(&self) -> Vec<String> {
        let mut all = Vec::new();
        for name in self.names.borrow().iter() {
            for warning in self.cache.property_warnings.borrow().get(name).into_iter().flatten() {
                all.push(format!("in {}:{warning}", name.trim_start_matches("./")));
            }
        }
        all
    }

    /// Resolves a ref of another repository to a commit, and records the result.
    pub(crate) fn pin(&self, at: &Remote) -> PinResult {
        let found = self.cache.pin(at);
        if let PinResult::At(source) = &found {
            self.pins.borrow_mut().insert(at.repository_at_ref(), source.clone());
        } else if let PinResult::Missing(why) = &found {
            self.missing.borrow_mut().insert(missing_key(at), why.clone());
        }
        found
    }

    /// Returns what the `actions.lock` of a workflow's own repository says of it. None if nothing.
    pub(crate) fn locked_actions(&self, workflow: Origin<'_>) -> Result<Option<LockedActions>, LockError> {
        if workflow.path.is_empty() {
            return Ok(None);
        }
        let (name, bytes) = match self.cache.repository_file(workflow.source, lock::PATH) {
            (name, Ok(bytes)) => (name, bytes),
            (_, Err(LoadError::NotFound)) => return Ok(None),
            (_, Err(LoadError::TooMany)) => return Err(TooManyFiles.into()),
        };
        self.names.borrow_mut().insert(name.clone());
        let parse = |name: &String| {
            Lock::parse(&bytes).map_err(|diagnostic| LockError::Invalid {
                file: name.trim_start_matches("./").to_owned(),
                diagnostic,
            })
        };
        let remote = workflow.source.and_then(|_| Remote::parse(workflow.path));
        let mut locks = self.cache.locks.borrow_mut();
        let lock = locks.entry(name).or_insert_with_key(parse).as_ref().map_err(Clone::clone)?;
        Ok(lock.actions_of(remote.as_ref().map_or(workflow.path, |remote| &remote.path)))
    }

    pub(crate) fn has_lock(&self, workflow: Origin<'_>) -> bool {
        !workflow.path.is_empty() && self.cache.repository_file(workflow.source, lock::PATH).1.is_ok()
    }

    pub(crate) fn prefers_javascript(&self, at: &Remote) -> bool {
        self.cache.files.prefers_javascript(at)
    }

    /// Finds and parses the action in a directory. Returns the name of its definition file and the parse
    /// result.
    pub(crate) fn action(
        &self,
        place: &ActionLocation,
    ) -> Result<(String, Rc<ParseResult<ActionFile>>), LoadError> {
        for name in ACTION_FILES {
            let path = place.join(name);
            let (file, read) = self.cache.repository_file(place.source.as_ref(), &path);
            match read {
                Ok(bytes) => {
                    self.names.borrow_mut().insert(file.clone());
                    let read = match name.starts_with("action") {
                        true => self.cache.get_or_parse_action(&file, &bytes)?,
                        false => Rc::new((Some(ActionFile::from_dockerfile(name)), Vec::new())),
                    };
                    return Ok((file.trim_start_matches("./").to_owned(), read));
                }
                Err(LoadError::NotFound) => {}
                Err(LoadError::TooMany) => return Err(LoadError::TooMany),
            }
        }
        Err(LoadError::NotFound)
    }

    /// Hashes an action's definition file, to detect changes without parsing it. None if there is no such
    /// file.
    pub(crate) fn digest(&self, place: &ActionLocation) -> Option<[u8; 32]> {
        ACTION_FILES.into_iter().find_map(|name| {
            let bytes = self.cache.repository_file(place.source.as_ref(), &place.join(name)).1.ok()?;
            Some(Sha256::new_with_prefix(name).chain_update(bytes).finalize().into())
        })
    }

    /// Returns the actions from other repositories that were used so far, with their resolved commits.
    pub(crate) fn pinned(&self) -> Vec<domain::PinnedAction> {
        let pin = |(place, source): (&String, &ActionSource)| domain::PinnedAction {
            uses: place.as_str().into(),
            commit: source.commit.as_str().into(),
        };
        self.pins.borrow().iter().map(pin).collect()
    }

    /// Returns the names and contents of the files used so far. Each ref of another repository adds an entry
    /// with its clone URL and commit, which [`read_pin`] parses.
    pub(crate) fn stored_entries(&self) -> Vec<(String, String)> {
        let pins = self.pins.borrow();
        let pins = pins.iter().map(|(place, of)| (place.clone(), format!("{} {}", of.clone_url, of.commit)));
        let text = |name: &String| {
            let known = self.cache.cached.borrow().get(name).cloned();
            let bytes = known.unwrap_or_else(|| self.cache.file(name).ok())?;
            Some((name.clone(), String::from_utf8_lossy(&bytes).into_owned()))
        };
        pins.chain(self.names.borrow().iter().filter_map(text)).chain(self.missing.borrow().clone()).collect()
    }
}

/// No path and no ref has a control character.
const MISSING_PREFIX: &str = "missing\t";

/// Names the entry of [`FileTracker::stored_entries`] that says why a ref is missing.
pub(crate) fn missing_key(at: &Remote) -> String {
    format!("{MISSING_PREFIX}{}", at.repository_at_ref())
}

/// Returns whether an action of a deferred job was missing when its run was created.
#[must_use]
pub fn lacks_action(spec: &domain::UndecidedSpec) -> bool {
    spec.files.iter().any(|(name, _)| name.starts_with(MISSING_PREFIX))
}

/// Parses the clone URL and commit from an entry that [`FileTracker::stored_entries`] wrote.
pub(crate) fn read_pin(at: &Remote, text: &str) -> Option<ActionSource> {
    let (clone_url, commit) = text.split_once(' ')?;
    Some(ActionSource {
        repository: at.repository.clone(),
        git_ref: at.git_ref.clone(),
        clone_url: clone_url.to_owned(),
        commit: commit.to_owned(),
    })
}
