//! A run's page, and those of its tests and artifacts.

use std::io::{Cursor, Write};

use ::api::artifact_files::Ticket;
use regex::Regex;
use serde_json::{Value, json};
use zip::CompressionMethod;
use zip::write::SimpleFileOptions;

use crate::project_support::{Project, assert_has, id};
use crate::web::Browser;

/// The file `message` makes the test fail in the first attempt of both jobs.
const TESTS: &str = r#"
on: push
jobs:
  test:
    runs-on: linux
    strategy: { fail-fast: false, matrix: { os: [old, new] } }
    steps:
      - uses: actions/checkout@v4
      - run: |
          result=
          if [ -s message ] && [ "$GITHUB_RUN_ATTEMPT" = 1 ]; then result="<failure message='$(cat message)'/>"; fi
          echo "<testsuite><testcase name='pay &lt;b&gt;' time='2.5'>$result</testcase></testsuite>" > report.xml
          [ -z "$result" ]
"#;
const TEST_PAGE: &str = "/test/demo?name=pay%20%3Cb%3E";

const UPLOADS: &str = "
on: push
jobs:
  build:
    runs-on: linux
    steps:
      - run: cp -r $SHARED/out out; echo private > other.txt
      - uses: actions/upload-artifact@v4
        with: { name: my report, path: out }
      - uses: actions/upload-artifact@v4
        with: { name: other, path: other.txt }
";

async fn run_page(project: &Project, run: &Value) -> String {
    project.page(&format!("/runs/{}", id(run))).await
}

async fn rerun(project: &Project, run: &Value) -> Value {
    project.finished(project.troupe(&["run", "rerun", id(run)]).await.text().trim()).await
}

#[track_caller]
fn between<'a>(page: &'a str, start: &str, end: &str) -> &'a str {
    page.split_once(start).unwrap_or_else(|| panic!("no {start} in {page}")).1.split(end).next().unwrap()
}

fn without_tags(html: &str) -> String {
    Regex::new("<[^>]*>").unwrap().replace_all(html, "").into_owned()
}

fn failures(page: &str) -> String {
    without_tags(between(page, r#"aria-label="Failed jobs">"#, "</section>"))
}

#[track_caller]
fn link(page: &str, text: &str) -> String {
    let pattern = Regex::new(&format!(r#"href="([^"]*)"[^>]*>{}</a>"#, regex::escape(text))).unwrap();
    pattern.captures(page).unwrap_or_else(|| panic!("no link {text} in {page}"))[1].replace("&amp;", "&")
}

#[tokio::test(flavor = "multi_thread")]
async fn matrix_hides_no_cause() {
    let workflow = r#"
on: push
jobs:
  test:
    runs-on: linux
    strategy: { fail-fast: false, matrix: { db: [mysql, sqlite], part: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 21] } }
    steps:
      - run: |
          case ${{ matrix.db }}${{ matrix.part }} in
            mysql*) echo "ImportError: libclient.so.21: cannot open shared object file (pid $$)"; exit 1;;
            sqlite21) echo "ModuleNotFoundError: No module named 'cgi2'"; exit 1;;
          esac
"#;
    let project = Project::start(workflow).await;
    let run = project.push("words", "one").await;
    let page = run_page(&project, &run).await;
    let text = failures(&page);
    assert_has(
        &text,
        &["12 of 22 jobs failed, with 2 causes", "All 11 jobs of test with db: mysql", "test (sqlite, 21)"],
    );
    assert_eq!(["libclient.so.21", "cgi2"].map(|cause| text.matches(cause).count()), [1, 1], "{text}");
    assert_eq!(text.matches("test (mysql, ").count(), 11);

    let grid = between(&page, "Matrix of test", "</table>");
    assert_eq!(
        ["<tr>", "cell failed", "cell succeeded"].map(|part| grid.matches(part).count()),
        [13, 12, 10]
    );
    let rest = project.page(&format!("/runs/{}?failures=10", id(&run))).await;
    assert_has(&failures(&rest), &["failed jobs 11 to 12", "Show the first failed jobs"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn known_flaky_test_is_not_called_new() {
    let project = Project::start(TESTS).await;
    rerun(&project, &project.push("message", "timed out").await).await;
    fixtures::git(&project.git.repo(), &["checkout", "-qb", "words"]).unwrap();
    let commit = project.git.commit("words", "one").unwrap();
    // The server's HEAD names the default branch.
    fixtures::git(&project.git.repo(), &["checkout", "-q", "main"]).unwrap();
    let (_, receipt) =
        project.node.event("push", "words", &json!({ "ref": "refs/heads/words", "after": commit })).await;
    let run = project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await;
    let page = run_page(&project, &run).await;
    assert_has(&failures(&page), &["Probably not yours: flaky", "both passed and failed on 1 commit"]);
    let history = project.page(&link(&page, "History")).await;
    assert_has(
        &history,
        &["Not failing on main", "Flaky: it both passed and failed on 1 commit", "4 of 6 times"],
    );
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn run_is_headed_by_the_number_that_it_builds_in_every_attempt() {
    let workflow =
        "{ on: push, jobs: { test: { runs-on: linux, steps: [run: echo build=$GITHUB_RUN_NUMBER] } } }";
    let project = Project::start(workflow).await;
    project.push(".github/workflows/second.yml", workflow).await;
    let second =
        project.finished(project.node.get("/v1/runs").await.1["items"][0]["id"].as_str().unwrap()).await;
    let again = rerun(&project, &second).await;
    // A git:// URL has no web page to link to. With the same host and path, the repository keeps its runs.
    let clone_url = project.git.url().replace("git://", "http://").replace("/demo", "/team/demo");
    let statuses = json!({ "forge": "gitea", "api_url": project.forge.api_url(), "token": "t" });
    let (status, answer) =
        project.node.put("/v1/repos/demo", json!({ "clone_url": clone_url, "statuses": statuses })).await;
    assert!(status.is_success(), "{answer}");
    for run in [&second, &again] {
        assert_eq!(run["github_run_number"], 1);
        assert_has(&project.troupe(&["logs", id(run)]).await.text(), &["build=1"]);
        let page = run_page(&project, run).await;
        assert_has(between(&page, "<h1>", "</h1>"), &["build 1<"]);
        assert_has(
            between(&page, r#"aria-label="Attempts""#, "</nav>"),
            &[id(&second), id(&again), "Attempt 2"],
        );
        let commit = run["commit"].as_str().unwrap();
        assert_has(
            &page,
            &[&format!("\"/commit/demo/{commit}\""), &format!("/src/commit/{commit}/.github/workflows/")],
        );
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_test_is_shown_once_with_its_owner_and_its_history() {
    let project = Project::start(TESTS).await;
    project.push("message", "").await;
    assert_has(&project.page(TEST_PAGE).await, &["Not failing on main", "0 of 2 times", "2.5 s"]);
    let broken = project.push("message", "wrong sum").await;
    let text = failures(&run_page(&project, &broken).await);
    assert_has(&text, &["Probably yours: new in this change", "All 2 jobs of test"]);
    assert_eq!(text.matches("wrong sum").count(), 1, "{text}");

    let page = run_page(&project, &project.push("words", "one").await).await;
    assert_has(&failures(&page), &["Probably not yours: already broken on main"]);
    assert_eq!(link(&page, "History"), TEST_PAGE);
    let since = format!("Failing on main since {:.7}", broken["commit"].as_str().unwrap());
    assert_has(
        &without_tags(&project.page(TEST_PAGE).await),
        &[&since, "pay &lt;b&gt;", "4 of 6 times", "wrong sum"],
    );

    assert_has(&project.page("/tests/demo").await, &[TEST_PAGE]);
    assert_has(&project.page("/test/demo?name=other").await, &["No recent run lists this test"]);
    assert_has(&project.page("/test/demo").await, &["expected the name of a test"]);
    assert_eq!(outsider(&project).await.get(TEST_PAGE).await.status(), 404);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn longest_path_leads_through_a_matrix_to_the_approved_job() {
    let workflow = "
on: push
jobs:
  lint: { runs-on: linux, steps: [run: 'true'] }
  build: { needs: lint, runs-on: linux, strategy: { max-parallel: 1, matrix: { n: [1, 2] } }, steps: [run: 'true'] }
  deploy: { needs: [lint, build], runs-on: linux, environment: live, steps: [run: 'true'] }
";
    let project = Project::start(workflow).await;
    let node = &project.node;
    node.put("/v1/repos/demo/environments/live", json!({ "approval": true })).await;
    node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": project.git.head().unwrap() })).await;
    let waits = |job: &Value| job["key"] == "deploy" && job["state"] == "held";
    let run = node.run_until(|run| run["jobs"].as_array().is_some_and(|jobs| jobs.iter().any(waits))).await;
    let page = run_page(&project, &run).await;
    assert_has(between(&page, r#"id="status""#, "</span>"), &["Waiting for approval"]);
    node.post(&format!("/v1{}?comment=%3Cfine%3E", link(&page, "Approve or reject")), Value::Null).await;

    let page = run_page(&project, &project.finished(id(&run)).await).await;
    let path = between(&page, r#"id="longest-path""#, "</ol>").split("<summary").skip(1);
    assert_eq!(Vec::from_iter(path.map(|job| between(job, "<b>", "</b>"))), ["lint", "build (2)", "deploy"]);
    assert_has(&page, &["1 other job, longest first", "<q>&lt;fine&gt;</q>"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn red_base_excuses_neither_another_error_nor_a_second_failed_step() {
    let workflow = "
on: push
jobs:
  build:
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: cat error; exit 1
      - { name: Lint, if: always(), run: test ! -e untidy }
";
    let project = Project::start(workflow).await;
    project.push("error", "error: no download after 3s").await;
    for (path, text, expected) in [
        ("error", "error: no download after 4s", &["Probably not yours"][..]),
        ("error", "error: bad syntax", &["May be yours: broken on main too, but with another error"]),
        ("untidy", "", &["May be yours", "The step “Lint” failed too, in build"]),
    ] {
        assert_has(&failures(&run_page(&project, &project.push(path, text).await).await), expected);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn general_message_hides_no_details() {
    let workflow = r#"
on: push
jobs:
  compile: { runs-on: linux, steps: [{ name: Make, run: 'echo bad syntax; echo "::error::Build failed"; exit 1' }] }
  link: { runs-on: linux, steps: [{ name: Make, run: 'echo full disk; echo "::error::Build failed"; exit 1' }] }
  test:
    runs-on: linux
    steps:
      - run: |
          fail() { echo "<testcase name='$1'><failure message='AssertionError'>trace of $1</failure></testcase>"; }
          echo "<testsuite>$(fail a)$(fail b)</testsuite>" > report.xml; exit 1
"#;
    let project = Project::start(workflow).await;
    let text = failures(&run_page(&project, &project.push("words", "one").await).await);
    assert_has(&text, &["bad syntax", "full disk", "trace of a", "trace of b"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rejection_and_deleted_logs_are_named_as_such() {
    let workflow = "
on: push
jobs:
  build: { runs-on: linux, steps: [run: echo built] }
  deploy: { needs: build, runs-on: linux, environment: live, steps: [run: 'true'] }
";
    let project = Project::start(workflow).await;
    let node = &project.node;
    node.put("/v1/repos/demo/environments/live", json!({ "approval": true })).await;
    node.event("push", "1", &json!({ "ref": "refs/heads/main", "after": project.git.head().unwrap() })).await;
    let run = node.run_until(|run| run["jobs"][1]["state"] == "held").await;
    node.post(&format!("/v1/jobs/{}.1/reject?comment=outdated", id(&run)), Value::Null).await;
    let text = without_tags(&run_page(&project, &project.finished(id(&run)).await).await);
    assert_has(&text, &["was rejected: ", "outdated"]);
    assert!(!text.contains("unknown"), "{text}");
    node.delete(&format!("/v1/runs/{}/logs", id(&run))).await;
    assert_has(&run_page(&project, &run).await, &["has deleted the logs of 1 job."]);
    project.node.stop().await;
}

async fn outsider(project: &Project) -> Browser<'_> {
    let (_, made) =
        project.node.post("/v1/tokens", json!({ "name": "out", "right": "read", "ad_hoc": true })).await;
    Browser::with_token(&project.node, made["token"].as_str().unwrap()).await
}

/// Uploads files, and returns the address of their page.
async fn upload(project: &Project, files: &[(&str, &[u8])]) -> String {
    for (path, bytes) in files {
        let path = project.dir.path().join("out").join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    link(&run_page(project, &project.push("words", "one").await).await, "my report")
}

async fn redirect(browser: &Browser<'_>, path: &str) -> String {
    let answer = browser.get(path).await;
    assert_eq!(answer.status(), 303, "{path}");
    answer.headers()["location"].to_str().unwrap().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn files_of_an_artifact_open_in_a_sandbox_without_a_cookie() {
    let project = Project::start(UPLOADS).await;
    let names = Vec::from_iter((0..501).map(|number| format!("many/{number:03}")));
    let mut files = Vec::from_iter(names.iter().map(|name| (name.as_str(), &b""[..])));
    files.extend([
        ("html/index.html", &b"<!doctype html><p>Hi"[..]),
        ("html/a #%ü.svg", b"<svg/>"),
        ("a.webm", b"\0abcd"),
    ]);
    let root = upload(&project, &files).await;
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    let report = Browser::new(&project.node);
    let page = browser.page(&root).await;
    let run = root.split(['/', '.']).nth(2).unwrap();
    let of_run = browser.page(&format!("/runs/{run}")).await;
    assert_eq!(of_run.matches("Open report").count(), 2, "a button, and a link in the list of artifacts");
    assert_eq!(link(&of_run, "Open report"), link(&page, "Open report"));
    let index = redirect(&browser, &link(&page, "Open report")).await;
    let picture = redirect(&browser, &link(&browser.page(&link(&page, "html/")).await, "a #%ü.svg")).await;
    for (path, content_type) in [(&index, "text/html"), (&picture, "image/svg+xml")] {
        let answer = report.get(path).await;
        let header = |name: &str| answer.headers()[name].to_str().unwrap();
        assert_has(header("content-type"), &[content_type]);
        assert_has(
            header("content-security-policy"),
            &["sandbox allow-scripts allow-popups allow-downloads;"],
        );
        assert_eq!(header("referrer-policy"), "no-referrer");
    }
    assert_has(
        &report.page(&index).await,
        &["<!doctype html><script src=\"/assets/report.js", "</script><p>Hi"],
    );
    assert_eq!(redirect(&report, index.trim_end_matches("index.html")).await, index);

    let get = |path: &str| project.node.http.get(project.node.url(path));
    let part =
        get(&index.replace("html/index.html", "a.webm")).header("range", "bytes=2-3").send().await.unwrap();
    assert_eq!(part.text().await.unwrap(), "bc");
    let for_page = get(&index).header("sec-fetch-site", "same-origin").header("sec-fetch-dest", "script");
    assert_eq!(for_page.send().await.unwrap().status(), 403);
    assert_eq!(browser.get(&link(&page, "Download")).await.headers()["content-disposition"], "attachment");

    let first = browser.page(&link(&page, "many/")).await;
    let second = browser.page(&link(&first, "Next files")).await;
    assert_eq!([first, second].map(|page| page.matches(">Download</a>").count()), [500, 1]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ticket_opens_one_artifact_until_it_expires_or_its_session_ends() {
    let project = Project::start(UPLOADS).await;
    let root = upload(&project, &[("a.txt", b"text")]).await;
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    let stranger = Browser::new(&project.node);
    let lasting = link(&browser.page(&root).await, "a.txt");
    assert_has(&redirect(&stranger, &lasting).await, &["/sign-in"]);
    assert_eq!(outsider(&project).await.get(&lasting).await.status(), 404);
    let file = redirect(&browser, &lasting).await;
    assert_eq!(stranger.page(&file).await, "text");
    assert_eq!(stranger.get(&file.replace("a.txt", "other.txt?name=other")).await.status(), 404);

    let mut ticket = Ticket::decode(between(&file, "/view/", "/")).unwrap();
    ticket.artifact = "other".to_owned();
    assert_has(&redirect(&stranger, &format!("/view/{}/other.txt", ticket.encode())).await, &["/artifacts/"]);
    let unsigned =
        |at| format!("/view/{}/a.txt", Ticket::issue(None, ticket.attempt, "my report", at).encode());
    assert_eq!(stranger.get(&unsigned(::api::now())).await.status(), 404);
    assert_eq!(stranger.get("/view/nonsense/a.txt").await.status(), 404);
    browser.post("/sign-out", &browser.fields(&root).await).await;
    assert_eq!(redirect(&stranger, &file).await, lasting);

    assert_eq!(project.troupe(&["repo", "visibility", "demo", "public"]).await.code, 0);
    assert_eq!(stranger.page(&redirect(&stranger, &lasting).await).await, "text");
    assert_eq!(redirect(&stranger, &unsigned(domain::Timestamp(::api::now().0 - 3_600_000))).await, lasting);
    project.node.stop().await;
}

fn zip_of(method: CompressionMethod, files: &[(&str, &str)]) -> Vec<u8> {
    let mut zip = zip::ZipWriter::new(Cursor::new(Vec::new()));
    for (name, text) in files {
        zip.start_file(*name, SimpleFileOptions::default().compression_method(method)).unwrap();
        zip.write_all(text.as_bytes()).unwrap();
    }
    zip.finish().unwrap().into_inner()
}

#[tokio::test(flavor = "multi_thread")]
async fn zip_in_an_artifact_opens_like_a_folder_or_says_why_not() {
    let project = Project::start(UPLOADS).await;
    let long = "0123456\n".repeat(300_000);
    let files = [("./site/index.html", "<p>Hi"), ("site\\long.txt", &long), ("../up", "")];
    let [stored, deflated] =
        [CompressionMethod::Stored, CompressionMethod::Deflated].map(|method| zip_of(method, &files));
    let mut damaged = zip_of(CompressionMethod::Stored, &[("a", "right")]);
    let at = damaged.windows(5).position(|word| word == b"right").unwrap();
    damaged[at] = b'l';
    let names = Vec::from_iter((0..=20_000).map(|number| number.to_string()));
    let many =
        zip_of(CompressionMethod::Stored, &Vec::from_iter(names.iter().map(|name| (name.as_str(), ""))));
    let zips = [
        ("a.zip", &stored[..]),
        ("b.ZIP", &deflated),
        ("damaged.zip", &damaged),
        ("many.zip", &many),
        ("no.zip", b"no"),
    ];
    let root = upload(&project, &zips).await;
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    let page = browser.page(&root).await;
    for name in ["a.zip", "b.ZIP"] {
        let listed = browser.page(&link(&page, name)).await;
        assert_has(&listed, &["2 files", "Not listed: 1 file"]);
        let index = redirect(&browser, &link(&listed, "Open report")).await;
        assert_has(&browser.page(&index).await, &["<p>Hi"]);
        assert!(browser.page(&index.replace("index.html", "long.txt")).await == long);
    }
    let file = redirect(&browser, &link(&browser.page(&link(&page, "damaged.zip")).await, "a")).await;
    for (path, why) in [
        (file, "is damaged"),
        (link(&page, "many.zip"), "more than 20000"),
        (link(&page, "no.zip"), "download it"),
    ] {
        let answer = browser.get(&path).await;
        assert_eq!(answer.status(), 400, "{path}");
        assert_has(&answer.text().await.unwrap(), &[why]);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn gate_is_no_cause_but_a_later_job_with_its_own_error_is() {
    let workflow = "
on: push
jobs:
  test: {runs-on: linux, steps: [run: 'echo error: one; false']}
  build: {runs-on: linux, steps: [run: 'true']}
  report: {needs: [test, build], if: always(), runs-on: linux, steps: [run: 'echo ${{ needs.test.result }}', run: 'test ${{ needs.build.result }}; echo error: two; false']}
  gate: {needs: test, if: always(), runs-on: linux, steps: [run: 'test ${{ needs.test.result }} = success']}
";
    let project = Project::start(workflow).await;
    let page = run_page(&project, &project.push("words", "one").await).await;
    assert_has(&failures(&page), &["with 2 causes", "error: one", "error: two", "gate has failed too"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_log_or_all_are_deleted_from_the_page_of_their_run() {
    let project = Project::start(TESTS).await;
    let run = project.push("words", "one").await;
    let browser = crate::web::Browser::with_token(&project.node, &project.node.token).await;
    let dialog = link(&run_page(&project, &run).await, "Delete logs");
    let job = between(&browser.page(&dialog).await, r#"name="job" value=""#, "\"").to_owned();
    for (fields, words) in
        [(format!("job={job}"), "the logs of 1 job"), (String::new(), "the logs of 2 jobs")]
    {
        assert_has(&browser.page(&browser.submit(&dialog, &fields).await).await, &[words]);
    }
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn red_repository_names_its_last_pass_and_counts_the_failed_jobs() {
    let project = Project::start(TESTS).await;
    let green = project.push("words", "one").await;
    project.push("message", "wrong").await;
    let passed = format!("It last passed on {:.7}", green["commit"].as_str().unwrap());
    assert_has(&without_tags(&project.page("/repos/demo").await), &[&passed, "2 jobs failed, first test"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn default_branch_counts_as_protected_and_the_manual_has_pictures_and_a_search() {
    let project = Project::start(TESTS).await;
    assert_has(&without_tags(&project.page("/settings/demo").await), &["Protected refsthe default branch"]);

    let first = project.page("/manual/guides/first-run.md").await;
    assert_has(&first, &[r#"<img src="../run.png""#, r#"aria-current="page">Your first run"#]);
    let browser = Browser::with_token(&project.node, &project.node.token).await;
    assert_eq!(browser.get("/manual/run.png").await.headers()["content-type"], "image/png");
    assert_has(&project.page("/manual/search?words=cctray").await, &["guides/pages.md#badges"]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn job_names_its_failed_test_and_the_list_links_to_an_environment() {
    let deploy = "  deploy: { runs-on: linux, environment: { name: live, url: 'https://shop.test/' }, steps: [run: 'true'] }\n";
    let project = Project::start(&format!("{TESTS}{deploy}")).await;
    let page = run_page(&project, &project.push("message", "wrong sum").await).await;
    assert_has(between(&page, r#"aria-label="Jobs""#, "</section>"), &[r#"href="https://shop.test/""#]);

    let job = project.page(&link(&page, "test (old)")).await;
    assert_has(between(&job, r#"id="reason""#, "</p>"), &["pay &lt;b&gt;", "exited with 1"]);
    project.node.stop().await;
}
