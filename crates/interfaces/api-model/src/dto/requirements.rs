//! A job's placement requirements as the API shows and accepts them.

use std::collections::BTreeMap;

use domain::{Job, Requirements};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Submit, by_name, is_default};
use crate::problem::Problem;

/// What a job asks of its node, besides labels.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RequirementsView {
    /// CPU in thousandths of a CPU.
    pub cpu_millis: u32,
    /// Memory in MiB.
    pub memory_mib: u32,
    /// True if the job may also use the CPUs that others leave idle.
    #[serde(default, skip_serializing_if = "is_default")]
    pub idle_cpus: bool,
    /// True if the job gets a fair part of its node's memory. `memory_mib` is then the minimum.
    #[serde(default, skip_serializing_if = "is_default")]
    pub fair_memory: bool,
    /// Disk space in MiB.
    pub disk_mib: u32,
    /// Number of devices of each kind.
    pub devices: BTreeMap<String, u16>,
    /// Expression over node attributes that the node must satisfy.
    pub require: Option<String>,
    /// Expressions that the node should preferably satisfy, the most important first.
    pub prefer: Vec<String>,
    /// Node taints that the job tolerates.
    pub tolerate: Vec<String>,
    /// True if the first attempt may be stopped for a job with a higher priority.
    pub preemptible: bool,
}

impl RequirementsView {
    pub(super) fn from_job(job: &Job) -> Self {
        let more = job.requirements();
        Self {
            cpu_millis: job.resources.cpu_millis,
            memory_mib: job.resources.memory_mib,
            idle_cpus: job.sizing.has_idle_cpus,
            fair_memory: job.sizing.has_fair_memory,
            disk_mib: more.disk_mib,
            devices: by_name(&more.devices, |count| *count),
            require: more.require.as_ref().map(ToString::to_string),
            prefer: more.prefer.iter().map(ToString::to_string).collect(),
            tolerate: more.tolerate.iter().cloned().collect(),
            preemptible: more.preemptible,
        }
    }
}

impl Submit {
    /// Parses and validates the placement requirements. Allocates nothing if there are none.
    pub fn requirements(&self) -> Result<Requirements, Problem> {
        let expression = |field, text: &String| text.parse().map_err(|why| Problem::invalid(field, why));
        // Validate after adding each field, so that an error names the right field.
        let check = |field, all: &Requirements| all.check().map_err(|why| Problem::invalid(field, why));
        let mut all = Requirements {
            require: self.require.as_ref().map(|text| expression("require", text)).transpose()?,
            disk_mib: self.disk_mib,
            preemptible: self.preemptible,
            ..Requirements::default()
        };
        for text in &self.prefer {
            all.prefer.push(expression("prefer", text)?);
            check("prefer", &all)?;
        }
        all.tolerate.extend(self.tolerate.iter().cloned());
        check("tolerate", &all)?;
        all.devices.extend(self.devices.iter().map(|(kind, count)| (kind.as_str().into(), *count)));
        check("devices", &all)?;
        Ok(all)
    }
}
