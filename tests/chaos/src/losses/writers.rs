//! Jobs that write to their logs while a node is destroyed, and the commands that follow those logs.

use std::fs;
use std::time::Duration;

use serde_json::json;

use crate::cluster::Cluster;
use crate::follower::Follower;
use crate::stored::has_copied_line;
use crate::until;

/// Prints `RUN NUMBER UPTIME` without end. A second attempt prints only [`AGAIN`].
const SCRIPT: &str = r#"
if [ "$CI_RUN_ATTEMPT" -gt 1 ]; then echo again; exit; fi
n=0
while true; do n=$((n + 1)); read -r now idle < /proc/uptime; echo "$CI_RUN_ID $n $now"; sleep 0.05; done
"#;
const AGAIN: &str = "again";
/// At least this many lines of each log have reached another node before the loss.
const COPIED_LINES: usize = 10;

/// One job on each node.
pub(super) struct Writers {
    /// Both by the index of the node.
    runs: Vec<String>,
    followers: Vec<Follower>,
    victim: usize,
}

/// The clock that the jobs print.
pub(super) fn uptime() -> Duration {
    seconds(fs::read_to_string("/proc/uptime").unwrap().split(' ').next().unwrap())
}

fn seconds(text: &str) -> Duration {
    Duration::from_secs_f64(text.parse().unwrap())
}

/// Returns the times of a job's lines, which must have no gap and no repetition.
fn times(run: &str, log: &str) -> Vec<Duration> {
    let lines =
        log.lines().filter(|line| !line.is_empty() && !line.starts_with("troupe: ") && *line != "Terminated");
    let time = |(number, line): (usize, &str)| {
        let time = line.strip_prefix(&format!("{run} {number} "));
        seconds(time.unwrap_or_else(|| panic!("line {number} of {run} is wrong:\n{log}")))
    };
    (1..).zip(lines).map(time).collect()
}

impl Writers {
    /// The victim's log is followed through another node, and the other logs through the victim.
    pub(super) async fn start(cluster: &Cluster, victim: usize) -> Self {
        let mut runs = Vec::new();
        let mut followers = Vec::new();
        let both = [&cluster.nodes[victim], &cluster.nodes[cluster.others(victim).0]];
        for (number, node) in cluster.nodes.iter().enumerate() {
            let run =
                node.submit(&json!({ "script": SCRIPT, "labels": [node.name], "memory_mib": 64 })).await;
            followers.push(Follower::start(&both[usize::from(number == victim)..], &format!("{run}.0")));
            runs.push(run);
        }
        for (run, follower) in runs.iter().zip(&followers) {
            let line = format!("{run} {COPIED_LINES} ");
            until(format!("the log of {run} is followed and copied"), async || {
                let is_copied = cluster.running().any(|node| has_copied_line(&node.data(), &line));
                (is_copied && follower.lines().len() >= COPIED_LINES).then_some(())
            })
            .await;
        }
        Self { runs, followers, victim }
    }

    /// The [`uptime`] of the victim's last line that all other nodes serve.
    pub(super) async fn last_line_at(&self, cluster: &Cluster) -> Duration {
        let run = &self.runs[self.victim];
        let mut last = Duration::MAX;
        for node in cluster.running() {
            let times = times(run, &node.log_of(&format!("{run}.0/1")).await);
            assert!(times.len() >= COPIED_LINES, "{} has only {} lines", node.name, times.len());
            last = last.min(times[times.len() - 1]);
        }
        last
    }

    /// Cancels the jobs on the other nodes once their followers have gone on. Returns their attempts and logs.
    pub(super) async fn end_survivors(&self, cluster: &Cluster) -> Vec<(String, String)> {
        let now = uptime();
        let mut logs = Vec::new();
        for number in <[usize; 2]>::from(cluster.others(self.victim)) {
            let run = &self.runs[number];
            let node = &cluster.nodes[number];
            until(format!("the follower of {run} goes on"), async || {
                let lines = self.followers[number].lines();
                assert!(
                    !lines.contains(&AGAIN.to_owned()),
                    "{} lost its job, too: is the machine overloaded?",
                    node.name
                );
                times(run, &lines.join("\n")).pop().filter(|last| *last > now)
            })
            .await;
            until("a leader accepts the cancel", async || {
                (node.cli(&["run", "cancel", run]).code == 0).then_some(())
            })
            .await;
            assert_eq!(cluster.finished(number, run).await["outcome"], "cancelled");
            let attempt = format!("{run}.0/1");
            logs.push((attempt.clone(), node.log_of(&attempt).await));
        }
        logs
    }

    /// Compares what the followers printed with the logs. Returns the lost attempt and its log.
    pub(super) async fn check_followers(
        self,
        cluster: &Cluster,
        last_line_at: Duration,
    ) -> Option<(String, String)> {
        let mut lost = None;
        for (number, (run, follower)) in self.runs.iter().zip(self.followers).enumerate() {
            let attempt = format!("{run}.0/1");
            let (status, mut followed) = follower.ended().await;
            let log = cluster.nodes[number].log_of(&attempt).await;
            let kept = times(run, &log);
            if number != self.victim {
                assert_eq!(followed, Vec::from_iter(log.lines()), "{attempt}");
                continue;
            }
            assert_eq!((status.code(), followed.pop().as_deref()), (Some(0), Some(AGAIN)), "{attempt}");
            assert!(kept.contains(&last_line_at), "sealing has shortened the log of {attempt}:\n{log}");
            // The follower may have seen a last line that the second node did not get.
            assert!(times(run, &followed.join("\n")).starts_with(&kept), "{followed:#?}\n{log}");
            lost = Some((attempt, log));
        }
        lost
    }
}
