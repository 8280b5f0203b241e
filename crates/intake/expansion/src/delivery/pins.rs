//! Resolves the refs of published actions to commits, and reads their files. The methods block, so call them
//! only from blocking threads.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use domain::{ActionSource, MaterialKind, Materials, Timestamp};
use egress::Refused;
use git::{ActionRepository, CloneUrl, Error, KeptRef, Mirrors, ResolvedRef};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use workflow::Remote;
use workflow::model::PinResult;

use super::failure::ExpansionError;
use super::outages::Outage;
use crate::published::ActionRules;

/// How long a commit may stand in for its ref after the server has last confirmed it.
const MAX_CONFIRMATION_AGE_MILLIS: u64 = 24 * 3600 * 1000;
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

#[derive(Default)]
struct Fallback {
    /// False for a fork, which must not choose what the cluster stores.
    keeps_copies: bool,
    /// The errors of the silent servers. This try does not ask them again, because each ref would take as long.
    silent_servers: Mutex<HashMap<String, String>>,
    /// By `REPOSITORY@REF`.
    outages: Mutex<HashMap<String, Outage>>,
    /// The keys of `outages` that were asked for since [`ActionPins::take_outages`].
    met: Mutex<BTreeSet<String>>,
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

    /// Lets a ref name a lately confirmed commit while its server is down. The caller must hold back the runs that may not
    /// use it, by [`Self::take_outages`], and show [`Self::outage_warning`] on the others.
    pub(super) fn with_fallback(self, keeps_copies: bool) -> Self {
        Self { fallback: Some(Fallback { keeps_copies, ..Fallback::default() }), ..self }
    }

    /// Returns a warning if `REPOSITORY@REF` was resolved without its server.
    pub(super) fn outage_warning(&self, uses: &str) -> Option<String> {
        self.fallback.as_ref()?.outages.lock().get(uses)?.warning.clone()
    }

    /// Returns the outages that [`Self::pin`] has met since the last call.
    pub(super) fn take_outages(&self) -> Vec<Outage> {
        let Some(fallback) = &self.fallback else { return Vec::new() };
        let met = std::mem::take(&mut *fallback.met.lock());
        let outages = fallback.outages.lock();
        met.iter().filter_map(|uses| outages.get(uses).cloned()).collect()
    }

    pub fn pin(&self, at: &Remote) -> PinResult {
        let uses = at.repository_at_ref();
        let cached = self.cache.lock().get(&uses).cloned();
        let found = cached.unwrap_or_else(|| self.look_up(at));
        self.cache.lock().insert(uses.clone(), found.clone());

        if let Some(fallback) = &self.fallback {
            fallback.met.lock().insert(uses);
        }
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
        let resolved = match &self.fallback {
            Some(fallback) => self.runtime.block_on(self.resolve(fallback, at, &repository, wanted)),
            None => self.runtime.block_on(self.mirrors.resolve_action(&repository, wanted)).map(Some),
        };
        match resolved {
            Ok(Some(ResolvedRef { git_ref, commit })) => {
                self.full_refs.lock().insert(at.repository_at_ref(), git_ref);
                PinResult::At(ActionSource {
                    repository: at.repository.clone(),
                    git_ref: at.git_ref.clone(),
                    clone_url: repository.url.redacted(),
                    commit,
                })
            }
            Ok(None) => PinResult::Unknown,
            Err(error) => PinResult::Missing(self.record_error(error)),
        }
    }

    /// Returns None if the server is down and nothing stands in for it.
    async fn resolve(
        &self,
        fallback: &Fallback,
        at: &Remote,
        repository: &ActionRepository,
        git_ref: &str,
    ) -> Result<Option<ResolvedRef>, Error> {
        let url = repository.url.redacted();
        let server = url.split('/').nth(2).filter(|host| !host.is_empty()).unwrap_or(&url);
        let uses = at.repository_at_ref();
        // A commit's id needs no server.
        let is_pinned = git::is_commit_id(git_ref);
        let stand_in = |error: String, kept: Option<KeptRef>| {
            let kept = kept.filter(|kept| !is_pinned && is_recent(kept.confirmed_at, clock::now()));
            let warning = kept.as_ref().map(|kept| outage_warning(server, &uses, kept));
            tracing::warn!(error, url, has_copy = kept.is_some(), "the server of an action is down");
            fallback
                .outages
                .lock()
                .insert(uses.clone(), Outage { server: server.to_owned(), error, warning });
            Ok(kept.map(|kept| kept.resolved))
        };

        let silence = fallback.silent_servers.lock().get(server).filter(|_| !is_pinned).cloned();
        if let Some(error) = silence {
            return stand_in(error, self.mirrors.last_known_action(repository, git_ref));
        }

        let found = match self.mirrors.ask_for_action(repository, git_ref).await {
            Ok(found) => found,
            Err(error) if error.is_outage() => {
                if matches!(error, Error::Silent { .. } | Error::TimedOut { .. }) {
                    fallback.silent_servers.lock().insert(server.to_owned(), error.to_string());
                }
                return stand_in(error.to_string(), self.mirrors.last_known_action(repository, git_ref));
            }
            // The server has answered that the repository is gone or blocked, which may pass.
            Err(error @ Error::Failed { .. }) => return stand_in(error.to_string(), None),
            Err(error) => return Err(error),
        };

        let resolved = match self.mirrors.fetch_found_action(repository, git_ref, found).await {
            Ok(resolved) => resolved,
            // The server has just named another commit than the remembered one.
            Err(error) if error.is_outage() => return stand_in(error.to_string(), None),
            Err(error) => return Err(error),
        };
        if fallback.keeps_copies
            && let Err(error) = self.mirrors.keep_action(repository, git_ref, &resolved).await
        {
            tracing::warn!(%error, url, "an action has no copy for times when its server is down");
        }
        Ok(Some(resolved))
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

fn is_recent(confirmed_at: Timestamp, now: Timestamp) -> bool {
    // A time far in the future comes from a wrong clock, and proves nothing either.
    now.0.abs_diff(confirmed_at.0) <= MAX_CONFIRMATION_AGE_MILLIS
}

fn outage_warning(server: &str, uses: &str, kept: &KeptRef) -> String {
    let date = common::text::rfc3339(kept.confirmed_at.0);
    format!(
        "cannot reach {server}, so {uses} is the commit {:.12} that it named on {date:.10}",
        kept.resolved.commit
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn confirmation_counts_for_a_day() {
        const DAY: u64 = MAX_CONFIRMATION_AGE_MILLIS;
        let now = Timestamp(100 * DAY);
        for (confirmed_at, counts) in
            [(100 * DAY, true), (99 * DAY, true), (99 * DAY - 1, false), (0, false), (102 * DAY, false)]
        {
            assert_eq!(is_recent(Timestamp(confirmed_at), now), counts, "{confirmed_at}");
        }
    }
}
