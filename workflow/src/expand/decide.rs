//! Decides what an undecided job becomes once the jobs that it needs have ended.

use domain::{ActionSource, Event, Undecided, Verdict};

use super::Mint;
use super::jobs::{Builder, Place, is_false, runs};
use crate::contexts::{self, Facts};
use crate::expression::{Object, Value};
use crate::graph::{Before, Outcome};
use crate::library::{Library, Used, key_of, read_pin};
use crate::model::{Condition, Files, Pinned};
use crate::read;
use crate::remote::Remote;

/// The job to decide, and everything its decision depends on.
#[derive(Clone, Copy)]
pub struct Asked<'a> {
    pub undecided: &'a Undecided,
    pub key: &'a str,
    /// JSON, as stored by the cluster.
    pub contexts: &'a str,
    pub event: &'a Event,
    pub facts: &'a Facts,
    /// How each earlier job ended, by id.
    pub before: &'a Before<'a>,
    /// The context `needs`.
    pub needs: &'a Value,
}

struct Kept<'a>(&'a [(String, String)]);

impl Kept<'_> {
    fn text(&self, name: &str) -> Option<&String> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, text)| text)
    }
}

impl Files for Kept<'_> {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        self.text(uses).map(|text| text.clone().into_bytes())
    }

    fn pin(&self, at: &Remote) -> Pinned {
        let found = self.text(&at.place()).and_then(|text| read_pin(at, text));
        found.map_or_else(|| Pinned::Refused("it was not stored with the job".to_owned()), Pinned::At)
    }

    fn remote_file(&self, source: &ActionSource, path: &str) -> Option<Vec<u8>> {
        self.file(&key_of(source, path))
    }

    /// As when the run was created: the file of a built-in action is not stored.
    fn prefers_javascript(&self, at: &Remote) -> bool {
        let Pinned::At(source) = self.pin(at) else { return false };
        let is_stored = |name| {
            self.text(&key_of(&source, format!("{}/{name}", at.path).trim_start_matches('/'))).is_some()
        };
        is_stored("action.yml") || is_stored("action.yaml")
    }
}

/// Errors become verdicts, too, so that they are shown with the run.
#[must_use]
pub fn decide(asked: &Asked<'_>, mint: &dyn Mint) -> Verdict {
    verdict(asked, mint).unwrap_or_else(|reason| Verdict::Fail { reason })
}

fn verdict(asked: &Asked<'_>, mint: &dyn Mint) -> Result<Verdict, String> {
    let Undecided { path, files } = asked.undecided;
    let files = Kept(files);
    let bytes =
        files.file(&format!("./{path}")).ok_or_else(|| format!("{path} was not stored with the job"))?;
    let workflow = read(&bytes).0.ok_or_else(|| format!("{path} can no longer be read"))?;
    let (prefix, id) = match asked.key.rsplit_once('/') {
        Some((prefix, id)) => (format!("{prefix}/"), id),
        None => (String::new(), asked.key),
    };
    let job = workflow.jobs.iter().find(|job| job.id.value == id);
    let job = job.ok_or_else(|| format!("{path} no longer has a job {id:?}"))?;
    let mut known = Object::default();
    known.insert("github", Value::Object(contexts::github(asked.event, asked.facts).into()));
    known.insert("vars", asked.facts.vars());
    known.insert("needs", asked.needs.clone());
    for (name, value) in contexts::read(asked.contexts).iter() {
        known.insert(name, value.clone());
    }
    let runs = |before: &Before<'_>| runs(job, before, &known).map_err(|found| format!("{path}:{found}"));
    if !runs(asked.before)? {
        let condition = job.condition.as_ref();
        let condition = condition.filter(|found| found.written != "success()");
        // If an earlier job is the reason, its own outcome explains the skip.
        let is_own = |found: &&Condition| {
            found.expression.text() == found.written
                || asked.before.jobs.iter().all(|(_, ended)| *ended == Outcome::Success)
        };
        return Ok(match condition.filter(is_own) {
            Some(found) => Verdict::SkipBecause { reason: is_false(&found.written) },
            None => Verdict::Skip,
        });
    }
    let lasting = runs(&Before { cancelled: true, ..asked.before.clone() })?;
    let library = Library::new(&files);
    let used = Used::new(&library);
    let source = used.source_of(path);
    let mut builder = Builder::new(path, used, mint, &asked.facts.labels);
    let place = Place {
        path,
        bytes: &bytes,
        workflow: &workflow,
        contexts: &known,
        prefix: &prefix,
        group: None,
        depth: 1,
        source: source.as_ref(),
    };
    builder.only(job, &place, lasting)?;
    let (jobs, specs, _) = builder.made();
    Ok(Verdict::Become { jobs, specs })
}
