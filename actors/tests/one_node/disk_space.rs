//! Tests that deleting a workspace holds no slot, with real attempts as plain processes.

use attempt::ContainerWork;
use attempt::work::{Survivor, SurvivorsError, Task, Work};
use containers::{Executor, FakeExecutor, init_binary};
use futures::future::BoxFuture;

use super::*;
use crate::support::rig::{Rig, new_run, run, spec};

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
    let executor: Arc<dyn Executor> = Arc::new(FakeExecutor::new(init_binary::install(dir).unwrap()));
    let logs = parts.runner.storage.parts().logs.clone();
    let work = Rig::work(dir, ME, copy, &executor, &logs, Duration::from_secs(1));
    parts.work = if is_slow { Arc::new(SlowDisk(work)) } else { Arc::new(work) };
    parts.runner.facts.capacity.slots = 1;
    root::start(parts).await.unwrap()
}

fn submit_script(copy: &OneCopy, id: u128, script: &str) -> JobId {
    let (key, sender, run) = (id.to_string(), "t".to_owned(), new_run(RunId(id), &spec(vec![run(script)])));
    copy.apply(Command::from(domain::SubmitRun { key, digest: [0; 32], sender, run, max_open_jobs: 9 }));
    JobId { run: RunId(id), index: 0 }
}

async fn until_gone(path: &Path, is_gone: impl Fn(&Path) -> bool) {
    support::peers::until(|| is_gone(path)).await.unwrap_or_else(|_| panic!("{} is left", path.display()));
}

#[tokio::test]
async fn next_job_starts_before_the_last_workspace_is_deleted_which_a_restart_finishes() {
    const SUCCEEDED: JobState = JobState::Finished(Outcome::Succeeded);
    let (copy, dir) = (OneCopy::led_by(ME), tempfile::tempdir().unwrap());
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
