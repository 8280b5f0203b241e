//! Shells in a kept job of another node, on a real terminal and while nodes die.

use chaos::cluster::{Cluster, Plan, text};
use chaos::node::Node;
use chaos::until;
use fixtures::Tmux;
use reqwest::Method;
use serde_json::{Value, json};

/// Runs the shell, and says whether the terminal's modes are as before.
const SHELL: &str = r#"modes=$(stty -g); "$TROUPE" shell "$JOB"; code=$?
[ "$modes" = "$(stty -g)" ] && echo "restored, exit code $code""#;

struct Terminal(Tmux);

impl Terminal {
    fn open(node: &Node, token: &str, job: &str) -> Self {
        let binary = chaos::binary::troupe();
        let addr = node.url();
        let variables =
            [("TROUPE", text(&binary)), ("TROUPE_ADDR", &addr), ("TROUPE_TOKEN", token), ("JOB", job)];
        Self(Tmux::start(&variables, SHELL).unwrap())
    }

    fn press(&self, keys: &[&str]) {
        self.0.run(&[&["send-keys"], keys].concat()).unwrap();
    }

    async fn shows(&self, part: &str) {
        let screen = || self.0.run(&["capture-pane", "-p", "-J"]).unwrap();
        until(format!("the terminal shows {part:?}"), async || screen().contains(part).then_some(())).await;
    }

    async fn answers(&self, line: &str, part: &str) {
        self.press(&[line, "Enter"]);
        self.shows(part).await;
    }
}

/// Lets a job fail on the last node, and reruns it for debugging. Returns the job once it is kept.
async fn keep_job(cluster: &Cluster) -> String {
    let first = &cluster.nodes[0];
    let last = &cluster.nodes[2];
    let job =
        json!({ "script": "echo evidence >left; exit 3", "env": { "KIND": "own" }, "labels": [last.name] });
    let run = first.submit(&job).await;
    assert_eq!(cluster.finished(0, &run).await["outcome"], "failed");
    let job = format!("{}.0", first.cli(&["run", "rerun", &run, "--debug"]).expect_success().trim());
    until("the job is kept", async || {
        first.try_get(&format!("/v1/jobs/{job}")).await?["kept_until"].as_u64()
    })
    .await;
    job
}

#[tokio::test(flavor = "multi_thread")]
async fn terminal_in_a_kept_job_of_another_node_is_resized_and_interrupted() {
    let cluster = Cluster::start_with(&Plan::docker(3).patient()).await;
    let node = &cluster.nodes[0];
    let job = keep_job(&cluster).await;
    let viewer = node.request(Method::POST, "/v1/tokens").json(&json!({ "name": "viewer", "right": "read" }));
    let viewer: Value = viewer.send().await.unwrap().json().await.unwrap();
    let refused = Terminal::open(node, viewer["token"].as_str().unwrap(), &job);
    refused.shows("this request needs submit").await;
    refused.shows("restored, exit code 4").await;

    let terminal = Terminal::open(node, &node.token, &job);
    terminal.shows("/workspace").await;
    terminal.answers("echo $(cat left) $KIND $RUNNER_DEBUG $(stty size)", "evidence own 1 30 120").await;
    // The program ends only when it is told of the new size.
    let resized = r#"sh -c 'trap "echo now \$(stty size); exit" WINCH; echo $((1 + 1)) waits; while :; do sleep 0.1; done'"#;
    terminal.answers(resized, "2 waits").await;
    terminal.0.run(&["resize-window", "-x", "100", "-y", "40"]).unwrap();
    terminal.shows("now 40 100").await;
    terminal.answers("sh -c 'echo $((1 + 2)) sleeps; exec sleep 1000'", "3 sleeps").await;
    terminal.press(&["C-c"]);
    terminal.shows("^C").await;
    terminal.answers("echo interrupted with $?", "interrupted with 130").await;
    terminal.answers("exit 7", "restored, exit code 7").await;
    terminal.shows(&format!("troupe job release {job}")).await;

    let escaped = Terminal::open(node, &node.token, &job);
    escaped.shows("/workspace").await;
    escaped.answers("trap '' HUP INT; echo $((2 + 2)) hangs; exec sleep 1001", "4 hangs").await;
    escaped.press(&["~."]);
    escaped.shows("restored, exit code 130").await;
    let processes = || node.cli(&["shell", &job, "--", "ps"]).expect_success();
    until("the abandoned program is killed", async || (!processes().contains("sleep 1001")).then_some(()))
        .await;

    let last = Terminal::open(node, &node.token, &job);
    last.shows("/workspace").await;
    assert!(cluster.nodes[1].cli(&["job", "release", &job]).expect_success().contains("released"));
    last.shows("lost the shell: the job has ended").await;
    last.shows("restored, exit code 5").await;
    let ended = cluster.finished(0, job.trim_end_matches(".0")).await;
    assert_eq!(
        (&ended["outcome"], &ended["jobs"][0]["reason"]),
        (&json!("failed"), &json!("step 1 exited with 3"))
    );
    assert!(cluster.docker().running(&cluster.ids()).is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn kept_job_outlives_a_restart_of_its_node_but_its_shell_does_not() {
    let mut cluster = Cluster::start_with(&Plan::docker(3).patient()).await;
    let job = keep_job(&cluster).await;
    let before = cluster.nodes[0].get(&format!("/v1/jobs/{job}")).await;
    let terminal = Terminal::open(&cluster.nodes[0], &cluster.nodes[0].token, &job);
    terminal.shows("/workspace").await;
    terminal.answers("echo $((2 + 3)) written >note; cat note", "5 written").await;
    cluster.nodes[2].kill();
    cluster.start_node(2);
    terminal.shows("lost the connection to the job's node").await;
    terminal.shows("restored, exit code 5").await;
    cluster.settled().await;

    let node = &cluster.nodes[1];
    let read = || Some(node.cli(&["shell", &job, "--", "cat", "note"])).filter(|said| said.code == 0);
    assert_eq!(until("the restarted node has the job", async || read()).await.out, "5 written");
    let after = node.get(&format!("/v1/jobs/{job}")).await;
    assert_eq!((&after["kept_until"], &after["attempts"]), (&before["kept_until"], &json!(1)));
    assert!(node.cli(&["job", "release", &job]).expect_success().contains("released"));
    assert_eq!(cluster.finished(1, job.trim_end_matches(".0")).await["outcome"], "failed");
    let log = node.log_of(&format!("{job}/1")).await;
    assert_eq!(log.matches("the job is kept for").count(), 1, "{log}");
    // A restarted node says this again, because the kill may have lost the first line.
    assert!(matches!(log.matches("has opened a shell").count(), 1 | 2), "{log}");
}
