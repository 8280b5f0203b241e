//! Workflow files: what was accepted is accepted, and is the same plan in essence: jobs, what they need, when and where they run, and
//! their steps.
//!
//! Files of our own, which use every key, are in `workflows/` and show what is different. Of others' files (`TROUPE_CORPORA`)
//! a baseline has the names and digests.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};
use workflow::model::Files;

use super::baseline;
use super::plan::plan;

/// Panics when a file that is `here` and that a release has has other lines now. Each line begins with its file's name.
fn hold(name: &str, now: &str, here: impl Fn(&str) -> bool) {
    baseline::keep(name, now);
    let file = |line: &str| line.split(' ').next().unwrap().to_owned();
    for (commit, text) in baseline::files(name) {
        let then: BTreeSet<&str> = text.lines().filter(|line| here(&file(line))).collect();
        let files: BTreeSet<String> = then.iter().map(|line| file(line)).collect();
        let now: BTreeSet<&str> = now.lines().filter(|line| files.contains(&file(line))).collect();
        let gone = then.difference(&now).map(|line| format!("- {line}\n"));
        let changed: String = gone.chain(now.difference(&then).map(|line| format!("+ {line}\n"))).collect();
        assert!(changed.is_empty(), "workflows are other jobs than for {commit} ({name}):\n{changed}");
    }
}

#[test]
fn workflows_of_every_key_are_the_same_jobs() {
    let root = own();
    let mut now = String::new();
    for path in below(&root.join(".github/workflows")) {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        let bytes = std::fs::read(&path).unwrap();
        let plan =
            plan(&bytes, &Tree(root.clone())).unwrap_or_else(|why| panic!("{name} is refused:\n{why}"));
        plan.lines().for_each(|line| now += &format!("{name} {line}\n"));
    }
    hold("workflows.txt", &now, |_| true);
}

/// What the language has is listed where it is read, and checked there.
#[test]
fn every_key_is_in_a_workflow_of_our_own() {
    let list = include_str!("../../../crates/events/workflow/src/schema/tests.rs");
    let (_, list) = list.split_once("const READ: &[&str] = &[").unwrap();
    let keys = list.split("];").next().unwrap().split('"').skip(1).step_by(2);
    let mut used = Vec::new();
    for path in below(&own().join(".github/workflows")) {
        used.extend(keys_of(&std::fs::read_to_string(path).unwrap()));
    }
    let missing: Vec<_> = keys.filter(|key| !used.iter().any(|one| one == key)).collect();
    assert_eq!(missing, Vec::<&str>::new(), "no file of {} uses these", own().display());
}

#[test]
fn workflows_of_others_that_were_accepted_are_the_same_jobs() {
    let beside = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../shared/corpora");
    let corpora = std::env::var_os("TROUPE_CORPORA").map_or(beside, PathBuf::from);
    assert!(
        corpora.is_dir(),
        "this test needs third-party data in {}; see CONTRIBUTING.md",
        corpora.display()
    );
    let mut now = String::new();
    for path in below(&corpora) {
        let name = path.strip_prefix(&corpora).unwrap().display().to_string();
        // A run that fails at once is no accepted file: its words are free.
        let fails = |plan: &str| plan.lines().any(|line| line.split(' ').nth(1) == Some("error"));
        if let Some(Ok(plan)) = of_others(&name, &path)
            && !fails(&plan)
        {
            now += &format!("{name} {}\n", hex::encode(&Sha256::digest(plan)[..8]));
        }
    }
    // A machine may have some of them alone.
    hold("corpora.txt", &now, |name| corpora.join(name).exists());
}

/// The plan of a file of the corpora, if it is a workflow.
fn of_others(name: &str, path: &Path) -> Option<Result<String, String>> {
    let text = std::fs::read(path).ok()?;
    if name.starts_with("actions-workflow-reader/") {
        let text = String::from_utf8(text).ok()?;
        let parts: Vec<_> = text.split("\n---\n").collect();
        return Some(plan(parts.get(1)?.as_bytes(), &Called(parts.get(2..)?)));
    }
    let (root, _) = name.split_once("/.github/workflows/").or_else(|| name.rsplit_once('/'))?;
    let root = path.ancestors().find(|above| above.ends_with(root))?;
    let workflow =
        name.starts_with("workflows/") && name.contains("/workflows/") || name.starts_with("workflow-schema");
    workflow.then(|| plan(&text, &Tree(root.to_owned())))
}

fn own() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/interfaces/workflows")
}

fn below(folder: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() { found.extend(below(&path)) } else { found.push(path) }
    }
    found.sort();
    found
}

/// Keys as the schema's test names them, by the key that they are below, or that one's: `steps.run`, `jobs.needs`. The files are
/// written in block style.
fn keys_of(text: &str) -> Vec<String> {
    let mut above: Vec<(usize, &str)> = vec![(0, "the file")];
    let mut found = Vec::new();
    for line in text.lines() {
        let bare = line.trim_start_matches([' ', '-']);
        let Some((key, _)) = bare.split_once(':').filter(|(key, _)| !key.contains([' ', '#'])) else {
            continue;
        };
        let indent = line.len() - bare.len() + 1;
        above.retain(|(of, _)| *of < indent);
        found.extend(above.iter().rev().take(2).map(|(_, of)| format!("{of}.{key}")));
        above.push((indent, key));
    }
    found
}

/// Files of a repository.
struct Tree(PathBuf);

impl Files for Tree {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        std::fs::read(self.0.join(workflow::local_directory(uses)?)).ok()
    }
}

/// Names and contents in turn.
struct Called<'a>(&'a [&'a str]);

impl Files for Called<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        let found = self.0.chunks_exact(2).find(|pair| pair[0].trim() == uses)?;
        Some(found[1].as_bytes().to_owned())
    }
}
