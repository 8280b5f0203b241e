//! Finds the commits of published actions while runs are created, and reads their files. Blocking: use it only
//! on threads that may block.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};

use addresses::Refused;
use domain::ActionSource;
use sources::{CloneUrl, Error, Mirrors};
use tokio::runtime::Handle;
use workflow::Remote;
use workflow::model::Pinned;

use super::ending::Trouble;
use crate::published::Rules;

pub(crate) struct Pins {
    mirrors: Mirrors,
    rules: Arc<Rules>,
    /// Private repositories whose actions the runs may use.
    shared: Vec<CloneUrl>,
    /// By repository and ref. All runs of a delivery use the same commits.
    known: Mutex<HashMap<String, Pinned>>,
    /// Why an action could not be looked up now. The runs must then be created again later.
    trouble: Mutex<Option<Trouble>>,
    runtime: Handle,
}

impl Pins {
    /// Must be called inside a Tokio runtime.
    pub(crate) fn new(mirrors: Mirrors, rules: Arc<Rules>, shared: Vec<CloneUrl>) -> Self {
        let (known, trouble) = (Mutex::default(), Mutex::default());
        Self { mirrors, rules, shared, known, trouble, runtime: Handle::current() }
    }

    pub(crate) fn pin(&self, at: &Remote) -> Pinned {
        let known = self.known.lock().unwrap_or_else(PoisonError::into_inner).get(&at.place()).cloned();
        if let Some(known) = known {
            return known;
        }
        let found = self.look_up(at);
        self.known.lock().unwrap_or_else(PoisonError::into_inner).insert(at.place(), found.clone());
        found
    }

    pub(crate) fn prefer_javascript(&self) -> bool {
        self.rules.prefer_javascript
    }

    fn look_up(&self, at: &Remote) -> Pinned {
        // The runs are dropped anyway, and each lookup may take as long as the one that failed.
        if self.trouble().is_some() {
            return Pinned::Unknown;
        }
        let repository = match self.rules.repository(at, &self.shared) {
            Ok(repository) => repository,
            Err(why) => return Pinned::Refused(why),
        };
        match self.runtime.block_on(self.mirrors.resolve_action(&repository, &at.git_ref)) {
            Ok(commit) => Pinned::At(ActionSource {
                repository: at.repository.clone(),
                git_ref: at.git_ref.clone(),
                clone_url: repository.url.redacted(),
                commit,
            }),
            Err(error) => Pinned::Refused(self.noted(error)),
        }
    }

    pub(crate) fn file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        let repository = self.rules.used(source, &self.shared).ok()?;
        let read = self.mirrors.read_action_file(&repository, &source.commit, path);
        self.runtime.block_on(read).map_err(|error| self.noted(error)).ok()?
    }

    /// Keeps an error that may go away.
    pub(super) fn noted(&self, error: Error) -> String {
        if let Error::Refused { url, source: Refused::Private { .. } | Refused::Never { .. } } = &error {
            return format!(
                "the server of {url} has an address of a private network; only those in `actions.source` and \
                 `actions.sources` of the node's configuration may have one"
            );
        }
        let mut why = error.to_string();
        if matches!(error, Error::NoSuchCommit { .. }) {
            why += "; if the repository is private, register it and name this one with `--share-with` (runs for forks cannot use it)";
        }
        if let trouble @ (Trouble::Outside(_) | Trouble::Broken(_)) = Trouble::from(error) {
            self.trouble.lock().unwrap_or_else(PoisonError::into_inner).get_or_insert(trouble);
        }
        why
    }

    /// Why a server could not be asked.
    pub(crate) fn outage(&self) -> Option<String> {
        match self.trouble()? {
            Trouble::Outside(why) | Trouble::Broken(why) => Some(why),
            Trouble::Missing(_) | Trouble::Never(_) => None,
        }
    }

    /// Why the runs cannot be created now. The next try looks everything up again.
    pub(super) fn trouble(&self) -> Option<Trouble> {
        self.trouble.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}
