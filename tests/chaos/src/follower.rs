//! Follows a job's log with the real command line, through the nodes it is given.

use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex};

use tokio::io::{AsyncBufReadExt, BufReader};
use tokio::process::{Child, Command};
use tokio::task::JoinSet;

use crate::node::Node;
use crate::{binary, until};

/// A running `troupe logs --follow`.
pub struct Follower {
    process: Child,
    lines: Arc<Mutex<Vec<String>>>,
    reader: JoinSet<()>,
}

impl Follower {
    /// Follows `job` through these nodes. If one cannot be reached, the command tries the next.
    #[must_use]
    pub fn start(nodes: &[&Node], job: &str) -> Self {
        let urls: Vec<_> = nodes.iter().map(|node| node.url()).collect();
        let mut process = Command::new(binary::troupe())
            .args(["--addr", &urls.join(","), "logs", "--follow", job])
            .env("TROUPE_TOKEN", &nodes[0].token)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .unwrap();
        let lines = Arc::new(Mutex::new(Vec::new()));
        let mut output = BufReader::new(process.stdout.take().unwrap()).lines();
        let seen = lines.clone();
        let mut reader = JoinSet::new();
        reader.spawn(async move {
            while let Ok(Some(line)) = output.next_line().await {
                seen.lock().unwrap().push(line);
            }
        });
        Self { process, lines, reader }
    }

    /// Returns the lines seen so far.
    #[must_use]
    pub fn lines(&self) -> Vec<String> {
        self.lines.lock().unwrap().clone()
    }

    /// Waits until this line appears.
    pub async fn sees(&self, line: &str) {
        until(format!("the follower sees {line:?}"), async || {
            self.lines.lock().unwrap().iter().any(|seen| seen == line).then_some(())
        })
        .await;
    }

    /// Waits until the command exits. Returns its status and all its output lines.
    pub async fn ended(mut self) -> (ExitStatus, Vec<String>) {
        let status = tokio::time::timeout(fixtures::wait::LIMIT, self.process.wait()).await;
        let status = status.expect("`troupe logs --follow` exits when the job finishes").unwrap();
        self.reader.join_next().await.expect("one reader").unwrap();
        let lines = std::mem::take(&mut *self.lines.lock().unwrap());
        (status, lines)
    }
}
