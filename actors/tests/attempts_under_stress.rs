//! Tests attempts whose job, engine or node misbehaves: endless output, forged init messages, engines that
//! hang or answer late, and kills from outside. Jobs run as plain processes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use attempt::work::{AttemptResult, Work};
use containers::{
    ContainerEngine, ContainerId, ContainerSpec, Error, Exit, FakeEngine, ListedContainer, ListedState,
};
use domain::{Action, JobSpec, Outcome, StepSpec};
use futures::FutureExt;
use futures::future::BoxFuture;
use job_protocol::wire::{self, FrameKind};
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::support::PATIENCE;
use crate::support::rig;
use crate::support::rig::{FENCE, Kind, Rig, Running, run, spec};

/// Writes faster than any log is copied, but not for ever, so that a failed test cannot fill the disk. The
/// trap shows that the script was asked to end. The shell's own messages about that are dropped, because they
/// would mix with the lines.
const CHATTY: &str = "exec 2>/dev/null; trap 'echo last; exit 3' TERM; n=0
while [ $n -lt 400 ]; do cat ../../../lines || :; echo > ready; n=$((n+1)); done";

/// An executor of processes that can be told not to answer. It still does what it is asked to do.
struct Slow {
    inner: FakeEngine,
    silent: watch::Sender<Silent>,
    /// The number of requests that were not answered.
    unanswered: watch::Sender<u32>,
}

/// Which requests are not answered.
#[derive(Clone, Copy, Default)]
struct Silent {
    start: bool,
    list: bool,
    /// Unlike the others, this request then waits for ever instead of failing.
    stop: bool,
    /// The start takes effect, and its request then waits for ever.
    start_hangs: bool,
    /// Lists containers as created, as while their start is under way. The value answers `has_started`.
    starting: Option<bool>,
}

impl Slow {
    fn new(init: PathBuf) -> Arc<Self> {
        let inner = FakeEngine::new(init);
        Arc::new(Self { inner, silent: watch::channel(Silent::default()).0, unanswered: watch::channel(0).0 })
    }

    fn answer<T>(&self, silent: bool, answer: Result<T, Error>) -> Result<T, Error> {
        if !silent {
            return answer;
        }
        self.unanswered.send_modify(|count| *count += 1);
        Err(Error::Unreachable("it hangs".into()))
    }

    /// Waits until this many more requests were not answered.
    async fn silence(&self, more: u32) {
        let mut count = self.unanswered.subscribe();
        let wanted = *count.borrow_and_update() + more;
        tokio::time::timeout(PATIENCE, count.wait_for(|n| *n >= wanted)).await.unwrap().unwrap();
    }
}

impl ContainerEngine for Slow {
    fn path_in_job(&self, directory: &Path, inside: &str) -> PathBuf {
        self.inner.path_in_job(directory, inside)
    }
    fn ensure_image(&self, image: &str) -> BoxFuture<'_, Result<(), Error>> {
        self.inner.ensure_image(image)
    }
    fn start(&self, spec: ContainerSpec) -> BoxFuture<'_, Result<ContainerId, Error>> {
        let started = self.inner.start(spec);
        if self.silent.borrow().start_hangs {
            let hang = |answer| {
                drop(self.answer(true, answer));
                std::future::pending()
            };
            return started.then(hang).boxed();
        }
        started.map(|answer| self.answer(self.silent.borrow().start, answer)).boxed()
    }
    fn wait(&self, id: &ContainerId) -> BoxFuture<'_, Result<Exit, Error>> {
        self.inner.wait(id)
    }
    fn pause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.inner.pause(id)
    }
    fn unpause(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.inner.unpause(id)
    }
    fn stop(&self, id: &ContainerId, grace: Duration) -> BoxFuture<'_, Result<(), Error>> {
        if self.silent.borrow().stop {
            return std::future::pending().boxed();
        }
        self.inner.stop(id, grace)
    }
    fn remove(&self, id: &ContainerId) -> BoxFuture<'_, Result<(), Error>> {
        self.inner.remove(id)
    }
    fn forget_slots(&self, from: u16) -> BoxFuture<'_, Result<(), Error>> {
        self.inner.forget_slots(from)
    }
    fn list(&self) -> BoxFuture<'_, Result<Vec<ListedContainer>, Error>> {
        let listed = self.inner.list().map(|mut answer| {
            if self.silent.borrow().starting.is_some() {
                answer.iter_mut().flatten().for_each(|found| found.state = ListedState::Created);
            }
            self.answer(self.silent.borrow().list, answer)
        });
        listed.boxed()
    }
    fn has_started(&self, _: &ContainerId) -> BoxFuture<'_, Result<bool, Error>> {
        std::future::ready(Ok(self.silent.borrow().starting == Some(true))).boxed()
    }
}

fn slow(number: u64, spec: &JobSpec) -> (Rig, Arc<Slow>) {
    let mut made = None;
    let rig = Rig::on(number, spec, |_, init| {
        let slow = Slow::new(init);
        made = Some(Arc::clone(&slow));
        slow
    });
    (rig, made.unwrap())
}

/// Waits until the init has written the job's first line to the spool. Output that has not reached the init
/// is lost when that is killed.
async fn says_begun(rig: &Rig) {
    let spool = rig.file("control/spool");
    let says = || std::fs::read(&spool).is_ok_and(|bytes| bytes.windows(6).any(|w| w == b"begun\n"));
    crate::support::until("the spool has the first line", async || says()).await;
}

async fn processes(slow: &Slow) -> usize {
    slow.inner.list().await.unwrap().len()
}

/// A job that writes endlessly, and the lines that it repeats.
fn chatty(number: u64) -> (Rig, String) {
    let always = StepSpec { condition: "always()".to_owned(), ..run("echo cleaned") };
    let rig = Rig::new(Kind::Processes, number, &spec(vec![run(CHATTY), always])).graceful();
    let lines: String = (0..600_000).map(|n| format!("{n}\n")).collect();
    std::fs::write(rig.dir.path().join("lines"), &lines).unwrap();
    (rig, lines)
}

/// Checks that no line is missing, repeated or in the wrong place.
fn assert_whole(text: &str, lines: &str) {
    for (n, round) in text.as_bytes().chunks(lines.len()).enumerate() {
        let same = round.iter().zip(lines.as_bytes()).take_while(|(found, wanted)| found == wanted).count();
        let found = String::from_utf8_lossy(&round[same..round.len().min(same + 80)]);
        assert!(same == round.len(), "round {n} differs at byte {same} of {}: {found:?}", round.len());
    }
}

#[tokio::test]
async fn job_with_endless_output_can_be_cancelled() {
    let (rig, lines) = chatty(31);
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.cancel.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Cancelled, "{finished:?}");
    let text = rig.output().await;
    assert_eq!(finished.log_bytes, text.len() as u64);
    let text = text.strip_suffix("last\ncleaned\n").expect("the log goes up to the end");
    assert_whole(text, &lines);
}

#[tokio::test]
async fn job_with_endless_output_can_be_killed() {
    let (rig, lines) = chatty(32);
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.kill.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    let text = rig.output().await;
    assert_eq!(finished.log_bytes, text.len() as u64);
    assert_whole(&text, &lines);
}

#[tokio::test]
async fn kill_works_while_the_engine_does_not_answer() {
    let script = "trap '' TERM; echo > ready; while :; do sleep 0.1; done";
    let always = StepSpec { condition: "always()".to_owned(), ..run("echo never") };
    let (rig, slow) = slow(33, &spec(vec![run(script), always]));
    slow.silent.send_replace(Silent { stop: true, ..Silent::default() });
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    running.kill.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert_eq!(rig.output().await, "");
}

/// Stops the attempt's init from outside, as an engine does when it shuts down.
async fn ended_from_outside(rig: &Rig) -> AttemptResult {
    let mut running = rig.begin(false);
    rig.appears("workspace/ready").await;
    let id = rig.containers().await[0].0.clone();
    // This grace period is longer than the init needs.
    rig.executor.stop(&id, PATIENCE).await.unwrap();
    running.end().await
}

#[tokio::test]
async fn an_end_from_outside_that_nobody_asked_for_is_a_loss() {
    let spec = spec(vec![run("echo > ready; exec sleep 600")]);
    let rig = Rig::new(Kind::Processes, 34, &spec);
    let finished = ended_from_outside(&rig).await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("from outside"), "{}", finished.reason);
}

#[tokio::test]
async fn unanswered_start_is_undone_before_the_end_is_reported() {
    let (rig, slow) =
        slow(35, &spec(vec![run("echo begun; echo > ready; while [ -e ready ]; do sleep 0.05; done")]));
    slow.silent.send_replace(Silent { start: true, list: true, ..Silent::default() });
    let mut running = rig.begin(false);
    crate::support::until("the container is there", async || processes(&slow).await == 1).await;
    running.cancel.cancel();
    slow.silence(3).await;
    assert!(running.lives.try_join_next().is_none(), "a container may be there");
    assert_eq!(processes(&slow).await, 1);
    slow.silent.send_replace(Silent::default());
    let finished = running.end().await;
    assert_eq!(processes(&slow).await, 0);
    assert_eq!(finished.outcome, Outcome::Cancelled, "{finished:?}");
    assert!(!rig.output().await.contains("begun"), "no step starts before the engine has answered");
}

#[tokio::test]
async fn kill_ends_the_wait_for_a_start_and_removes_its_container() {
    let (rig, slow) = slow(135, &spec(vec![run("sleep 600")]));
    slow.silent.send_replace(Silent { start_hangs: true, ..Silent::default() });
    let mut running = rig.begin(false);
    crate::support::until("the start hangs", async || *slow.unanswered.borrow() > 0).await;
    assert_eq!(processes(&slow).await, 1);

    running.kill.cancel();
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert_eq!(processes(&slow).await, 0);
}

/// Restarts the node while an attempt runs and the engine does not answer.
async fn adopted(number: u64) -> (Rig, Arc<Slow>, Running) {
    let always = StepSpec { condition: "always()".to_owned(), ..run("echo cleaned") };
    let script = "echo begun; while [ ! -e stop ]; do sleep 0.02; done; echo stopped";
    let (rig, slow) = slow(number, &spec(vec![run(script), always]));
    let mut rig = rig.graceful();
    let running = rig.begin(false);
    says_begun(&rig).await;
    drop(running);
    slow.silent.send_replace(Silent { list: true, ..Silent::default() });
    rig.restart();
    let running = rig.begin(true);
    slow.silence(1).await;
    (rig, slow, running)
}

#[tokio::test]
async fn adopted_attempt_does_not_end_before_its_engine_confirms() {
    let (rig, slow, mut running) = adopted(36).await;
    running.cancel.cancel();
    slow.silence(2).await;
    assert!(running.lives.try_join_next().is_none());
    slow.silent.send_replace(Silent::default());
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Cancelled, "{finished:?}");
    assert_eq!(rig.output().await, "begun\ncleaned\n", "its init was told, and its log is whole");
}

#[tokio::test]
async fn killed_adopted_attempt_ends_while_its_engine_does_not_answer() {
    let (rig, slow, mut running) = adopted(37).await;
    running.kill.cancel();
    let id = ContainerId(format!("{}-{FENCE}", rig.attempt));
    let exit = tokio::time::timeout(PATIENCE, slow.inner.wait(&id)).await.unwrap().unwrap();
    assert_eq!(exit.code, 137);
    assert!(running.lives.try_join_next().is_none());
    slow.silent.send_replace(Silent::default());
    let finished = running.end().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert_eq!(rig.output().await, "begun\n");
}

#[tokio::test]
async fn cleanup_waits_for_the_engine() {
    let (rig, slow) = slow(38, &spec(vec![run("true")]));
    assert_eq!(rig.finish().await.outcome, Outcome::Succeeded);
    slow.silent.send_replace(Silent { list: true, ..Silent::default() });
    let cleaning = rig.work.clean(rig.attempt, FENCE);
    let answering = async {
        slow.silence(2).await;
        assert_eq!(processes(&slow).await, 1);
        slow.silent.send_replace(Silent::default());
    };
    futures::join!(cleaning, answering);
    assert_eq!(processes(&slow).await, 0);
    assert!(rig.work.survivors().await.unwrap().is_empty());
}

/// Appends the test's forged frame to the job's own spool. Fails once the directories are gone.
const FORGE: &str = "cat ../../../forged >> ../control/spool";

fn forge(rig: &Rig, kind: FrameKind) {
    let frame = wire::Frame { at_ms: 5, step: 0, kind }.encode();
    std::fs::write(rig.dir.path().join("forged"), frame).unwrap();
}

#[tokio::test]
async fn job_that_forges_the_end_of_its_step_ends_only_that_step() {
    let steps = vec![run(&format!("{FORGE}; exit 1")), run("exit 7")];
    let rig = Rig::new(Kind::Processes, 39, &spec(steps));
    let outcome = wire::Outcome::Succeeded;
    forge(&rig, FrameKind::OrderOver { order: 1, exit_code: Some(0), signal: None, outcome, bad_files: 0 });
    let finished = rig.finish().await;
    assert_eq!((finished.outcome, finished.reason.as_str()), (Outcome::Failed, "step 2 exited with 7"));
}

#[tokio::test]
async fn job_that_forges_endless_events_fails() {
    let script = format!("while {FORGE}; do :; done");
    let rig = Rig::new(Kind::Processes, 40, &spec(vec![run(&script)]));
    forge(&rig, FrameKind::OrderStarted { order: 9 });
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Failed, "{finished:?}");
    assert!(finished.reason.contains("events"), "{}", finished.reason);
    assert!(rig.frames().await.len() < 10);
}

#[tokio::test]
async fn timed_out_checkout_releases_the_mirror() {
    // A git server that accepts connections and never answers.
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("git://{}/team/demo", server.local_addr().unwrap());
    let checkout = StepSpec {
        timeout_minutes: "0.02".to_owned(),
        continue_on_error: "true".to_owned(),
        ..rig::step(Action::Native {
            what: domain::BuiltinAction::Checkout,
            with: Vec::new(),
            version: 0.into(),
        })
    };
    let script = "echo mine > mine; while [ ! -e stop ]; do sleep 0.02; done; cat mine";
    let spec = spec(vec![checkout.clone(), checkout, run(script)]);
    let mut rig = Rig::new(Kind::Processes, 41, &spec);
    rig.pushed_to(url, &spec);
    let mut running = rig.begin(false);
    let accept = || async { tokio::time::timeout(PATIENCE, server.accept()).await.unwrap().unwrap().0 };
    let _first = accept().await;
    // The first checkout locks the mirror. The second can connect only after the first has ended.
    let _second = accept().await;
    rig.appears("workspace/mine").await;
    std::fs::write(rig.file("workspace/stop"), "").unwrap();
    let finished = running.end().await;
    let outcomes: Vec<_> = finished.steps.iter().filter_map(|step| step.outcome).collect();
    assert_eq!(outcomes, [Outcome::TimedOut, Outcome::TimedOut, Outcome::Succeeded], "{finished:?}");
    assert_eq!(rig.output().await, "mine\n");
}

#[tokio::test]
async fn attempt_is_lost_if_its_node_cannot_prepare_it() {
    let rig = Rig::new(Kind::Processes, 42, &spec(vec![run("true")]));
    // A file is in the place of the attempt's directory.
    let directory = rig.logs.attempt_dir(rig.attempt);
    std::fs::create_dir_all(directory.parent().unwrap()).unwrap();
    std::fs::write(&directory, "in the way").unwrap();
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("cannot prepare"), "{}", finished.reason);
}

#[tokio::test]
async fn attempt_is_lost_if_its_log_cannot_be_written() {
    let rig = Rig::new(Kind::Processes, 43, &spec(vec![run("echo lost; exec sleep 600")]));
    // Writing to the log fails as on a full disk.
    std::fs::create_dir_all(rig.file("")).unwrap();
    std::os::unix::fs::symlink("/dev/full", rig.file("log")).unwrap();
    let finished = rig.finish().await;
    assert_eq!(finished.outcome, Outcome::Lost, "{finished:?}");
    assert!(finished.reason.contains("log"), "{}", finished.reason);
}

#[tokio::test]
async fn start_that_outlives_its_node_runs_no_step_twice() {
    let script = "echo begun; echo >ready; until [ -e stop ] || [ ! -e ready ]; do sleep 0.02; done";
    for (has_started, expected) in [(true, Outcome::Succeeded), (false, Outcome::Lost)] {
        let (mut rig, slow) = slow(90, &spec(vec![run(script)]));
        let running = rig.begin(false);
        rig.appears("workspace/ready").await;
        says_begun(&rig).await;
        drop(running);
        rig.restart();
        slow.silent.send_modify(|silent| silent.starting = Some(has_started));
        let mut running = rig.begin(true);
        if has_started {
            std::fs::write(rig.file("workspace/stop"), "").unwrap();
        }
        assert_eq!(running.end().await.outcome, expected);
        assert_eq!(rig.output().await.matches("begun").count(), 1);
    }
}
