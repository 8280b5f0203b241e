//! `troupe workflow lint`: finds what a node would refuse in workflow files, without a node.

use std::collections::{BTreeSet, VecDeque};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use containers::beside::{ServicePort, Volume};
use domain::RepoId;
use serde_json::{Value, json};
use workflow::model::{Container, Dynamic, Located, Work, Workflow};
use workflow::{At, Diagnostic, Kind, directory_of};

use super::submit::bytes_of;
use super::{Failure, table};

/// How findings are printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    /// `file:line:column: message`.
    Text,
    /// A JSON list of objects.
    Json,
    /// SARIF 2.1.0, for code scanners and editors.
    Sarif,
}

/// The root of a checkout, from which workflows call other workflows and actions.
#[derive(Debug, Clone)]
pub struct Checkout(pub PathBuf);

impl Checkout {
    /// Finds the checkout around a workflow file: the nearest directory above it with `.git`, or else three
    /// levels up.
    #[must_use]
    pub fn around(file: &Path) -> Self {
        let full = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
        let root = full.ancestors().skip(1).find(|directory| directory.join(".git").exists());
        let above = || full.ancestors().nth(3).unwrap_or_else(|| Path::new(".")).to_owned();
        Self(root.map_or_else(above, Path::to_owned))
    }
}

impl workflow::model::Files for Checkout {
    fn file(&self, uses: &str) -> Option<Vec<u8>> {
        std::fs::read(self.0.join(directory_of(uses)?)).ok()
    }
}

/// Prints the findings. Returns the exit code: 2 if a node would refuse a file.
pub fn run(files: &[PathBuf], format: Format) -> Result<u8, Failure> {
    let mut found = Vec::new();
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut known: BTreeSet<_> = files.iter().map(|path| real(path)).collect();
    let mut left = VecDeque::from(files.to_vec());
    while let Some(path) = left.pop_front() {
        let (bytes, checkout) = (bytes_of(&path)?, Checkout::around(&path));
        let mut of_file = workflow::lint(&bytes, &checkout).err().unwrap_or_default();
        of_file.extend(workflow::warnings(&bytes, &checkout));
        let too_large = workflow::too_large(("", &bytes), &checkout, &super::plan::mint());
        of_file.extend(too_large.map(|why| finding(At::START, Kind::Unsupported, why)));
        if let Some(workflow) = workflow::read(&bytes).0 {
            let of_containers = containers_of(&workflow).flat_map(refusals);
            let is_new = |one: &Diagnostic| {
                of_file.iter().all(|known| (known.line, known.column) != (one.line, one.column))
            };
            of_file.extend(of_containers.filter(is_new).collect::<Vec<_>>());
            left.extend(
                called(&workflow, &checkout).filter(|file| file.is_file() && known.insert(real(file))),
            );
        }
        of_file.sort_by_key(|one| (one.line, one.column));
        found.extend(of_file.into_iter().map(|one| (path.display().to_string(), one)));
    }
    match format {
        Format::Text => found.iter().try_for_each(|one| writeln!(std::io::stdout(), "{}", line(one)))?,
        Format::Json => table::pretty(&found.iter().map(plain).collect::<Vec<_>>())?,
        Format::Sarif => table::pretty(&sarif(&found))?,
    }
    Ok(if found.iter().all(|(_, one)| one.kind == Kind::Warning) { 0 } else { 2 })
}

/// The files of this checkout that a workflow calls.
fn called(workflow: &Workflow, checkout: &Checkout) -> impl Iterator<Item = PathBuf> {
    let here = std::env::current_dir().unwrap_or_default();
    let root = checkout.0.strip_prefix(here).unwrap_or(&checkout.0).to_owned();
    workflow.jobs.iter().filter_map(move |job| match &job.work {
        Work::Call(call) => Some(root.join(directory_of(&call.workflow.value)?)),
        Work::Steps(_) => None,
    })
}

fn containers_of(workflow: &Workflow) -> impl Iterator<Item = &Container> {
    let with_steps = workflow.jobs.iter().filter_map(|job| match &job.work {
        Work::Steps(work) => Some(work),
        Work::Call(_) => None,
    });
    with_steps.flat_map(|work| work.container.iter().chain(work.services.iter().map(|one| &one.container)))
}

/// What a node would refuse when it creates the container. Values with expressions are known only then.
fn refusals(container: &Container) -> Vec<Diagnostic> {
    let check = |texts: &[Located<Dynamic<String>>], parse: fn(&str) -> Result<(), containers::Error>| {
        let refusal = |text: &Located<Dynamic<String>>| {
            Some(finding(text.at, Kind::Unsupported, parse(text.value.known()?).err()?.to_string()))
        };
        texts.iter().filter_map(refusal).collect::<Vec<_>>()
    };
    let mut found = check(container.options.as_slice(), |text| containers::options::parse(text).map(drop));
    found.extend(check(&container.ports, |text| text.parse::<ServicePort>().map(drop)));
    found.extend(check(&container.volumes, |text| Volume::parse(text, Some(RepoId(0))).map(drop)));
    let names =
        |text: &String| text.split_whitespace().any(|word| word == "--name" || word.starts_with("--name="));
    if let Some(options) =
        container.options.as_ref().filter(|options| options.value.known().is_some_and(names))
    {
        let why = "--name only sets a host name in the job's network; `docker` commands do not find the container by it";
        found.push(finding(options.at, Kind::Warning, why.to_owned()));
    }
    found
}

fn finding(At { line, column }: At, kind: Kind, message: String) -> Diagnostic {
    Diagnostic { line, column, kind, message }
}

/// Prints the warnings of a file: what runs, but probably not as intended.
pub fn warn(file: &Path, bytes: &[u8], checkout: &Checkout) {
    for one in workflow::warnings(bytes, checkout) {
        let _unread = writeln!(std::io::stderr(), "{}", line(&(file.display().to_string(), one)));
    }
}

fn line((file, one): &(String, Diagnostic)) -> String {
    format!("{}:{} ({})", table::plain(file), table::plain(&one.to_string()), kind(one))
}

fn kind(one: &Diagnostic) -> &'static str {
    match one.kind {
        Kind::Invalid => "invalid",
        Kind::Unsupported => "unsupported",
        Kind::Warning => "warning",
    }
}

fn plain((file, wrong): &(String, Diagnostic)) -> Value {
    json!({ "file": file, "line": wrong.line, "column": wrong.column, "kind": kind(wrong),
        "message": wrong.message })
}

/// Follows SARIF 2.1.0, sections 3.13 to 3.30.
fn sarif(found: &[(String, Diagnostic)]) -> Value {
    let rules = [
        ("invalid", "Not allowed in the workflow language"),
        ("unsupported", "Allowed in the workflow language, but not supported by Troupe"),
        ("warning", "Runs, but probably not as intended"),
    ];
    let rules = rules.map(|(id, about)| json!({ "id": id, "shortDescription": { "text": about } }));
    let result = |(file, wrong): &(String, Diagnostic)| {
        let region = json!({ "startLine": wrong.line, "startColumn": wrong.column });
        let place = json!({ "artifactLocation": { "uri": uri(file) }, "region": region });
        let level = if wrong.kind == Kind::Warning { "warning" } else { "error" };
        json!({ "ruleId": kind(wrong), "level": level, "message": { "text": wrong.message },
            "locations": [{ "physicalLocation": place }] })
    };
    let files: BTreeSet<_> = found.iter().map(|(file, _)| uri(file)).collect();
    let artifacts: Vec<_> = files.into_iter().map(|uri| json!({ "location": { "uri": uri } })).collect();
    let driver = json!({ "name": "troupe", "version": env!("CARGO_PKG_VERSION"), "rules": rules });
    let run = json!({ "tool": { "driver": driver }, "columnKind": "unicodeCodePoints",
        "artifacts": artifacts, "results": found.iter().map(result).collect::<Vec<_>>() });
    json!({ "$schema": "https://json.schemastore.org/sarif-2.1.0.json", "version": "2.1.0", "runs": [run] })
}

/// Converts a path to a relative URI reference.
fn uri(path: &str) -> String {
    let path = path.strip_prefix("./").unwrap_or(path);
    path.split('/').map(super::client::escaped).collect::<Vec<_>>().join("/")
}
