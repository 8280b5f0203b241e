//! An elastic pool with the provider `containers` and Troupe's image.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use chaos::cluster::{Cluster, NO_ACTIONS, Plan};
use chaos::containers::Docker;
use chaos::evidence::Evidence;
use chaos::history::Attempt;
use chaos::node::Node;
use chaos::{binary, until};
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

const PROVIDER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../config/providers/containers");
const JOBS: usize = 200;
const SINGLE_JOBS: usize = 6;
const MAX_MACHINES: usize = 4;

/// Troupe's image, and the machines of one pool. Dropping it removes both.
struct Machines {
    pool: String,
    image: String,
}

impl Machines {
    fn new() -> Self {
        let pool = format!("test-{}", std::process::id());
        let image = format!("troupe-test:{pool}");
        let mut package =
            Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../scripts/package.sh"));
        package.arg("image").env("TROUPE_BIN", binary::troupe()).env("TROUPE_PACKAGE_TAG", &image);
        assert!(package.status().unwrap().success());
        Self { pool, image }
    }

    /// Returns this label of each machine that the engine has.
    fn labels(&self, name: &str) -> Vec<String> {
        let filter = format!("label=troupe.pool={}", self.pool);
        let format = format!("{{{{.Label \"{name}\"}}}}");
        docker(&["volume", "ls", "--filter", &filter, "--format", &format])
    }
}

impl Drop for Machines {
    fn drop(&mut self) {
        for (cluster, machine) in self.labels("troupe.cluster").iter().zip(&self.labels("troupe.machine")) {
            eprintln!("--- last lines of {machine}'s log");
            let _ = Command::new("docker")
                .args(["logs", "--tail=30", &format!("troupe-machine-{machine}")])
                .status();
            let fields =
                [("TROUPE_CLUSTER", cluster), ("TROUPE_POOL", &self.pool), ("TROUPE_MACHINE", machine)];
            let _ = Command::new(PROVIDER).arg("delete").envs(fields).status();
        }
        docker(&["image", "rm", &self.image]);
    }
}

fn docker(args: &[&str]) -> Vec<String> {
    Docker::default().lines(args)
}

struct Fleet {
    /// Dropped first, so that no leader replaces the machines.
    cluster: Cluster,
    machines: Machines,
    evidence: Evidence,
    began: Instant,
}

impl Fleet {
    async fn start() -> Self {
        let machines = Machines::new();
        let dir = tempfile::tempdir().unwrap();
        let plan = Plan {
            // As after `troupe init` and `troupe join`, every peer can admit a machine.
            environment: vec![("TROUPE_CLUSTER__CA_KEY", dir.path().join("ca/ca-key.pem").into())],
            // A safe job's container would outlive its destroyed worker, and could run beside the next attempt.
            more: format!(
                "{NO_ACTIONS}leases.safe_job_ms = 0\npools.providers.local.command = ['{PROVIDER}', '--image', '{}']\n",
                machines.image
            ),
            ..Plan::docker(3).patient()
        };
        let cluster = Cluster::start_in(&plan, dir).await;
        let evidence = Evidence::start(&plan.docker);
        Self { cluster, machines, evidence, began: Instant::now() }
    }

    fn say(&self, what: &str) {
        println!("{:6.1} s: {what}", self.began.elapsed().as_secs_f64());
    }

    fn peer(&self) -> &Node {
        self.cluster.running().next().unwrap()
    }

    fn set_pool(&self, options: &str) {
        let words = format!("pool set {} {options}", self.machines.pool);
        drop(self.peer().cli(&Vec::from_iter(words.split(' '))).expect_success());
    }

    async fn submit(&self, script: &str, count: usize) -> Vec<String> {
        let job = json!({ "script": script, "labels": ["elastic"], "memory_mib": 64 });
        stream::iter(0..count).map(|_| self.peer().submit(&job)).buffered(20).collect().await
    }

    fn count_machines(&self) -> usize {
        let names = self.machines.labels("troupe.machine");
        assert!(names.len() <= MAX_MACHINES, "{names:?}");
        names.len()
    }

    /// Waits until each job has succeeded, once and with its output. Returns all their attempts.
    async fn finish(&self, runs: &[String]) -> Vec<Attempt> {
        let mut all = Vec::new();
        for run in runs {
            self.count_machines();
            let path = format!("/v1/runs/{run}");
            until(format!("{run} ends"), async || {
                self.peer().try_get(&path).await?["outcome"].as_str().map(drop)
            })
            .await;
            let mut answer = self.peer().get(&format!("/v1/jobs/{run}.0/attempts")).await;
            let attempts: Vec<Attempt> = serde_json::from_value(answer["items"].take()).unwrap();
            let (last, earlier) = attempts.split_last().unwrap();
            assert_eq!(last.outcome.as_deref(), Some("succeeded"), "{attempts:?}");
            assert!(earlier.iter().all(|attempt| attempt.outcome.as_deref() == Some("lost")), "{attempts:?}");
            assert_eq!(self.peer().log_of(&last.id).await, format!("{run}\n"));
            all.extend(attempts);
        }
        all
    }

    /// Removes the container of the worker that runs this job, and leaves the rest to the provider. Returns its id.
    async fn destroy_worker_of(&self, run: &str) -> String {
        let attempt = format!("{run}.0/1");
        let id = until("the job runs", async || {
            let mut containers = self.evidence.containers(&[]).into_iter();
            Some(
                containers
                    .find(|container| container.attempt == attempt && container.started.is_some())?
                    .node,
            )
        })
        .await;
        let node = self.peer().get(&format!("/v1/nodes/{id}")).await;
        let name = format!("troupe-machine-{}", node["name"].as_str().unwrap());
        assert_eq!(docker(&["rm", "--force", &name]), [name]);
        id
    }

    /// Waits until the cluster has no machine. Then the engine must have nothing of the workers of these attempts.
    async fn shrinks_to_nothing(&self, attempts: &[Attempt]) {
        let path = format!("/v1/pools/{}", self.machines.pool);
        let is_empty = |pool: &Value| pool["machines"] == json!([]);
        let pool =
            until("the pool is empty", async || self.peer().try_get(&path).await.filter(is_empty)).await;
        assert_eq!(self.peer().get("/v1/nodes").await["items"].as_array().unwrap().len(), 3);
        let nodes =
            BTreeSet::from_iter(attempts.iter().map(|attempt| format!("label=troupe.node={}", attempt.node)));
        self.say(&format!(
            "the pool is at zero; {} workers ran jobs; last failure: {}",
            nodes.len(),
            pool["failure"]
        ));
        for filter in nodes.into_iter().chain([format!("label=troupe.pool={}", self.machines.pool)]) {
            for [kind, list] in [["ps", "--all"], ["network", "ls"], ["volume", "ls"]] {
                assert_eq!(docker(&[kind, list, "--quiet", "--filter", &filter]), [""; 0], "{kind} {filter}");
            }
        }
    }

    /// Checks Docker's events: an attempt has one container, which starts after those of earlier attempts have ended.
    fn each_ran_once(&self, attempts: &[Attempt]) {
        let all = self.evidence.containers(&[]);
        for attempt in attempts.iter().filter(|attempt| attempt.outcome.as_deref() == Some("succeeded")) {
            let own = Vec::from_iter(all.iter().filter(|container| container.attempt == attempt.id));
            let [own] = own[..] else { panic!("{} has the containers {own:?}", attempt.id) };
            for other in all.iter().filter(|other| other.job() == own.job() && other.id != own.id) {
                assert!(
                    other.ran(u64::MAX).iter().all(|(_, end)| Some(*end) <= own.started),
                    "{other:?} {own:?}"
                );
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn pool_grows_survives_faults_and_leaves_nothing() {
    const SCRIPT: &str = "echo $CI_RUN_ID";
    let mut fleet = Fleet::start().await;
    fleet.set_pool(&format!("--provider local --labels elastic --max {MAX_MACHINES} --slots 2 --idle 5s"));
    assert_eq!(fleet.count_machines(), 0);
    // Its first attempt lasts until its worker is destroyed.
    let long = fleet.submit(&format!("[ $CI_RUN_ATTEMPT != 1 ] || sleep 600; {SCRIPT}"), 1).await;
    let runs = fleet.submit(SCRIPT, JOBS - 1).await;
    fleet.say(&format!("{JOBS} jobs are accepted"));
    until("the pool has grown", async || (fleet.count_machines() == MAX_MACHINES).then_some(())).await;
    let leader = fleet.cluster.leader().await;
    fleet.cluster.nodes[leader].kill();
    fleet.say(&format!("the engine has {MAX_MACHINES} machines; the leader is killed"));
    let mut attempts = fleet.finish(&runs[..JOBS / 5]).await;
    let destroyed = fleet.destroy_worker_of(&long[0]).await;
    fleet.say("a worker is destroyed");
    attempts.extend(fleet.finish(&[&runs[JOBS / 5..], &long].concat()).await);
    let lost = Vec::from_iter(attempts.iter().filter(|attempt| attempt.outcome.as_deref() == Some("lost")));
    fleet.say(&format!("{JOBS} jobs have succeeded; {} attempts were lost", lost.len()));
    assert!(!lost.is_empty() && lost.iter().all(|attempt| attempt.node == destroyed), "{lost:?}");
    fleet.shrinks_to_nothing(&attempts).await;
    fleet.each_ran_once(&attempts);

    fleet.set_pool("--slots 1 --single-job");
    let runs = fleet.submit(SCRIPT, SINGLE_JOBS).await;
    let attempts = fleet.finish(&runs).await;
    let workers = BTreeSet::from_iter(attempts.iter().map(|attempt| &attempt.node));
    assert_eq!((attempts.len(), workers.len()), (SINGLE_JOBS, SINGLE_JOBS));
    fleet.say(&format!("{SINGLE_JOBS} jobs have succeeded, each on its own machine"));
    fleet.shrinks_to_nothing(&attempts).await;
    fleet.each_ran_once(&attempts);
}
