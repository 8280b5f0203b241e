//! Compares encodings with golden bytes, because nodes of other versions and old logs must stay readable
//! forever. The test fails for a variant without a golden line and for a changed encoding.
//! `TROUPE_GOLDEN=write` adds missing lines but changes none.

mod samples;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;

use domain::*;
use state_machine::*;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// The name of a sample. Each kind of report has its own.
fn command_name(command: &Command) -> &'static str {
    match command {
        Command::Report(report) => match report.what {
            Progress::Started { .. } => "Report.Started",
            Progress::Steps { .. } => "Report.Steps",
            Progress::Finished { details: domain::SinceFormat(Some(_)), .. } => "Report.Finished.Details",
            Progress::Finished { .. } => "Report.Finished",
            Progress::Paused { .. } => "Report.Paused",
            Progress::Resumed => "Report.Resumed",
            Progress::Marked(_) => "Report.Marked",
        },
        other => other.name(),
    }
}

/// The number of these names. A new command needs a sample in `samples`.
const COMMANDS: usize = 180;

fn reply_name(reply: &Reply) -> &'static str {
    match reply {
        Reply::Done => "Done",
        Reply::Delivery { .. } => "Delivery",
        Reply::Run { .. } => "Run",
        Reply::Repo { .. } => "Repo",
        Reply::Placed { .. } => "Placed",
        Reply::Refused(refusal) => match refusal {
            Refusal::NotFound { .. } => "Refused.NotFound",
            Refusal::StaleFence { .. } => "Refused.StaleFence",
            Refusal::NumbersTaken { .. } => "Refused.NumbersTaken",
            Refusal::WrongState { .. } => "Refused.WrongState",
            Refusal::NodeUnfit { .. } => "Refused.NodeUnfit",
            Refusal::KeyConflict { .. } => "Refused.KeyConflict",
            Refusal::QueueFull { .. } => "Refused.QueueFull",
            Refusal::Invalid { .. } => "Refused.Invalid",
            Refusal::NameTaken { .. } => "Refused.NameTaken",
            Refusal::AlreadyDone { .. } => "Refused.AlreadyDone",
            Refusal::TooManyOpen { .. } => "Refused.TooManyOpen",
            Refusal::NotRebuildable { .. } => "Refused.NotRebuildable",
        },
    }
}

/// The number of these names. A new reply needs a sample in `samples`.
const REPLIES: usize = 17;

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

/// Compares each name and its bytes with the golden file.
fn check(file: &str, now: &BTreeMap<String, String>) -> Result {
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(file);
    let text = fs::read_to_string(&path).unwrap_or_default();
    let mut golden: BTreeMap<String, String> = text
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(k, v)| (k.to_owned(), v.to_owned()))
        .collect();
    if std::env::var("TROUPE_GOLDEN").as_deref() == Ok("write") {
        for (name, bytes) in now {
            golden.entry(name.clone()).or_insert_with(|| bytes.clone());
        }
        let lines: String = golden.iter().map(|(name, bytes)| format!("{name} {bytes}\n")).collect();
        fs::write(&path, lines)?;
    }
    for (name, bytes) in now {
        let before =
            golden.get(name).ok_or(format!("{name} has no golden bytes; see the head of this file"))?;
        assert_eq!(
            bytes, before,
            "the encoding of {name} changed: nodes and logs of other versions cannot be read"
        );
    }
    assert_eq!(golden.len(), now.len(), "{file} has lines of variants that are gone");
    Ok(())
}

#[test]
fn commands_are_encoded_as_ever() -> Result {
    let mut now = BTreeMap::new();
    for command in samples::commands()? {
        let name = command_name(&command);
        let entry = Entry::new(Timestamp(11), command);
        let bytes = codec::encode(&entry)?;
        assert_eq!(codec::decode::<Entry>(&bytes, codec::MAX_BYTES)?, entry);
        now.insert(name.to_owned(), hex(&bytes));
    }
    assert_eq!(now.len(), COMMANDS, "a variant has no sample");
    check("commands.txt", &now)
}

#[test]
fn limited_token_is_unreadable_for_earlier_releases() -> Result {
    let grant = domain::Grant { repos: vec!["a/*".to_owned()], ad_hoc: true };
    let name = "t".to_owned();
    let grant = Some(std::sync::Arc::new(grant)).into();
    let command = state_machine::CreateToken {
        id: TokenId(1),
        name,
        hash: [1; 32],
        right: Right::Read,
        expires_at: None,
        grant,
    };
    let entry = Entry::new(Timestamp(11), command.into());
    let bytes = codec::encode(&entry)?;
    assert_eq!((bytes[0], codec::decode::<Entry>(&bytes, codec::MAX_BYTES)?), (3, entry));
    Ok(())
}

#[test]
fn replies_are_encoded_as_ever() -> Result {
    let mut now = BTreeMap::new();
    for reply in samples::replies() {
        let bytes = codec::encode(&reply)?;
        assert_eq!(codec::decode::<Reply>(&bytes, codec::MAX_BYTES)?, reply);
        now.insert(reply_name(&reply).to_owned(), hex(&bytes));
    }
    assert_eq!(now.len(), REPLIES, "a variant has no sample");
    check("replies.txt", &now)
}
