//! The executor whose machines come from a driver, and share no files with the node (docs/adr/0069). An agent runs the steps
//! there. The attempt's directory on the node has copies of what was sent: checkouts and actions.

// Proving that a future is `Send` takes a step for each type that it holds.
#![recursion_limit = "256"]

mod files;
mod hashes;
mod host_disk;
mod lifecycle;
mod machine;
pub mod names;
mod node_runtime;
mod record;
mod start;
mod trees;

use std::collections::HashMap;
use std::sync::Arc;

use common::tasks::Task;
use domain::{AttemptId, Fence};
use machines::Driver;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use attempt::error::EXECUTOR_RETRY_DELAY;
use attempt::node::services::NodeServices;
use attempt::work::Survivor;
pub use machine::AgentMachine;

#[derive(Debug, Clone)]
pub struct DriverOptions {
    pub driver: Driver,
    /// Whether a job may find what earlier jobs have left on its machine.
    pub reuses_machines: bool,
}

pub struct AgentExecutor {
    node: Arc<NodeServices>,
    options: DriverOptions,
    /// The machines that this process has used and not deleted yet.
    held: Mutex<HashMap<(AttemptId, Fence), HeldMachine>>,
    deleted: Notify,
}

struct HeldMachine {
    slot: u16,
    /// From this time on its job surely runs no more, even if the machine cannot be deleted.
    harmless_from: Instant,
}

impl AgentExecutor {
    pub fn new(node: Arc<NodeServices>, options: DriverOptions) -> Self {
        Self { node, options, held: Mutex::default(), deleted: Notify::new() }
    }

    fn machine_name(&self, attempt: AttemptId, fence: Fence) -> String {
        names::format(self.node.options.node, attempt, fence)
    }

    /// Waits until the slot's last machine is deleted. The runner frees a slot earlier, but a host may have room for only one
    /// machine in each.
    async fn take_slot(&self, attempt: AttemptId, fence: Fence, slot: u16) {
        loop {
            let deleted = self.deleted.notified();
            {
                let mut held = self.held.lock();
                if held.iter().all(|(key, other)| other.slot != slot || *key == (attempt, fence)) {
                    held.entry((attempt, fence))
                        .or_insert(HeldMachine { slot, harmless_from: Instant::now() });
                    return;
                }
            }
            deleted.await;
        }
    }

    fn note_permit(&self, attempt: AttemptId, fence: Fence, harmless_from: Instant) {
        self.held.lock().entry((attempt, fence)).and_modify(|held| held.harmless_from = harmless_from);
    }

    /// Gives up once the job's permit has run out. The node's next sweep then finds the machine by `list`.
    async fn delete(&self, attempt: AttemptId, fence: Fence) {
        let key = (attempt, fence);
        let name = self.machine_name(attempt, fence);
        loop {
            let deleted = self.options.driver.delete(&name).await;
            self.node.tasks().record_for(Task::Cleanup, format!("machine {name}"), &deleted);
            if deleted.is_ok()
                || self.held.lock().get(&key).is_none_or(|held| held.harmless_from <= Instant::now())
            {
                break;
            }
            tokio::time::sleep(EXECUTOR_RETRY_DELAY).await;
        }
        self.held.lock().remove(&key);
        self.deleted.notify_waiters();
    }

    /// Lists this node's machines, running or not.
    pub async fn list(&self) -> Vec<Survivor> {
        // A node must start while its host is off, and show that it is unfit. It knows its attempts from their directories.
        let all = self.options.driver.list().await.unwrap_or_default();
        let own = all.iter().filter_map(|name| names::parse(self.node.options.node, name));
        own.map(|(attempt, fence)| Survivor { attempt, fence, slot: None }).collect()
    }
}
