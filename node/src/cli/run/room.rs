//! Finds the jobs that this machine can never run.
//!
//! Pure. Must not depend on when jobs are placed.

use std::collections::BTreeMap;

use domain::{ClusterState, Hold, Job, JobForm, JobId, JobState, Node, Reason, RunId, Waits};

/// The jobs of a run that this machine cannot run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Stuck {
    /// The reason for each such job, by the job's key.
    pub why: BTreeMap<String, String>,
    /// True if other jobs run or will run.
    pub others: bool,
}

impl Stuck {
    /// True when nothing else is left to run, so that the run would never finish.
    #[must_use]
    pub fn blocks_run(&self) -> bool {
        !self.why.is_empty() && !self.others
    }
}

#[must_use]
pub fn look(state: &ClusterState, run: RunId) -> Stuck {
    let mut stuck = Stuck::default();
    let Some((_, node)) = state.nodes.iter().next() else { return stuck };
    let waits = Waits::new(state, state.now);
    let jobs = state.runs.get(&run).map_or(0, |run| run.jobs);
    for index in 0..jobs {
        let id = JobId { run, index };
        let Some(job) = state.jobs.get(&id) else { continue };
        match (job.state, why_never(job, node).or_else(|| unmet(waits.why(id, job)?))) {
            (JobState::Queued, Some(why)) => drop(stuck.why.insert(job.key.to_string(), why)),
            (JobState::Queued | JobState::Placed | JobState::Running | JobState::Deciding, _) => {
                stuck.others = true;
            }
            // Otherwise another job holds it, and that one is counted itself.
            (JobState::Held, _) => stuck.others |= state.hold(id) == Some(Hold::Backoff),
            _ => {}
        }
    }
    stuck
}

/// Returns why the node can never run the job, or `None` if it can.
fn why_never(job: &Job, node: &Node) -> Option<String> {
    if !matches!(job.form, JobForm::Job) {
        return None;
    }
    let missing: Vec<_> = node.labels.missing(&job.labels).collect();
    if let Some(first) = missing.first() {
        let (all, one) = (missing.join(", "), first);
        return Some(format!(
            "this machine does not have the label {all}; use --label {one}=IMAGE to run such jobs here in \
             that image"
        ));
    }
    let (wanted, has) = (job.resources, node.capacity.resources);
    if wanted.cpu_millis > has.cpu_millis || wanted.memory_mib > has.memory_mib {
        return Some(format!(
            "it asks for {} cpus and {} MiB of memory, but this machine has {} and {} for jobs (see \
             x-troupe.resources)",
            cpus(wanted.cpu_millis),
            wanted.memory_mib,
            cpus(has.cpu_millis),
            has.memory_mib
        ));
    }
    (node.capacity.slots == 0).then(|| "node.slots is 0, so this machine runs no jobs".to_owned())
}

/// Returns what the node lacks besides labels, CPUs and memory, or `None` if the job only has to wait.
fn unmet(reason: Reason) -> Option<String> {
    let (what, keys) = match reason {
        Reason::NoMatch { expression } => {
            (format!("does not match `{expression}`"), "node.attributes or node.pool")
        }
        Reason::Tainted { taint } => {
            (format!("has the taint {taint:?}, which the job does not tolerate"), "node.taints")
        }
        Reason::Lacking { what } => {
            (format!("does not offer enough {what}"), "node.disk_mib or node.devices")
        }
        _ => return None,
    };
    Some(format!("this machine {what}; to change that, set {keys} in a file for --config"))
}

fn cpus(millis: u32) -> String {
    format!("{}", f64::from(millis) / 1000.0)
}
