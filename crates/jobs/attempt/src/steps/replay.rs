//! The entries that the node adds to an attempt's replay log.

use domain::{Reuse, SetupReport};
use serde::{Deserialize, Serialize};
use workflow::steps::ActionLookup;

use super::results::BuiltinOutput;
use crate::machine::container_features::ContainerStepOutput;
use shortcuts::setup::recording::Recording;

/// An entry in the replay log, from which a restarted node rebuilds the state of the steps.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ReplayEntry {
    /// The result of `hashFiles` for these patterns. Needed until the sequencer has used it.
    Hash(Vec<String>, Result<String, String>),
    /// The result of an order that the node ran itself.
    NodeStep(u32, Result<NodeStepOutput, String>),
    /// Total time for which the job was paused, in milliseconds. Written just before it resumes.
    Paused(u64),
    /// The action that was resolved for this step. Written since release 0.3.
    Action(Vec<usize>, ActionLookup),
    /// Written before the container starts, in a repository that reuses set-ups.
    Setup(Box<SetupDecision>),
}

/// Whether a job reuses its set-up.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct SetupDecision {
    pub report: SetupReport,
    /// None for a miss.
    pub recording: Option<Recording>,
}

impl SetupDecision {
    /// Names the snapshot of a hit.
    pub(crate) fn source(&self) -> Option<String> {
        let Reuse::Hit { builder, run_number, .. } = self.report.reuse else { return None };
        // A warm-up has no number.
        if run_number == 0 {
            return Some(format!("the snapshot of the base branch (built by run {builder})"));
        }
        Some(format!("the snapshot of run #{run_number} (built by run {builder})"))
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum NodeStepOutput {
    Native(BuiltinOutput),
    Docker(ContainerStepOutput),
}

impl ReplayEntry {
    pub(crate) fn encode(&self) -> Vec<u8> {
        // Cannot fail: every field can be encoded.
        codec::encode(self).unwrap_or_default()
    }

    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes, bytes.len()).ok()
    }
}
