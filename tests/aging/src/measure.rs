//! Measures a running cluster: start, memory, idle work, the index, and the answers that history could slow down.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use common::text::rfc3339;
use domain::limits::DAY_MILLIS;
use fixtures::wait::Wait;
use reqwest::Method;
use serde_json::{Value, json};
use testbed::cluster::Cluster;
use testbed::node::Node;

use crate::log_search::measure_rate;
use crate::patiently;

const ROUNDS: usize = 5;
const SETTLING: Duration = Duration::from_secs(15);
const IDLE: Duration = Duration::from_secs(60);
/// The unit of the times in `/proc/PID/stat`.
const TICK_MILLIS: f64 = 10.0;
/// Answers only once the whole index is there.
const FIRST_RUN: &str = "/v1/runs?number=1&limit=1";

/// `REPO` is the busiest repository. `RUN` is one of its first runs, and `COMMIT` and `DAY` are that run's.
const PATHS: &str = "/v1/runs /v1/runs?limit=500 /v1/runs?cursor=RUN /v1/runs?repo=REPO /v1/runs?outcome=failed \
    /v1/runs?outcome=timed_out /v1/runs?branch=topic-3 /v1/runs?sender=person-7&outcome=failed /v1/runs?workflow=none.yml \
    /v1/runs?commit=COMMIT /v1/runs?repo=REPO&number=7 /v1/runs?search=parser /v1/runs?search=nowhere \
    /v1/runs?search=fix+cache+%2312 /v1/runs?search=abcdef /v1/runs/RUN /v1/jobs /v1/jobs?state=queued /v1/deliveries /v1/deployments/REPO \
    /v1/repos /v1/repos/REPO/workflows /v1/tests/REPO /v1/usage /v1/audit /v1/storage /v1/health \
    / /runs /runs?search=nowhere /runs?cursor=RUN /find?q=COMMIT /runs/RUN /jobs/RUN.0 /compare/RUN /repos /repos/REPO \
    /deployments/REPO /usage /queue /nodes /cluster /cctray.xml \
    /v1/runs?pull_request=7 /v1/runs?created=DAY /v1/runs?search=%237 /v1/runs?search=PR+7 /v1/runs?search=REPO%237 \
    /v1/runs?search=RUN /v1/runs?search=COMMIT /v1/runs?search=person-7 /v1/runs?search=lint /v1/runs?search=test_1234 \
    /v1/runs?search=%22timed+out%22+waiting+for+port+4711 /v1/runs?search=DAY /v1/runs?search=zq \
    /v1/runs?search=parser+cache+nowhere /v1/runs?search=the&outcome=timed_out /runs?search=test_1234 /runs?outcome=failed \
    /log-search /branches/REPO /pulls/REPO /pull/REPO/50 /commit/REPO/COMMIT /tests/REPO /test/REPO?name=test_1234";

pub type Figures = Vec<(String, f64)>;

pub async fn measure(cluster: &mut Cluster, repo: &str) -> Result<Figures> {
    eprintln!("waiting for copies and indexes");
    until_at_rest(cluster).await;
    eprintln!("measuring");
    let mut starts = Vec::new();
    for round in 0..2 * cluster.nodes.len() {
        let number = round % cluster.nodes.len();
        cluster.nodes[number].stop();
        starts.push(start(&mut cluster.nodes[number]).await);
    }
    until_at_rest(cluster).await;
    tokio::time::sleep(SETTLING).await;
    let before = mean(cluster, processor_millis)?;
    tokio::time::sleep(IDLE).await;
    let idle = (mean(cluster, processor_millis)? - before) / IDLE.as_secs_f64();
    let node = &cluster.nodes[0];
    let mut figures = vec![
        ("memory of a peer, MiB".to_owned(), mean(cluster, memory_mib)?),
        ("processor time of an idle peer that verifies its copies, ms per second".to_owned(), idle),
        ("start until it answers from its index, ms".to_owned(), median(starts)),
        ("index of a peer, MiB".to_owned(), folder_mib(&node.data().join("index"))),
        ("blobs, one copy of each, MiB".to_owned(), folder_mib(&node.data().join("blobs"))),
    ];
    let answers = answer_times(node, repo).await?;
    figures.push(("memory of the peer that has answered, MiB".to_owned(), memory_mib(node)?));
    figures.extend(measure_rate(node, "the newest runs", "").await?);
    // The busiest repository has only its last few days in memory.
    let week_ago = rfc3339(created_at(&node.get("/v1/runs?limit=1").await["items"][0])? - 7 * DAY_MILLIS);
    figures.extend(measure_rate(node, "old runs", &format!("repo:{repo} created:<{week_ago}")).await?);
    let node = &mut cluster.nodes[1];
    node.stop();
    fs::remove_dir_all(node.data().join("index"))?;
    figures.push(("start without an index until it is whole, s".to_owned(), start(node).await / 1000.0));
    figures.extend(answers);
    Ok(figures)
}

async fn until_at_rest(cluster: &Cluster) {
    for node in &cluster.nodes {
        let is_done = |storage: &Value| {
            ["under_replicated", "unavailable", "unindexed_segments"].iter().all(|count| storage[count] == 0)
        };
        patiently("all blobs have their copies")
            .until(async || node.try_get("/v1/storage").await.filter(is_done))
            .await;
        patiently("the index is whole").until(async || node.try_get(FIRST_RUN).await).await;
    }
}

async fn start(node: &mut Node) -> f64 {
    let began = Instant::now();
    node.start();
    let wait =
        Wait::new("the node answers").limit(Duration::from_secs(1800)).every(Duration::from_millis(20));
    wait.until(async || node.try_get(FIRST_RUN).await).await;
    millis_since(began)
}

/// Returns the median time of each path.
async fn answer_times(node: &Node, repo: &str) -> Result<Figures> {
    let link: Value =
        node.request(Method::POST, "/v1/sign-in-links").json(&json!({})).send().await?.json().await?;
    let browser = reqwest::Client::builder().redirect(reqwest::redirect::Policy::none()).build()?;
    let signed_in = browser.get(node.url() + link["path"].as_str().context("no link")?).send().await?;
    let cookie = signed_in
        .headers()
        .get("set-cookie")
        .context("no cookie")?
        .to_str()?
        .split(';')
        .next()
        .unwrap_or_default();
    let oldest = oldest_run(node, repo).await?;
    let field = |name: &str| oldest[name].as_str().unwrap_or_default();
    let created = rfc3339(created_at(&oldest)?);
    let mut times = Vec::new();
    for pattern in PATHS.split_whitespace() {
        let path = pattern
            .replace("DAY", &created[..10])
            .replace("COMMIT", field("commit"))
            .replace("RUN", field("id"))
            .replace("REPO", repo);
        let mut all = Vec::new();
        for _ in 0..ROUNDS {
            let request = match path.starts_with("/v1/") {
                true => node.request(Method::GET, &path),
                false => browser.get(node.url() + &path).header("cookie", cookie),
            };
            let (began, answer) = (Instant::now(), request.send().await?);
            let (status, body) = (answer.status(), answer.text().await?);
            ensure!(status.as_u16() < 400, "{path}: {status} {body}");
            all.push(millis_since(began));
        }
        times.push((format!("`{pattern}`, ms"), median(all)));
    }
    Ok(times)
}

/// Returns one of the first runs that have not expired yet, with jobs.
async fn oldest_run(node: &Node, repo: &str) -> Result<Value> {
    for number in (100..10_000).step_by(37) {
        let mut page = node.get(&format!("/v1/runs?repo={repo}&number={number}&outcome=succeeded")).await;
        if let Some(run) = page["items"].as_array_mut().and_then(Vec::pop) {
            return Ok(run);
        }
    }
    anyhow::bail!("{repo} has too few runs")
}

fn created_at(run: &Value) -> Result<u64> {
    run["created_at"].as_u64().context("a run has no time")
}

fn millis_since(began: Instant) -> f64 {
    began.elapsed().as_secs_f64() * 1000.0
}

fn median(mut all: Vec<f64>) -> f64 {
    all.sort_by(f64::total_cmp);
    all[all.len() / 2]
}

fn mean(cluster: &Cluster, figure: fn(&Node) -> Result<f64>) -> Result<f64> {
    Ok(cluster.nodes.iter().map(figure).sum::<Result<f64>>()? / cluster.nodes.len() as f64)
}

fn process_file(node: &Node, name: &str) -> Result<String> {
    Ok(fs::read_to_string(format!("/proc/{}/{name}", node.process().context("a node has ended")?))?)
}

fn processor_millis(node: &Node) -> Result<f64> {
    let stat = process_file(node, "stat")?;
    // `utime` and `stime` are the 12th and 13th field after the name.
    let fields = stat.rsplit(')').next().unwrap_or_default().split_whitespace().skip(11).take(2);
    Ok(fields.map(str::parse::<f64>).sum::<Result<f64, _>>()? * TICK_MILLIS)
}

fn memory_mib(node: &Node) -> Result<f64> {
    let status = process_file(node, "status")?;
    let kib = status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next());
    Ok(kib.context("the kernel names no VmRSS")?.parse::<f64>()? / 1024.0)
}

fn folder_mib(path: &Path) -> f64 {
    match fs::read_dir(path) {
        Ok(entries) => entries.flatten().map(|entry| folder_mib(&entry.path())).sum(),
        Err(_) => fs::metadata(path).map_or(0.0, |file| file.len() as f64 / f64::from(1 << 20)),
    }
}

/// Prints one column for each size, and the ratio of the last to the first.
pub fn print_table(columns: &[(u64, Figures)]) {
    let (Some((_, first)), Some((_, last))) = (columns.first(), columns.last()) else { return };
    let sizes = String::from_iter(columns.iter().map(|(jobs, _)| format!(" {jobs} jobs |")));
    println!("\n| |{sizes} ratio |\n|---|{}---|", "---|".repeat(columns.len()));
    for (row, (name, figure)) in first.iter().enumerate() {
        let cells = String::from_iter(columns.iter().map(|(_, figures)| format!(" {:.1} |", figures[row].1)));
        println!("| {name} |{cells} {:.2} |", last[row].1 / figure);
    }
}
