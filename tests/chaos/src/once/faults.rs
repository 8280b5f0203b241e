//! The faults that hit the jobs of a stage.

use std::time::Duration;

use rustix::process::Signal;

use super::Stage;
use crate::disks::{restore_snapshot, take_snapshot};
use crate::node::Node;
use crate::now_millis;

/// Steps begin and end in this time, so a restored disk has forgotten some.
const SNAPSHOT_AGE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The node's machine dies, with its jobs.
    Crash,
    /// The node's process dies, and its containers go on.
    Kill,
    /// The node's process stands still, and its containers go on.
    Pause,
    /// The node's process and its containers stand still. Only for a cluster of one node, because nothing can stop a
    /// frozen step before another node starts the next one.
    PauseMachine,
    /// Nothing passes between the node and the others.
    Partition,
    /// The node gets SIGTERM, and leaves its jobs running.
    Restart,
    /// The processes of all nodes die.
    PeersAway,
    /// The node dies, and returns with an older copy of its data directory.
    Restore { keeps_lock_file: bool, keeps_jobs: bool },
}

/// A fault that ends a node's steps by itself. Times are in milliseconds since 1970.
pub(super) struct Crash {
    pub node: String,
    pub began: u64,
    pub ended: u64,
}

impl Stage {
    /// Lets a fault last for this long.
    pub async fn suffer(&mut self, fault: Fault, node: usize, length: Duration) {
        self.begin(fault, node).await;
        tokio::time::sleep(length).await;
        self.end(fault, node);
    }

    pub async fn begin(&mut self, fault: Fault, node: usize) {
        match fault {
            Fault::Crash => self.crash(node, Node::kill, false),
            Fault::Kill => self.cluster.nodes[node].kill(),
            Fault::Pause => self.cluster.nodes[node].signal(Signal::STOP),
            Fault::PauseMachine => {
                self.cluster.nodes[node].signal(Signal::STOP);
                self.tell_containers("pause", node);
            }
            Fault::Partition => {
                let others = (0..self.cluster.nodes.len()).filter(|other| *other != node);
                self.cluster.cut(&Vec::from_iter(others.flat_map(|other| [(node, other), (other, node)])));
            }
            Fault::Restart => self.cluster.nodes[node].stop(),
            Fault::PeersAway => self.cluster.nodes.iter_mut().for_each(Node::kill),
            Fault::Restore { keeps_lock_file, keeps_jobs } => {
                take_snapshot(&self.cluster.nodes[node]);
                tokio::time::sleep(SNAPSHOT_AGE).await;
                self.crash(node, |node| restore_snapshot(node, keeps_lock_file), keeps_jobs);
            }
        }
    }

    pub fn end(&mut self, fault: Fault, node: usize) {
        match fault {
            Fault::Pause => self.cluster.nodes[node].signal(Signal::CONT),
            Fault::PauseMachine => {
                self.tell_containers("unpause", node);
                self.cluster.nodes[node].signal(Signal::CONT);
            }
            Fault::Partition => self.cluster.heal(),
            Fault::Crash | Fault::Kill | Fault::Restart | Fault::PeersAway | Fault::Restore { .. } => {
                self.cluster.start_all();
            }
        }
    }

    fn crash(&mut self, node: usize, end_process: impl FnOnce(&mut Node), keeps_jobs: bool) {
        let began = now_millis();
        end_process(&mut self.cluster.nodes[node]);
        if !keeps_jobs {
            self.tell_containers("kill", node);
        }

        let node = self.cluster.nodes[node].id().expect("it has run");
        self.crashes.push(Crash { node, began, ended: now_millis() });
    }

    /// Runs a Docker command on the node's running containers. Docker lists paused ones among them.
    fn tell_containers(&self, command: &str, node: usize) {
        let docker = self.cluster.docker();
        let containers = docker.running(self.cluster.nodes[node].id().as_slice());
        if containers.is_empty() {
            return;
        }

        let mut arguments = vec![command];
        arguments.extend(containers.iter().map(String::as_str));
        docker.lines(&arguments);
    }
}
