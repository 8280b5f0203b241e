//! Gives an expansion access to a repository's files at one commit and to the event's changed paths. The
//! methods block, so call them only from blocking threads.

use std::collections::HashMap;
use std::sync::OnceLock;

use domain::{ActionSource, Event, EventKind, RepoId};
use git::{Mirrors, Source};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use workflow::model::PinResult;
use workflow::{Remote, local_directory};

use super::failure::ExpansionError;
use super::filter_range::{FilterRange, FilterRanges};
use super::outages::Outage;
use super::pins::ActionPins;
use crate::isolation::tasks::{Repository, WorkflowFiles};

pub(super) struct CommitFiles {
    mirrors: Mirrors,
    /// Resolves and reads actions from other repositories.
    pins: ActionPins,
    repo: RepoId,
    commit: String,
    /// The commit's workflow files, which are already in memory.
    workflow_files: WorkflowFiles,
    event: Event,
    /// Caches the other files that were read, because the runs may be created more than once.
    file_cache: Mutex<HashMap<String, Option<Vec<u8>>>>,
    changed: OnceLock<Option<Vec<String>>>,
    /// Why git could not list the changed paths.
    listing_error: OnceLock<String>,
    /// The pull request's head, if it differs from the event's commit. Used to list the changed paths.
    head: Option<Source>,
    ranges: FilterRanges,
    runtime: Handle,
}

impl CommitFiles {
    /// Must be called inside a Tokio runtime.
    pub(super) fn new(
        mirrors: Mirrors,
        pins: ActionPins,
        repo: RepoId,
        commit: String,
        known: WorkflowFiles,
        event: Event,
        head: Option<Source>,
    ) -> Self {
        let read = Mutex::default();
        let changed = OnceLock::new();
        Self {
            mirrors,
            pins,
            repo,
            commit,
            workflow_files: known,
            event,
            file_cache: read,
            changed,
            listing_error: OnceLock::new(),
            head,
            ranges: FilterRanges::default(),
            runtime: Handle::current(),
        }
    }

    pub(super) fn with_ranges(self, ranges: FilterRanges) -> Self {
        Self { ranges, ..self }
    }

    /// Lets every path filter match.
    pub(super) fn without_changed_paths(self) -> Self {
        Self { changed: OnceLock::from(None), ..self }
    }

    pub(super) fn commit(&self) -> &str {
        &self.commit
    }

    /// Returns the temporary error, if any, that kept an action or a file from being read.
    pub(super) fn transient_error(&self) -> Option<ExpansionError> {
        self.pins.transient_error()
    }

    pub(super) fn take_outages(&self) -> Vec<Outage> {
        self.pins.take_outages()
    }

    pub(super) fn outage_warning(&self, uses: &str) -> Option<String> {
        self.pins.outage_warning(uses)
    }

    /// Returns true if any file read so far contains the word, ignoring case.
    pub(super) fn any_file_contains(&self, word: &str) -> bool {
        let read = self.file_cache.lock();
        self.workflow_files.iter().any(|(_, bytes)| contains_word(bytes, word))
            || read.values().flatten().any(|bytes| contains_word(bytes, word))
    }

    fn list_changed_paths(&self, range: &FilterRange) -> Option<Vec<String>> {
        let event = &self.event;
        let found = self.runtime.block_on(async {
            let head = match (event.kind, &self.head) {
                (_, Some(head)) => self.mirrors.ensure_commit(head).await?.commit,
                (EventKind::PullRequest, None) => event.commit.clone(),
                _ => return range.changed_paths(&self.mirrors, self.repo, event).await,
            };
            let bases = super::merging::base_candidates(event);
            let bases = Vec::from_iter(bases.iter().map(String::as_str));
            self.mirrors.changed_paths_of_pull_request(self.repo, &bases, &head).await
        });
        found.inspect_err(|error| _ = self.listing_error.set(error.to_string())).ok()?
    }

    /// Returns a warning if a workflow's path filters did not see what they would on GitHub.
    pub(super) fn filter_warning(&self, workflow: &str) -> Option<String> {
        match self.listing_error.get() {
            Some(why) => Some(format!("path filters were ignored: {why}")),
            None => self.ranges.warning(workflow),
        }
    }
}

impl Repository for CommitFiles {
    /// Returns None if git cannot list the changed paths. Every path filter then matches.
    fn changed(&self) -> Option<Vec<String>> {
        self.changed.get_or_init(|| self.list_changed_paths(&self.ranges.of_branch)).clone()
    }

    fn changed_for(&self, workflow: &str) -> Option<Vec<String>> {
        self.list_changed_paths(self.ranges.for_workflow(workflow))
    }
}

impl workflow::model::Files for CommitFiles {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        let path = local_directory(uses)?;
        if let Some((_, bytes)) = self.workflow_files.iter().find(|(known, _)| *known == path) {
            return Some(bytes.clone());
        }
        let known = self.file_cache.lock().get(&path).cloned();
        if let Some(known) = known {
            return known;
        }
        let read = self.runtime.block_on(self.mirrors.read_file(self.repo, &self.commit, &path));
        let record_error = |error| {
            let error = self.pins.record_error(error);
            tracing::warn!(error, path, "cannot read a file of a repository");
        };
        let read = read.map_err(record_error).ok()?;
        self.file_cache.lock().insert(path, read.clone());
        read
    }

    fn pin(&self, at: &Remote) -> PinResult {
        self.pins.pin(at)
    }

    fn prefers_javascript(&self, _: &Remote) -> bool {
        self.pins.prefer_javascript()
    }

    fn full_ref(&self, source: &ActionSource) -> Option<String> {
        self.pins.full_ref(source)
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        if source.is_own_repository() {
            return self.file(&format!("./{path}"));
        }
        self.pins.file(source, path)
    }
}

/// Ignores case, as expressions do.
pub(super) fn contains_word(bytes: &[u8], word: &str) -> bool {
    bytes.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word.as_bytes()))
}
