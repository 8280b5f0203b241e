//! Measures the overview with many runs, and the way to the failing line of a long log.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use futures::{StreamExt, stream};
use serde_json::json;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::{Browser, OTHER_HOST, Site, on_screen};

const REPEATS: usize = 11;
const RUNS_AT_ONCE: usize = 16;
/// Below the driver's own limit.
const WHOLE_LOG_TIMEOUT: Duration = Duration::from_secs(80);
/// What the open page has loaded, including itself.
const LOADED: &str =
    "performance.getEntries().filter(e => e.entryType == 'navigation' || e.name.includes('/assets/'))";

/// Type and content, by path and query.
type Files = HashMap<String, (String, String)>;

/// Prints a table.
pub async fn run(runs: usize, lines: u64) {
    let site = Site::start().await;
    let finish_one = async |at: usize| {
        let run = site.cluster.nodes[at % 3]
            .submit(&json!({ "name": format!("Job {at}"), "script": "true" }))
            .await;
        site.cluster.finished(at % 3, &run).await;
    };
    stream::iter(0..runs).for_each_concurrent(RUNS_AT_ONCE, finish_one).await;
    site.sign_in(0, "/queue").await;
    println!("| what | first | median of {REPEATS} | most |\n|---|---|---|---|");
    overview(&site, runs).await;
    failing_line(&site, lines).await;
}

fn print_row(what: &str, unit: &str, values: impl IntoIterator<Item = f64>) {
    let mut values = Vec::from_iter(values);
    let first = values[0];
    values.sort_by(f64::total_cmp);
    println!("| {what}, {unit} | {first:.0} | {:.0} | {:.0} |", values[REPEATS / 2], values[REPEATS - 1]);
}

async fn overview(site: &Site, runs: usize) {
    let figures = format!(
        "[{LOADED}.reduce((sum, e) => sum + e.transferSize, 0), {LOADED}[0].responseEnd - {LOADED}[0].requestStart,
          Math.max({LOADED}[0].loadEventEnd, performance.getEntriesByName('first-contentful-paint')[0].startTime)]"
    );
    let mut seen = Vec::new();
    for _ in 0..REPEATS {
        site.browser.devtools("Network.clearBrowserCache", json!({})).await;
        site.go("/").await;
        seen.push(site.browser.wait(&figures).await);
    }
    let rows =
        [("with assets and headers", "bytes"), ("the node's answer", "ms"), ("loaded and painted", "ms")];
    for (at, (what, unit)) in rows.into_iter().enumerate() {
        let values = seen.iter().map(|one| one[at].as_f64().unwrap());
        print_row(&format!("overview of {runs} runs, empty cache: {what}"), unit, values);
    }
}

async fn failing_line(site: &Site, lines: u64) {
    let Site { browser, cluster } = site;
    let failing = lines - lines / 3;
    // Far from both ends of the log, and on another node than the browser's.
    let script = format!(
        r#"seq {lines} | awk '$1 == {failing} {{ print "error: the sum is wrong"; next }}
            {{ printf "test case_%d_of_module_%x ... \033[32mok\033[0m (%f s)\n", $1, rand() * 1e9, rand() }}'; exit 1"#
    );
    let run = cluster.nodes[0].submit(&json!({ "script": script, "labels": ["node-2"] })).await;
    cluster.finished(0, &run).await;
    // A timer that is set in an animation frame runs after that frame is painted.
    let source = format!(
        "addEventListener('click', click => sessionStorage.clicked = performance.timeOrigin + click.timeStamp, true);
         const note = () => window.took = performance.timeOrigin + performance.now() - sessionStorage.clicked;
         const look = () => {} ? setTimeout(note) : requestAnimationFrame(look);
         if (location.pathname.startsWith('/jobs/')) requestAnimationFrame(look);",
        on_screen(&format!("#L{failing}.error"))
    );
    browser.devtools("Page.addScriptToEvaluateOnNewDocument", json!({ "source": source })).await;
    let times = clicks(browser, &format!("{}/runs/{run}", site.origin(0))).await;
    print_row(&format!("click to line {failing} of {lines} on the screen"), "ms", times);

    let copy = format!(
        "Promise.all([document.referrer, ...{LOADED}.map(e => e.name)].map(async url => {{
            const answer = await fetch(url);
            return [url.slice(origin.length), [answer.headers.get('content-type'), await answer.text()]];
        }})).then(Object.fromEntries)"
    );
    let mut files: Files = serde_json::from_value(browser.eval(&copy).await).unwrap();
    let log = cluster.nodes[0].log_of(&format!("{run}.0/1")).await;
    let bytes = log.len();
    files.insert("/log".to_owned(), ("text/plain; charset=utf-8".to_owned(), log));
    let listener = TcpListener::bind((cluster.network.other(), 7070)).await.unwrap();
    let connections = stream::poll_fn(|context| listener.poll_accept(context).map(Result::ok));
    let measure = async {
        let times = clicks(browser, &format!("http://{OTHER_HOST}:7070/runs/{run}")).await;
        print_row("the same pages as static files", "ms", times);
        let start = Instant::now();
        let url = format!("http://{OTHER_HOST}:7070/log");
        let over = tokio::time::timeout(WHOLE_LOG_TIMEOUT, browser.open(&url)).await.map_or("over ", |()| "");
        println!(
            "| the whole log ({bytes} bytes) as a static file, ms | {over}{} | | |",
            start.elapsed().as_millis()
        );
    };
    tokio::select! {
        () = measure => {}
        () = connections.for_each_concurrent(None, async |(stream, _)| drop(serve(stream, &files).await)) => {
            panic!("cannot accept a connection");
        }
    }
}

async fn clicks(browser: &Browser, run_page: &str) -> Vec<f64> {
    let mut times = Vec::new();
    for _ in 0..REPEATS {
        browser.open(run_page).await;
        browser.click("a", "Open log").await;
        times.push(browser.wait("window.took").await.as_f64().unwrap());
    }
    times
}

/// Answers requests from memory. Like a node, it lets the browser keep only the assets.
async fn serve(stream: TcpStream, files: &Files) -> std::io::Result<()> {
    stream.set_nodelay(true)?;
    let mut lines = BufReader::new(stream).lines();
    while let Some(line) = lines.next_line().await? {
        // Also answer what app.js posts, or it would block the browser's connections.
        let Some((_, path)) = line.strip_suffix(" HTTP/1.1").and_then(|rest| rest.rsplit_once(' ')) else {
            continue;
        };
        let (kind, body) = files.get(path).map_or(("text/plain", ""), |(kind, body)| (kind, body));
        let keep = if path.starts_with("/assets/") { "max-age=3600" } else { "no-store" };
        let length = body.len();
        let head = format!("content-type: {kind}\r\ncache-control: {keep}\r\ncontent-length: {length}");
        lines.get_mut().write_all(format!("HTTP/1.1 200 OK\r\n{head}\r\n\r\n{body}").as_bytes()).await?;
    }
    Ok(())
}
