//! Reads a repository's files at one commit, and the paths that an event changed, for the expansion.
//! Blocking: use it only on threads that may block.

use std::collections::HashMap;
use std::sync::{Mutex, OnceLock, PoisonError};

use domain::{ActionSource, Event, EventKind, RepoId};
use tokio::runtime::Handle;
use workflow::model::Pinned;
use workflow::{Remote, directory_of};

use super::ending::Trouble;
use super::pins::Pins;
use crate::isolation::tasks::{Repository, WorkflowFiles};
use sources::{Mirrors, Source};

pub(super) struct AtCommit {
    mirrors: Mirrors,
    /// Published actions.
    pins: Pins,
    repo: RepoId,
    commit: String,
    /// The workflow files, which were read before.
    known: WorkflowFiles,
    event: Event,
    /// Other files that were read. They are cached because the runs may be created more than once.
    read: Mutex<HashMap<String, Option<Vec<u8>>>>,
    changed: OnceLock<Option<Vec<String>>>,
    /// The head of a pull request whose event names another commit.
    head: Option<Source>,
    runtime: Handle,
}

impl AtCommit {
    /// Must be called inside a Tokio runtime.
    pub(super) fn new(
        mirrors: Mirrors,
        pins: Pins,
        (repo, commit): (RepoId, String),
        known: WorkflowFiles,
        event: Event,
    ) -> Self {
        let (read, changed) = (Mutex::default(), OnceLock::new());
        Self {
            mirrors,
            pins,
            repo,
            commit,
            known,
            event,
            read,
            changed,
            head: None,
            runtime: Handle::current(),
        }
    }

    pub(super) fn with_head(self, head: Option<Source>) -> Self {
        Self { head, ..self }
    }

    /// Why an action or a file could not be read now.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        self.pins.trouble()
    }

    /// Whether any file that was read contains this word, in any case.
    pub(super) fn says(&self, word: &str) -> bool {
        let has =
            |bytes: &[u8]| bytes.windows(word.len()).any(|part| part.eq_ignore_ascii_case(word.as_bytes()));
        let read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        self.known.iter().any(|(_, bytes)| has(bytes)) || read.values().flatten().any(|bytes| has(bytes))
    }

    fn ask_what_changed(&self, event: &Event) -> Option<Vec<String>> {
        let found = self.runtime.block_on(async {
            let head = match (event.kind, &self.head) {
                (_, Some(head)) => self.mirrors.ensure(head).await?.commit,
                (EventKind::PullRequest, None) => event.commit.clone(),
                _ => {
                    return self
                        .mirrors
                        .changed_paths(self.repo, &event.before, &event.commit)
                        .await
                        .map(Some);
                }
            };
            let bases = super::merging::bases(event);
            let bases = Vec::from_iter(bases.iter().map(String::as_str));
            self.mirrors.changed_paths_of_pull_request(self.repo, &bases, &head).await
        });
        found
            .inspect_err(
                |error| tracing::warn!(%error, "cannot list an event's changed paths: ignoring path filters"),
            )
            .ok()?
    }
}

impl Repository for AtCommit {
    /// None if git cannot tell; path filters then match.
    fn changed(&self) -> Option<Vec<String>> {
        self.changed.get_or_init(|| self.ask_what_changed(&self.event)).clone()
    }
}

impl workflow::model::Files for AtCommit {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        let path = directory_of(uses)?;
        if let Some((_, bytes)) = self.known.iter().find(|(known, _)| *known == path) {
            return Some(bytes.clone());
        }
        let known = self.read.lock().unwrap_or_else(PoisonError::into_inner).get(&path).cloned();
        if let Some(known) = known {
            return known;
        }
        let read = self.runtime.block_on(self.mirrors.read_file(self.repo, &self.commit, &path));
        let noted = |error| {
            let error = self.pins.noted(error);
            tracing::warn!(error, path, "cannot read a file of a repository");
        };
        let read = read.map_err(noted).ok()?;
        self.read.lock().unwrap_or_else(PoisonError::into_inner).insert(path, read.clone());
        read
    }

    fn pin(&self, at: &Remote) -> Pinned {
        self.pins.pin(at)
    }

    fn prefers_javascript(&self, _: &Remote) -> bool {
        self.pins.prefer_javascript()
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.pins.file(source, path)
    }
}
