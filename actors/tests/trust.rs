//! Random histories of events and of changes to what is protected: nothing that a run writes to a cache, to installed
//! tools or to a volume reaches a run of a higher level.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster_state::ClusterState;
use containers::sidecar::Volume;
use domain::{
    Blob, BootId, CacheMode, Capacity, Event, EventKind, Labels, Merge, NodeId, Release, Reply, RepoId,
    Resource, Sealed, Timestamp, TrustLevel, TrustSettings, VerifiedFacts,
};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use state_machine::{Apply, Command, Entry, NodeRegistration};
use storage::caches::CacheAccess;

const REFS: [&str; 5] =
    ["refs/heads/main", "refs/heads/next", "refs/heads/release/1", "refs/tags/main", "refs/tags/v1"];
const KEYS: [&str; 3] = ["a", "a-1", "b"];
const VERSION: [u8; 32] = [1; 32];
const NODE: NodeId = NodeId(1);

/// Who wrote something: its level, and the source that the repository had.
type Writer = (TrustLevel, u32);

struct History {
    random: StdRng,
    state: ClusterState,
    index: u64,
    repo: RepoId,
    source: u32,
    default_ref: &'static str,
    /// Those of this source, for reruns and `workflow_run`.
    events: Vec<Event>,
    /// By the size of the cache, which is unique.
    caches: BTreeMap<u64, Writer>,
    volumes: BTreeMap<(RepoId, String), BTreeSet<Writer>>,
    /// Each way with the levels of its writer and its reader.
    flows: BTreeSet<(&'static str, TrustLevel, TrustLevel)>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut history = Self {
            random: StdRng::seed_from_u64(seed),
            state: ClusterState::default(),
            index: 0,
            repo: RepoId(0),
            source: 0,
            default_ref: REFS[0],
            events: Vec::new(),
            caches: BTreeMap::new(),
            volumes: BTreeMap::new(),
            flows: BTreeSet::new(),
        };
        history.state.release = Release::THIRD;
        history.apply(Command::RegisterNode(NodeRegistration {
            node: NODE,
            name: "n1".parse().unwrap(),
            boot: BootId(1),
            cluster_addr: String::new(),
            http_addr: String::new(),
            labels: Labels::default(),
            capacity: Capacity::default(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }));
        history.register();
        history
    }

    fn apply(&mut self, command: Command) -> Reply {
        self.index += 1;
        let reply = self.state.apply(self.index, &Entry::new(Timestamp(self.index), command)).0;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    fn pick<T: Copy>(&mut self, from: &[T]) -> T {
        *from.choose(&mut self.random).unwrap()
    }

    fn register(&mut self) {
        let patterns =
            ["release/*", "next", "refs/tags/v*"].into_iter().filter(|_| self.random.random_bool(0.4));
        let protected_refs = patterns.map(str::to_owned).collect();
        let reply = self.apply(Command::from(state_machine::PutRepo {
            trust: TrustSettings { protected_refs, separates_volumes: true, ..TrustSettings::default() }
                .into(),
            ..state_machine::PutRepo::new(
                RepoId(u128::from(self.index)),
                "app".parse().unwrap(),
                format!("https://forge.example/team/app{}", self.source),
                Sealed(Arc::from(&b"sealed"[..])),
            )
        }));
        let Reply::Repo { id, .. } = reply else { panic!("{reply:?}") };
        self.repo = id;
    }

    /// An event as its expansion leaves it.
    fn event(&mut self) -> Event {
        let common = [EventKind::Push, EventKind::PullRequest, EventKind::WorkflowRun];
        let kinds = if self.random.random_bool(0.6) { &common } else { EventKind::ALL };
        let mut event = Event::new(self.pick(kinds));
        event.sender = self.pick(&["ann", "ann", "ann", "dependabot[bot]"]).to_owned();
        event.git_ref =
            if event.kind.builds_default_branch() { self.default_ref } else { self.pick(&REFS) }.to_owned();
        if event.kind.builds_pull_request() || event.kind == EventKind::PullRequestTarget {
            event.base_ref = self.pick(&REFS[..3]).to_owned();
        }
        if event.kind.builds_pull_request() {
            event.git_ref = "refs/pull/1/head".to_owned();
            event.from_fork = self.random.random_bool(0.3);
            let merged =
                Merge { git_ref: event.base_ref.clone(), commit: String::new(), object: String::new() };
            event.merge = self.random.random_bool(0.3).then(|| Arc::new(merged)).into();
        }
        let cause = self.events.choose(&mut self.random).filter(|_| event.kind == EventKind::WorkflowRun);
        event.from_fork |= cause.is_some_and(|cause| cause.from_fork);
        let is_protected =
            self.state.repos.get(&self.repo).unwrap().protects(event.ref_and_commit().0, self.default_ref);
        let level = TrustLevel::decide(&event, is_protected, cause.map(Event::trust));
        let default_ref = self.default_ref.to_owned();
        let pull_request_head = String::new();
        event.verified = Some(Arc::new(VerifiedFacts {
            level,
            is_protected,
            default_ref,
            pull_request_head,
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
        }))
        .into();
        event
    }

    fn read(&mut self, way: &'static str, (writer, source): Writer, event: &Event) {
        assert!(writer >= event.trust() && source == self.source, "{way} of {writer:?} reached {event:?}");
        let is_protected = event.verified.as_ref().is_some_and(|verified| verified.is_protected);
        assert!(
            way == "cache" || !is_protected || writer == TrustLevel::ProtectedRef,
            "{way} reached {event:?}"
        );
        self.flows.insert((way, writer, event.trust()));
    }

    /// A job that reads and writes all that it can.
    fn run(&mut self, event: &Event) {
        let me = (event.trust(), self.source);
        let stated = CacheMode::from_name(self.pick(&["", "", "", "write", "write-only", "read", "none"]));
        let access = CacheAccess::new(&self.state, self.repo, event, stated);
        for size in Vec::from_iter(access.restorable(&self.state).iter().map(|entry| entry.size)) {
            self.read("cache", self.caches[&size], event);
        }
        if access.check_save().is_ok() {
            let key = self.pick(&KEYS);
            let size = self.index;
            let mut digest = [0; 32];
            digest[..8].copy_from_slice(&size.to_be_bytes());
            let entry = access.entry(key.to_owned(), VERSION, Blob { digest, size }, NODE);
            self.apply(Command::from(state_machine::PutCache {
                repo: self.repo,
                entry,
                max_bytes: u64::MAX,
            }));
            self.caches.insert(size, me);
            let found = access.find(&self.state, VERSION, &[key.to_owned()]);
            let is_blocked = access.mode().restores() && found.is_none();
            assert!(
                !is_blocked || me.0 < TrustLevel::ProtectedRef,
                "a lower level keeps {event:?} from saving"
            );
        }
        let name = self.pick(&["data", "protected-data", "troupe.protected-data", "troupe.tools-0-i"]);
        let scope = self.state.repos.get(&self.repo).unwrap().volume_scope(event);
        let scope = domain::VolumeSet { scope, generation: 0 };
        let named =
            Volume::parse(&format!("{name}:/x"), Some(self.repo)).ok().map(|volume| volume.scoped_to(scope));
        let tools =
            event.may_use(Resource::InstalledTools).then(|| Volume::for_tools(self.repo, 0, "i", None, "/t"));
        for (way, volume) in [("volume", named), ("tool", tools)] {
            let Some(name) = volume.and_then(|volume| volume.name) else { continue };
            for writer in self.volumes.get(&name).cloned().unwrap_or_default() {
                self.read(way, writer, event);
            }
            self.volumes.entry(name).or_default().insert(me);
        }
    }

    fn step(&mut self) {
        match self.random.random_range(0..100) {
            0 => {
                self.source += 1;
                self.events.clear();
                self.register();
            }
            1..8 => self.register(),
            8..11 => self.default_ref = self.pick(&REFS[..3]),
            11..20 if !self.events.is_empty() => {
                let rerun = self.events.choose(&mut self.random).unwrap().clone();
                self.run(&rerun);
            }
            _ => {
                let event = self.event();
                self.run(&event);
                self.events.push(event);
            }
        }
    }
}

#[test]
fn nothing_written_at_a_lower_level_is_read_at_a_higher_one() {
    use TrustLevel::{Branch, Fork, OutsideEvent, ProtectedRef};
    let mut flows = BTreeSet::new();
    for seed in 0..200 {
        println!("seed {seed}");
        let mut history = History::new(seed);
        (0..150).for_each(|_| history.step());
        flows.append(&mut history.flows);
    }
    let mut wanted = BTreeSet::from(TrustLevel::ALL.map(|reader| ("cache", ProtectedRef, reader)));
    wanted.extend(
        [Branch, OutsideEvent]
            .into_iter()
            .flat_map(|level| [("cache", level, level), ("cache", level, Fork)]),
    );
    wanted.extend([
        ("volume", Branch, Branch),
        ("volume", ProtectedRef, ProtectedRef),
        ("tool", ProtectedRef, ProtectedRef),
    ]);
    assert_eq!(flows, wanted, "the histories must reach all that is allowed");
}
