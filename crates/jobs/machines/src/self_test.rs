//! Tries on a real machine what jobs rely on, before a node takes any.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use common::system::System;
use job_protocol::agent_wire::Instruction;
use job_protocol::message::Bytes;
use job_protocol::permit::EXPIRED_EXIT_CODE;
use job_protocol::wire::{Frame, FrameKind, Order, Outcome, Plan, Run, Work};
use tokio::sync::Notify;

use crate::{
    Connection, ConnectionOptions, Driver, DriverError, Facts, Files, JobEnd, LoginRestriction, MachineSize,
};

const CHECK_TIMEOUT: Duration = Duration::from_secs(180);
const TEXT: &str = "read-by-a-step";
/// These steps leave a process behind that keeps writing, for a bounded time.
const UNIX_WRITER: &str = "for _ in $(seq 600); do echo >>file; sleep 0.1; done >/dev/null 2>&1 &";
const WINDOWS_WRITER: &str =
    "Start-Process cmd '/c for /l %n in (1,1,1000000) do @echo x>>file' -NoNewWindow";
const WATCH_TIME: Duration = Duration::from_millis(500);

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    Driver(#[from] DriverError),
    #[error("the self-test failed at \"{check}\": {source}")]
    Check { check: &'static str, source: io::Error },
}

pub struct TestedMachine {
    pub facts: Facts,
    /// Only some jobs meet it, so it does not fail the test.
    pub restriction: Option<LoginRestriction>,
}

/// Calls `passed` with the name of each check that has passed. Deletes its machine in any case.
pub async fn run(driver: &Driver, passed: &(dyn Fn(&str) + Sync)) -> Result<TestedMachine, Error> {
    let machine = format!("troupe-test-{:016x}", rand::random::<u64>());
    let scratch = tempfile::tempdir_in(&driver.state)
        .map_err(|source| Error::Check { check: "create a machine", source })?;
    let checked = async {
        driver.create(&machine, MachineSize::default(), scratch.path()).await?;
        passed("create a machine");
        check_machine(driver, &machine, passed).await
    };
    let checked = checked.await;
    let deleted = driver.delete(&machine).await;
    let tested = checked?;
    deleted?;
    let is_left = driver.list().await?.contains(&machine);
    check("delete the machine", passed, async { expect(!is_left, "`list` still names it") }).await?;
    Ok(tested)
}

async fn check<T>(
    name: &'static str,
    passed: &(dyn Fn(&str) + Sync),
    work: impl Future<Output = io::Result<T>>,
) -> Result<T, Error> {
    let done = tokio::time::timeout(CHECK_TIMEOUT, work)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()));
    done.inspect(|_| passed(name)).map_err(|source| Error::Check { check: name, source })
}

fn expect(holds: bool, otherwise: impl Into<String>) -> io::Result<()> {
    if holds { Ok(()) } else { Err(io::Error::other(otherwise.into())) }
}

async fn check_machine(
    driver: &Driver,
    machine: &str,
    passed: &(dyn Fn(&str) + Sync),
) -> Result<TestedMachine, Error> {
    let is_listed = driver.list().await?.iter().any(|name| name == machine);
    check("list the machine", passed, async { expect(is_listed, "`list` does not name it") }).await?;
    let first = check("connect to its agent", passed, TestJob::connect(driver, machine)).await?;
    let workspace = format!("{}/work", first.facts.stated.directory);
    let is_windows = first.facts.system == System::Windows;

    let files = Files::new(Arc::clone(&first.connection), || Ok(()));
    let file = Path::new(&workspace).join("file");
    let round_trip = tokio::task::spawn_blocking(move || {
        files.write(|sender| sender.send_file(&file, 0o644, TEXT.len() as u64, TEXT.as_bytes()))?;
        expect(files.read(&file, 100)? == TEXT.as_bytes(), "the file has changed on its way")
    });
    check("write and read a file", passed, async { round_trip.await? }).await?;

    let plan = Plan {
        workspace: first.facts.system.native_path(&workspace),
        timeout_ms: 0,
        grace_ms: 1000,
        drain_ms: 2000,
    };
    first.connection.start_job(&plan, Vec::new());
    check("run a step in the default shell", passed, async {
        first.order(1, if is_windows { "cat file; exit 3" } else { "whoami; cat file; exit 3" }, 0);
        let (outcome, output) = first.result(1).await?;
        expect(
            outcome == Outcome::Failed && output.contains(TEXT),
            format!("it ended as {outcome:?} with {output:?}"),
        )
    })
    .await?;
    let endless = if is_windows { "Start-Sleep 600" } else { "sleep 600" };
    check("end a step at its time limit", passed, async {
        first.order(2, endless, 500);
        let (outcome, output) = first.result(2).await?;
        expect(outcome == Outcome::TimedOut, format!("it ended as {outcome:?} with {output:?}"))
    })
    .await?;
    let restriction = check("look for restrictions of the login", passed, first.find_restriction(3)).await?;

    drop(first);
    let second = check("keep the job without a stream", passed, async {
        let second = TestJob::connect(driver, machine).await?;
        second.result(1).await.map(|_| second)
    })
    .await?;
    check("end the job when its permit runs out", passed, async {
        second.order(4, if is_windows { WINDOWS_WRITER } else { UNIX_WRITER }, 0);
        second.result(4).await?;
        second.has_permit.store(false, Ordering::Relaxed);
        match second.connection.ended().await {
            JobEnd::Exited { exit_code, error } => {
                expect(
                    exit_code == EXPIRED_EXIT_CODE && error.is_empty(),
                    format!("code {exit_code}: {error}"),
                )?;
                expect(
                    !second.is_growing(&format!("{workspace}/file")).await,
                    "a background process still runs",
                )
            }
            // A virtual machine switches itself off.
            JobEnd::Lost(_) => Ok(()),
        }
    })
    .await?;
    Ok(TestedMachine { facts: second.facts.clone(), restriction })
}

struct TestJob {
    connection: Arc<Connection>,
    facts: Facts,
    has_permit: Arc<AtomicBool>,
    changed: Arc<Notify>,
    directory: tempfile::TempDir,
}

impl TestJob {
    async fn connect(driver: &Driver, machine: &str) -> io::Result<Self> {
        let directory = tempfile::tempdir()?;
        let has_permit = Arc::new(AtomicBool::new(true));
        let changed = Arc::new(Notify::new());
        let is_permitted = Arc::clone(&has_permit);
        let notified = Arc::clone(&changed);
        let connection = Arc::new(Connection::start(ConnectionOptions {
            driver: driver.clone(),
            machine: machine.to_owned(),
            spool: directory.path().join("spool"),
            services: directory.path().join("none"),
            permit: Box::new(move || {
                Duration::from_secs(if is_permitted.load(Ordering::Relaxed) { 60 } else { 0 })
            }),
            notify: Box::new(move |_| notified.notify_one()),
        })?);
        let (facts, _) = connection.greeting().await?;
        Ok(Self { connection, facts, has_permit, changed, directory })
    }

    /// Always runs the order `number`, because the agent takes orders only in sequence.
    async fn find_restriction(&self, number: u32) -> io::Result<Option<LoginRestriction>> {
        let possible = LoginRestriction::from_system(self.facts.system);
        self.order(number, possible.map_or("true", LoginRestriction::probe), 0);
        let (outcome, _) = self.result(number).await?;
        Ok(possible.filter(|_| outcome != Outcome::Succeeded))
    }

    /// A machine that does not answer any more has switched itself off.
    async fn is_growing(&self, file: &str) -> bool {
        let size = async || {
            let files = Files::with_time_limit(Arc::clone(&self.connection), 10 * WATCH_TIME);
            let file = Path::new(file).to_owned();
            Some(tokio::task::spawn_blocking(move || files.inspect(&file)).await.ok()?.ok()??.size)
        };
        let Some(before) = size().await else { return false };
        tokio::time::sleep(WATCH_TIME).await;
        size().await.is_some_and(|after| after > before)
    }

    fn order(&self, number: u32, script: &str, timeout_ms: u64) {
        let work = Work::Run(Run { script: script.into(), ..Run::default() });
        let order = Order { step: 0, stopping: false, timeout_ms, work };
        self.connection.instruct(Instruction::Order { number, order: Bytes(order.encode()) });
    }

    /// Waits for the end of an order. Returns its outcome, and all output up to there.
    async fn result(&self, number: u32) -> io::Result<(Outcome, String)> {
        loop {
            let spool = tokio::fs::read(self.directory.path().join("spool")).await.unwrap_or_default();
            let mut rest = &spool[..];
            let mut output = Vec::new();
            while let Some((frame, length)) = Frame::decode(rest).map_err(io::Error::other)? {
                match frame.kind {
                    FrameKind::Stdout(bytes) | FrameKind::Stderr(bytes) => output.extend(bytes),
                    FrameKind::OrderOver { order, outcome, .. } if order == number => {
                        return Ok((outcome, common::text::shorten(&String::from_utf8_lossy(&output), 500)));
                    }
                    _ => {}
                }
                rest = &rest[length..];
            }
            tokio::select! {
                biased;
                () = self.changed.notified() => {}
                end = self.connection.ended() => return Err(io::Error::other(format!("the job has ended: {end:?}"))),
            }
        }
    }
}
