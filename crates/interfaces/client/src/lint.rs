//! `troupe workflow lint`: checks workflow files offline for problems that would make a node reject them.

use std::collections::{BTreeSet, VecDeque};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use clap::ValueEnum;
use container_options::{ServicePort, Volume};
use domain::RepoId;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use workflow::model::{Container, Dynamic, Located, Work, Workflow};
use workflow::{Diagnostic, Kind, Position, local_directory};

use super::lint_needs::{MAX_SHOWN_PLACES, Needs, list};
use super::workflow_run::checkout::WORKFLOW_DIRECTORIES;
use super::{Failure, input, output, paths, table};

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

/// The root directory of a checkout. Local actions and reusable workflows are resolved against it.
#[derive(Debug, Clone)]
pub struct Checkout(pub PathBuf);

impl Checkout {
    /// Finds the checkout that contains a workflow file: the nearest parent directory with `.git`. Falls back
    /// to three levels up, as for `ROOT/.github/workflows/FILE`.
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
        std::fs::read(self.0.join(local_directory(uses)?)).ok()
    }
}

/// Also knows the folder of a file that is named from within it.
#[must_use]
pub fn dialect_of(file: &Path) -> workflow::Dialect {
    let full = std::path::absolute(file).unwrap_or_else(|_| file.to_owned());
    workflow::Dialect::from_path(&full.to_string_lossy())
}

/// What `lint` finds in the files and in the local workflows that they call.
#[derive(Default)]
struct Report {
    /// Errors and warnings, each with its file.
    problems: Vec<(String, Diagnostic)>,
    needs: Needs,
    /// The places of the triggers that start their workflow twice. That is no problem of a file.
    twin_triggers: Vec<String>,
}

impl Report {
    /// Returns 2 if a node would reject a file.
    fn exit_code(&self) -> u8 {
        if self.problems.iter().all(|(_, one)| one.kind == Kind::Warning) { 0 } else { 2 }
    }
}

/// Prints the problems of the files. As text, also lists what they need of a cluster. That list goes to the
/// standard error, because programs take any line of the output for a problem.
pub fn run(files: &[PathBuf], format: Format) -> Result<u8, Failure> {
    let report = check(files)?;
    let found = &report.problems;
    match format {
        Format::Text => {
            found.iter().try_for_each(|one| writeln!(output::Results, "{}", format_line(one)))?;
            if let Some(needs) = report.needs.to_text() {
                let _unread = writeln!(std::io::stderr(), "{needs}");
            }
            if !report.twin_triggers.is_empty() {
                output::notice(&describe_twin_triggers(&report.twin_triggers));
            }
        }
        Format::Json => output::print_json(&found.iter().map(to_json).collect::<Vec<_>>())?,
        Format::Sarif => output::print_json(&to_sarif(found))?,
    }
    Ok(report.exit_code())
}

/// Prints what the files need of a cluster. Their errors go to the standard error.
pub fn list_needs(files: &[PathBuf], json: bool) -> Result<u8, Failure> {
    let report = check(files)?;
    for error in report.problems.iter().filter(|(_, one)| one.kind != Kind::Warning) {
        let _unread = writeln!(std::io::stderr(), "{}", format_line(error));
    }
    if json {
        output::print_json(&report.needs.to_json())?;
    } else if let Some(needs) = report.needs.to_text() {
        writeln!(output::Results, "{needs}")?;
    }
    Ok(report.exit_code())
}

fn check(files: &[PathBuf]) -> Result<Report, Failure> {
    let files = &expand_folders(paths::expand_wildcards(files))?;
    let mut report = Report::default();
    let real = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let mut known: BTreeSet<_> = files.iter().map(|path| real(path)).collect();
    let mut left = VecDeque::from(files.to_vec());
    while let Some(path) = left.pop_front() {
        let bytes = input::read_bytes(&path)?;
        let checkout = Checkout::around(&path);
        let dialect = dialect_of(&path);
        let mut findings = dialect.lint(&bytes, &checkout).err().unwrap_or_default();
        findings.extend(dialect.warnings(&bytes, &checkout));
        let too_large = workflow::why_run_is_too_large("", &bytes, &checkout, &super::plan::PlannedRuns);
        findings.extend(too_large.map(|why| finding(Position::START, Kind::Unsupported, why.to_string())));
        if let Some(workflow) = dialect.read(&bytes).0 {
            let twin = find_twin_trigger(&workflow);
            report.twin_triggers.extend(twin.map(|at| format!("{}:{}", path.display(), at.line)));
            let container_findings = check_containers(&workflow).into_iter();
            let is_new = |one: &Diagnostic| {
                let place = |one: &Diagnostic| (one.line, one.column);
                findings.iter().all(|known| known.kind == Kind::Warning || place(known) != place(one))
            };
            findings.extend(container_findings.filter(is_new).collect::<Vec<_>>());
            left.extend(
                called_files(&workflow, &checkout).filter(|file| file.is_file() && known.insert(real(file))),
            );
        }
        findings.sort_by_key(|one| (one.line, one.column));
        let file = path.display().to_string();
        report.needs.add(&file, workflow::prerequisites::find_in_dialect(&bytes, dialect, &checkout));
        report.problems.extend(findings.into_iter().map(|one| (file.clone(), one)));
    }
    Ok(report)
}

/// Replaces each folder by its workflow files. A checkout stands for the folder from which a node would take them.
fn expand_folders(paths: Vec<PathBuf>) -> Result<Vec<PathBuf>, Failure> {
    let mut files = Vec::new();
    for path in paths {
        if !path.is_dir() {
            files.push(path);
            continue;
        }

        let of_checkout = WORKFLOW_DIRECTORIES.iter().map(|name| path.join(name));
        let of_forge = [path.join("workflows"), path.clone()];
        let found =
            of_checkout.chain(of_forge).map(|folder| yaml_files(&folder)).find(|found| !found.is_empty());
        let missing = || Failure::ReadInput {
            path: path.clone(),
            source: std::io::Error::other("it has no workflow files"),
        };
        files.extend(found.ok_or_else(missing)?);
    }
    Ok(files)
}

fn yaml_files(folder: &Path) -> Vec<PathBuf> {
    let entries = folder.read_dir().into_iter().flatten().flatten().map(|entry| entry.path());
    let is_yaml = |path: &PathBuf| path.extension().is_some_and(|end| end == "yml" || end == "yaml");

    let mut files = Vec::from_iter(entries.filter(|path| is_yaml(path) && path.is_file()));
    files.sort();
    files
}

fn describe_twin_triggers(places: &[String]) -> String {
    let workflows = if places.len() == 1 { "this workflow" } else { "these workflows" };
    format!(
        "{}: each push to a pull request's branch starts {workflows} twice\n\
         hint: list only your main branches in on.push.branches",
        list(places.iter().map(String::as_str), MAX_SHOWN_PLACES)
    )
}

/// Returns the place of a `push` for any branch, if `pull_request` starts the workflow for the same commits.
#[doc(hidden)]
pub fn find_twin_trigger(workflow: &Workflow) -> Option<Position> {
    let trigger = |name: &str| workflow.on.iter().find(|trigger| trigger.event.value == name);
    let push = trigger("push")?;
    let types = &trigger("pull_request")?.types;
    let takes_any_branch = match (&push.branches.only, &push.branches.ignored) {
        (Some(only), _) => only.iter().any(|pattern| matches!(pattern.value.as_str(), "*" | "**")),
        (None, Some(ignored)) => ignored.iter().all(|pattern| pattern.value != "**"),
        (None, None) => push.tags.only.is_none() && push.tags.ignored.is_none(),
    };
    let takes_commits = types.is_empty() || types.iter().any(|kind| kind.value == "synchronize");
    (takes_any_branch && takes_commits).then_some(push.event.at)
}

/// Returns the paths of the local reusable workflows that a workflow calls.
fn called_files(workflow: &Workflow, checkout: &Checkout) -> impl Iterator<Item = PathBuf> {
    let here = std::env::current_dir().unwrap_or_default();
    let root = checkout.0.strip_prefix(here).unwrap_or(&checkout.0).to_owned();
    workflow.jobs.iter().filter_map(move |job| match &job.work {
        Work::Call(call) => Some(root.join(local_directory(&call.workflow.value)?)),
        Work::Steps(_) => None,
    })
}

fn check_containers(workflow: &Workflow) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    for job in &workflow.jobs {
        let Work::Steps(work) = &job.work else { continue };
        found.extend(work.container.iter().flat_map(|own| check_container(own, false)));
        found.extend(work.services.iter().flat_map(|service| check_container(&service.container, true)));
    }
    found
}

/// Checks a container's options, ports and volumes as a node would. Skips values that contain expressions,
/// because those are evaluated only at run time.
fn check_container(container: &Container, is_service: bool) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    let mut ports = Vec::from_iter(container.ports.iter().filter_map(literal));
    let mut volumes = Vec::from_iter(container.volumes.iter().filter_map(literal));
    if let Some((at, text)) = container.options.as_ref().and_then(literal) {
        let (options, refusals) = container_options::options::parse_all(&text);
        found.extend(refusals.iter().map(|error| finding(at, Kind::FailsJob, error.to_string())));
        found.extend(options.warnings.into_iter().map(|why| finding(at, Kind::Warning, why)));
        ports.extend(options.ports.into_iter().map(|port| (at, port)));
        volumes.extend(options.volumes.into_iter().map(|volume| (at, volume)));
    }
    volumes.retain(|(_, volume)| is_service || volume != workflow::DOCKER_SOCKET_VOLUME);
    let of_ports = ports.iter().filter_map(|(at, port)| Some((*at, port.parse::<ServicePort>().err()?)));
    let of_volumes =
        volumes.iter().filter_map(|(at, volume)| Some((*at, Volume::parse(volume, Some(RepoId(0))).err()?)));
    found.extend(
        of_ports.chain(of_volumes).map(|(at, error)| finding(at, Kind::Unsupported, error.to_string())),
    );
    found
}

fn literal(text: &Located<Dynamic<String>>) -> Option<(Position, String)> {
    Some((text.at, text.value.literal()?.clone()))
}

fn finding(Position { line, column }: Position, kind: Kind, message: String) -> Diagnostic {
    Diagnostic { line, column, kind, message }
}

/// Prints a workflow file's warnings to stderr. Warnings do not stop the workflow from running.
pub fn print_warnings(file: &Path, bytes: &[u8], checkout: &Checkout) {
    for one in dialect_of(file).warnings(bytes, checkout) {
        let _unread = writeln!(std::io::stderr(), "{}", format_line(&(file.display().to_string(), one)));
    }
}

fn format_line((file, one): &(String, Diagnostic)) -> String {
    format!("{}:{} ({})", table::sanitize(file), table::sanitize(&one.to_string()), kind_name(one))
}

fn kind_name(one: &Diagnostic) -> &'static str {
    match one.kind {
        Kind::Invalid => "invalid",
        Kind::Unsupported | Kind::FailsJob => "unsupported",
        Kind::Warning => "warning",
    }
}

fn to_json((file, diagnostic): &(String, Diagnostic)) -> Value {
    json!({ "file": file, "line": diagnostic.line, "column": diagnostic.column, "kind": kind_name(diagnostic),
        "message": diagnostic.message })
}

/// Converts the findings to a SARIF 2.1.0 log (sections 3.13 to 3.30 of the standard).
fn to_sarif(found: &[(String, Diagnostic)]) -> Value {
    let rules = [
        ("invalid", "Not allowed in the workflow language"),
        ("unsupported", "Allowed in the workflow language, but not supported by Troupe"),
        ("warning", "Runs, but probably not as intended"),
    ];
    let rules = rules.map(|(id, about)| json!({ "id": id, "shortDescription": { "text": about } }));
    let result = |(file, diagnostic): &(String, Diagnostic)| {
        let region = json!({ "startLine": diagnostic.line, "startColumn": diagnostic.column });
        let place = json!({ "artifactLocation": { "uri": to_uri(file) }, "region": region });
        let level = if diagnostic.kind == Kind::Warning { "warning" } else { "error" };
        json!({ "ruleId": kind_name(diagnostic), "level": level, "message": { "text": diagnostic.message },
            "locations": [{ "physicalLocation": place }] })
    };
    let files: BTreeSet<_> = found.iter().map(|(file, _)| to_uri(file)).collect();
    let artifacts: Vec<_> = files.into_iter().map(|uri| json!({ "location": { "uri": uri } })).collect();
    let driver = json!({ "name": "troupe", "version": env!("CARGO_PKG_VERSION"), "rules": rules });
    let run = json!({ "tool": { "driver": driver }, "columnKind": "unicodeCodePoints",
        "artifacts": artifacts, "results": found.iter().map(result).collect::<Vec<_>>() });
    json!({ "$schema": "https://json.schemastore.org/sarif-2.1.0.json", "version": "2.1.0", "runs": [run] })
}

const PATH_ESCAPES: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'-').remove(b'_').remove(b'.').remove(b'~');

/// Converts a path to a relative URI reference.
fn to_uri(path: &str) -> String {
    let path = paths::with_slashes(Path::new(path));
    let path = path.strip_prefix("./").unwrap_or(&path);
    utf8_percent_encode(path, PATH_ESCAPES).to_string()
}
