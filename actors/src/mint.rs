//! Creates what a deterministic expansion cannot: run ids from this node's clock, and specifications in the
//! cluster's encoding.

use domain::{Action, Release, RunId, StepSpec};
use workflow::Spec;

use crate::clock;

#[derive(Debug, Clone, Copy)]
pub struct Mint {
    /// The release that the cluster has agreed on. Its nodes must be able to read the specifications.
    pub release: Release,
}

impl workflow::Mint for Mint {
    fn run_id(&mut self) -> RunId {
        RunId::from_parts(clock::now(), rand::random())
    }

    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, String> {
        let encoded = match spec {
            Spec::Job(spec) if self.release < Release::SECOND && brings_programs(&spec.steps) => {
                let needed = Release::SECOND;
                let what = "JavaScript actions, Docker actions and actions of other repositories";
                return Err(format!("{what} need release {needed} on every node"));
            }
            Spec::Job(spec) if self.release < Release::THIRD => {
                let mut spec = spec.clone();
                forget_versions(&mut spec.steps);
                codec::encode(&spec)
            }
            Spec::Job(spec) => codec::encode(spec),
            Spec::Group(spec) => codec::encode(spec),
            Spec::Undecided(spec) => codec::encode(spec),
        };
        encoded.map_err(|error| error.to_string())
    }
}

fn forget_versions(steps: &mut [StepSpec]) {
    for step in steps {
        match &mut step.action {
            Action::Native { version, .. } => **version = 0,
            Action::Composite { steps, .. } => forget_versions(steps),
            Action::Run { .. } | Action::Docker { .. } | Action::Program(_) => {}
        }
    }
}

fn brings_programs(steps: &[StepSpec]) -> bool {
    steps.iter().any(|step| match &step.action {
        Action::Program(_) => true,
        Action::Composite { steps, source, .. } => source.is_some() || brings_programs(steps),
        Action::Run { .. } | Action::Native { .. } | Action::Docker { .. } => false,
    })
}
