//! The index answers as a walk over all runs would, and survives damage.

#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeSet;
use std::fs;

use cluster_state::ClusterState;
use domain::{
    Blob, BootId, Capacity, DeliveryId, Event, EventKind, Fence, Labels, NewRun, NodeId, Release, Reply,
    RepoId, Resources, RunId, Sealed, Timestamp,
};
use history::segment::{self, ArchivedGroup};
use history::{
    Condition, Contents, Entries, Index, KeyMatch, Repos, RunFilter, RunQuery, RunSearch, Source, Term,
};
use state_machine::{
    AcceptDelivery, Apply, AssignExpansion, Command, Entry, ExpandDelivery, NodeRegistration, PutRepo,
};

/// The third segment does not fit into the first block of signatures.
const RUNS: u128 = 1002;
const REFS: [&str; 4] = ["refs/heads/main", "refs/tags/main", "refs/heads/Größe", "refs/pull/7/head"];
const TITLES: [&str; 5] = ["Fix the ÄRGER", "100% done", "it's a_b", "add cafe", ""];
const SENDERS: [&str; 3] = ["Adalbert", "bob", "ÉVA"];
const ERRORS: [&str; 3] = ["Unknown KEY \"ÖL\"", "找不到", "a\0b"];
const PATHS: [&str; 2] = [".github/workflows/CI.yml", ".github/workflows/docs.yml"];

fn pick<T: Copy>(all: &[T], number: u128) -> T {
    all[number as usize % all.len()]
}

/// Each run has a delivery of its own, in one of two repositories.
fn state_with_runs() -> ClusterState {
    let mut state = ClusterState { release: Release::FOURTH, ..ClusterState::default() };
    let mut index = 0;
    let mut apply = |command: Command| {
        index += 1;
        let (reply, _) = state.apply(index, &Entry::new(Timestamp(1000 + index), command));
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        Fence(index)
    };
    let node = NodeId(1);
    apply(Command::RegisterNode(NodeRegistration {
        node,
        name: "one".parse().unwrap(),
        boot: BootId(1),
        cluster_addr: "h:1".to_owned(),
        http_addr: "h:2".to_owned(),
        labels: Labels::default(),
        capacity: Capacity { resources: Resources { cpu_millis: 1, memory_mib: 1 }, slots: 1 },
        version: "0.4.0".to_owned(),
    }));
    for (id, name) in [(1, "o/a"), (2, "o/b")] {
        let url = format!("https://example.com/{name}");
        apply(PutRepo::new(RepoId(id), name.parse().unwrap(), url, Sealed([1].into())).into());
    }
    for id in 1..=RUNS {
        let delivery = DeliveryId(id);
        let git_ref = pick(&REFS, id / 2).to_owned();
        let sender = pick(&SENDERS, id).to_owned();
        let title = pick(&TITLES, id).to_owned();
        let event =
            Event { sender, title, ..Event::new(pick(&[EventKind::Push, EventKind::Schedule], id / 7)) };
        let repo = RepoId(1 + id % 2);
        let key = id.to_string();
        let only_path = String::new();
        apply(
            AcceptDelivery {
                id: delivery,
                repo,
                key,
                digest: std::array::from_fn(|at| id.to_le_bytes()[at % 16]),
                event,
                only_path,
            }
            .into(),
        );
        let fence = apply(AssignExpansion { delivery, node }.into());
        let expand = ExpandDelivery {
            delivery,
            fence,
            commit: format!("{:02x}ff{}", id * 2 % 256, "0".repeat(36)),
            git_ref,
            payload: String::new(),
            runs: vec![NewRun::failed(
                RunId(id),
                pick(&PATHS, id / 3).to_owned(),
                format!("{} in line {id}", pick(&ERRORS, id / 5)),
            )],
            summary: None.into(),
            reason: String::new(),
            triggers: None,
            finding: Default::default(),
            numbers_from: None,
            merge: None.into(),
            verified: None.into(),
        };
        apply(expand.into());
    }
    state
}

fn source(key: u64) -> Source {
    Source { key, blob: Blob { digest: [key as u8; 32], size: 1 } }
}

fn segment_of(state: &ClusterState, runs: impl Iterator<Item = u128>) -> Vec<u8> {
    let group = |id| ArchivedGroup { group: state.run_group(&[RunId(id)]), bundled: Vec::new() };
    segment::join(runs.map(|id| group(id).to_frame().unwrap()))
}

/// Segments 1 to 3 each have every third run.
fn filled(dir: &tempfile::TempDir, state: &ClusterState) -> Index {
    let index = Index::new(dir.path().join("runs.db"), Contents::Runs);
    assert!(index.open().unwrap().is_empty());
    for key in 1..=3 {
        index.add(source(key), &Entries::Runs(segment_of(state, (key.into()..=RUNS).step_by(3)))).unwrap();
    }
    index
}

fn found(index: &Index, query: impl Into<RunQuery>) -> BTreeSet<RunId> {
    let groups = index.find_groups(&[query.into()]).unwrap();
    groups.iter().flat_map(|(_, one)| one.group.runs().map(|(id, _)| id)).collect()
}

type Change = Box<dyn Fn(&mut RunFilter)>;

/// Returns one change of a filter for each value of each field.
fn filters() -> Vec<Change> {
    let mut all: Vec<Change> = vec![Box::new(|_| {})];
    let mut add = |values: &[&'static str], set: fn(&mut RunFilter, &'static str)| {
        for value in values.iter().copied() {
            all.push(Box::new(move |filter| set(filter, value)));
        }
    };
    add(&["failed", "succeeded"], |filter, name| filter.outcome = Some(name));
    add(&["push", "schedule"], |filter, name| filter.event = Some(name));
    add(&["7", "999"], |filter, number| filter.number = number.parse().ok());
    add(&["main", "refs/tags/main", "Größe", "größe", "refs/pull/7/head"], |filter, name| {
        filter.branch = name.into()
    });
    add(&["0", "0e", "0eff0", "ff"], |filter, digits| filter.commit = digits.into());
    add(&["ci.yml", ".github/workflows/ci.yml", "ci"], |filter, name| filter.workflow = name.into());
    add(&["adalbert", "éva", "ad"], |filter, name| filter.senders.push(name.into()));
    add(&["7", "8"], |filter, number| filter.pull_request = number.parse().ok());
    add(&["0", "1300"], |filter, start| {
        filter.created = start.parse().ok().map(|start| Timestamp(start)..=Timestamp(start + 100));
    });
    all
}

#[test]
fn search_finds_the_newest_runs_that_pass_its_filter() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let all = filters();
    let index = filled(&dir, &state);
    let mut with_results = 0;
    for (first, second) in
        all.iter().enumerate().flat_map(|(at, one)| all[..=at].iter().map(move |other| (one, other)))
    {
        let mut filter = RunFilter::default();
        first(&mut filter);
        second(&mut filter);
        for (only, before) in [(None, RUNS + 1), (Some(RepoId(2)), 77)] {
            let passing = state.runs.iter().rev().filter(|(id, run)| {
                id.0 < before && only.is_none_or(|only| run.repo == Some(only)) && filter.passes(run)
            });
            let wanted = BTreeSet::from_iter(passing.map(|(id, _)| *id).take(5));
            let search = RunSearch::new(only.map_or(Repos::All, |only| Repos::Only(vec![Some(only)])), 5);
            let search = RunSearch { filter: filter.clone(), ..search }.before(RunId(before));
            assert_eq!(found(&index, search), wanted, "{filter:?} in {only:?}");
            with_results += usize::from(!wanted.is_empty());
        }
    }
    assert!(with_results > 200, "{with_results}");
}

fn terms() -> Vec<Term> {
    let titles = ["ärger", "%", "_", "'", "cafe", "docs", "größe", "nowhere"];
    let details = ["key \"öl\"", "到", "a b", "7", "41", "line 400", "cafe"];
    let mut all = vec![
        Term::Repo(RepoId(2)),
        Term::Ids(RunId(380)..=RunId(390)),
        Term::GitHubRunId(1),
        Term::Job("line".to_owned()),
        Term::GitHubRunNumber(1),
        Term::All(Vec::new()),
        Term::Any(Vec::new()),
    ];
    all.extend(titles.map(|text| Term::Title(text.to_owned())));
    all.extend(details.map(|text| Term::Failure(text.to_owned())));
    all.extend(filters().iter().map(|change| {
        let mut filter = RunFilter::default();
        change(&mut filter);
        Term::from(filter)
    }));
    all
}

#[test]
fn terms_select_the_same_runs_in_the_state_and_in_the_index() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = filled(&dir, &state);
    let all = terms();
    let mut with_results = 0;
    for (at, one) in all.iter().enumerate() {
        for other in &all[..=at] {
            let pair = vec![one.clone(), other.clone()];
            for search in [
                RunSearch::new(Repos::All, 5).with(Condition::Text(Term::All(pair.clone()))),
                RunSearch::in_repo(RepoId(1), 5).with(Condition::Text(Term::Any(pair))).before(RunId(390)),
            ] {
                let matching = state.runs.iter().rev().filter(|(id, run)| search.matches(&state, **id, run));
                let wanted = BTreeSet::from_iter(matching.map(|(id, _)| *id).take(5));
                assert_eq!(found(&index, search.clone()), wanted, "{search:?}");
                with_results += usize::from(!wanted.is_empty());
            }
        }
    }
    assert!(with_results > 1000, "{with_results}");
}

#[test]
fn conditions_select_the_same_runs_in_the_state_and_in_the_index() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = filled(&dir, &state);
    let commit = state.runs.get(&RunId(2)).unwrap().event.status_commit().to_owned();
    for (condition, finds_any) in [
        (Condition::Path(PATHS[1].to_owned()), true),
        (Condition::Ref(REFS[2].to_owned()), true),
        (Condition::StatusCommit(commit), true),
        // A run without jobs has no such number.
        (Condition::GitHubRunNumber(1), false),
        (Condition::Finished, true),
        (Condition::NoTrial, true),
        (Condition::CountsForRef, true),
        (Condition::AnyArtifact, false),
    ] {
        let search = RunSearch::in_repo(RepoId(1), RUNS as usize).with(condition).before(RunId(77));
        let matching = state.runs.iter().filter(|(id, run)| search.matches(&state, **id, run));
        let wanted = BTreeSet::from_iter(matching.map(|(id, _)| *id));
        assert_eq!(found(&index, search.clone()), wanted, "{search:?}");
        assert_eq!(!wanted.is_empty(), finds_any, "{search:?}");
    }
}

#[test]
fn search_scans_no_more_runs_than_it_may() {
    let dir = tempfile::tempdir().unwrap();
    let index = filled(&dir, &state_with_runs());
    let among =
        |count| found(&index, RunSearch { max_scanned: Some(count), ..RunSearch::in_repo(RepoId(1), 5) });
    assert_eq!(among(3), [RunId(RUNS - 2), RunId(RUNS)].into());
    assert_eq!(among(10_000).len(), 5);
}

#[test]
fn removed_segment_leaves_no_text_in_the_files() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = filled(&dir, &state);
    let has_text = || {
        let mut files = fs::read_dir(dir.path()).unwrap().map(|file| fs::read(file.unwrap().path()).unwrap());
        files.any(|bytes| {
            [&b"adalbert"[..], b"in line 300"]
                .iter()
                .any(|text| bytes.windows(text.len()).any(|part| part == *text))
        })
    };
    assert!(has_text());
    index.remove(&[source(3)]).unwrap();
    assert!(index.has_removed_rows());
    index.erase_removed_rows().unwrap();
    assert!(!has_text() && !index.has_removed_rows());
    assert_eq!((found(&index, RunId(3)).len(), found(&index, RunId(4)).len()), (0, 1));
}

#[test]
fn signatures_of_removed_runs_are_erased_and_their_places_used_again() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = Index::new(dir.path().join("runs.db"), Contents::Runs);
    index.open().unwrap();
    let add = |key, runs| index.add(source(key), &Entries::Runs(segment_of(&state, runs))).unwrap();
    let signatures = || {
        let file = rusqlite::Connection::open(dir.path().join("runs.db")).unwrap();
        let mut select = file.prepare("SELECT slices FROM signatures").unwrap();
        Vec::<Vec<u8>>::from_iter(select.query_map([], |row| row.get(0)).unwrap().map(Result::unwrap))
    };
    add(1, 1..=901);
    let before = signatures();
    add(2, 902..=RUNS);
    assert_eq!(signatures().len(), 2 * before.len());
    index.remove(&[source(2)]).unwrap();
    assert!(signatures() == before);
    add(3, 905..=950);
    assert_eq!(signatures().len(), before.len());
    let search = RunSearch::new(Repos::All, 50).with(Condition::Text(Term::Failure("line 90".to_owned())));
    assert_eq!(found(&index, search), [90, 900, 901, 905, 906, 907, 908, 909].map(RunId).into());
}

#[test]
fn segment_is_made_again_from_the_index() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = filled(&dir, &state);
    assert_eq!(index.export_segment(&[2; 32]).unwrap(), Some(segment_of(&state, (2..=RUNS).step_by(3))));
    assert_eq!(index.export_segment(&[9; 32]).unwrap(), None);
}

#[test]
fn truncated_segment_adds_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let index = Index::new(dir.path().join("runs.db"), Contents::Runs);
    let mut bytes = segment_of(&state, 1..=2);
    index.open().unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    assert!(index.add(source(1), &Entries::Runs(bytes)).is_err());
    assert!(!index.is_broken() && index.open().unwrap().is_empty() && found(&index, RunId(1)).is_empty());
}

#[test]
fn damaged_or_deleted_file_is_replaced_by_an_empty_one() {
    let dir = tempfile::tempdir().unwrap();
    let state = state_with_runs();
    let path = dir.path().join("runs.db");
    let everything = [RunSearch::new(Repos::All, 500).into()];
    let reopened = || Index::new(path.clone(), Contents::Runs);
    drop(filled(&dir, &state));
    assert_eq!(reopened().open().unwrap().len(), 3);
    let good = fs::read(&path).unwrap();
    // The header, all pages but those that list the tables and the sources, and a part of the file.
    let junk_from = |start: usize| [&good[..start], &vec![0x55; good.len() - start]].concat();
    for bad in [junk_from(0), junk_from(3 * 16384), good[..good.len() / 2].to_vec(), Vec::new()] {
        fs::write(&path, bad).unwrap();
        let index = reopened();
        if !index.open().is_ok_and(|sources| sources.is_empty()) {
            assert!(index.find_groups(&everything).is_err() && index.is_broken());
        }
        assert!(index.open().unwrap().is_empty() && !index.is_broken());
    }
    let index = filled(&dir, &state);
    fs::remove_file(&path).unwrap();
    assert!(index.is_broken() && index.open().unwrap().is_empty());
}

#[test]
fn keys_rule_out_only_blobs_that_the_index_has() {
    let dir = tempfile::tempdir().unwrap();
    let index = Index::new(dir.path().join("keys.db"), Contents::Keys);
    index.open().unwrap();
    for (key, all) in [(1, ["a", "b"]), (2, ["b", "c"])] {
        index.add(source(key), &Entries::Keys(all.map(Vec::from).into())).unwrap();
    }
    let without = |wanted| Vec::from_iter(index.blobs_without(&wanted).unwrap());
    assert_eq!(without(KeyMatch::Exactly(b"a".into())), [source(2).blob]);
    assert_eq!(without(KeyMatch::Exactly(b"b".into())), []);
    assert_eq!(without(KeyMatch::Passing(Box::new(|key| key > b"b".as_slice()))), [source(1).blob]);
}
