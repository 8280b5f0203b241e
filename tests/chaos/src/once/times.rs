//! Measures failover and the mark on three peers with the default timing. Reports figures, but asserts no times.

use std::fmt::{self, Display};
use std::time::Duration;

use fixtures::GitServer;
use fixtures::effects::Step;
use serde::Serialize;
use serde_json::Value;

use super::jobs::{SECRET, TEST};
use super::{Fault, Pace, Stage, plan, push, set_secret};
use crate::cluster::{Cluster, Plan};
use crate::now_millis;
use crate::push::register;

/// For how long a young job has run when its node dies.
const YOUNG: Duration = Duration::from_secs(3);
/// For how long a restarting node is away.
const RESTART: Duration = Duration::from_secs(25);
/// The first jobs of a cluster also create its networks and mirrors.
const WARM_UP_PAIRS: usize = 2;

/// Milliseconds from a node's death until its young job runs again.
#[derive(Debug, Default, Serialize)]
pub struct Takeovers {
    pub follower_ms: Vec<u64>,
    pub leader_ms: Vec<u64>,
}

pub async fn measure_takeovers(trials: usize) -> Takeovers {
    let mut stage = Stage::start(&plan(3, None), &[TEST]).await;
    let mut times = Takeovers::default();

    for _ in 0..trials {
        let (follower, _) = stage.cluster.others(stage.cluster.leader().await);
        times.follower_ms.push(measure_takeover(&mut stage, follower).await);

        let leader = stage.cluster.leader().await;
        times.leader_ms.push(measure_takeover(&mut stage, leader).await);
    }
    times
}

async fn measure_takeover(stage: &mut Stage, node: usize) -> u64 {
    stage.ledger.set_pace(Pace::HOLD);
    stage.push_to(node, 1).await;
    tokio::time::sleep(YOUNG).await;

    let died = now_millis();
    stage.begin(Fault::Crash, node).await;
    stage.ledger.until_running_again(TEST, Step::Check).await;
    let again = stage.ledger.entries().iter().map(|entry| entry.began).max().expect("it runs");

    stage.end(Fault::Crash, node);
    stage.until_recovered(node).await;
    stage.finish().await;
    again - died
}

impl Display for Takeovers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "ms from a node's death until its job of {} s runs again", YOUNG.as_secs())?;
        writeln!(f, "follower: median {}, all {:?}", median(&self.follower_ms), self.follower_ms)?;
        writeln!(f, "leader: median {}, all {:?}", median(&self.leader_ms), self.leader_ms)
    }
}

/// Whether a job is still in its first attempt after its node has restarted.
#[derive(Debug, Serialize)]
pub struct Restarts {
    pub age_seconds: u64,
    pub is_kept_after_sigterm: bool,
    pub is_kept_after_sigkill: bool,
}

/// Lets a job run for this long, and then restarts its node twice.
pub async fn measure_restarts(age_seconds: u64) -> Restarts {
    let mut stage = Stage::start(&plan(3, None), &[TEST]).await;
    let (node, _) = stage.cluster.others(stage.cluster.leader().await);
    stage.push_to(node, 1).await;
    tokio::time::sleep(Duration::from_secs(age_seconds)).await;

    let is_kept_after_sigterm = keeps_job(&mut stage, Fault::Restart, node).await;
    let is_kept_after_sigkill = keeps_job(&mut stage, Fault::Kill, node).await;
    Restarts { age_seconds, is_kept_after_sigterm, is_kept_after_sigkill }
}

async fn keeps_job(stage: &mut Stage, fault: Fault, node: usize) -> bool {
    stage.suffer(fault, node, RESTART).await;
    stage.until_recovered(node).await;
    matches!(&stage.ledger.entries()[..], [only] if only.ended.is_none())
}

impl Display for Restarts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(
            f,
            "a job has run for {} s, and its node is away for {} s",
            self.age_seconds,
            RESTART.as_secs()
        )?;
        writeln!(f, "kept after SIGTERM: {}", self.is_kept_after_sigterm)?;
        writeln!(f, "kept after SIGKILL: {}", self.is_kept_after_sigkill)
    }
}

/// The times of one job without a secret in its second step, and with one.
#[derive(Debug, Default, Serialize)]
pub struct MarkCost {
    pub unmarked: JobTimes,
    pub marked: JobTimes,
}

#[derive(Debug, Default, Serialize)]
pub struct JobTimes {
    /// From its placement until its end.
    pub job_ms: Vec<u64>,
    /// From the end of its first step until the end of its second. The container's start adds no noise to this.
    pub second_step_ms: Vec<u64>,
}

/// Runs the two forms of the job in turn, on a follower.
pub async fn measure_mark(pairs: usize) -> MarkCost {
    let cluster = Cluster::start_with(&Plan { wires: false, ..plan(3, None) }).await;
    let (follower, _) = cluster.others(cluster.leader().await);
    let label = &cluster.nodes[follower].name;
    let unmarked = workflow(label, "plain");
    let marked = workflow(label, &format!("${{{{ secrets.{SECRET} }}}}"));

    let git = GitServer::start(&marked).unwrap();
    register(&cluster, &git).await;
    set_secret(&cluster).await;

    let mut cost = MarkCost::default();
    for pair in 0..WARM_UP_PAIRS + pairs {
        if pair == WARM_UP_PAIRS {
            cost = MarkCost::default();
        }
        cost.unmarked.add(&run_workflow(&cluster, &git, &unmarked).await);
        cost.marked.add(&run_workflow(&cluster, &git, &marked).await);
    }
    cost
}

fn workflow(label: &str, value: &str) -> String {
    format!(
        "on: push
jobs:
  test:
    runs-on: {label}
    steps:
      - run: echo first
      - run: echo second
        env: {{ URL: '{value}' }}
"
    )
}

/// Returns the only attempt of the workflow's job.
async fn run_workflow(cluster: &Cluster, git: &GitServer, workflow: &str) -> Value {
    git.commit(".github/workflows/ci.yml", workflow).unwrap();
    let run = push(cluster, git).await.remove(0);
    cluster.finished(0, &run).await;

    let attempt = cluster.nodes[0].get(&format!("/v1/attempts/{run}.0/1")).await;
    assert_eq!(attempt["outcome"], "succeeded", "{attempt}");
    attempt
}

impl JobTimes {
    fn add(&mut self, attempt: &Value) {
        let time = |value: &Value| value.as_u64().unwrap_or_else(|| panic!("{attempt}"));
        let step_end = |index: usize| time(&attempt["steps"][index]["finished_at"]);

        self.job_ms.push(time(&attempt["finished_at"]) - time(&attempt["placed_at"]));
        self.second_step_ms.push(step_end(1) - step_end(0));
    }
}

impl Display for MarkCost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "medians of {} jobs each", self.marked.job_ms.len())?;
        for (name, times) in [("without a secret", &self.unmarked), ("with a secret", &self.marked)] {
            let job = median(&times.job_ms);
            writeln!(
                f,
                "{name}: the job takes {job} ms, its second step {} ms",
                median(&times.second_step_ms)
            )?;
        }
        Ok(())
    }
}

fn median(values: &[u64]) -> u64 {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted[sorted.len() / 2]
}
