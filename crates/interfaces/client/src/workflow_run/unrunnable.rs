//! Finds the jobs of a local run that this machine can never run, for example because of a missing label.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, HoldReason, WaitExplainer, WaitReason};
use domain::{Job, JobForm, JobId, JobState, Node, Release, RunId};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct UnrunnableJobs {
    /// Maps each unrunnable job's key to the reason.
    pub why: BTreeMap<String, String>,
    /// True if some other job is running or can still start.
    pub has_runnable_jobs: bool,
}

impl UnrunnableJobs {
    /// Returns true if only unrunnable jobs are left, so that the run would never finish.
    #[must_use]
    pub fn blocks_run(&self) -> bool {
        !self.why.is_empty() && !self.has_runnable_jobs
    }
}

#[must_use]
pub fn find(state: &ClusterState, run: RunId) -> UnrunnableJobs {
    let mut stuck = UnrunnableJobs::default();
    let Some((_, node)) = state.nodes.iter().next() else { return stuck };
    let waits = WaitExplainer::new(state, state.now);
    let jobs = state.runs.get(&run).map_or(0, |run| run.jobs);
    for index in 0..jobs {
        let id = JobId { run, index };
        let Some(job) = state.jobs.get(&id) else { continue };
        match (job.state, missing_capacity(job, node).or_else(|| unmet_requirement(waits.why(id, job)?))) {
            (JobState::Queued, Some(why)) => drop(stuck.why.insert(job.key.to_string(), why)),
            (JobState::Queued | JobState::Placed | JobState::Running | JobState::Deciding, _) => {
                stuck.has_runnable_jobs = true;
            }
            // A job in retry backoff will run later. Any other hold depends on another job, which this loop
            // checks separately.
            (JobState::Held, _) => {
                stuck.has_runnable_jobs |= state.hold_reason(id) == Some(HoldReason::Backoff)
            }
            _ => {}
        }
    }
    stuck
}

/// Explains which labels, CPU, memory or slots the node lacks for the job. Returns `None` if it lacks none.
fn missing_capacity(job: &Job, node: &Node) -> Option<String> {
    if !matches!(job.form, JobForm::Job) {
        return None;
    }
    let missing: Vec<_> = node.labels.missing(&job.labels, Release::current()).collect();
    if let Some(first) = missing.first() {
        let all = missing.join(", ");
        let one = first;
        return Some(format!(
            "this machine does not have the label {all}; use --label {one}=IMAGE to run such jobs here in \
             that image"
        ));
    }
    let wanted = job.resources;
    let has = node.capacity.resources;
    if wanted.cpu_millis > has.cpu_millis || wanted.memory_mib > has.memory_mib {
        return Some(format!(
            "it asks for {} cpus and {} MiB of memory, but this machine has {} and {} for jobs (see \
             x-troupe.resources)",
            format_cpus(wanted.cpu_millis),
            wanted.memory_mib,
            format_cpus(has.cpu_millis),
            has.memory_mib
        ));
    }
    (node.capacity.slots == 0).then(|| "node.slots is 0, so this machine runs no jobs".to_owned())
}

/// Explains a wait caused by the node's attributes, taints, disk or devices. Returns `None` for all other
/// reasons to wait.
fn unmet_requirement(reason: WaitReason) -> Option<String> {
    let (what, keys) = match reason {
        WaitReason::NoMatch { expression } => {
            (format!("does not match `{expression}`"), "node.attributes or node.pool")
        }
        WaitReason::Tainted { taint } => {
            (format!("has the taint {taint:?}, which the job does not tolerate"), "node.taints")
        }
        WaitReason::Lacking { what } => {
            (format!("does not offer enough {what}"), "node.disk_mib or node.devices")
        }
        _ => return None,
    };
    Some(format!("this machine {what}; to change that, set {keys} in a file for --config"))
}

fn format_cpus(millis: u32) -> String {
    format!("{}", f64::from(millis) / 1000.0)
}
