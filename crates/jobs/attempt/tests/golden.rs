//! Tests that this release can continue an attempt of the first release, which was interrupted in its third
//! step.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use attempt::internals::directories::{AttemptDirectory, PauseRecord, list_prepared};
use attempt::internals::driver::StepDriver;
use attempt::internals::log_pump::LogPump;
use attempt::internals::plan::max_events;
use attempt::internals::stored::{VARIABLES, read_or_write};
use attempt::work::AttemptProgress;
use domain::{AttemptId, Fence, JobSpec, Outcome};
use fixtures::golden::{self, file};
use job_protocol::permit::Permit;
use job_protocol::wire::{self, Frame, FrameKind};
use storage::artifacts::recorded_uploads;
use storage::logs::{self, Content, FilterSettings, LogStore};
use tokio::sync::watch;
use workflow::steps;

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// Files in the attempt's directory.
const FILES: [&str; 8] =
    ["fence", "variables.json", "uploaded", "permit", "log", "journal", "control/plan", "control/spool"];

pub(crate) fn attempt() -> AttemptId {
    AttemptId { job: golden::JOB.parse().expect("a job"), number: 1 }
}

/// Writes the files below `root`, in the layout of a node.
fn lay_out(root: &Path) -> io::Result<AttemptDirectory> {
    let directories = AttemptDirectory::new(LogStore::new(root.to_owned(), 0).attempt_dir(attempt()));
    fs::create_dir_all(&directories.control)?;
    FILES.iter().try_for_each(|name| fs::write(directories.root.join(name), file(name)?))?;
    Ok(directories)
}

async fn take_up(root: &Path, directories: &AttemptDirectory) -> std::result::Result<LogPump, logs::Error> {
    let spec: JobSpec = codec::decode(&file("spec").expect("a file"), 1 << 20).expect("a specification");
    let events = max_events(&spec);
    let given = steps::SequencerInput {
        system: Default::default(),
        spec: spec.into(),
        path: "ci.yml".to_owned(),
        workspace: "/workspace".to_owned(),
        actions: String::new(),
        node: String::new(),
        contexts: Vec::new(),
        fixed_env: Vec::new(),
        secrets: [].into(),
    };
    let driver = StepDriver::new(given);
    let listening = Some(FilterSettings::default());
    let logs = LogStore::new(root.to_owned(), 1 << 20);
    LogPump::open(
        &logs,
        attempt(),
        &directories.spool,
        driver,
        events,
        listening,
        watch::channel(AttemptProgress::default()).0,
    )
    .await
}

#[tokio::test]
async fn the_right_step_comes_next_and_the_log_goes_on() -> Result {
    let root = tempfile::tempdir()?;
    let directories = lay_out(root.path())?;
    let mut log = take_up(root.path(), &directories).await?;
    while log.pump().await? {}
    assert!(log.take_next_order().is_none(), "the third order is under way");
    assert_eq!(
        log.driver()
            .ok_or("a write panicked")?
            .uploaded
            .iter()
            .map(|one| one.name.as_str())
            .collect::<Vec<_>>(),
        ["notes"]
    );
    assert_eq!(log.masked("hidden"), "***");

    let over = FrameKind::OrderOver {
        order: 3,
        exit_code: Some(0),
        signal: None,
        outcome: wire::Outcome::Succeeded,
        bad_files: 0,
    };
    let over = Frame { at_ms: 1_798_000_000_000, step: 2, kind: over }.encode();
    fs::write(&directories.spool, [file("control/spool")?, over].concat())?;
    while log.pump().await? {}
    let (number, order) = log.take_next_order().ok_or("the last step is due")?;
    let wire::Work::Run(run) = order.work else { return Err("it runs something".into()) };
    assert_eq!((number, order.step, run.last), (4, 3, true));
    assert_eq!(String::from_utf8(run.script)?.trim(), "echo \"last b\"");
    assert!(run.env.contains(&("C".to_owned(), "d".to_owned())), "{:?}", run.env);

    let left = log.close(Outcome::Lost).await;
    assert_eq!(left.steps[2].name, "waits with b");
    assert_eq!((left.annotations.len(), left.log_bytes), (1, 101));
    let page = logs::read(&LogStore::new(root.path().to_owned(), 0), attempt(), 0, u64::MAX).await?;
    let output = |frame: &logs::Frame| match &frame.content {
        Content::Output(_, bytes) => String::from_utf8_lossy(bytes).into_owned(),
        _ => String::new(),
    };
    let text: String = page.frames.iter().map(output).collect();
    assert!(text.ends_with("this is ***\nArtifact notes: 1 files, 5 bytes\ngot b d\n"), "{text}");
    Ok(())
}

#[test]
fn attempt_files_of_the_first_release_are_read() -> Result {
    let root = tempfile::tempdir()?;
    let directories = lay_out(root.path())?;
    assert_eq!(list_prepared(root.path())?, [(attempt(), Fence(9))]);
    let variables: Vec<(String, String)> = read_or_write(&directories.root, VARIABLES, Vec::new())?;
    assert_eq!(variables, [("GREETING".to_owned(), "hello".to_owned())]);
    assert_eq!(recorded_uploads(root.path())?.len(), 1);
    let permit = Permit::decode(file("permit")?.as_slice().try_into()?);
    assert_eq!(permit, Some(Permit { until_ms: 2_658_417, paused_ms: 0 }));
    fs::write(directories.root.join("paused"), "1500 60000")?;
    let note = PauseRecord { since: Duration::from_millis(1500), total: Duration::from_secs(60) };
    assert_eq!(directories.read_pause_record(), note);
    Ok(())
}

#[tokio::test]
async fn data_of_a_later_release_is_neither_read_nor_truncated() -> Result {
    // Add to each file a complete entry of an unknown kind: length, checksum, payload.
    let payload = [&[0; 8][..], &[0, 0, 99], &[0; 40]].concat();
    let later = |name| {
        let head = [(payload.len() as u32).to_le_bytes(), crc32fast::hash(&payload).to_le_bytes()].concat();
        Ok::<_, io::Error>([file(name)?, head, payload.clone()].concat())
    };
    for name in ["log", "journal"] {
        let root = tempfile::tempdir()?;
        let directories = lay_out(root.path())?;
        let bytes = later(name)?;
        fs::write(directories.root.join(name), &bytes)?;
        let refused = take_up(root.path(), &directories).await.err().map(|error| error.to_string());
        assert!(refused.as_ref().is_some_and(|why| why.contains("a later release")), "{name}: {refused:?}");
        assert!(fs::read(directories.root.join(name))? == bytes, "{name} was changed");
    }
    Ok(())
}
