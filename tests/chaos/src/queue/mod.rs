//! Runs short jobs of mixed priority under limits, with a preemption, a drain and two leader kills.
//!
//! A few jobs run until the drill ends them. They fill each limit, however fast or slow the machine is.

mod count;

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use fixtures::GitServer;
use reqwest::Method;
use serde_json::{Value, json};

pub use count::Report;
use count::{AT_ONCE, Job, Kind, Seen};

use crate::client::Client;
use crate::cluster::{Cluster, Plan};
use crate::evidence::Evidence;
use crate::history::{Container, MILLI, Nanos};
use crate::push::{Webhook, register, run_of};
use crate::{now_nanos, until};

/// With fewer jobs, too few of each priority are left to compare their waits.
pub const MIN_JOBS: usize = 40;
const SHORT: &str = "true";
/// Runs until [`Drill::release`].
const HELD: &str = "until test -e /tmp/over; do sleep 0.1; done";
/// Held jobs of each kind: one more than the limits let run.
const HOLDERS: usize = 3;
const PRIORITIES: [i8; 3] = [-10, 0, 10];

struct Drill {
    cluster: Cluster,
    evidence: Evidence,
    git: GitServer,
    /// The accepted jobs by id.
    jobs: BTreeMap<String, Job>,
}

/// Runs this many jobs, at least [`MIN_JOBS`].
pub async fn run(total: usize) -> Report {
    let mut drill = Drill::start().await;
    let since = Instant::now();
    let starts_per_minute = (total / 100).clamp(2, 20);
    drill.set_policy(Some(starts_per_minute)).await;
    let victim = drill.preempt().await;
    let metered = drill.submit_many(total / 10, Kind::Metered, SHORT).await;
    drill.until_started(&metered, starts_per_minute).await;

    let of_repo = drill.push(HOLDERS, HELD).await;
    drill.until_started(&of_repo, AT_ONCE.repo).await;
    let mut ad_hoc = drill.submit_many(HOLDERS, Kind::Scarce, HELD).await;
    drill.until_started(&ad_hoc, AT_ONCE.scarce).await;
    ad_hoc.extend(drill.submit_many(HOLDERS, Kind::Plain, HELD).await);
    drill.until_started(&ad_hoc, AT_ONCE.cluster - AT_ONCE.repo).await;

    // The cluster is at its limit, so no job is on its way to the node that is drained.
    let pushed = (total / 10).min(200);
    let mixed = drill.submit_mixed(total - drill.jobs.len() - pushed).await;
    drill.drain(&[]);
    let drained_at = now_nanos();
    drill.kill_leader().await;
    drill.release(&of_repo).await;
    drill.until_started(&ad_hoc, AT_ONCE.ad_hoc).await;
    drill.push(pushed, SHORT).await;
    drill.release(&ad_hoc).await;

    drill.until_started(&mixed, mixed.len() / 3).await;
    let drained = drained_at..now_nanos();
    drill.drain(&["--off"]);
    drill.until_started(&mixed, mixed.len() * 2 / 3).await;
    drill.kill_leader().await;
    drill.until_started(&mixed, mixed.len()).await;
    // The other metered jobs would take minutes.
    let metered_until = now_nanos();
    drill.set_policy(None).await;
    let containers = drill.finish().await;
    let drained_node = drill.cluster.nodes[2].id().unwrap();
    let jobs = drill.jobs;
    let seen =
        Seen { jobs, containers, victim, mixed, drained_node, drained, starts_per_minute, metered_until };
    seen.report(since.elapsed())
}

impl Drill {
    async fn start() -> Self {
        // Even two nodes have more slots than the cluster's limit.
        let plan = Plan { slots: 3, labels: ", 'scarce', 'metered'", ..Plan::docker(3) };
        let cluster = Cluster::start_with(&plan.patient()).await;
        let git = GitServer::start(&workflow(1, SHORT)).unwrap();
        register(&cluster, &git).await;
        Self { evidence: Evidence::start(cluster.docker()), cluster, git, jobs: BTreeMap::new() }
    }

    async fn set_policy(&self, starts_per_minute: Option<usize>) {
        let mut policy = json!({
            "preemptions_per_hour": 10,
            "cluster": { "jobs_at_once": AT_ONCE.cluster },
            "ad_hoc": { "jobs_at_once": AT_ONCE.ad_hoc },
            "repos": { "demo": { "jobs_at_once": AT_ONCE.repo } },
            "labels": { "scarce": { "jobs_at_once": AT_ONCE.scarce } },
        });
        if let Some(limit) = starts_per_minute {
            policy["labels"]["metered"] = json!({ "starts_per_minute": limit });
        }
        until("the policy is set", async || {
            let request = self.cluster.nodes[0].request(Method::PUT, "/v1/queue/policy");
            let answer = request.json(&policy).send().await.ok()?;
            assert!(!answer.status().is_client_error(), "{:?}", answer.text().await);
            answer.status().is_success().then_some(())
        })
        .await;
    }

    /// Lets an urgent job preempt one that takes all memory of its node. Returns the victim.
    async fn preempt(&mut self) -> String {
        let large = json!({ "script": HELD, "labels": ["node-1"], "memory_mib": 2048, "preemptible": true });
        let victim = [self.submit(Kind::Plain, -50, large).await];
        self.until_started(&victim, 1).await;
        self.submit(Kind::Plain, 50, json!({ "script": SHORT, "labels": ["node-1"] })).await;
        self.until_started(&victim, 2).await;
        self.release(&victim).await;
        victim[0].clone()
    }

    /// These jobs go before the mixed ones.
    async fn submit_many(&mut self, count: usize, kind: Kind, script: &str) -> Vec<String> {
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(self.submit(kind, 50, json!({ "script": script, "labels": [kind.label()] })).await);
        }
        ids
    }

    async fn submit_mixed(&mut self, count: usize) -> Vec<String> {
        let mut ids = Vec::new();
        for (number, priority) in (0..count).zip(PRIORITIES.into_iter().cycle()) {
            let kind = if number % 5 < 2 { Kind::Scarce } else { Kind::Plain };
            ids.push(self.submit(kind, priority, json!({ "script": SHORT, "labels": [kind.label()] })).await);
        }
        ids
    }

    async fn submit(&mut self, kind: Kind, priority: i8, mut body: Value) -> String {
        body["priority"] = priority.into();
        body.as_object_mut().unwrap().entry("memory_mib").or_insert(64.into());
        let node = &self.cluster.nodes[self.jobs.len() % self.cluster.nodes.len()];
        let id = format!("{}.0", node.submit(&body).await);
        self.jobs.insert(id.clone(), Job::new(kind, priority, now_nanos()));
        id
    }

    async fn push(&mut self, count: usize, script: &str) -> Vec<String> {
        let commit = self.git.commit(".github/workflows/ci.yml", &workflow(count, script)).unwrap();
        let node = &self.cluster.nodes[0];
        let run = run_of(node, &Webhook::push(&commit, &commit).accepted(node).await).await;
        let ids: Vec<_> = (0..count).map(|index| format!("{run}.{index}")).collect();
        self.jobs.extend(ids.iter().map(|id| (id.clone(), Job::new(Kind::Repo, 0, now_nanos()))));
        ids
    }

    /// Ends each of these held jobs as soon as it runs.
    async fn release(&self, jobs: &[String]) {
        let mut left: Vec<_> = jobs.iter().map(String::as_str).collect();
        while !left.is_empty() {
            let is_held =
                |container: &Container| container.ended.is_none() && left.contains(&container.job());
            let held = until("a held job runs", async || self.containers().into_iter().find(is_held)).await;
            let touch = self.cluster.docker().command(&["exec", &held.id, "touch", "/tmp/over"]);
            // The exit code says nothing, because the container may end before `touch` does.
            tokio::process::Command::from(touch).status().await.unwrap();
            left.retain(|job| *job != held.job());
        }
    }

    fn drain(&self, options: &[&str]) {
        let args = [&["drain", &self.cluster.nodes[2].name], options].concat();
        drop(self.cluster.nodes[0].cli(&args).expect_success());
    }

    /// Starts the node again when another one leads.
    async fn kill_leader(&mut self) {
        let leader = self.cluster.leader().await;
        self.cluster.nodes[leader].kill();
        self.cluster.leader().await;
        self.cluster.start_node(leader);
        self.cluster.settled().await;
    }

    /// The containers of this cluster that have started.
    fn containers(&self) -> Vec<Container> {
        let nodes = self.cluster.ids();
        let mut all = self.evidence.containers(&[]);
        all.retain(|container| nodes.contains(&container.node) && !container.ran(Nanos::MAX).is_empty());
        all
    }

    /// Waits until these jobs have started this many containers. The time limit applies to each start.
    async fn until_started(&self, jobs: &[String], wanted: usize) {
        let jobs: BTreeSet<_> = jobs.iter().map(String::as_str).collect();
        let mut started = 0;
        while started < wanted {
            started = until(format!("more than {started} of {wanted} containers have started"), async || {
                let count =
                    self.containers().iter().filter(|container| jobs.contains(container.job())).count();
                (count > started).then_some(count)
            })
            .await;
            // Counting thousands of events takes processor time from the jobs.
            if started + 50 < wanted {
                tokio::time::sleep(Duration::from_secs(2)).await;
            }
        }
    }

    /// Waits for the end of all jobs, notes what the API says about them, and returns their containers.
    async fn finish(&mut self) -> Vec<Container> {
        let ids = Vec::from_iter(self.jobs.keys().cloned());
        let client = Client::of(&self.cluster.nodes[0]);
        // The victim starts twice.
        self.until_started(&ids, ids.len() + 1).await;
        let are_finished =
            |all: &Vec<Value>| all.len() >= ids.len() && all.iter().all(|job| job["outcome"].is_string());
        for listed in
            until("all jobs have finished", async || client.all("/v1/jobs", "").await.filter(are_finished))
                .await
        {
            let job = self.jobs.get_mut(listed["id"].as_str().unwrap()).expect("only accepted jobs exist");
            job.was_placed_once = listed["attempts"] == 1;
            job.succeeded = listed["outcome"] == "succeeded";
            job.placed = listed["placed_at"].as_u64().expect("the job was placed") * MILLI;
        }
        let have_ended = |all: &Vec<Container>| all.iter().all(|container| container.ended.is_some());
        until("all containers have ended", async || Some(self.containers()).filter(have_ended)).await
    }
}

fn workflow(jobs: usize, script: &str) -> String {
    let settings = "runs-on: linux, x-troupe: { resources: { memory: 64Mi } }";
    let job = |number| format!("  job-{number}: {{ {settings}, steps: [{{ run: '{script}' }}] }}\n");
    format!("on: push\njobs:\n{}", String::from_iter((0..jobs).map(job)))
}
