//! Resolves the refs of published actions to commits, and reads their files. The methods block, so call them
//! only from blocking threads.

use std::collections::HashMap;
use std::sync::Arc;

use domain::{ActionSource, MaterialKind, Materials};
use egress::Refused;
use git::{CloneUrl, Error, Mirrors, ResolvedRef};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use workflow::Remote;
use workflow::model::PinResult;

use super::failure::ExpansionError;
use crate::published::ActionRules;

pub struct ActionPins {
    mirrors: Mirrors,
    rules: Arc<ActionRules>,
    /// Private repositories whose actions the runs may use.
    shared: Vec<CloneUrl>,
    /// For a rebuild, what the original attempt used.
    pinned: Materials,
    /// Resolved commits, keyed by `REPOSITORY@REF`, so that all runs of a delivery use the same commits.
    cache: Mutex<HashMap<String, PinResult>>,
    /// The full names of the resolved refs, with the same keys.
    full_refs: Mutex<HashMap<String, String>>,
    /// The first temporary lookup error. If it is set, the runs must be created again later.
    transient_error: Mutex<Option<ExpansionError>>,
    runtime: Handle,
}

impl ActionPins {
    /// Must be called inside a Tokio runtime.
    pub fn new(mirrors: Mirrors, rules: Arc<ActionRules>, shared: Vec<CloneUrl>) -> Self {
        let cache = Mutex::default();
        let transient_error = Mutex::default();
        Self {
            mirrors,
            rules,
            shared,
            pinned: Materials::default(),
            cache,
            full_refs: Mutex::default(),
            transient_error,
            runtime: Handle::current(),
        }
    }

    #[must_use]
    pub fn with_pinned(self, pinned: Materials) -> Self {
        Self { pinned, ..self }
    }

    pub fn pin(&self, at: &Remote) -> PinResult {
        let cache = self.cache.lock().get(&at.repository_at_ref()).cloned();
        if let Some(cache) = cache {
            return cache;
        }
        let found = self.look_up(at);
        self.cache.lock().insert(at.repository_at_ref(), found.clone());
        found
    }

    /// Returns None if the workflow names a commit.
    pub(super) fn full_ref(&self, source: &ActionSource) -> Option<String> {
        let all = self.full_refs.lock();
        all.get(&source.reference()).filter(|name| !name.is_empty()).cloned()
    }

    pub fn prefer_javascript(&self) -> bool {
        self.rules.prefer_javascript
    }

    fn look_up(&self, at: &Remote) -> PinResult {
        // Skip lookups after a temporary error. The runs will be discarded, and each lookup could be as slow
        // as the failed one.
        if self.transient_error().is_some() {
            return PinResult::Unknown;
        }
        let repository = match self.rules.repository(at, &self.shared) {
            Ok(repository) => repository,
            Err(refusal) => return PinResult::Refused(refusal.to_string()),
        };
        let pinned = self.pinned.find(MaterialKind::Action, &format!("{}@{}", at.repository, at.git_ref));
        let wanted = pinned.map_or(&at.git_ref, |action| &action.digest);
        match self.runtime.block_on(self.mirrors.resolve_action(&repository, wanted)) {
            Ok(ResolvedRef { git_ref, commit }) => {
                self.full_refs.lock().insert(at.repository_at_ref(), git_ref);
                PinResult::At(ActionSource {
                    repository: at.repository.clone(),
                    git_ref: at.git_ref.clone(),
                    clone_url: repository.url.redacted(),
                    commit,
                })
            }
            Err(error) => PinResult::Refused(self.record_error(error)),
        }
    }

    pub fn file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        let repository = self.rules.pinned_repository(source, &self.shared).ok()?;
        let read = self.mirrors.read_action_file(&repository, &source.commit, path);
        self.runtime.block_on(read).map_err(|error| self.record_error(error)).ok()?
    }

    /// Returns the message for an error. A transient error is also recorded, so that the expansion is retried.
    pub(super) fn record_error(&self, error: Error) -> String {
        if let Error::Refused { url, source: Refused::Private { .. } | Refused::Never { .. } } = &error {
            return format!(
                "the server of {url} has an address of a private network; only those in `actions.source` and \
                 `actions.sources` of the node's configuration may have one"
            );
        }
        let mut why = error.to_string();
        if matches!(error, Error::NoSuchCommit { wanted: None, .. }) {
            why += "; check its name, or if it is private, register it and name this one with `--share-with` (runs for forks cannot use it)";
        }
        if let transient_error @ (ExpansionError::Unavailable(_) | ExpansionError::Crashed(_)) =
            ExpansionError::from(error)
        {
            self.transient_error.lock().get_or_insert(transient_error);
        }
        why
    }

    /// Returns the error message if a lookup failed because a git server was unavailable.
    pub fn outage(&self) -> Option<String> {
        match self.transient_error()? {
            ExpansionError::Unavailable(why) | ExpansionError::Crashed(why) => Some(why.to_string()),
            ExpansionError::Missing(_) | ExpansionError::Permanent(_) => None,
        }
    }

    /// Returns the first temporary error, if any. The caller must then discard the runs and retry later.
    pub(super) fn transient_error(&self) -> Option<ExpansionError> {
        self.transient_error.lock().clone()
    }
}
