//! `troupe queue`, `why` and `plan`, and following a job that is preempted.

use serde_json::json;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};

use super::shell::{Shell, assert_has};
use crate::cli_support::{Done, command, finish, troupe_with};

const EXAMPLE: &str = include_str!("../../../config/queue.toml");

async fn set_policy(shell: &Shell, file: impl AsRef<[u8]>, code: i32) -> Done {
    let args = ["queue", "policy", "set", "-"];
    let done = troupe_with(&[&shell.node.url("")], &shell.token, &args, file.as_ref()).await;
    assert_eq!(done.code, code, "{}", done.stderr);
    done
}

#[tokio::test(flavor = "multi_thread")]
async fn policy_files_are_read_in_every_form_or_refused_with_their_line() {
    let shell = Shell::start().await;
    let stored = async || shell.node.get("/v1/queue/policy").await.1;
    assert_has(
        &set_policy(&shell, EXAMPLE, 0).await.stderr,
        &["\"acme/web\"", "\"lab/*\"", "matlab", "cloud"],
    );
    let example = stored().await;
    assert_eq!(example, toml::from_str::<serde_json::Value>(EXAMPLE).unwrap());
    let windows = format!("\u{feff}{}", EXAMPLE.replace('\n', "\r\n"));
    for file in [
        shell.run("queue policy", 0).await.stdout,
        shell.run("queue policy --json", 0).await.stdout,
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.into_bytes(),
    ] {
        shell.node.put("/v1/queue/policy", json!({})).await;
        assert_ne!(stored().await, example);
        set_policy(&shell, file, 0).await;
        assert_eq!(stored().await, example);
    }
    for (file, expected) in [
        ("# nothing\n", &["it has no settings"][..]),
        ("[cluster]\n\njobs = 1", &["line 3: unknown field `jobs`", "jobs_at_once"]),
        ("[cluster]\nopen_jobs = -1", &["line 2", "a whole number", "open_jobs = -1"]),
        ("[ad_hoc]\nweight = 1\n[repos.'a/b']\nweight = 0", &["line 4: repos.\"a/b\".weight is 0"]),
        ("[repos.acme/web]", &["line 1", "in quotes"]),
        ("[labels.ubuntu-24.04]", &["line 1", "in quotes"]),
        ("[pools.a]\nstrategy = “pack”", &["line 2", "U+201C"]),
        ("{\n\"aging_seconds\": \"1m\"}", &["line 2", "aging_seconds"]),
    ] {
        assert_has(&set_policy(&shell, file, 2).await.stderr, expected);
    }
    assert_eq!(stored().await, example);
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_jobs_are_explained() {
    let shell = Shell::start().await;
    shell.node.until_available().await;
    assert_has(&shell.run("plan", 0).await.text(), &["could start now", "it has room for the job  alone"]);
    assert_has(&shell.run("plan --device gpu=2", 1).await.text(), &["would wait", "enough gpu devices"]);
    assert_has(&shell.run("plan --device gpu --device gpu", 2).await.stderr, &["gpu=COUNT"]);
    assert_has(&shell.run("node show alone", 0).await.text(), &["default", "os=linux"]);

    let options = "--require zone==a --prefer ssd --tolerate a,b --disk 2Gi --device gpu --preemptible";
    let run = shell.run(&format!("submit true {options}"), 0).await.text().trim().to_owned();
    let asked = json!({
        "cpu_millis": 1000, "memory_mib": 512, "disk_mib": 2048, "devices": { "gpu": 1 },
        "require": "zone==a", "prefer": ["ssd"], "tolerate": ["a", "b"], "preemptible": true,
    });
    assert_eq!(
        shell.run(&format!("why {run} --json"), 0).await.json()["items"][0]["job"]["requirements"],
        asked
    );

    let workflow = "on: push\njobs:\n  build: { runs-on: mac, steps: [run: x] }\n  test: { needs: build, runs-on: linux, steps: [run: x] }";
    shell.push(&shell.add_demo(workflow).await).await;
    set_policy(&shell, "[repos.demo]\nweight = 3\nopen_jobs = 2", 0).await;
    assert_has(&shell.run("why demo#1", 0).await.text(), &["has the labels mac", "waits for build"]);
    let parts = [
        "repository demo, weight 3",
        "1 in its share",
        "wait bound: 1h51m",
        "may go first",
        "no label \"mac\"  alone",
    ];
    assert_has(&shell.run("why demo#1/build", 0).await.text(), &parts);
    assert_has(&shell.run("logs demo#1/build", 3).await.stderr, &["troupe why "]);
    assert_has(&shell.run("queue", 0).await.text(), &["25%", "75%", "2 of 2", &run]);
    assert_has(&shell.run("plan --repo demo", 1).await.text(), &["would be refused", "the limit is 2"]);
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn following_goes_on_after_a_preemption() {
    let shell = Shell::start().await;
    set_policy(&shell, "preemptions_per_hour = 1", 0).await;
    let mark = shell.node.data_dir().with_file_name("tried");
    let script = format!(
        "if mkdir '{}' 2>/dev/null; then echo first; sleep 600; else echo second; fi",
        mark.display()
    );
    let start = |args: &[&str]| command(&[&shell.node.url("")], &shell.token, args).spawn().unwrap();
    let mut follower = start(&["submit", &script, "--cpu-millis", "16000", "--preemptible", "--follow"]);
    let mut output = BufReader::new(follower.stdout.take().unwrap());
    let mut text = String::new();
    output.read_line(&mut text).await.unwrap();
    let run = shell.node.run_until(|_| true).await;
    let mut watcher = start(&["run", "watch", run["id"].as_str().unwrap()]);
    let mut watched = BufReader::new(watcher.stdout.take().unwrap());
    watched.read_line(&mut String::new()).await.unwrap();

    shell.run("submit true --priority 50 --follow", 0).await;
    output.read_to_string(&mut text).await.unwrap();
    let followed = finish(follower).await;
    assert!(text.starts_with("first\n") && text.ends_with("second\n"), "{text}");
    assert_has(&followed.stderr, &["continues with attempt 2"]);
    assert_eq!((followed.code, finish(watcher).await.code), (0, 0));
    assert_has(&shell.run("queue", 0).await.text(), &["1 of 1 in the last hour"]);
    shell.node.stop().await;
}
