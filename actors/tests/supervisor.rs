//! Tests the supervisor with children that panic, fail to start or stop by themselves.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use actors::health::{ActorProblem, ActorStatus, StatusBoard};
use actors::supervisor::{Child, Policy, Root, Supervisor};
use fixtures::wait::{Wait, saw};
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio::sync::{Notify, watch};

const PATIENCE: Duration = Duration::from_secs(20);

fn policy(restarts: usize) -> Policy {
    Policy {
        backoff_min: Duration::from_millis(1),
        backoff_max: Duration::from_millis(4),
        restarts,
        window: Duration::from_secs(3600),
        jitter: Arc::new(|| 0.5),
        ..Policy::default()
    }
}

/// Counts its starts. Before start number `good_from`, it fails to start or panics on its first message.
struct Fragile {
    lives: Arc<watch::Sender<usize>>,
    fails_to_start: bool,
    good_from: usize,
}

impl Actor for Fragile {
    type Msg = Poke;
    type State = ();
    type Arguments = ();
    async fn pre_start(&self, myself: ActorRef<Poke>, (): ()) -> Result<(), ActorProcessingErr> {
        self.lives.send_modify(|lives| *lives += 1);
        if *self.lives.borrow() < self.good_from {
            if self.fails_to_start {
                return Err("not yet".into());
            }
            myself.cast(Poke)?;
        }
        Ok(())
    }
    async fn handle(&self, _: ActorRef<Poke>, Poke: Poke, (): &mut ()) -> Result<(), ActorProcessingErr> {
        panic!("poked");
    }
}

struct Poke;
impl ractor::Message for Poke {}

fn fragile(lives: &Arc<watch::Sender<usize>>, fails_to_start: bool, good_from: usize) -> Child {
    let lives = Arc::clone(lives);
    Child::actor("fragile", move || (Fragile { lives: Arc::clone(&lives), fails_to_start, good_from }, ()))
}

async fn reaches(lives: &watch::Sender<usize>, wanted: usize) {
    let mut lives = lives.subscribe();
    tokio::time::timeout(PATIENCE, lives.wait_for(|n| *n >= wanted)).await.unwrap().unwrap();
}

#[tokio::test]
async fn a_child_that_panics_is_restarted_and_its_sibling_is_left_alone() {
    let bad = Arc::new(watch::channel(0).0);
    let good = Arc::new(watch::channel(0).0);
    let children = vec![fragile(&bad, false, 4), fragile(&good, false, 0)];
    let (supervisor, over) = Supervisor::start(policy(10), children).await.unwrap();
    reaches(&bad, 4).await;
    assert_eq!(*good.borrow(), 1);
    supervisor.stop_and_wait(None, None).await.unwrap();
    over.await.unwrap();
    assert_eq!(*bad.borrow(), 4);
}

#[tokio::test]
async fn a_failed_pre_start_is_scheduled_again() {
    let lives = Arc::new(watch::channel(0).0);
    let (supervisor, over) = Supervisor::start(policy(10), vec![fragile(&lives, true, 3)]).await.unwrap();
    reaches(&lives, 3).await;
    supervisor.stop_and_wait(None, None).await.unwrap();
    over.await.unwrap();
}

#[tokio::test]
async fn supervisors_end_up_to_the_root_after_too_many_restarts() {
    let lives = Arc::new(watch::channel(0).0);
    let policy = policy(2);
    let inner = Arc::clone(&lives);
    let of_inner = policy.clone();
    let child = Child::supervisor("inner", of_inner, move || vec![fragile(&inner, false, usize::MAX)]);
    let (_, over) = Supervisor::start(policy.clone(), vec![child]).await.unwrap();
    tokio::time::timeout(PATIENCE, over).await.unwrap().unwrap();
    assert_eq!(*lives.borrow(), 3, "one start and two restarts; the supervisor above does not restart it");
    let words = policy.board.fatal_failure().unwrap();
    assert_eq!(words, "fragile was restarted 2 times within 3600s and failed again; last failure: poked");
    let trouble = policy.board.worst_problem().unwrap();
    assert!(matches!(&trouble, ActorProblem::GivenUp { child: "fragile", .. }), "{trouble:?}");
    let inner = policy.board.statuses().into_iter().find(|(name, _)| *name == "inner");
    assert_eq!(inner.unwrap().1, ActorStatus::GivenUp { last: words });
}

/// A task that fails whenever it is notified.
fn ends_when_told(told: &Arc<Notify>) -> Child {
    let told = Arc::clone(told);
    Child::task("mortal", move |stop| {
        let told = Arc::clone(&told);
        Box::pin(async move {
            tokio::select! {
                () = stop.cancelled() => Ok(()),
                () = told.notified() => Err("told to end".into()),
            }
        })
    })
}

async fn standing(board: &StatusBoard, wanted: impl Fn(&ActorStatus) -> bool) -> ActorStatus {
    let look = async || {
        let statuses = board.statuses();
        saw(format_args!("{statuses:?}"));
        statuses.into_iter().map(|(_, standing)| standing).find(&wanted)
    };
    Wait::new("an actor has the status").every(Duration::from_millis(1)).until(look).await
}

#[tokio::test]
async fn board_shows_restarting_children_and_restart_storms() {
    let policy = policy(4);
    let board = policy.board.clone();
    let told = Arc::new(Notify::new());
    let (supervisor, over) = Supervisor::start(policy, vec![ends_when_told(&told)]).await.unwrap();
    assert_eq!(board.worst_problem(), None);
    for time in 1..=3 {
        told.notify_one();
        let down = standing(&board, |standing| matches!(standing, ActorStatus::Restarting { .. })).await;
        assert_eq!(down, ActorStatus::Restarting { restarts: time, last: "told to end".to_owned() });
        let trouble = board.worst_problem().unwrap();
        assert!(matches!(trouble, ActorProblem::Down { child: "mortal", .. }), "{trouble:?}");
        let storm = time > 2;
        let last = "told to end".to_owned();
        let up = ActorStatus::Running { restarts: time, storm, last };
        standing(&board, |standing| *standing == up).await;
        assert_eq!(board.worst_problem().is_some(), storm, "{:?}", board.worst_problem());
    }
    let words = board.worst_problem().unwrap().to_string();
    assert_eq!(words, "mortal was restarted 3 times within 3600s; last failure: told to end");
    supervisor.stop_and_wait(None, None).await.unwrap();
    over.await.unwrap();
    assert_eq!(board.statuses(), [], "stopped children are not listed");
}

#[tokio::test]
async fn panicked_task_is_restarted_and_a_stopped_one_ends_before_its_supervisor() {
    let lives = Arc::new(watch::channel(0).0);
    let ended = Arc::new(AtomicBool::new(false));
    let runs = Arc::new(AtomicUsize::new(0));
    let child = {
        let lives = Arc::clone(&lives);
        let ended = Arc::clone(&ended);
        let runs = Arc::clone(&runs);
        Child::task("task", move |stop| {
            let lives = Arc::clone(&lives);
            let ended = Arc::clone(&ended);
            let run = runs.fetch_add(1, Ordering::SeqCst);
            Box::pin(async move {
                lives.send_modify(|n| *n += 1);
                assert!(run >= 2, "too early");
                stop.cancelled().await;
                tokio::task::yield_now().await;
                ended.store(true, Ordering::SeqCst);
                Ok(())
            })
        })
    };
    let (supervisor, over) = Supervisor::start(policy(10), vec![child]).await.unwrap();
    reaches(&lives, 3).await;
    assert!(!ended.load(Ordering::SeqCst));
    supervisor.stop_and_wait(None, None).await.unwrap();
    over.await.unwrap();
    assert!(ended.load(Ordering::SeqCst), "the supervisor ended before its task");
}

#[tokio::test(start_paused = true)]
async fn task_that_hangs_is_restarted_and_at_last_given_up() {
    let (starts, mut started) = watch::channel(0);
    let hangs = Child::task("stuck", move |_| {
        starts.send_modify(|starts| *starts += 1);
        Box::pin(std::future::pending())
    });
    let root = Root::start(policy(10));
    root.add(hangs.with_timer(Duration::ZERO));

    started.wait_for(|starts| *starts == 2).await.unwrap();
    let problem = root.board().worst_problem().unwrap().to_string();
    assert_eq!(problem, "stuck made no progress for 10 s, and is being restarted");
    assert_eq!(root.board().stalled_again(), None);

    started.wait_for(|starts| *starts == 3).await.unwrap();
    assert_eq!(root.board().stalled_again(), Some("stuck"));

    assert_eq!(root.failed().await, "stuck made no progress, also after 3 restarts");
    assert_eq!(*started.borrow(), 4);
}

#[tokio::test(start_paused = true)]
async fn root_that_has_ended_no_longer_counts_as_supervising() {
    let root = Root::start(policy(10));
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert!(root.board().is_supervised());

    root.stop();
    tokio::time::sleep(Duration::from_secs(100)).await;
    assert!(!root.board().is_supervised());
}
