//! Measures how many test jobs of real projects are unmarked until their tests have ended
//! (docs/internals/measurements.md).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use domain::{ActionSource, EventKind};
use job_context::contexts::TOKEN;
use serde::Deserialize;
use workflow::model::{Files, PinResult};
use workflow::{ContextReads, Remote};

use super::walk::{self, Project, WalkedJob};

/// Stands in for each published action. It gets the step's inputs, as every action does, and also the job's token.
const ANY_ACTION: &str = "inputs: { any-token: { default: '${{ github.token }}' } }
runs: { using: node20, main: main.js }";

/// An entry of `sample.json`.
#[derive(Deserialize)]
struct Sample {
    repository: String,
    branch: String,
    workflow: String,
    /// The number of the last step that tests, by the id of each job that has one. Model-labelled.
    tests: BTreeMap<String, u16>,
    /// One value for each matrix that a job computes.
    #[serde(default)]
    outputs: BTreeMap<String, BTreeMap<String, String>>,
}

/// Holds `OWNER+NAME/.github` for each repository.
struct Folder<'a> {
    root: &'a Path,
    repository: &'a str,
}

impl Folder<'_> {
    fn path(&self, repository: &str, path: &str) -> PathBuf {
        self.root.join(repository.replace('/', "+")).join(path)
    }

    /// Gives a value to each secret that any of the repository's workflows names.
    fn secrets(&self) -> BTreeMap<String, String> {
        let mut reads = ContextReads::default();
        for entry in std::fs::read_dir(self.path(self.repository, ".github/workflows")).unwrap() {
            reads.add_text(&std::fs::read_to_string(entry.unwrap().path()).unwrap());
        }

        let names = reads.names_in("secrets").filter(|name| name != TOKEN);
        names.map(|name| (name.clone(), format!("value-of-{name}"))).collect()
    }
}

impl Files for Folder<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        std::fs::read(self.path(self.repository, &workflow::local_directory(uses)?)).ok()
    }

    fn pin(&self, at: &Remote) -> PinResult {
        walk::pin(at)
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        let stored = std::fs::read(self.path(&source.repository, path)).ok();
        stored.or_else(|| path.ends_with("action.yml").then(|| ANY_ACTION.into()))
    }
}

#[derive(Debug, Default)]
struct Tally {
    all: usize,
    never_marked: usize,
    marked_after_tests: usize,
    marked_early: usize,
}

/// The worst comes last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    NeverMarked,
    MarkedAfterTests,
    MarkedEarly,
}

impl Tally {
    fn add(&mut self, verdict: Verdict) {
        self.all += 1;
        match verdict {
            Verdict::NeverMarked => self.never_marked += 1,
            Verdict::MarkedAfterTests => self.marked_after_tests += 1,
            Verdict::MarkedEarly => self.marked_early += 1,
        }
    }
}

/// Prints a job's mark. Returns None if the job has no tests.
fn judge(sample: &Sample, job: &WalkedJob) -> Option<Verdict> {
    let describe = |step: u16| format!("step {step} ({})", job.spec.steps[usize::from(step) - 1].name);
    let last_test = sample.tests.get(&job.spec.id).copied();
    let tests = last_test.map_or("none".to_owned(), describe);
    let mark = job
        .mark
        .map_or("none".to_owned(), |mark| format!("{}, {}", describe(mark.step), mark.cause.as_str()));
    println!("  {}: last test: {tests}; mark: {mark}", job.key);

    last_test.map(|last_test| match job.mark {
        None => Verdict::NeverMarked,
        Some(mark) if mark.step > last_test => Verdict::MarkedAfterTests,
        Some(_) => Verdict::MarkedEarly,
    })
}

fn measure(root: &Path, samples: &[Sample], kind: EventKind) {
    let mut workflows = Tally::default();
    let mut definitions = Tally::default();
    let mut jobs = Tally::default();
    for sample in samples {
        println!("{} of {}", kind.as_str(), sample.repository);
        let files = Folder { root, repository: &sample.repository };
        let outputs = sample.outputs.clone();
        let project = Project { name: &sample.repository, files: &files, secrets: files.secrets(), outputs };
        let path = format!(".github/workflows/{}", sample.workflow);

        let mut worst = BTreeMap::new();
        for job in walk::walk(&project, &path, &walk::event(kind, &sample.branch)) {
            let Some(verdict) = judge(sample, &job) else { continue };
            jobs.add(verdict);
            let of_definition = worst.entry(job.spec.id.clone()).or_insert(verdict);
            *of_definition = verdict.max(*of_definition);
        }
        worst.values().for_each(|verdict| definitions.add(*verdict));
        worst.values().max().into_iter().for_each(|verdict| workflows.add(*verdict));
    }

    assert!(jobs.all > 0, "no test job has run");
    for (what, tally) in
        [("workflows", workflows), ("test jobs as written", definitions), ("test jobs", jobs)]
    {
        println!("total of {}, {what}: {tally:?}", kind.as_str());
    }
}

#[test]
#[ignore = "a measurement: it needs the workflows of sample.json in the folder TROUPE_TEST_WORKFLOWS"]
fn jobs_that_are_unmarked_until_their_tests_have_ended() {
    let root = PathBuf::from(std::env::var_os("TROUPE_TEST_WORKFLOWS").expect("set TROUPE_WORKFLOWS"));
    let samples: Vec<Sample> = serde_json::from_str(include_str!("sample.json")).unwrap();
    for kind in [EventKind::Push, EventKind::PullRequest] {
        measure(&root, &samples, kind);
    }
}
