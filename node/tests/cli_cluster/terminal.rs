//! Commands on a real terminal, which tmux provides.

use std::process::Command;

use serde_json::json;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

use super::shell::{Shell, assert_has, wait_for};
use crate::cli_support::{StandIn, ok};
use crate::project_support::Project;

struct Tmux(fixtures::Tmux);

impl Tmux {
    /// Runs a script in which `$TROUPE` is the binary. The window stays open afterwards.
    fn start(addrs: &str, token: &str, script: &str) -> Self {
        let variables =
            [("TROUPE", env!("CARGO_BIN_EXE_troupe")), ("TROUPE_ADDR", addrs), ("TROUPE_TOKEN", token)];
        Self(fixtures::Tmux::start(&variables, script).unwrap())
    }

    fn run(&self, args: &[&str]) -> String {
        self.0.run(args).unwrap()
    }

    /// Waits until the screen has all parts. Returns it with its colours.
    async fn shows(&self, parts: &[&str]) -> String {
        wait_for(async || self.run(&["capture-pane", "-p", "-e"]), parts).await
    }
}

/// Returns another address of a node. It dies with all its connections when the tasks are dropped.
async fn relay(url: &str) -> (String, JoinSet<()>) {
    let listener = TcpListener::bind(fixtures::own_address().unwrap()).await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let node = url.replace("http://", "");
    let mut tasks = JoinSet::new();
    tasks.spawn(async move {
        let mut connections = JoinSet::new();
        while let Ok((mut client, _)) = listener.accept().await {
            let mut server = TcpStream::connect(&node).await.unwrap();
            connections.spawn(async move { tokio::io::copy_bidirectional(&mut client, &mut server).await });
        }
    });
    (addr, tasks)
}

/// Runs `top`, leaves its process id in a file, and says whether the terminal's modes are as before.
const TOP: &str = r#"modes=$(stty -g); sh -c 'echo $$ >pid; exec "$TROUPE" top'; code=$?
[ "$modes" = "$(stty -g)" ] && echo "restored, exit code $code""#;

#[tokio::test(flavor = "multi_thread")]
async fn top_opens_runs_and_outlives_its_addresses() {
    let shell = Shell::start().await;
    assert_has(&shell.run("top", 2).await.stderr, &["needs a terminal"]);
    let run = shell.run("submit true --label gpu", 0).await.text();
    let first = relay(&shell.node.url("")).await;
    let second = relay(&shell.node.url("")).await;
    let tmux = Tmux::start(&format!("{},{}", first.0, second.0), &shell.token, TOP);
    let screen = tmux.shows(&["leader alone", "0/4", "no live node has the labels gpu"]).await;
    // On a busy machine, a slow answer may already have made it change the address.
    let (used, other) = if screen.contains(&first.0) { (first, second) } else { (second, first) };
    tmux.run(&["send-keys", "Enter"]);
    tmux.shows(&[&format!("troupe logs {}.0", run.trim())]).await;
    drop(used);
    shell.run(&format!("run cancel {run}"), 0).await;
    tmux.shows(&["cancelled", &other.0]).await;
    drop(other);
    tmux.shows(&["cancelled", "no answer for"]).await;
    tmux.run(&["send-keys", "q"]);
    tmux.shows(&["restored, exit code 0"]).await;
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn top_restores_the_terminal_after_a_signal_or_an_error() {
    let shell = Shell::start().await;
    let token = shell.run("token create reader --json", 0).await.json();
    for code in [0, 4] {
        let tmux = Tmux::start(&shell.node.url(""), token["token"].as_str().unwrap(), TOP);
        tmux.shows(&["leader alone"]).await;
        if code == 0 {
            Command::new("sh")
                .args(["-c", "kill $(cat pid)"])
                .current_dir(tmux.0.directory())
                .status()
                .unwrap();
        } else {
            shell.run(&format!("token revoke {}", token["id"].as_str().unwrap()), 0).await;
        }
        tmux.shows(&[&format!("restored, exit code {code}")]).await;
        assert_eq!(tmux.run(&["display", "-p", "#{alternate_on} #{cursor_flag}"]), "0 1\n");
    }
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn colours_need_a_terminal_and_obey_no_color() {
    let shell = Shell::start().await;
    shell.run("submit false --follow", 1).await;
    let screen = async |script: &str| {
        let tmux = Tmux::start(&shell.node.url(""), &shell.token, script);
        tmux.shows(&["failed", "ad_hoc"]).await
    };
    assert_has(&screen(r#""$TROUPE" runs"#).await, &["\u{1b}[31mfailed", "CREATED"]);
    for script in [r#"NO_COLOR=1 "$TROUPE" runs"#, r#""$TROUPE" runs | cat"#] {
        assert!(!screen(script).await.contains('\u{1b}'), "{script}");
    }
    shell.node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn top_does_not_show_a_leader_that_its_node_only_remembers() {
    let node = StandIn::start(|line, _| {
        if line.contains("/v1/queue") {
            return ok(&json!({
                "queued": 0, "aging_seconds": 1, "preemptions_per_hour": 0, "recent_preemptions": 0,
                "scopes": [], "next": [], "hidden_weight": 0, "hidden_usage": 0,
            }));
        }
        let leader =
            json!({ "id": "1", "name": "one", "cluster_addr": "", "role": "leader", "leaving": false });
        ok(&json!({ "items": if line.ends_with("/members") { vec![leader] } else { vec![] } }))
    })
    .await;
    Tmux::start(&node.addr, "token", TOP).shows(&["no leader"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn daily_commands_find_the_run_that_matters_among_those_of_a_commit() {
    let workflow = |label, script| {
        format!("on: push\njobs: {{ test: {{ runs-on: {label}, steps: [run: '{script}'] }} }}")
    };
    let project = Project::start(&workflow("linux", "true")).await;
    let hold = project.dir.path().join("hold");
    std::fs::write(&hold, "").unwrap();
    let fails = format!(
        "while test -e {}; do sleep 0.1; done; echo error: too $((1 + 1)) late; exit 1",
        hold.display()
    );
    project.git.commit(".github/workflows/a.yml", &workflow("linxu", "true")).unwrap();
    let commit = project.git.commit(".github/workflows/b.yml", &workflow("linux", &fails)).unwrap();
    let (_, receipt) =
        project.node.event("push", &commit, &json!({ "ref": "refs/heads/main", "after": commit })).await;
    let runs = project.node.runs_of(&receipt["delivery"]).await;
    let checkout = project.clone_repo();

    let script = format!(r#"cd {} && "$TROUPE" run watch"#, checkout.display());
    let tmux = Tmux::start(&project.node.url(""), &project.node.token, &script);
    tmux.shows(&["run 1 of", "queued"]).await;
    std::fs::remove_file(hold).unwrap();
    tmux.shows(&["too 2 late"]).await;

    project.finished(&runs[2]).await;
    let troupe = async |words: &[&str]| project.troupe_in(&checkout, &project.node.token, words).await;
    assert_has(&troupe(&["why"]).await.text(), &["Did you mean linux?"]);
    let rerun = troupe(&["run", "rerun", "--failed"]).await;
    assert!(rerun.code == 0 && rerun.stderr.contains("using demo#2"), "{}", rerun.stderr);
    project.node.stop().await;
}
