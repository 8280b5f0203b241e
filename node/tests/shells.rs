//! Shells without a terminal, kept jobs, and who may enter what. The chaos tests have terminals and several nodes.

use node::config::Config;
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt, BufReader};

use crate::cli_support::{Done, command, finish, troupe_with};
use crate::openapi_support::Description;
use crate::setup_support::{MAIN, until};
use crate::trust_support::Team;
use crate::web::Browser;

const FAILING: &str = r#"on: push
jobs:
  test:
    runs-on: linux
    steps:
      - run: |
          mkdir -p sub bin; echo 'echo from tool' >bin/tool; chmod +x bin/tool
          echo $PWD/bin >>$GITHUB_PATH; echo EARLIER=earlier >>$GITHUB_ENV
          echo ::debug::only for $((1 + 1)) eyes; echo "debug is ${{ runner.debug }}/$RUNNER_DEBUG."
      - { run: exit 3, working-directory: sub, env: { OWN: '${{ secrets.KEY }}' } }
      - { run: echo cleans up, if: always(), env: { OWN: other } }
  fine:
    runs-on: linux
    steps: [run: 'true']
"#;

/// A step that runs until a shell creates the file `go`.
pub const WAITS: &str = "{ run: 'until test -e go; do sleep 0.05; done' }";

pub fn configure(config: &mut Config) {
    // The command line sends input in larger pieces than other tests allow.
    config.http.max_body_bytes = 1 << 20;
}

pub async fn token(team: &Team, right: &str) -> String {
    let body = json!({ "name": right, "right": right, "repos": ["team/demo"] });
    team.node.post("/v1/tokens", body).await.1["token"].as_str().unwrap().to_owned()
}

pub async fn shell(team: &Team, token: &str, job: &str, script: &str) -> Done {
    troupe_with(&[&team.node.url("")], token, &["shell", job, "--", "sh", "-c", script], b"").await
}

/// Runs a script that must succeed, and then ends the step [`WAITS`].
pub async fn enter_and_release(team: &Team, token: &str, job: &str, script: &str) {
    let done = shell(team, token, job, script).await;
    assert_eq!(done.code, 0, "{}", done.stderr);
    // A shell ends with its job, so this one may be cut off before it reports its code.
    shell(team, token, job, "touch go").await;
}

/// Pushes `main`, and waits until all jobs of its run are running. Returns the run's id.
pub async fn start_run(team: &Team) -> String {
    let id = team.send("push", &team.push_of(MAIN, "ann")).await.remove(0);
    let is_running =
        |run: &Value| run["jobs"].as_array().unwrap().iter().all(|job| job["state"] == "running");
    team.node.run_until(|run| run["id"] == id && is_running(run)).await;
    id
}

/// Reruns a run for debugging, and waits until its first job is kept. Returns the new run's id.
pub async fn keep(team: &Team, run: &Value) -> String {
    let id = team
        .cli(&format!("run rerun {} --debug", run["id"].as_str().unwrap()))
        .await
        .text()
        .trim()
        .to_owned();
    team.node.run_until(|run| run["id"] == id && run["jobs"][0]["kept_until"].is_u64()).await;
    id
}

#[track_caller]
fn assert_says(done: &Done, code: i32, part: &str) {
    let said = done.text() + &done.stderr;
    assert!(
        done.code == code && said.contains(part),
        "expected {code} and {part:?}, found {}: {said}",
        done.code
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn debug_run_keeps_a_failed_job_for_shells_in_the_failed_step() {
    let team = Team::start(FAILING, configure).await;
    team.set("secret set team/demo KEY").await;
    let first = team.push(MAIN).await;
    assert!(!first.says(0, "debug is /.").logs[0].contains("only for 2 eyes"));
    // A service token needs this right for a shell in a job with secrets.
    let body = json!({ "name": "developer", "right": "admin", "repos": ["team/demo"] });
    let developer = team.node.post("/v1/tokens", body).await.1["token"].as_str().unwrap().to_owned();
    assert_says(&shell(&team, &developer, "team/demo#1/test", "true").await, 4, "--debug");

    let run = keep(&team, &first.run).await;
    let job = format!("{run}.0");
    let script =
        "echo ${PWD##*/} $OWN $EARLIER $(tool) '{0}'; echo apart >&2; echo a=b >>$GITHUB_OUTPUT && exit 9";
    let done = shell(&team, &developer, &run, script).await;
    assert_eq!(
        (done.code, &*done.text(), &*done.stderr),
        (9, "sub k3y-value earlier from tool {0}\n", "apart\n")
    );
    assert_eq!(shell(&team, &developer, &job, "kill -TERM $$").await.code, 143);
    let addr = team.node.url("");
    assert_says(&troupe_with(&[&addr], &developer, &["shell", &job], b"echo $((6 * 7))").await, 0, "42");
    assert_says(
        &troupe_with(&[&addr], &developer, &["shell", &job, "--", "absent"], b"").await,
        4,
        "not found",
    );

    // More than all queues hold, with every value of a byte, to a program that begins to read late.
    let bytes = Vec::from_iter((0..1_000_000_u32).map(|at| (at % 257) as u8));
    let late = ["shell", &job, "--", "sh", "-c", "head -c 300000 /dev/zero >&2; cat >copy; cat copy"];
    let mut child = command(&[&addr], &developer, &late).spawn().unwrap();
    let mut stdin = child.stdin.take().unwrap();
    let write = async {
        tokio::io::AsyncWriteExt::write_all(&mut stdin, &bytes).await.unwrap();
        drop(stdin);
    };
    let ((), copied) = tokio::join!(write, finish(child));
    assert!(copied.code == 0 && copied.stdout == bytes && copied.stderr.len() == 300_000, "{}", copied.code);

    assert_says(&team.cli(&format!("logs {run} --failed")).await, 0, "$ exit 3");
    let shown = team.set(&format!("run show {run}")).await;
    for part in
        [&format!("troupe shell {job}"), &format!("troupe job release {job}"), "test by token:developer"]
    {
        assert!(shown.contains(part), "no {part:?} in {shown}");
    }
    let browser = Browser::with_token(&team.node, &developer).await;
    let page = browser.page(&format!("/runs/{run}")).await;
    for part in [
        "has failed and is kept",
        "Failed jobs",
        &format!("troupe shell {job}"),
        "was entered by token:developer",
    ] {
        assert!(page.contains(part), "no {part:?} in {page}");
    }
    browser.submit(&format!("/jobs/{job}/release"), "").await;
    let ended = team.ended(&run).await;
    ended
        .is("protected_ref", "failed")
        .says(0, "debug is 1/1.")
        .says(0, "only for 2 eyes")
        .says(0, "cleans up");
    ended.says(0, "kept for 30m").says(0, "token:developer has opened a shell").says(0, "it was released");
    assert!(!ended.logs[0].contains("from tool {0}") && !ended.logs[1].contains("kept"), "{:?}", ended.logs);
    let jobs = &ended.run["jobs"];
    assert_eq!((&jobs[0]["entered_by"], &jobs[0]["kept_until"]), (&json!(["token:developer"]), &Value::Null));
    assert_eq!((&jobs[0]["reason"], &jobs[1]["entered_by"]), (&first.run["jobs"][0]["reason"], &Value::Null));
    assert_says(&team.cli(&format!("job release {run}")).await, 4, "not kept");

    let audit = team.set("audit").await;
    for part in ["run.debug", "job.release", "job.shell", &format!("{job}/1 sh -c kill -TERM $$")] {
        assert!(audit.contains(part), "no {part:?} in {audit}");
    }
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_job_finishes_when_its_time_is_up_or_its_run_is_cancelled() {
    let team = Team::start(FAILING, configure).await;
    let submit = async |job: Value| {
        let id = team.node.post("/v1/runs", job).await.1["id"].as_str().unwrap().to_owned();
        (team.ended(&id).await.run, id)
    };
    let (failed, id) = submit(json!({ "script": "exit 3" })).await;
    for (words, part) in
        [("--keep 5", "--debug"), ("--debug --keep 7h", "1s to 6h"), ("--debug --keep 0", "1s to 6h")]
    {
        assert_says(&team.cli(&format!("run rerun {id} {words}")).await, 2, part);
    }
    let short = team.cli(&format!("run rerun {id} --debug --keep 1")).await;
    assert_says(&short, 0, "is kept for 1s");
    assert_eq!(team.ended(short.text().trim()).await.says(0, "its time is up").run["outcome"], "failed");

    // The job's own limit has passed, and does not end it while it is kept.
    let (timed_out, _) = submit(json!({ "script": "sleep 1000", "timeout_seconds": 1 })).await;
    for (first, outcome) in [(failed, "failed"), (timed_out, "timed_out")] {
        let run = keep(&team, &first).await;
        assert_says(&team.cli(&format!("shell {run} -- cat")).await, 0, "k3y-value");
        let mut watch =
            command(&[&team.node.url("")], &admin_token(&team), &["run", "watch", &run]).spawn().unwrap();
        let mut notices = BufReader::new(watch.stderr.take().unwrap()).lines();
        assert!(notices.next_line().await.unwrap().unwrap().contains(&format!("troupe shell {run}.0")));
        team.set(&format!("run pause {run}")).await;
        assert_says(&team.cli(&format!("shell {run} -- true")).await, 4, "is paused");
        team.set(&format!("run cancel {run}")).await;
        assert_eq!(team.ended(&run).await.run["jobs"][0]["outcome"], outcome);
    }
    team.node.stop().await;
}

fn admin_token(team: &Team) -> String {
    std::fs::read_to_string(team.node.peer_dir().join(raft_store::TOKEN_FILE)).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn shell_needs_a_developer_and_for_guarded_secrets_a_maintainer() {
    let workflow = format!(
        "on: push\njobs:
  plain: {{ runs-on: linux, steps: [{WAITS}] }}
  deploy: {{ runs-on: linux, environment: live, steps: [{WAITS}] }}
  sign: {{ runs-on: linux, env: {{ KEY: '${{{{ secrets.KEY }}}}' }}, steps: [{WAITS}] }}"
    );
    let team = Team::start(&workflow, |config| {
        configure(config);
        config.node.slots = 3;
        config.node.cpu_millis = 16_000;
        config.node.memory_mib = 32_000;
    })
    .await;
    let secret = json!({ "value": "only-main", "limits": { "refs": ["main"] } });
    assert_eq!(team.node.put("/v1/repos/team/demo/secrets/KEY", secret).await.0, StatusCode::CREATED);
    let run = start_run(&team).await;
    let viewer = token(&team, "read").await;
    let developer = token(&team, "submit").await;
    let maintainer = token(&team, "admin").await;
    assert_says(&shell(&team, &developer, &run, "true").await, 2, "this needs one job");
    for (token, job, why) in [
        (&viewer, "plain", "needs submit"),
        (&developer, "deploy", "is for an environment"),
        (&developer, "sign", "a secret that only some runs get"),
        (&developer, "plain", "a secret that only some runs get"),
    ] {
        assert_says(&shell(&team, token, &format!("{run}/{job}"), "touch go").await, 4, why);
    }
    let state = team.node.store().state();
    assert!(state.shells.is_empty());
    assert_eq!(state.audit.iter().filter(|(_, record)| record.target.starts_with("openShell")).count(), 4);
    assert!(team.node.delete("/v1/repos/team/demo/secrets/KEY").await.0.is_success());
    assert_says(&shell(&team, &developer, &format!("{run}/sign"), "true").await, 4, "only some runs get");
    for (token, job) in [(&developer, "plain"), (&maintainer, "deploy"), (&maintainer, "sign")] {
        assert_says(&shell(&team, token, &format!("{run}/{job}"), "echo inside").await, 0, "inside");
    }
    team.set(&format!("run cancel {run}")).await;
    team.ended(&run).await;
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_its_own_token_writes_to_a_shell_and_a_revoked_one_is_hung_up() {
    let team =
        Team::start(&format!("on: push\njobs: {{ a: {{ runs-on: linux, steps: [{WAITS}] }} }}"), configure)
            .await;
    let node = &team.node;
    let run = start_run(&team).await;
    let (_, own) = node.post("/v1/tokens", json!({ "name": "own", "right": "submit" })).await;
    let post = |path: &str, body: Value| {
        let request = node.http.post(node.url(&format!("/v1/jobs/{run}.0/shells{path}")));
        request.bearer_auth(own["token"].as_str().unwrap()).json(&body).send()
    };
    assert_eq!(post("", json!({ "command": ["x".repeat(5000)] })).await.unwrap().status(), 400);
    let dir = tempfile::tempdir().unwrap();
    let typed = node.share(dir.path()).join("typed");
    let script = format!("trap 'echo bye >&2; touch go' HUP; cat >{}/typed", dir.path().display());
    let mut events = post("", json!({ "command": ["sh", "-c", script] })).await.unwrap();
    let description = Description::of(node).await;
    let mut next = async || {
        let text = String::from_utf8(events.chunk().await.unwrap().unwrap().to_vec()).unwrap();
        let event: Value = serde_json::from_str(text.strip_prefix("data:")?).unwrap();
        description.check(
            "a shell's event",
            &json!({ "$ref": "#/components/schemas/ShellEventView" }),
            &event,
        );
        Some(event)
    };
    let path = format!("/{}/input", next().await.unwrap()["shell"].as_str().unwrap());
    let foreign = node.authorized(Method::POST, &format!("/v1/jobs/{run}.0/shells{path}"));
    assert_eq!(foreign.json(&json!({ "sequence": 9, "data": "eA==" })).send().await.unwrap().status(), 403);
    for (sequence, data, status) in [(0, "YQ==", 200), (0, "YQ==", 200), (1, "!", 400), (1, "Yg==", 200)] {
        assert_eq!(
            post(&path, json!({ "sequence": sequence, "data": data })).await.unwrap().status(),
            status
        );
    }
    until("the shell has got the keys", async || {
        std::fs::read_to_string(&typed).is_ok_and(|text| text.ends_with('b'))
    })
    .await;
    assert_eq!(std::fs::read_to_string(&typed).unwrap(), "ab");

    node.delete(&format!("/v1/tokens/{}", own["id"].as_str().unwrap())).await;
    let last = loop {
        if let Some(event) = next().await {
            break event;
        }
    };
    assert!(last["detail"].as_str().unwrap().contains("your access has changed"), "{last}");
    // Only the hang-up lets the job end.
    team.ended(&run).await.is("protected_ref", "succeeded");
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn revoked_shell_is_hung_up_although_its_client_does_not_read() {
    let team =
        Team::start(&format!("on: push\njobs: {{ a: {{ runs-on: linux, steps: [{WAITS}] }} }}"), configure)
            .await;
    let node = &team.node;
    let run = start_run(&team).await;
    let (_, own) = node.post("/v1/tokens", json!({ "name": "own", "right": "submit" })).await;
    let dir = tempfile::tempdir().unwrap();
    let stalled = node.share(dir.path()).join("stalled");
    // Only a full connection keeps `head` from writing its megabyte in time.
    let script = format!(
        "trap 'touch go; exit' HUP; while timeout 2 head -c 1000000 /dev/zero; do :; done; touch {}/stalled; cat",
        dir.path().display()
    );
    let request = node.http.post(node.url(&format!("/v1/jobs/{run}.0/shells")));
    let request = request.bearer_auth(own["token"].as_str().unwrap());
    let unread = request.json(&json!({ "command": ["sh", "-c", script] })).send().await.unwrap();
    until("the shell has stalled", async || stalled.exists()).await;

    node.delete(&format!("/v1/tokens/{}", own["id"].as_str().unwrap())).await;
    team.ended(&run).await.is("protected_ref", "succeeded");
    drop(unread);
    team.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn entered_job_saves_no_caches_in_any_way() {
    let workflow = format!(
        r#"on: push
jobs:
  a:
    runs-on: linux
    steps:
      - {{ uses: actions/cache@v4, with: {{ path: kept, key: 'k${{{{ github.run_id }}}}' }} }}
      - run: echo a >kept; curl -sS -T kept $TROUPE_BUILD_CACHE_URL/before-$GITHUB_RUN_ID
      - {WAITS}
      - run: |
          curl -sS -T kept $TROUPE_BUILD_CACHE_URL/after
          curl -sS -H "Authorization: Bearer $ACTIONS_RUNTIME_TOKEN" -H 'Content-Type: application/json' \
            -d '{{"key": "service", "version": "1"}}' ${{ACTIONS_CACHE_URL}}_apis/artifactcache/caches
"#
    );
    let team = Team::start(&workflow, configure).await;
    let run = start_run(&team).await;
    team.node
        .run_until(|_| {
            let state = team.node.store().state();
            state
                .attempts
                .iter()
                .any(|(_, attempt)| attempt.steps.get(1).is_some_and(|step| step.outcome.is_some()))
        })
        .await;
    // The job may end before the program does.
    shell(&team, &token(&team, "submit").await, &run, "touch go").await;
    let ended = team.ended(&run).await;
    ended.is("protected_ref", "succeeded").says(0, "Cache not saved: somebody has opened a shell");
    assert_eq!(
        ended.logs[0].matches(r#""msg":"cache write denied: somebody"#).count(),
        2,
        "{}",
        ended.logs[0]
    );
    assert!(
        ended.run["annotations"][0]["message"].as_str().unwrap().contains("opened a shell"),
        "{}",
        ended.run
    );
    assert!(team.node.store().state().caches.is_empty());
    team.node.stop().await;
}
