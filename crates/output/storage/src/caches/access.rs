//! Decides which caches a job may restore, and under which ref it may save. Pure.

use std::cmp::Reverse;

use cluster_state::JobView;
use domain::planted_bugs::{Rule, is_lifted};
use domain::{
    AttemptId, Blob, CacheEntry, CacheId, CacheMode, Event, EventKind, Influence, NodeId, RepoId, Resource,
    Timestamp, TrustLevel, WarmUpWork,
};

/// Begins the scope of the snapshots that were built with the rights of a fork.
const FORKS_PREFIX: &str = "forks/";

/// Why a job may not save caches.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SaveDenied {
    #[error("the job's cache-mode is {}", .0.as_str())]
    Mode(CacheMode),
    #[error("runs of the trust level `{0}` only read caches")]
    Level(TrustLevel),
    #[error("a job started by workflow_run needs `cache-mode: write` to save caches")]
    WorkflowRun,
    #[error("a trial only reads caches")]
    Trial,
    #[error("a warm-up saves nothing under a workflow's own key")]
    WarmUp,
    #[error("a run without a ref cannot save caches")]
    NoRef,
    #[error("somebody has opened a shell in this job")]
    Entered,
    #[error("the job is less trusted than its run: {0}")]
    Influenced(Influence),
}

/// One job's permissions for its repository's caches, including the build cache.
#[derive(Debug, Clone)]
pub struct CacheAccess {
    repo: RepoId,
    level: TrustLevel,
    own_scope: String,
    /// The refs whose caches the job may restore, in search order: its own ref, the base ref, the default
    /// branch.
    scopes: Vec<String>,
    /// Those of `scopes` from which only the caches of protected refs are restored.
    protected_scopes: Vec<String>,
    save: Result<(), SaveDenied>,
    mode: CacheMode,
    is_warm_up: bool,
}

impl CacheAccess {
    /// `stated` is the job's `cache-mode`, if the workflow sets one.
    #[must_use]
    pub fn new(state: &JobView, repo: RepoId, event: &Event, stated: Option<CacheMode>) -> Self {
        let level = event.trust();
        let own_scope = event.git_ref.as_str();
        let save = match stated {
            Some(mode) if !mode.saves() => Err(SaveDenied::Mode(mode)),
            _ if event.is_trial() => Err(SaveDenied::Trial),
            // A node of release 0.6 may still run a whole job.
            _ if event.warm_up_work() == Some(WarmUpWork::Job) => Err(SaveDenied::WarmUp),
            _ if own_scope.is_empty() => Err(SaveDenied::NoRef),
            // An explicit `cache-mode` allows saving, as on GitHub. This is safe because more trusted runs
            // never restore these caches.
            Some(_) if level != TrustLevel::Fork => Ok(()),
            _ if !level.allows(Resource::CacheWrites) => Err(SaveDenied::Level(level)),
            _ if event.kind == EventKind::WorkflowRun => Err(SaveDenied::WorkflowRun),
            _ => Ok(()),
        };
        let limit = if save.is_ok() { CacheMode::Write } else { CacheMode::Read };
        let mode = stated.unwrap_or(limit).intersect(limit);
        let default_ref = match &*event.verified {
            Some(verified) => &verified.default_ref,
            None => state.triggers().get(&repo).map_or("", |triggers| &triggers.git_ref),
        };
        // A run in shadow lacks secrets and skips jobs, so a real run must not build on what it has saved.
        let prefix = if state.isolates_shadow(event) { "shadow/" } else { "" };
        let scope_of = |git_ref: &str| format!("{prefix}{git_ref}");
        // A job takes files only from runs that could have had its secrets. Once a pull request is merged, its jobs have
        // the secrets of its base, which its earlier commits never had.
        let is_merged = event.builds_merged_pull_request();
        let scopes = [if is_merged { "" } else { own_scope }, &event.base_ref, default_ref].into_iter();
        let refs = scopes.filter(|scope| mode.restores() && !scope.is_empty());
        let forks_scope_of = |git_ref: &str| format!("{prefix}{FORKS_PREFIX}{git_ref}");
        let mut scopes = Vec::new();
        for git_ref in refs {
            scopes.extend((event.reach() < TrustLevel::Branch).then(|| forks_scope_of(git_ref)));
            scopes.push(scope_of(git_ref));
        }
        // Less trusted runs save under a protected ref too, for the runs of their own kind.
        let is_into_protected = is_merged && event.privilege() == TrustLevel::ProtectedRef;
        let protected_scopes =
            [(default_ref, default_ref != own_scope), (&event.base_ref, is_into_protected)];
        let protected_scopes =
            protected_scopes.into_iter().filter(|(_, applies)| *applies && level == TrustLevel::Branch);
        let protected_scopes = protected_scopes.map(|(scope, _)| scope_of(scope)).collect();
        Self {
            repo,
            level,
            own_scope: if event.is_warm_up_for_forks() {
                forks_scope_of(own_scope)
            } else {
                scope_of(own_scope)
            },
            scopes,
            protected_scopes,
            save,
            mode,
            is_warm_up: event.warm_up.is_some(),
        }
    }

    #[must_use]
    pub fn repo(&self) -> RepoId {
        self.repo
    }

    /// Returns the job's `cache-mode`, limited to what its run is allowed to do.
    #[must_use]
    pub fn mode(&self) -> CacheMode {
        self.mode
    }

    /// Returns the ref under which the job saves caches.
    #[must_use]
    pub fn own_scope(&self) -> &str {
        &self.own_scope
    }

    /// # Errors
    /// Returns [`SaveDenied`] with the reason if the job may not save caches.
    pub fn check_save(&self) -> Result<(), SaveDenied> {
        self.save.clone()
    }

    /// Like [`Self::check_save`], for an attempt that runs. Call it again once the cache's content is fixed: a shell
    /// opens only after its node has applied it, so content that passes then is untouched.
    ///
    /// # Errors
    /// Returns [`SaveDenied`] with the reason if the attempt may not save caches.
    pub fn check_save_by(&self, state: &JobView, attempt: AttemptId) -> Result<(), SaveDenied> {
        if state.was_entered(attempt) {
            return Err(SaveDenied::Entered);
        }
        self.check_save()?;
        state
            .foreign_influence(attempt)
            .map_or(Ok(()), |influence| Err(SaveDenied::Influenced(influence.clone())))
    }

    /// Like [`Self::check_save_by`], for a key that the workflow has chosen. A warm-up invents its ref and the outputs
    /// of other jobs, so it may have other files than the key stands for.
    ///
    /// # Errors
    /// Returns [`SaveDenied`] with the reason if the attempt may not save such a cache.
    pub fn check_save_under_own_key(&self, state: &JobView, attempt: AttemptId) -> Result<(), SaveDenied> {
        if self.is_warm_up && !is_lifted(Rule::WarmUpsKeepOffKeys) {
            return Err(SaveDenied::WarmUp);
        }
        self.check_save_by(state, attempt)
    }

    /// Returns the caches that the job may restore, ordered by ref in search order and then newest first.
    /// Caches that exist only on lost nodes are omitted.
    #[must_use]
    pub fn restorable<'a>(&self, state: &'a JobView) -> Vec<&'a CacheEntry> {
        let distance = |entry: &CacheEntry| self.scopes.iter().position(|scope| *scope == entry.scope);
        let is_restorable = |entry: &&CacheEntry| {
            let is_trusted = entry.trust.is_none_or(|writer| {
                writer == TrustLevel::ProtectedRef
                    || self.level.restores_from(writer) && !self.protected_scopes.contains(&entry.scope)
            });
            is_trusted && distance(entry).is_some() && state.is_cache_available(entry)
        };
        let mut found: Vec<_> =
            state.caches_of(self.repo).map(|(_, entry)| entry).filter(is_restorable).collect();
        found.sort_by_key(|entry| (distance(entry), Reverse((entry.created_at, &entry.key))));
        found
    }

    /// Finds the best cache for `keys`. For each ref in search order, tries every key as an exact match and
    /// then as a prefix. The returned flag is true if the first key matched exactly.
    #[must_use]
    pub fn find<'a>(
        &self,
        state: &'a JobView,
        version: [u8; 32],
        keys: &[String],
    ) -> Option<(&'a CacheEntry, bool)> {
        let mut fitting = self.restorable(state);
        fitting.retain(|entry| entry.version == version);
        for of_scope in fitting.chunk_by(|one, other| one.scope == other.scope) {
            for key in keys {
                let exact = of_scope.iter().find(|entry| entry.key == *key);
                let found =
                    exact.or_else(|| of_scope.iter().find(|entry| entry.key.starts_with(key.as_str())));
                if let Some(entry) = found {
                    return Some((entry, Some(&entry.key) == keys.first()));
                }
            }
        }
        None
    }

    /// Returns the id of the cache that the job would save under this key.
    #[must_use]
    pub fn id(&self, key: &str, version: [u8; 32]) -> CacheId {
        (self.repo, self.own_scope.as_str().into(), key.into(), version)
    }

    /// Returns whether a cache with this key already exists, so that saving it would change nothing.
    #[must_use]
    pub fn is_saved(&self, state: &JobView, key: &str, version: [u8; 32]) -> bool {
        state.has_irreplaceable_cache(&self.id(key, version), Some(self.level))
    }

    /// Builds the index entry for a cache that the job has saved on `node`.
    #[must_use]
    pub fn entry(
        &self,
        key: String,
        version: [u8; 32],
        Blob { digest, size }: Blob,
        node: NodeId,
    ) -> CacheEntry {
        let scope = self.own_scope.clone();
        let trust = Some(self.level).into();
        CacheEntry {
            scope,
            key,
            version,
            size,
            digest,
            node,
            created_at: Timestamp(0),
            used_at: Timestamp(0),
            trust,
        }
    }
}

#[cfg(test)]
mod tests {
    use cluster_state::ClusterState;

    use super::*;
    use domain::{BootId, Capacity, Labels, LogIndex, NodeId, Resources, Timestamp};
    use state_machine::{Apply, Command, Entry, NodeRegistration};

    const REPO: RepoId = RepoId(1);

    fn entry(scope: &str, key: &str, at: u64) -> CacheEntry {
        CacheEntry {
            scope: scope.to_owned(),
            key: key.to_owned(),
            version: [1; 32],
            size: 1,
            digest: [0; 32],
            node: NodeId(1),
            created_at: Timestamp(at),
            used_at: Timestamp(at),
            trust: None.into(),
        }
    }

    fn state(entries: &[CacheEntry]) -> ClusterState {
        let mut state = ClusterState::default();
        for node in [1, 2] {
            let facts = NodeRegistration {
                node: NodeId(node),
                name: format!("n{node}").parse().expect("a good name"),
                boot: BootId(1),
                cluster_addr: String::new(),
                http_addr: String::new(),
                labels: Labels::default(),
                capacity: Capacity { resources: Resources { cpu_millis: 1, memory_mib: 1 }, slots: 1 },
                version: String::new(),
            };
            apply(&mut state, node, Command::RegisterNode(facts));
        }
        for entry in entries {
            state.caches.insert(entry.id(REPO), entry.clone());
        }
        state
    }

    fn apply(state: &mut ClusterState, index: LogIndex, command: Command) {
        state.apply(index, &Entry::new(Timestamp(index), command));
    }

    const MAIN: &str = "refs/heads/main";

    fn event(kind: EventKind, git_ref: &str, base_ref: &str) -> Event {
        let event = Event { git_ref: git_ref.to_owned(), base_ref: base_ref.to_owned(), ..Event::new(kind) };
        let is_protected = git_ref == MAIN;
        let level = TrustLevel::decide(&event, is_protected, Some(TrustLevel::ProtectedRef));
        let verified = domain::VerifiedFacts {
            level,
            is_protected,
            default_ref: MAIN.to_owned(),
            pull_request_head: String::new(),
            pull_request: None,
            has_conflict: false.into(),
            sender_id: String::new().into(),
            chain_length: Default::default(),
            workflow_commit: Default::default(),
            has_committed_actions: Default::default(),
            has_token_aliases: Default::default(),
            is_private: Default::default(),
            base_commit: Default::default(),
            shadow: Default::default(),
            hold: Default::default(),
        };
        Event { verified: Some(verified.into()).into(), ..event }
    }

    fn find(state: &ClusterState, event: &Event, keys: &[&str]) -> Option<(String, bool)> {
        let keys = Vec::from_iter(keys.iter().map(|key| (*key).to_owned()));
        let found = CacheAccess::new(state, REPO, event, None).find(state, [1; 32], &keys);
        found.map(|(entry, hit)| (entry.key.clone(), hit))
    }

    fn found(key: &str, hit: bool) -> Option<(String, bool)> {
        Some((key.to_owned(), hit))
    }

    #[test]
    fn cache_is_found_by_nearest_scope_then_exact_key_then_prefix() {
        let state = state(&[
            entry(MAIN, "cargo-1", 1),
            entry(MAIN, "cargo-2", 2),
            entry("refs/heads/feature", "cargo-0", 9),
            entry(MAIN, "cargo-1-more", 3),
        ]);
        let [main, feature] = [MAIN, "refs/heads/feature"].map(|name| event(EventKind::Push, name, ""));
        assert_eq!(find(&state, &feature, &["cargo-1"]), found("cargo-1", true));
        assert_eq!(
            find(&state, &feature, &["cargo-9", "cargo-"]),
            found("cargo-0", false),
            "the nearer scope"
        );
        assert_eq!(find(&state, &main, &["cargo-9", "cargo-"]), found("cargo-1-more", false), "the newest");
        assert_eq!(find(&state, &main, &["cargo-1-"]), found("cargo-1-more", false));
        assert_eq!(find(&state, &main, &["cargo-9"]), None);
    }

    #[test]
    fn another_repositorys_and_another_versions_are_not_found() {
        let state = state(&[entry(MAIN, "a", 1)]);
        let push = event(EventKind::Push, MAIN, "");
        let keys = ["a".to_owned()];
        let finds = |repo, version| {
            CacheAccess::new(&state, repo, &push, None).find(&state, version, &keys).is_some()
        };
        assert_eq!(
            [finds(RepoId(2), [1; 32]), finds(REPO, [2; 32]), finds(REPO, [1; 32])],
            [false, false, true]
        );
    }

    #[test]
    fn caches_on_lost_nodes_are_ignored() {
        let newest = CacheEntry { node: NodeId(2), ..entry(MAIN, "a-2", 2) };
        let mut state = state(&[entry(MAIN, "a-1", 1), newest]);
        let push = event(EventKind::Push, MAIN, "");
        assert_eq!(find(&state, &push, &["a-2", "a-"]), found("a-2", true));
        apply(&mut state, 3, Command::from(state_machine::LoseNode { node: NodeId(2), boot: BootId(1) }));
        assert_eq!(find(&state, &push, &["a-2", "a-"]), found("a-1", false));
        apply(&mut state, 4, Command::from(state_machine::LoseNode { node: NodeId(1), boot: BootId(1) }));
        assert_eq!(find(&state, &push, &["a-2", "a-"]), None);
    }

    fn warm_up(work: WarmUpWork, is_for_forks: bool) -> Event {
        let wanted = domain::WarmUp {
            job: "test".to_owned(),
            work,
            setup_millis: 0,
            is_for_forks: is_for_forks.into(),
        };
        Event { warm_up: Some(std::sync::Arc::new(wanted)).into(), ..event(EventKind::Push, MAIN, "") }
    }

    #[test]
    fn snapshot_for_forks_serves_only_outsiders() {
        let for_forks = warm_up(WarmUpWork::Setup, true);
        let access = CacheAccess::new(&state(&[]), REPO, &for_forks, None);
        let state = state(&[entry(access.own_scope(), "a", 1)]);

        let request = event(EventKind::PullRequest, "refs/pull/7/head", MAIN);
        let fork = Event { from_fork: true, verified: None.into(), ..request.clone() };
        let comment = event(EventKind::IssueComment, MAIN, "");
        let count = |event: &Event| CacheAccess::new(&state, REPO, event, None).restorable(&state).len();
        assert_eq!([&fork, &comment, &for_forks].map(count), [1; 3]);
        assert_eq!(
            [&request, &event(EventKind::Push, MAIN, ""), &warm_up(WarmUpWork::Setup, false)].map(count),
            [0; 3]
        );
    }

    #[test]
    fn warm_up_of_a_whole_job_saves_nothing_and_what_it_once_saved_is_not_used() {
        let state = state(&[entry("warm-up/refs/heads/main", "a", 1)]);
        let request = event(EventKind::PullRequest, "refs/pull/7/head", MAIN);
        assert!(CacheAccess::new(&state, REPO, &request, None).restorable(&state).is_empty());

        let access = CacheAccess::new(&state, REPO, &warm_up(WarmUpWork::Job, false), None);
        assert_eq!(access.check_save(), Err(SaveDenied::WarmUp));
    }

    /// Row 29.
    #[test]
    fn pull_request_sees_caches_of_its_base_but_saves_only_its_own() {
        let own = "refs/pull/7/head";
        let base = "refs/heads/next";
        let request = event(EventKind::PullRequest, own, base);
        let state = state(&[entry(MAIN, "a", 1), entry(base, "b", 1), entry(own, "c", 1)]);
        assert!(["a", "b", "c"].iter().all(|key| find(&state, &request, &[key]).is_some()));
        assert_eq!(CacheAccess::new(&state, REPO, &request, None).own_scope(), own);
        assert_eq!(find(&state, &event(EventKind::Push, base, ""), &["c"]), None);
    }

    #[test]
    fn stated_mode_narrows_every_level_and_widens_all_but_forks() {
        let state = state(&[entry(MAIN, "a", 1)]);
        let fork = Event {
            from_fork: true,
            git_ref: "refs/pull/1/head".to_owned(),
            ..Event::new(EventKind::PullRequest)
        };
        for (event, wanted) in [
            (event(EventKind::Push, MAIN, ""), "write none read write-only write"),
            (event(EventKind::WorkflowRun, MAIN, ""), "read none read write-only write"),
            (event(EventKind::IssueComment, MAIN, ""), "read none read write-only write"),
            (event(EventKind::Deployment, "", ""), "read none read none read"),
            (fork, "read none read none read"),
        ] {
            let modes = ["", "none", "read", "write-only", "write"].map(|stated| {
                let access = CacheAccess::new(&state, REPO, &event, CacheMode::from_name(stated));
                assert_eq!(access.check_save().is_ok(), access.mode().saves());
                assert!(access.mode().restores() || access.restorable(&state).is_empty());
                access.mode().as_str()
            });
            assert_eq!(modes.join(" "), wanted, "{:?}", event.kind);
        }
    }
}
