//! Supplies the two things that the pure `workflow` crate cannot create: run ids, which need the node's
//! clock, and specifications in the cluster's encoding.

use domain::{Action, Capability, DeferredAction, Release, RunId, StepSpec};
use parking_lot::Mutex;
use workflow::{EncodeError, Spec};

#[derive(Debug, Clone, Copy)]
pub struct RunFactory {
    /// The release that all nodes have agreed on. Specifications are encoded so that this release can read
    /// them.
    pub release: Release,
}

impl workflow::RunIdsAndEncoding for RunFactory {
    fn run_id(&mut self) -> RunId {
        // Make each id greater than the last. A delivery's runs are created within the same millisecond, and
        // their numeric ids must still differ.
        static LAST: Mutex<RunId> = Mutex::new(RunId(0));
        let mut last = LAST.lock();
        *last = RunId::from_parts(clock::now(), rand::random()).after(*last);
        *last
    }

    fn github_run_id(&self, id: RunId) -> String {
        let number = id.numeric().filter(|_| self.release.has(Capability::GitHubRunIds));
        number.map_or_else(|| id.to_string(), |number| number.to_string())
    }

    fn encode(&self, spec: Spec<'_>) -> Result<Vec<u8>, EncodeError> {
        let encoded = match spec {
            Spec::Job(spec)
                if !self.release.has(Capability::ExternalActions) && uses_external_actions(&spec.steps) =>
            {
                let needed = Capability::ExternalActions.release();
                let features = "JavaScript actions, Docker actions and actions of other repositories";
                return Err(EncodeError::NeedsRelease { features, needed });
            }
            Spec::Job(spec)
                if !self.release.has(Capability::ComputedContainers)
                    && (spec.computed_container.is_some() || spec.computed_services.is_some()) =>
            {
                let needed = Capability::ComputedContainers.release();
                let features =
                    "containers and services whose keys, lists or credentials an expression computes";
                return Err(EncodeError::NeedsRelease { features, needed });
            }
            Spec::Job(spec) if !self.release.has(Capability::Deployments) => {
                let mut spec = spec.clone();
                *spec.skips_deployment = false;
                if !self.release.has(Capability::StepExtensions) {
                    downgrade_steps(&mut spec.steps)?;
                    *spec.setup_steps = None;
                    *spec.test_reports = None;
                    *spec.reproduce = false;
                }
                codec::encode(&spec)
            }
            Spec::Job(spec) => codec::encode(spec),
            Spec::Group(spec) => codec::encode(spec),
            Spec::Undecided(spec) => codec::encode(spec),
        };
        encoded.map_err(|error| EncodeError::Encoder(error.into()))
    }
}

/// Strips the features that nodes older than release 0.3 cannot read. Fails if a step needs such a feature.
fn downgrade_steps(steps: &mut [StepSpec]) -> Result<(), EncodeError> {
    let needed = Capability::StepExtensions.release();
    for step in steps {
        if let Some(DeferredAction::InWorkspace { path, digest: None, .. }) = step.late.take().as_deref() {
            return Err(EncodeError::WorkspaceActionNeedsRelease { path: path.clone(), needed });
        }
        if *step.background || matches!(step.action, Action::Wait { .. }) {
            return Err(EncodeError::NeedsRelease { features: "background and parallel steps", needed });
        }
        match &mut step.action {
            Action::Native { version, .. } => **version = 0,
            Action::Composite { steps, .. } => downgrade_steps(steps)?,
            Action::Run { .. } | Action::Docker { .. } | Action::Program(_) | Action::Wait { .. } => {}
        }
    }
    Ok(())
}

fn uses_external_actions(steps: &[StepSpec]) -> bool {
    steps.iter().any(|step| match &step.action {
        Action::Program(_) => true,
        Action::Composite { steps, source, .. } => source.is_some() || uses_external_actions(steps),
        Action::Run { .. } | Action::Native { .. } | Action::Docker { .. } | Action::Wait { .. } => false,
    })
}

#[cfg(test)]
mod tests {
    use domain::{ComputedValue, JobSpec};
    use workflow::RunIdsAndEncoding as _;

    use super::*;

    #[test]
    fn computed_services_need_the_fourth_release() {
        let services = ComputedValue::Text("${{ matrix.services }}".to_owned());
        let spec = JobSpec { computed_services: Some(services).into(), ..JobSpec::default() };
        let encode = |release| RunFactory { release }.encode(Spec::Job(&spec));
        assert!(encode(Release::THIRD).is_err_and(|why| why.to_string().contains("need release 0.4")));
        assert_eq!(codec::decode::<JobSpec>(&encode(Release::FOURTH).unwrap(), 1024).unwrap(), spec);
    }
}
