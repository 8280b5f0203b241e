//! `troupe verify`: checks a file or a folder against a signed statement. Needs no cluster.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use artifact_formats::envelope::{Envelope, EnvelopeError};
use artifact_formats::statement::{BuildDefinition, Predicate, StatedNetworkRule, Statement};
use common::text::count;
use secrets::EcdsaPublicKey;
use serde_json::json;
use sha2::{Digest as _, Sha256};

use super::{Failure, input, output, paths, table};
use api_model::Problem;

const EXTENSION: &str = "intoto.jsonl";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// File of an artifact, or a folder with a whole artifact.
    #[arg(value_name = "FILE")]
    path: PathBuf,
    /// Public keys to trust, from `troupe provenance key`.
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Statement from `troupe provenance get` [default: NAME.intoto.jsonl beside the file, or beside a folder above it].
    #[arg(long, value_name = "FILE")]
    statement: Option<PathBuf>,
    /// Require this repository.
    #[arg(long, value_name = "NAME")]
    repo: Option<String>,
    /// Require this branch, or this full ref such as refs/tags/v1.
    #[arg(long = "ref", value_name = "REF")]
    git_ref: Option<String>,
    /// Require this commit, given with at least 7 digits.
    #[arg(long, value_name = "ID", value_parser = parse_commit)]
    commit: Option<String>,
    /// Require this workflow, given as the path or the name of its file.
    #[arg(long, value_name = "NAME")]
    workflow: Option<String>,
    /// Require that a second node has built the same files.
    #[arg(long)]
    reproduced: bool,
    /// Also accept untrusted builds, such as those of forks, trials, failed jobs, and runs with a shell.
    #[arg(long)]
    allow_untrusted: bool,
}

fn parse_commit(text: &str) -> Result<String, &'static str> {
    let is_id = text.len() >= 7 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_id.then(|| text.to_ascii_lowercase()).ok_or("expected at least 7 hexadecimal digits")
}

/// SHA-256 digests in hexadecimal.
enum Contents {
    File(String),
    Folder(BTreeMap<String, String>),
}

pub fn run(args: &Args, json: bool) -> Result<u8, Failure> {
    let keys = EcdsaPublicKey::parse_all(&input::read_text(&args.key)?)
        .map_err(|why| input::invalid_file(&args.key, why))?;
    let contents = if args.path.is_dir() {
        Contents::Folder(hash_folder(&args.path)?)
    } else {
        Contents::File(input::hash_file(&args.path)?)
    };
    let mut reasons = Vec::new();
    for envelope in read_envelopes(args)? {
        let checked = envelope.open(&keys).map_err(Mismatch::Envelope).and_then(|(statement, key)| {
            let subject = check_contents(&contents, &statement, &args.path)?;
            check_claims(args, &statement.predicate.build_definition)
                .map(|()| (subject, statement.predicate, key.name()))
        });
        match checked {
            Ok((subject, predicate, key)) if json => {
                return output::print_json(
                    &json!({ "verified": true, "subject": subject, "key": key, "predicate": predicate }),
                )
                .map(|()| 0);
            }
            Ok((subject, predicate, key)) => return print(subject, predicate, key).map(|()| 0),
            Err(mismatch) => reasons.push(mismatch.to_string()),
        }
    }
    reasons.dedup();
    if json {
        output::print_json(&json!({ "verified": false, "reasons": reasons }))?;
    }
    output::notice(&format!("refused {}: {}", args.path.display(), reasons.join("\n")));
    Ok(1)
}

fn read_envelopes(args: &Args) -> Result<Vec<Envelope>, Failure> {
    let beside = || {
        let path = common::path::normalized(&std::path::absolute(&args.path).ok()?);
        path.ancestors().map(|path| path.with_added_extension(EXTENSION)).find(|path| path.is_file())
    };
    let missing = || {
        Problem::invalid(
            "--statement",
            format!(
                "name the file from `troupe provenance get`; found no NAME.{EXTENSION} beside {:?}, or beside a folder above it",
                args.path.display().to_string()
            ),
        )
    };
    let path = args.statement.clone().or_else(beside).ok_or_else(missing)?;
    let all: Result<Vec<_>, _> =
        serde_json::Deserializer::from_str(&input::read_text(&path)?).into_iter().collect();
    let why = match all {
        Ok(all) if !all.is_empty() => return Ok(all),
        Ok(_) => "the file is empty".to_owned(),
        Err(error) => error.to_string(),
    };
    Err(input::invalid_file(&path, format!("expected a statement from `troupe provenance get`: {why}")))
}

/// An artifact has only plain files, so anything else gets a digest that matches none.
fn hash_folder(root: &Path) -> Result<BTreeMap<String, String>, Failure> {
    let mut files = BTreeMap::new();
    let mut folders = vec![PathBuf::new()];
    while let Some(folder) = folders.pop() {
        let unread = |source| Failure::ReadInput { path: root.join(&folder), source };
        for entry in std::fs::read_dir(root.join(&folder)).map_err(unread)? {
            let entry = entry.map_err(unread)?;
            let kind = entry.file_type().map_err(unread)?;
            let path = folder.join(entry.file_name());
            if kind.is_dir() {
                folders.push(path);
            } else {
                let digest = if kind.is_file() { input::hash_file(&entry.path())? } else { String::new() };
                files.insert(paths::with_slashes(&path), digest);
            }
        }
    }
    Ok(files)
}

/// Why a statement does not vouch for a file or a folder.
#[derive(Debug, thiserror::Error)]
enum Mismatch {
    #[error(transparent)]
    Envelope(EnvelopeError),
    #[error("{name:?} is not in the statement; a folder must be a whole artifact")]
    ExtraFile { name: String },
    #[error("{name:?} differs from the file that was built")]
    ChangedFile { name: String },
    #[error("{name:?} is missing")]
    MissingFile { name: String },
    #[error("it is empty")]
    Empty,
    #[error("it differs from the file that was built with this name")]
    Changed,
    #[error("it is not in the statement; if this zip is a whole artifact, unpack it and verify the folder")]
    UnknownZip,
    #[error("no file in the statement has its SHA-256, {digest}")]
    UnknownDigest { digest: String },
    #[error("its {what} is {found:?}, not {wanted:?}")]
    Claim { what: &'static str, found: String, wanted: String },
    #[error("{doubt}; --allow-untrusted accepts that")]
    Untrusted { doubt: String },
    #[error("the statement does not say that it was reproduced; get it again after `troupe rebuild`")]
    NotReproduced,
}

/// Returns what has matched.
fn check_contents(contents: &Contents, statement: &Statement, path: &Path) -> Result<String, Mismatch> {
    let signed = BTreeMap::from_iter(statement.subject.iter().map(|one| (&one.name, &one.digest.sha256)));
    let files = match contents {
        Contents::Folder(files) => files,
        Contents::File(digest) => return check_file(&signed, path, digest),
    };
    for (name, digest) in files {
        let signed_digest = signed.get(name).ok_or_else(|| Mismatch::ExtraFile { name: name.clone() })?;
        if *signed_digest != digest {
            return Err(Mismatch::ChangedFile { name: name.clone() });
        }
    }
    match signed.keys().find(|name| !files.contains_key(**name)) {
        Some(name) => Err(Mismatch::MissingFile { name: (*name).clone() }),
        None => Ok(format!("the whole artifact, {}", count(files.len(), "file"))),
    }
}

/// A file may have been renamed. But one with a signed name must not pass for another, and a failed download must
/// not pass for an empty file.
fn check_file(signed: &BTreeMap<&String, &String>, path: &Path, digest: &str) -> Result<String, Mismatch> {
    let likeness =
        |name: &str| Path::new(name).iter().rev().zip(path.iter().rev()).take_while(|(a, b)| a == b).count();
    let best = signed.keys().map(|name| likeness(name)).max().unwrap_or(0);
    let found = signed.iter().find(|(name, signed)| likeness(name) == best && **signed == digest);
    match found {
        _ if best == 0 && digest == hex::encode(Sha256::digest([])) => Err(Mismatch::Empty),
        Some((name, _)) => Ok((*name).clone()),
        None if best > 0 => Err(Mismatch::Changed),
        None if path.extension().is_some_and(|extension| extension == "zip") => Err(Mismatch::UnknownZip),
        None => Err(Mismatch::UnknownDigest { digest: digest.to_owned() }),
    }
}

fn check_claims(args: &Args, build: &BuildDefinition) -> Result<(), Mismatch> {
    let check = |what: &'static str,
                 wanted: &Option<String>,
                 found: &str,
                 matches: fn(&str, &str) -> bool| match wanted {
        Some(wanted) if !matches(wanted, found) => {
            Err(Mismatch::Claim { what, found: found.to_owned(), wanted: wanted.clone() })
        }
        _ => Ok(()),
    };
    let claims = &build.external_parameters;
    // A branch may be named refs/tags/v1, and a tag may be named main.
    let git_ref = args
        .git_ref
        .as_ref()
        .map(|name| if name.starts_with("refs/") { name.clone() } else { format!("refs/heads/{name}") });
    check("repository", &args.repo, &claims.repository, str::eq)?;
    check("ref", &git_ref, &claims.git_ref, str::eq)?;
    check("commit", &args.commit, &claims.commit, |wanted, found| found.starts_with(wanted))?;
    check("workflow", &args.workflow, &claims.workflow, |wanted, found| {
        found == wanted || found.ends_with(&format!("/{wanted}"))
    })?;
    if let Some(doubt) = build.doubt().filter(|_| !args.allow_untrusted) {
        return Err(Mismatch::Untrusted { doubt: doubt.to_owned() });
    }
    // A job may check out an earlier or a later commit of its ref.
    for source in build.own_sources() {
        check("checked-out commit", &args.commit, source, |wanted, found| found.starts_with(wanted))?;
    }
    if args.reproduced && build.internal_parameters.reproduction.is_none() {
        return Err(Mismatch::NotReproduced);
    }
    Ok(())
}

fn describe_rule(rule: &StatedNetworkRule) -> String {
    let StatedNetworkRule { kind, name, mode, sha256 } = rule;
    match kind.as_str() {
        "private_addresses" => format!("the rule against private addresses ({mode})"),
        _ => format!("the allow-list of {kind} {name} ({mode}, SHA-256 {sha256:.12})"),
    }
}

fn print(
    subject: String,
    Predicate { build_definition: build, run_details }: Predicate,
    key: String,
) -> Result<(), Failure> {
    output::warn(build.doubt());
    let others = build.own_sources().filter(|source| *source != build.external_parameters.commit);
    let checked_out = Vec::from_iter(others).join(", ");
    let claims = build.external_parameters;
    let facts = build.internal_parameters;
    table::print_fields(&[
        ("verified", subject),
        ("artifact", facts.artifact),
        ("repository", claims.repository),
        ("ref", claims.git_ref),
        ("commit", claims.commit),
        ("checked out", checked_out),
        ("workflow", claims.workflow),
        (
            "job",
            format!("{} of run #{} ({})", claims.job, facts.run_number, run_details.metadata.invocation_id),
        ),
        ("built", format!("{} on {}", run_details.metadata.finished_on, facts.node)),
        (
            "rebuild",
            facts
                .reproduction
                .map(|it| format!("{}, {}", it.result, it.nodes.join(" and ")))
                .unwrap_or_default(),
        ),
        ("network", Vec::from_iter(facts.network_rules.iter().map(describe_rule)).join("; ")),
        ("key", key),
    ])
}
