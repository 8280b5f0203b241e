//! A run's results in Chromium: its causes on a phone, a long log, and a report in its sandbox.

use std::path::Path;

use chaos::browser::audit::{Audit, DESKTOP, PHONE};
use chaos::browser::{Browser, Site, on_screen};
use chaos::push::register;
use fixtures::GitServer;
use serde_json::{Value, json};

const SHIFT: char = '\u{e008}';

#[tokio::test(flavor = "multi_thread")]
async fn reader_sees_all_causes_searches_a_log_and_opens_an_isolated_report() {
    let mut audit = Audit::new(Path::new(env!("CARGO_TARGET_TMPDIR")).join("pages"));
    let site = Site::start().await;
    let browser = &site.browser;
    let workflow =
        include_str!("../../../browser/report.yml").replace("%RUNNER%", &site.cluster.nodes[0].name);
    let git = GitServer::start(&workflow).unwrap();
    register(&site.cluster, &git).await;
    let run = format!("/runs/{}", site.push(&git, "Add sums").await);
    site.sign_in(0, &run).await;
    browser.wait("!one('[data-live]') && all('.cause').length == 2").await;
    audit.check(browser, "run-matrix").await;
    browser.resize(PHONE).await;
    for part in ["#whose", ".cause:first-child .failure-kind", ".cause:last-child .cause-head"] {
        assert_eq!(browser.eval(&on_screen(part)).await, true, "{part}");
    }
    browser.resize(DESKTOP).await;
    browser.click(".cause a", "History").await;
    browser.wait("one('.test-strip .failed')").await;
    audit.check(browser, "test").await;

    site.go(&run).await;
    browser.click(".matrix .cell.failed", "").await;
    scroll_through_the_log(browser).await;
    search_in_place(browser).await;

    site.go(&run).await;
    browser.click(".run-tabs a", "Artifacts").await;
    browser.click("#artifacts a", "coverage").await;
    browser.wait("one('.files') && localStorage['spare-link']").await;
    audit.check(browser, "artifact").await;
    open_the_report(&site).await;
    assert!(audit.faults.is_empty(), "{}", audit.faults.join("\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn green_run_of_eight_jobs_fits_a_laptops_screen() {
    let site = Site::with_nodes(1).await;
    let job = |number| format!("  job-{number}: {{ runs-on: linux, steps: [run: 'true'] }}\n");
    let git = GitServer::start(&format!("on: push\njobs:\n{}", String::from_iter((1..=8).map(job)))).unwrap();
    register(&site.cluster, &git).await;
    let run = site.push(&git, "Add sums").await;
    assert_eq!(site.cluster.finished(0, &run).await["outcome"], "succeeded");

    site.sign_in(0, &format!("/runs/{run}")).await;
    site.browser.resize(DESKTOP).await;
    site.browser.wait("all('.jobs > li').length == 8").await;
    assert_eq!(site.browser.eval("document.documentElement.scrollHeight <= innerHeight").await, true);
}

async fn scroll_through_the_log(browser: &Browser) {
    browser.wait(&format!("{} && {}", on_screen("#L3001.chosen"), on_screen("#L2995"))).await;
    assert_eq!(browser.eval("all('#L2500, #L3900').length").await, 0);
    browser.wait("one('#L2500') || void scrollBy(0, scrollY > 500 ? -400 : 50)").await;
    browser.wait("one('#L3900') || void scrollBy(0, 700)").await;
    let has_no_gap =
        "all('#step-1 .line').map(e => +e.id.slice(1)).every((n, at, list) => n == list[0] + at)";
    assert_eq!(browser.eval(has_no_gap).await, true);
}

async fn search_in_place(browser: &Browser) {
    let shows = async |line: u32, status: &str| {
        let places = [format!("#L{line}.chosen mark"), format!("#L{}", line - 3)].map(|css| on_screen(&css));
        browser
            .wait(&format!("{} && one('#matches').textContent.includes('{status}')", places.join(" && ")))
            .await;
    };
    browser.eval("window.isSamePage = true").await;
    browser.type_into(".toolbar [type=search]", "777\n").await;
    shows(777, "1 of 4").await;
    browser.type_into(".toolbar [type=search]", "\n").await;
    shows(1777, "2 of 4").await;
    browser.type_into(".toolbar [type=search]", &format!("{SHIFT}\n")).await;
    shows(777, "1 of 4").await;
    browser.click("#matches a", "Previous").await;
    shows(3777, "4 of 4").await;
    browser.type_into(".toolbar [type=search]", "x\n").await;
    browser
        .wait("window.isSamePage && one('#matches').textContent.includes('0 matching') && !one('mark')")
        .await;
}

async fn open_the_report(site: &Site) {
    let browser = &site.browser;
    let is_isolated = async || {
        let found: Value = browser.wait("JSON.parse(one('pre').textContent)").await;
        let expected = json!({ "covered": "97", "origin": "null", "link": null, "cookie": "SecurityError", "page": "TypeError" });
        assert_eq!(found, expected);
        assert_eq!(browser.eval("getComputedStyle(one('h1')).color").await, "rgb(1, 2, 3)");
        assert_eq!(browser.eval("document.compatMode").await, "CSS1Compat");
    };
    browser.click("a", "Open report").await;
    is_isolated().await;
    let path = browser.eval("location.pathname").await;
    browser.click("a", "More").await;
    browser.click("a", "Chart").await;
    browser.wait("one('text').textContent == 'null SecurityError'").await;
    // The browser has no cookie for this node. To `localhost` it sends the headers `Sec-Fetch-*`, as with HTTPS.
    browser.open(&(site.origin(1).replace(".test", ".localhost") + path.as_str().unwrap())).await;
    is_isolated().await;
}
