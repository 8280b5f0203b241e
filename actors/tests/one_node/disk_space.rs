//! Tests that deleting a workspace holds no slot, with real attempts as plain processes.

use attempt::work::{Survivor, SurvivorsError, Task, Work};
use containers::{ContainerEngine, FakeEngine};
use executors::ContainerWork;
use futures::future::BoxFuture;

use super::*;
use crate::support::cluster::NodePlan;
use crate::support::rig::{new_run, run, spec};

/// Attempts on a disk that takes for ever to delete in the background.
struct SlowDisk(ContainerWork);

impl Work for SlowDisk {
    fn run(&self, task: Task) -> BoxFuture<'static, AttemptResult> {
        self.0.run(task)
    }
    fn survivors(&self) -> BoxFuture<'_, Result<Vec<Survivor>, SurvivorsError>> {
        self.0.survivors()
    }
    fn clean(&self, attempt: AttemptId, fence: Fence) -> BoxFuture<'_, ()> {
        self.0.clean(attempt, fence)
    }
    fn tidy(&self, slots: u16) -> BoxFuture<'_, ()> {
        self.0.tidy(slots)
    }
}

async fn start_with_one_slot(copy: &Arc<OneCopy>, dir: &Path, boot: u64, is_slow: bool) -> Handle {
    let mut parts = parts(copy, &Arc::default(), dir, boot);
    let executor: Arc<dyn ContainerEngine> = Arc::new(FakeEngine::new(init_binary::install(dir).unwrap()));
    let logs = parts.runner.storage.parts().logs.clone();
    let storage = Arc::<support::Shelves>::default().add(ME, Arc::clone(copy) as _, dir, logs);
    let plan = NodePlan { grace: Duration::from_secs(1), ..NodePlan::new(ME, 1) };
    let work = plan.work(dir, storage, executor);
    parts.work = if is_slow { Arc::new(SlowDisk(work)) } else { Arc::new(work) };
    parts.runner.facts.capacity.slots = 1;
    root::start(parts).await.unwrap()
}

fn submit_script(copy: &OneCopy, id: u128, script: &str) -> JobId {
    let key = id.to_string();
    let sender = "t".to_owned();
    let run = new_run(RunId(id), &spec(vec![run(script)]));
    copy.apply(Command::from(state_machine::SubmitRun {
        key,
        digest: [0; 32],
        sender,
        run,
        max_open_jobs: 9,
    }));
    JobId { run: RunId(id), index: 0 }
}

async fn until_gone(path: &Path, is_gone: impl Fn(&Path) -> bool) {
    support::until(&format!("{} is gone", path.display()), async || is_gone(path)).await;
}

#[tokio::test]
async fn next_job_starts_before_the_last_workspace_is_deleted_which_a_restart_finishes() {
    const SUCCEEDED: JobState = JobState::Finished(Outcome::Succeeded);
    let copy = OneCopy::led_by(ME);
    let dir = tempfile::tempdir().unwrap();
    let trash = dir.path().join("attempts/trash");
    let node = start_with_one_slot(&copy, dir.path(), 1, true).await;
    submit_script(&copy, 1, "mkdir modules && cd modules && touch $(seq 200)");
    let next = submit_script(&copy, 2, "test ! -e modules");
    until_state(&copy, next, SUCCEEDED).await;
    assert_eq!(copy.state().jobs.get(&next).map(|job| job.attempts), Some(1));
    assert!(fs::read_dir(&trash).unwrap().any(|tree| tree.unwrap().path().join("modules/200").exists()));
    node.shutdown().await;

    let is_empty = |trash: &Path| fs::read_dir(trash).unwrap().next().is_none();
    let node = start_with_one_slot(&copy, dir.path(), 2, false).await;
    until_gone(&trash, is_empty).await;
    let last = submit_script(&copy, 3, "touch file");
    until_state(&copy, last, SUCCEEDED).await;
    until_gone(&dir.path().join(format!("attempts/{last}-1/fence")), |fence| !fence.exists()).await;
    until_gone(&trash, is_empty).await;
    node.shutdown().await;
}

/// Starts a node with one slot, and ends a job there whose cleanup hangs.
async fn hang_in_cleanup(copy: &Arc<OneCopy>, bench: &Arc<Bench>, dir: &Path) -> (Handle, JobId) {
    let mut parts = parts(copy, bench, dir, 1);
    parts.runner.facts.capacity.slots = 1;
    let node = root::start(parts).await.unwrap();
    let job = submit(copy, 1, &[]);
    until_state(copy, job, JobState::Running).await;
    bench.holds_cleanups.send_replace(true);
    bench.end(first(job), Outcome::Succeeded);
    until_cleaned(bench, first(job)).await;
    (node, job)
}

#[tokio::test]
async fn slot_is_free_during_four_slow_cleanups_but_not_during_five() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let (node, _) = hang_in_cleanup(&copy, &bench, dir.path()).await;
    for id in 3..7 {
        let job = submit(&copy, id, &[]);
        until_state(&copy, job, JobState::Running).await;
        bench.end(first(job), Outcome::Succeeded);
        until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    }
    let no_offer = Ok(gateway::Answer::Absences([(ME, cluster_state::Unavailability::NoOffer)].into()));
    let is_withdrawn = async || node.gateway().call(ME, gateway::Request::Absences).await == no_offer;
    support::until("the node offers no slot", is_withdrawn).await;
    let next = submit(&copy, 2, &[]);
    bench.holds_cleanups.send_replace(false);
    until_state(&copy, next, JobState::Running).await;
    node.shutdown().await;
}

#[tokio::test]
async fn low_disk_is_cleaned_before_the_result_frees_the_slot() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    *bench.is_disk_low.lock().unwrap() = true;
    let (node, job) = hang_in_cleanup(&copy, &bench, dir.path()).await;
    assert_eq!(copy.state().jobs.get(&job).unwrap().state, JobState::Running);
    bench.holds_cleanups.send_replace(false);
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    node.shutdown().await;
}

#[tokio::test]
async fn ended_attempt_is_cleaned_while_nothing_can_be_committed() {
    let copy = OneCopy::led_by(ME);
    let bench = Arc::<Bench>::default();
    let dir = tempfile::tempdir().unwrap();
    let node = start(&copy, &bench, dir.path(), 1).await;
    let job = submit(&copy, 1, &[]);
    until_state(&copy, job, JobState::Running).await;
    copy.cut_off.send_replace(true);
    bench.end(first(job), Outcome::Succeeded);
    until_cleaned(&bench, first(job)).await;
    node.shutdown().await;

    // A restarted node cannot even register.
    bench.cleaned.lock().unwrap().clear();
    *bench.is_disk_low.lock().unwrap() = true;
    let node = start(&copy, &bench, dir.path(), 2).await;
    until_cleaned(&bench, first(job)).await;
    copy.cut_off.send_replace(false);
    until_state(&copy, job, JobState::Finished(Outcome::Succeeded)).await;
    node.shutdown().await;
}
