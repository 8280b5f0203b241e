//! The search for runs, the search in logs, and the list of runs.

use reqwest::Method;
use serde_json::{Value, json};

use crate::cli_support::troupe_with;
use crate::openapi_support::Description;
use crate::project_support::{Project, assert_has, id};
use crate::support::{Alone, read};
use crate::web::Browser;

const WORKFLOW: &str = r"name: Checks
on: [push, pull_request]
jobs:
  verify:
    name: Verify everything
    runs-on: linux
    steps:
      - uses: actions/checkout@v4
      - run: test -e $SHARED/mended || sh script
        env: {KEY: '${{ secrets.KEY }}'}
";
const SECRET: &str = "quokka-opens-doors";
const FAILING_TESTS: &str = r#"cat <<'END'
--- FAIL: TestGateway (0.00s)
    pay_test.go:12: got "declined", want <paid>
--- PASS: TestInnocent (0.00s)
--- FAIL: TestRefund (0.00s)
    pay_test.go:40: Größe 100% wrong
FAIL
END
exit 1"#;
const FAILING_BUILD: &str = r#"echo compiling quietly; yes | head -n 4
printf '\033[31merror\033[0m[E0425]: cannot find value `total` in "src/my basket.rs" with %s\n' "$KEY"
echo '#7 0x4005d0 in   overflow()'
yes | head -n 600; echo 'error: the linker gave up'; yes | head -n 5
exit 1"#;

/// Each search, and the numbers of the runs that it finds. Run 1 is green, 2 has failed tests, and 3 is of pull
/// request 41, which does not compile. `{…}` is something of run 2.
const SEARCHES: &[(&str, &[u64])] = &[
    ("CART", &[2]),
    ("ange main", &[2]),
    ("(#88)", &[2]),
    ("cart\" \"the", &[2]),
    ("checks", &[3, 2, 1]),
    ("#41", &[3]),
    ("41 discounts", &[3]),
    ("PR 41", &[3]),
    ("pr#41", &[3]),
    ("PR #41,", &[3]),
    ("pull request 41", &[3]),
    ("!41", &[3]),
    ("pr:4", &[]),
    ("PR 1", &[]),
    ("https://git.example.com/team/demo/pulls/41/files?w=1#top", &[3]),
    ("https://git.example.com/team/demo/-/merge_requests/41", &[3]),
    ("https://ci.example.com/pull/demo/41", &[3]),
    ("https://git.example.com/team/other/pull/41", &[]),
    ("demo#2", &[2]),
    ("'Demo#2/verify'", &[2]),
    ("demo#ci.yml:2", &[2]),
    ("other#2", &[]),
    ("#2", &[2]),
    ("build 2", &[2]),
    ("{id}", &[2]),
    ("{number}", &[2]),
    ("https://ci.example.com/jobs/{id}.0", &[2]),
    ("{commit}", &[2]),
    ("https://git.example.com/team/demo/commit/{commit}", &[2]),
    ("Zoë", &[2]),
    ("@zoë", &[2]),
    ("author:zoë is:failure branch:main event:push workflow:\"checks\" repo:demo", &[2]),
    ("branch:Topic", &[3]),
    ("tag:Topic", &[3]),
    ("verify everything", &[3, 2, 1]),
    ("TestGateway", &[2]),
    ("testrefund", &[2]),
    ("--- FAIL: TestRefund (0.00s)", &[2]),
    ("TestInnocent", &[]),
    ("got \"declined\", want <paid>", &[2]),
    ("pay_test.go:40: GRÖßE 100% wrong", &[2]),
    ("error[E0425]: cannot find value `total` in \"src/my basket.rs\" with ***", &[3]),
    ("“cannot find value”", &[3]),
    ("\"cannot find value\"", &[3]),
    ("\"value find cannot\"", &[]),
    ("#7 0x4005d0 in   overflow()", &[3]),
    ("#7", &[]),
    ("TestGateway E0425", &[]),
    ("linker gave up", &[3]),
    ("\"with ***\n#7 0x4005d0\"", &[3]),
    ("job:everything title:cart test:refund", &[2]),
    ("error:everything", &[]),
    ("job:refund", &[]),
    ("title:everything", &[]),
    ("quietly", &[]),
    (SECRET, &[]),
    ("{day} cart", &[2]),
    ("yesterday..today", &[3, 2, 1]),
    ("created:>=2020-01-01", &[3, 2, 1]),
    ("<2020-01-01", &[]),
    ("' OR 1=1 -- \" \0 * 99999999999999999999999", &[]),
];

fn encode(text: &str) -> String {
    url::form_urlencoded::byte_serialize(text.as_bytes()).collect()
}

async fn finished_event(project: &Project, event: &str, key: &str, body: &Value) -> Value {
    let (_, receipt) = project.node.event(event, key, body).await;
    project.finished(&project.node.runs_of(&receipt["delivery"]).await[0]).await
}

async fn three_runs() -> (Project, [Value; 3]) {
    let project = Project::start(WORKFLOW).await;
    project.node.put("/v1/repos/demo/secrets/KEY", json!({ "value": SECRET })).await;
    let green = project.push("script", "true").await;
    let base = project.git.commit("script", FAILING_TESTS).unwrap();
    let push = json!({
        "ref": "refs/heads/main", "after": base, "sender": { "login": "Zoë" },
        "head_commit": { "message": "Change \"the big cart\" (#88)" },
    });
    let red = finished_event(&project, "push", &base, &push).await;
    let git = |words: &[&str]| fixtures::git(&project.git.repo(), words).unwrap();
    git(&["checkout", "-qb", "Topic"]);
    let head = project.git.commit("script", FAILING_BUILD).unwrap();
    git(&["update-ref", "refs/pull/41/head", &head]);
    git(&["checkout", "-q", "main"]);
    let repo = json!({ "id": 1, "full_name": "team/demo" });
    let opened = json!({ "action": "opened", "number": 41, "pull_request": {
        "number": 41, "title": "Add discounts", "state": "open",
        "head": { "ref": "Topic", "sha": head, "repo": repo }, "base": { "ref": "main", "sha": base, "repo": repo },
    } });
    let broken = finished_event(&project, "pull_request", &head, &opened).await;
    (project, [green, red, broken])
}

fn numbers(page: &Value) -> Vec<u64> {
    let runs = page["items"].as_array().unwrap_or_else(|| panic!("{page}"));
    runs.iter().map(|run| run["number"].as_u64().unwrap()).collect()
}

async fn listed(project: &Project, name: &str, value: &str) -> Vec<u64> {
    numbers(&project.node.get(&format!("/v1/runs?{name}={}", encode(value))).await.1)
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_find_the_same_runs_in_memory_and_in_the_index() {
    let (project, [_, red, _]) = three_runs().await;
    let number = id(&red).parse::<domain::RunId>().unwrap().numeric().unwrap();
    let created = common::text::rfc3339(red["created_at"].as_u64().unwrap());
    let mut wrong = Vec::new();
    for is_old in [false, true] {
        if is_old {
            project.node.archive_runs().await;
        }
        for (text, expected) in SEARCHES {
            let text = text
                .replace("{id}", id(&red))
                .replace("{number}", &number.to_string())
                .replace("{commit}", &red["commit"].as_str().unwrap()[..9])
                .replace("{day}", &created[..10]);
            let found = listed(&project, "search", &text).await;
            if found != *expected {
                wrong.push(format!("{text} finds {found:?}, old: {is_old}"));
            }
        }
        assert_eq!(listed(&project, "pull_request", "41").await, [3]);
        assert!(listed(&project, "created", &created).await.contains(&2));
        assert!(listed(&project, "created", "*..2020-01-01").await.is_empty());
        assert_eq!(listed(&project, "search", &"e0425 ".repeat(100)).await, [3]);
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
    for query in ["created=soon".to_owned(), format!("search={}", "a+".repeat(101))] {
        assert_eq!(project.node.get(&format!("/v1/runs?{query}")).await.0, 400, "{query}");
    }
    assert_eq!(numbers(&project.troupe(&["runs", "--search", "TestGateway", "--json"]).await.json()), [2]);
    assert_eq!(numbers(&project.troupe(&["search", "runs", "PR", "41", "--json"]).await.json()), [3]);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn deleted_log_takes_its_errors_out_of_searches_and_lists() {
    let (project, [_, red, broken]) = three_runs().await;
    project.node.archive_runs().await;
    for (run, text) in [(&red, "declined"), (&broken, "E0425")] {
        assert_has(&project.page("/runs").await, &[text]);
        assert_eq!(project.troupe(&["run", "delete", id(run), "--logs"]).await.code, 0);
        assert!(listed(&project, "search", text).await.is_empty());
        assert!(!project.page("/runs").await.contains(text));
    }
    let found = search_logs(&project.node, json!({ "text": "declined" })).await;
    assert!(found["matches"] == json!([]) && found["progress"]["removed_logs"] == 2, "{found}");
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn list_folds_reruns_gives_causes_and_offers_filters() {
    let (project, [_, red, _]) = three_runs().await;
    std::fs::write(project.dir.path().join("mended"), "").unwrap();
    let (_, rerun) = project.node.post(&format!("/v1/runs/{}/rerun", id(&red)), Value::Null).await;
    project.finished(id(&rerun)).await;
    let row = format!("id=\"run-{}\"", id(&rerun));
    let page = project.page("/runs").await;
    assert_eq!(page.matches("id=\"run-").count(), 3, "{page}");
    assert_has(&page, &[&row, "demo / Checks", "Verify everything: error[E0425]", "&lt;paid&gt;"]);
    assert_has(&page, &["option value=\"Checks\"", "option value=\"Topic\"", "option value=\"Zoë\""]);
    assert!(!page.contains(SECRET));
    let page = project.page("/runs?search=TestRefund").await;
    assert_eq!(page.matches("id=\"run-").count(), 1, "{page}");
    assert_has(&page, &[&row, "Attempt 1</a>", "Verify everything: TestGateway"]);
    assert_eq!(listed(&project, "search", "demo#2").await, [4, 2]);
    let logs = matching_logs(&project.node, json!({ "text": "declined", "run": id(&rerun) })).await;
    assert_eq!(logs, [format!("{}.0/1", id(&red))]);
    assert_has(&project.page("/runs?created=soon").await, &["expected a date", "value=\"soon\""]);
    project.node.stop().await;
}

const PASSWORD: &str = "hunter(2).*<b>";
/// The first attempt prints the password in colours, and the second across the place where a long line is split.
const LEAKING: &str = r"on: push
jobs:
  leaks:
    runs-on: linux
    x-troupe: {retry: {attempts: 2, on: [failed], backoff: 1s}}
    steps:
      - run: |
          if rm $SHARED/tried; then printf '%16380sHunter(%s).*<b>\n' '' 2; exit; fi
          touch $SHARED/tried; printf 'login hun\033[1mter(%s).*<b> done\n' 2; exit 1
  clean:
    runs-on: linux
    steps: [run: 'seq -f hunter%g 30']
";

async fn search_logs(node: &Alone, body: Value) -> Value {
    Description::of(node).await.call(node, "POST", "/v1/log-search", Some(body)).await.body
}

/// Returns `JOB/ATTEMPT` of all matches, and asks for one at a time.
async fn matching_logs(node: &Alone, mut body: Value) -> Vec<String> {
    let mut all = Vec::new();
    body["limit"] = json!(1);
    loop {
        let (_, part) = node.post("/v1/log-search", body.clone()).await;
        assert!(part["unread"] == json!([]) && part["matches"][1].is_null(), "{part}");
        let log = &part["matches"][0]["log"];
        all.extend(log["job"].as_str().map(|job| format!("{job}/{}", log["attempt"])));
        if part["next"].is_null() {
            return all;
        }
        body["cursor"] = part["next"].clone();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn leak_is_found_in_all_attempts_of_old_and_new_runs() {
    let project = Project::start(LEAKING).await;
    let node = &project.node;
    let old = project.push("a", "1").await;
    node.archive_runs().await;
    let new = project.push("a", "2").await;
    let all = [&new, &old].map(|run| [1, 2].map(|attempt| format!("{}.0/{attempt}", id(run)))).concat();
    assert_eq!(matching_logs(node, json!({ "text": PASSWORD })).await, all);
    assert_eq!(matching_logs(node, json!({ "text": PASSWORD, "run": id(&new) })).await, all[..2]);
    assert_eq!(matching_logs(node, json!({ "text": PASSWORD, "search": "demo#1" })).await, all[2..]);
    let many = search_logs(node, json!({ "text": "hunter1", "cursor": format!("{}.1/1:1", id(&new)) })).await;
    assert_eq!(many["matches"][0]["has_more_lines"], true, "{many}");

    let again =
        search_logs(node, json!({ "text": "hunter30", "cursor": format!("{}.1/1:9+", id(&old)) })).await;
    assert!(again["matches"][0].is_object() && again["progress"]["matching_logs"] == 0, "{again}");

    // As Windows PowerShell saves it.
    let input = Vec::from_iter(format!("\u{feff}{PASSWORD}\r\n").encode_utf16().flat_map(u16::to_le_bytes));
    let first = troupe_with(&[&node.url("")], &node.token, &["search", "logs", "-", "-L", "3"], &input).await;
    assert_has(&first.text(), &["demo#2/leaks/1:", &format!("login {PASSWORD} done"), "demo#1/leaks/1:"]);
    let cursor = first.stderr.split_once("--cursor ").unwrap().1.lines().next().unwrap();
    let rest = project.troupe(&["search", "logs", PASSWORD, "--cursor", cursor]).await;
    assert!(rest.code == 0 && rest.text().starts_with("demo#1/leaks/2:"), "{}", rest.stderr);
    let none = project.troupe(&["search", "logs", "login", "nowhere", "--json"]).await;
    assert_eq!((none.code, &none.json()["progress"]["logs"]), (1, &json!(6)));

    let browser = Browser::with_token(node, &node.token).await;
    let form = format!("{}&run={}&text={}", browser.fields("/log-search").await, id(&old), encode(PASSWORD));
    let page = browser.post("/log-search", &form).await.text().await.unwrap();
    assert_has(
        &page,
        &["<mark>hunter(2).*&lt;b&gt;</mark>", &format!("/jobs/{}.0?attempt=1&amp;line=", id(&old))],
    );
    assert_has(&page, &[&format!("/runs/{}/delete?part=log", id(&old))]);
    assert!(!page.split("href=\"").skip(1).any(|rest| rest.split('"').next().unwrap().contains("hunter")));
    assert!(!browser.page("/log-search?text=hunter").await.contains("<mark>"));
    let list = browser.page("/runs?search=hunter30").await;
    let form = list.split_once("action=\"/log-search\"").unwrap().1.split_once("</form>").unwrap().0;
    let fields = form
        .split("name=\"")
        .skip(1)
        .map(|rest| rest.split_once("\">").unwrap().0.replace("\" value=\"", "="));
    let answer = browser.post("/log-search", &Vec::from_iter(fields).join("&")).await;
    assert_has(&answer.text().await.unwrap(), &["<mark>hunter30</mark>"]);
    assert!(!node.get("/v1/audit").await.1.to_string().contains("hunter"));
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_search_refuses_bad_requests_and_both_searches_hide_other_repositories() {
    let project = Project::start(LEAKING).await;
    let node = &project.node;
    let run = project.push("a", "1").await;
    for (body, expected) in [
        (json!({ "text": " " }), 400),
        (json!({ "text": "hunter\nhunter" }), 400),
        (json!({ "text": "hunter".repeat(200) }), 400),
        (json!({ "text": "hunter", "limit": 0 }), 400),
        (json!({ "text": "hunter", "cursor": "x" }), 400),
        (json!({ "text": "hunter", "repo": "dmeo" }), 404),
        (json!({ "text": "hunter", "search": "is:faild" }), 404),
        (json!({ "text": "hunter", "run": crate::cli_support::RUN }), 404),
    ] {
        let (status, problem) = node.post("/v1/log-search", body).await;
        assert!(status == expected && !problem.to_string().contains("hunter"), "{problem}");
    }
    let (_, made) =
        node.post("/v1/tokens", json!({ "name": "other", "right": "read", "repos": ["other"] })).await;
    let call = async |method, path: &str, body: Value| {
        let request = node.http.request(method, node.url(path)).bearer_auth(made["token"].as_str().unwrap());
        read(request.json(&body).send().await.unwrap()).await
    };
    let body = json!({ "text": "hunter", "cursor": format!("{}.0/1:1", id(&run)) });
    let (_, found) = call(Method::POST, "/v1/log-search", body).await;
    assert!(found["matches"] == json!([]) && found["progress"]["logs"] == 0, "{found}");
    assert_eq!(call(Method::POST, "/v1/log-search", json!({ "text": "x", "run": id(&run) })).await.0, 404);
    // Only the first attempt has failed with this text.
    assert_eq!(listed(&project, "search", "login").await, [1]);
    assert!(numbers(&call(Method::GET, "/v1/runs?search=login", Value::Null).await.1).is_empty());
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_search_reads_a_running_job_on_a_worker_behind_many_other_runs() {
    let node = Alone::with_worker(|config| config.node.slots = 1).await;
    let (_, run) =
        node.post("/v1/runs", json!({ "script": "echo leak-$((6 * 7)); tail -f /dev/null" })).await;
    for _ in 0..110 {
        assert_eq!(node.post("/v1/runs", json!({ "script": "true", "labels": ["nowhere"] })).await.0, 201);
    }
    let search = async || matching_logs(&node, json!({ "text": "leak-42" })).await.pop();
    assert_eq!(node.wait("the job prints its line").until(search).await, format!("{}.0/1", id(&run)));
    node.post(&format!("/v1/runs/{}/cancel", id(&run)), Value::Null).await;
    node.finished(id(&run)).await;
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn log_search_names_the_logs_that_it_cannot_read() {
    let project = Project::start(LEAKING).await;
    project.push("a", "1").await;
    project.node.archive_runs().await;
    let state = project.node.store().state();
    let bundles = state
        .history
        .iter()
        .filter_map(|(_, segment)| segment.outputs.get(&domain::OutputKind::Logs)?.bundle);
    let blobs = storage::blobs::Blobs::new(project.node.peer_dir().join("blobs"));
    for bundle in bundles {
        std::fs::remove_file(blobs.path(&bundle.digest)).unwrap();
    }
    let done = project.troupe(&["search", "logs", PASSWORD]).await;
    assert_has(&done.stderr, &["did not search demo#1/leaks/1: ", "3 more could not be read"]);
    assert_has(&done.text(), &["demo#1/leaks/1:stored error: login"]);
    assert_eq!(done.code, 5);
    project.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_rerun_of_a_pull_request_needs_no_confirmation() {
    let (project, [_, push, pull_request]) = three_runs().await;
    for (run, attribute) in [(push, "href"), (pull_request, "action")] {
        let path = format!("/runs/{}", id(&run));
        assert_has(&project.page(&path).await, &[&format!("{attribute}=\"{path}/rerun-failed\"")]);
    }
    project.node.stop().await;
}
