//! Opens the shells of a running attempt. They end with it.

use std::collections::BTreeSet;

use domain::ShellId;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tracing::Instrument;

use super::shell_session::Session;
use crate::attempt_state::RunningAttempt;
use crate::node::shell_registry::ShellRequest;
use crate::shells::ShellEvent;

/// Each may hold one of the node's bulk links, which logs and caches need, too.
const MAX_OPEN_SHELLS: usize = 32;

pub(super) struct AttemptShells {
    requests: mpsc::Receiver<ShellRequest>,
    /// One record in the state opens one shell.
    opened: BTreeSet<ShellId>,
    sessions: JoinSet<()>,
}

impl AttemptShells {
    pub(super) fn new(requests: mpsc::Receiver<ShellRequest>) -> Self {
        Self { requests, opened: BTreeSet::new(), sessions: JoinSet::new() }
    }

    pub(super) async fn next_request(&mut self) -> Option<ShellRequest> {
        self.requests.recv().await
    }

    pub(super) async fn open(&mut self, running: &mut RunningAttempt, request: ShellRequest) {
        let ShellRequest { id, shell, events } = request;
        let Some(driver) = running.log.driver().filter(|_| !events.is_closed()) else { return };
        if running.node.shells.open_count() >= MAX_OPEN_SHELLS {
            let _closed = events.try_send(ShellEvent::Failed(format!(
                "its node has {MAX_OPEN_SHELLS} open shells, which is the limit"
            )));
            return;
        }
        if !self.opened.insert(id) {
            let _closed = events.try_send(ShellEvent::Failed(format!("shell {id} was opened before")));
            return;
        }
        let (step, run) = driver.shell_place(&shell.program);
        if self.opened.len() == 1 {
            let line = format!("{} has opened a shell, so this job saves no caches or snapshots", shell.by);
            running.log.write_message(step, &line).await;
        }
        tracing::info!(attempt = %running.task.attempt, shell = %id, by = &*shell.by, "opening a shell");
        let session = Session {
            machine: std::sync::Arc::clone(&running.machine),
            step,
            run,
            terminal: shell.program.terminal.as_ref().map(|terminal| terminal.size),
            inputs: running.node.shells.add_session(id),
        };
        self.sessions.spawn(session.run(events).in_current_span());
    }
}
