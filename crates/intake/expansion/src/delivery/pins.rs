//! Resolves the refs of published actions to commits, and reads their files. The methods block, so call them
//! only from blocking threads.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use domain::{ActionSource, MaterialKind, Materials};
use egress::Refused;
use git::{ActionRepository, CloneUrl, Error, KeptRef, Mirrors, ResolvedRef};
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
    /// Set if the cluster's copies may stand in for a server that is down.
    fallback: Option<Fallback>,
    runtime: Handle,
}

struct Fallback {
    /// False for a fork, which must not choose what the cluster stores.
    keeps_copies: bool,
    /// The servers that have not answered. They are not asked again about refs that have a copy.
    outages: Mutex<HashSet<String>>,
    /// The warning for each `REPOSITORY@REF` that came from a copy.
    warnings: Mutex<HashMap<String, String>>,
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
            fallback: None,
            runtime: Handle::current(),
        }
    }

    #[must_use]
    pub fn with_pinned(self, pinned: Materials) -> Self {
        Self { pinned, ..self }
    }

    /// Lets a ref name its last known commit while its server is down. The caller must show [`Self::outage_warning`].
    pub(super) fn with_fallback(self, keeps_copies: bool) -> Self {
        let fallback = Fallback { keeps_copies, outages: Mutex::default(), warnings: Mutex::default() };
        Self { fallback: Some(fallback), ..self }
    }

    /// Returns a warning if `REPOSITORY@REF` was resolved without its server.
    pub(super) fn outage_warning(&self, uses: &str) -> Option<String> {
        self.fallback.as_ref()?.warnings.lock().get(uses).cloned()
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
        match self.runtime.block_on(self.resolve(at, &repository, wanted)) {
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

    async fn resolve(
        &self,
        at: &Remote,
        repository: &ActionRepository,
        git_ref: &str,
    ) -> Result<ResolvedRef, Error> {
        let Some(fallback) = &self.fallback else {
            return self.mirrors.resolve_action(repository, git_ref).await;
        };
        let url = repository.url.redacted();
        let server = url.split('/').nth(2).unwrap_or(&url);
        // A commit's id needs no server.
        let kept =
            self.mirrors.last_known_action(repository, git_ref).filter(|_| !git::is_commit_id(git_ref));

        let is_down = fallback.outages.lock().contains(server);
        let kept = match kept {
            Some(kept) if is_down => kept,
            kept => match (self.mirrors.resolve_action(repository, git_ref).await, kept) {
                (Ok(resolved), _) => {
                    if fallback.keeps_copies
                        && let Err(error) = self.mirrors.keep_action(repository, git_ref, &resolved).await
                    {
                        tracing::warn!(%error, url, "an action has no copy for times when its server is down");
                    }
                    return Ok(resolved);
                }
                (Err(error), Some(kept)) if error.is_outage() => {
                    tracing::warn!(%error, url, "using the cluster's copies of the server's actions");
                    kept
                }
                (Err(error), _) => return Err(error),
            },
        };

        let uses = at.repository_at_ref();
        let KeptRef { resolved, confirmed_at } = kept;
        let date = common::text::rfc3339(confirmed_at.0);
        let warning = format!(
            "cannot reach {server}, so {uses} is the commit {:.12} that it named on {date:.10}",
            resolved.commit
        );
        fallback.outages.lock().insert(server.to_owned());
        fallback.warnings.lock().insert(uses, warning);
        Ok(resolved)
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
