//! Lets jobs share the images that the node builds for Dockerfile actions. The engine stores them itself.

use std::convert::Infallible;

use attempt::machine::step::StepContext;
use containers::BuildLayers;
use domain::TrustLevel;
use shortcuts::{Basis, Stamp, Terms};

use super::driver::{self, Miss, Shortcut};

/// Holds what the step's build may take and leave.
struct ActionImages(BuildLayers);

impl Shortcut for ActionImages {
    const TERMS: Terms = Terms {
        name: "images of actions",
        basis: Basis::EarlierAnswers,
        can_be_turned_off: false,
        // A job decides only the files of a build, and those are part of the image's name. So it can plant nothing.
        lowest_trust: TrustLevel::Fork,
        gauge: None,
    };
    type Found = String;
    type Error = Infallible;
    type Work = ();

    async fn find(&mut self, stamp: &Stamp) -> Result<String, Miss<Infallible>> {
        Ok(stamp.as_str().to_owned())
    }

    async fn install(&mut self, scope: String) -> Result<Option<String>, Miss<Infallible>> {
        self.0 = BuildLayers::Shared(scope);
        Ok(None)
    }
}

/// Decides whose layers the build for a step may reuse.
pub(crate) async fn layers_for(step: &StepContext) -> BuildLayers {
    // Nothing would ever remove the stages that each fresh build of a local run left for others.
    let is_local = step.node.options.is_for_local_run;
    let kept_for = driver::stamp_for_keeping::<ActionImages>(&step.shortcuts).filter(|_| !is_local);
    let mut images = ActionImages(BuildLayers::Fresh(kept_for.map(|stamp| stamp.as_str().to_owned())));

    // This shortcut has neither a line for the log nor an error.
    let _nothing = driver::take(&mut images, &step.shortcuts).await;
    images.0
}
