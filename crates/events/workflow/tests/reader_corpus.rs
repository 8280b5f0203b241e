//! Compares the reader with the recorded results of GitHub's own readers: each file must be accepted or
//! refused as recorded, with errors at the recorded places.
//!
//! A case is a file whose parts are separated by lines of `---`: options, the workflow, names and contents of
//! called workflows, and the recorded result as JSON. `skipped-tests.txt` names the cases on which GitHub's
//! implementations disagree.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use domain::ActionSource;
use serde_json::Value;
use workflow::model::{
    Action, Dynamic, Files, Job, Located, Permissions, PinResult, Work, Workflow, check_calls,
};
use workflow::{Diagnostic, Kind, Remote, lint, read};

use crate::corpora::corpora;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

struct Case {
    workflow: String,
    called: BTreeMap<String, Vec<u8>>,
    recorded: Value,
    /// The case does not hold for the reader in C#, which is the one that runs workflows.
    is_for_editors: bool,
}

impl Files for Case {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.called.get(uses).cloned()
    }

    fn pin(&self, at: &Remote) -> PinResult {
        PinResult::At(ActionSource {
            repository: at.repository.clone(),
            git_ref: at.git_ref.clone(),
            clone_url: String::new(),
            commit: String::new(),
        })
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.file(&format!("{}/{path}@{}", source.repository, source.git_ref))
    }
}

impl Case {
    fn open(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path)?;
        let mut parts = vec![String::new()];
        for line in text.lines() {
            match (line, parts.last_mut()) {
                ("---", _) => parts.push(String::new()),
                (line, Some(part)) => *part += &format!("{line}\n"),
                (_, None) => {}
            }
        }
        let recorded = serde_json::from_str(parts.last().ok_or("no parts")?)?;
        let called = parts.get(2..parts.len() - 1).ok_or("too few parts")?;
        let called =
            called.chunks_exact(2).map(|pair| (pair[0].trim().to_owned(), pair[1].clone().into_bytes()));
        // The line end before `---` belongs to the separator.
        let workflow = parts[1].strip_suffix('\n').unwrap_or_default().to_owned();
        Ok(Self { called: called.collect(), workflow, recorded, is_for_editors: parts[0].contains("- C#") })
    }

    fn read(&self) -> (Option<Workflow>, Vec<Diagnostic>) {
        let (workflow, mut found) = read(self.workflow.as_bytes());
        if let (Some(workflow), true) = (&workflow, found.is_empty()) {
            found = check_calls(workflow, self, &Permissions::restricted_default());
        }
        found.retain(|one| one.kind == Kind::Invalid);
        (workflow, found)
    }

    /// The difference from the recorded result, if any.
    fn disagrees(&self) -> Option<String> {
        let (workflow, found) = self.read();
        let shown = || found.iter().map(ToString::to_string).collect::<Vec<_>>();
        let errors = self.recorded["errors"].as_array();
        let Some(errors) = errors.filter(|errors| !errors.is_empty()) else {
            if !found.is_empty() {
                return Some(format!("is refused: {:?}", shown()));
            }
            let jobs = self.recorded["jobs"].as_array()?;
            return differs(&workflow?.jobs, jobs);
        };
        let recorded: Vec<_> = errors.iter().map(|error| place_and_words(text(&error["Message"]))).collect();
        if self.is_for_editors && found.is_empty() {
            // What only editors refuse is a warning.
            let warnings = workflow::warnings(self.workflow.as_bytes(), self);
            let places = warnings.iter().map(|one| Some((one.line, one.column)));
            let is_same = places.eq(recorded.iter().map(|(place, _)| *place));
            return (!is_same).then(|| format!("warns of {warnings:#?}\nrecorded {recorded:#?}"));
        }
        let agrees = |one: &Diagnostic, (place, words): &(Option<(usize, usize)>, &str)| {
            // Long recorded messages are cut.
            let words = words.strip_suffix("[...]").map_or(*words, |words| &words[..words.len().min(300)]);
            place.is_none_or(|place| place == (one.line, one.column)) && one.message.contains(words)
        };
        let all = recorded.iter().all(|wanted| found.iter().any(|one| agrees(one, wanted)));
        let only = found.iter().all(|one| recorded.iter().any(|wanted| agrees(one, wanted)));
        (!all || !only).then(|| format!("found {:#?}\nrecorded {recorded:#?}", shown()))
    }
}

/// Parses `file (Line: 6, Col: 14): message` or `file: message`.
fn place_and_words(message: &str) -> (Option<(usize, usize)>, &str) {
    let place = message.split_once(" (Line: ").and_then(|(_, rest)| {
        let (place, words) = rest.split_once("): ")?;
        let (line, column) = place.split_once(", Col: ")?;
        Some(((line.parse().ok()?, column.parse().ok()?), words))
    });
    match place {
        Some((place, words)) => (Some(place), words),
        None => (None, message.split_once(": ").map_or(message, |(_, words)| words)),
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// The text or expression of a recorded value, which may have a position.
fn recorded_text(value: &Value) -> &str {
    match value {
        Value::String(text) => text,
        value => value["lit"].as_str().or(value["expr"].as_str()).unwrap_or_default(),
    }
}

fn own_text(found: &Located<Dynamic<String>>) -> &str {
    match &found.value {
        Dynamic::Literal(text) => text,
        Dynamic::Computed(expression) => expression.text(),
    }
}

/// The first difference in ids, names, needs, conditions or steps.
fn differs(found: &[Job], recorded: &[Value]) -> Option<String> {
    if found.len() != recorded.len() {
        return Some(format!("has {} jobs, recorded {}", found.len(), recorded.len()));
    }
    let mut facts = Vec::new();
    for (job, recorded) in found.iter().zip(recorded) {
        facts.push((job.id.value.as_str(), recorded_text(&recorded["id"])));
        let name = job.name.as_ref().map_or(job.id.value.as_str(), own_text);
        facts.push((name, recorded_text(&recorded["name"])));
        facts.push((job.condition.as_ref()?.expression.text(), recorded_text(&recorded["if"])));
        for (i, need) in job.needs.iter().enumerate() {
            facts.push((&need.value, recorded_text(&recorded["needs"][i])));
        }
        let Work::Steps(work) = &job.work else {
            facts.push(("reusableWorkflowJob", text(&recorded["type"])));
            continue;
        };
        for (i, step) in work.steps.iter().enumerate() {
            let recorded = &recorded["steps"][i];
            facts.push((&step.id, text(&recorded["id"])));
            facts.push((step.condition.as_ref()?.expression.text(), recorded_text(&recorded["if"])));
            match &step.action {
                Action::Run { script, .. } => facts.push((own_text(script), recorded_text(&recorded["run"]))),
                Action::Uses { action, .. } => facts.push((&action.value, recorded_text(&recorded["uses"]))),
                _ => {}
            }
        }
    }
    facts
        .iter()
        .find(|(found, recorded)| found != recorded)
        .map(|(a, b)| format!("has {a:?}, recorded {b:?}"))
}

#[test]
fn every_file_is_read_as_recorded() -> Result {
    let corpora = corpora();
    let folder = corpora.join("actions-workflow-reader");
    let skipped = fs::read_to_string(folder.join("skipped-tests.txt"))?;
    let skipped: Vec<_> = skipped.lines().map(str::trim).collect();
    let mut agreed = 0;
    let mut also = 0;
    let mut wrong = Vec::new();
    let mut differing = Vec::new();
    for file in fs::read_dir(&folder)? {
        let path = file?.path();
        let name = path.file_name().unwrap_or_default().to_string_lossy().into_owned();
        if path.extension().is_none_or(|e| e != "yml") {
            continue;
        }
        let disagrees = Case::open(&path).map_err(|e| format!("{name}: {e}"))?.disagrees();
        match (disagrees, skipped.contains(&name.as_str())) {
            (None, false) => agreed += 1,
            (None, true) => also += 1,
            (Some(_), true) => differing.push(name),
            (Some(why), false) => wrong.push(format!("{name}: {why}")),
        }
    }
    differing.sort();
    println!("{agreed} files are read as recorded, {} are not", wrong.len());
    println!(
        "of those that GitHub's implementations skip, {also} are, {} are not: {differing:?}",
        differing.len()
    );
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    assert!(agreed > 0);
    Ok(())
}

/// Valid files must be read. They may only be refused because Troupe does not support something.
#[test]
fn valid_workflows_are_read() -> Result {
    let corpora = corpora();
    let mut runnable = 0;
    let mut unsupported = 0;
    for file in fs::read_dir(corpora.join("workflow-schema-valid"))? {
        let path = file?.path();
        if path.extension().is_none_or(|e| e != "yml" && e != "yaml") {
            continue;
        }
        let bytes = fs::read(&path)?;
        let (workflow, found) = read(&bytes);
        assert!(workflow.is_some() && found.is_empty(), "{}: {found:?}", path.display());
        match lint(&bytes, &workflow::NoFiles) {
            Ok(_) => runnable += 1,
            Err(found) => {
                let stated =
                    |one: &Diagnostic| one.kind == Kind::Unsupported && one.line > 0 && one.column > 0;
                assert!(!found.is_empty() && found.iter().all(stated), "{}: {found:?}", path.display());
                unsupported += 1;
            }
        }
    }
    println!(
        "{} files are read: {runnable} can be run, {unsupported} ask for what is not supported",
        runnable + unsupported
    );
    assert!(runnable + unsupported > 0);
    Ok(())
}
