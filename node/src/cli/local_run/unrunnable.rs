//! Finds the jobs that this machine can never run.

use std::collections::BTreeMap;

use domain::{
    ClusterState, HoldReason, Job, JobForm, JobId, JobState, Node, RunId, WaitExplainer, WaitReason,
};

/// The jobs of a run that this machine cannot run.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct UnrunnableJobs {
    /// The reason for each such job, by the job's key.
    pub why: BTreeMap<String, String>,
    /// True if other jobs run or will run.
    pub has_runnable_jobs: bool,
}

impl UnrunnableJobs {
    /// True when nothing else is left to run, so that the run would never finish.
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
            // Any other hold is caused by another job, which is counted separately.
            (JobState::Held, _) => {
                stuck.has_runnable_jobs |= state.hold_reason(id) == Some(HoldReason::Backoff)
            }
            _ => {}
        }
    }
    stuck
}

/// Returns why the node can never run the job, or `None` if it can.
fn missing_capacity(job: &Job, node: &Node) -> Option<String> {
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
            format_cpus(wanted.cpu_millis),
            wanted.memory_mib,
            format_cpus(has.cpu_millis),
            has.memory_mib
        ));
    }
    (node.capacity.slots == 0).then(|| "node.slots is 0, so this machine runs no jobs".to_owned())
}

/// Returns what the node lacks besides labels, CPUs and memory, or `None` if the job only has to wait.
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
