//! The health check of the runner images. Does no I/O.

use common::text::relative;
use domain::{ImageFailure, ImageKey, MissingKind, MissingTool};

use super::assessment::Severity::{Notice, Warning};
use super::assessment::{Facts, Finding};
use crate::dto::ImageView;

/// Nodes try again much sooner, unless no job wants the image any more.
const MAX_FAILURE_AGE: u64 = 24 * 3600 * 1000;

pub(super) fn images(facts: &Facts) -> Vec<Finding> {
    let ago = |at: u64| relative(at, facts.now.0);
    let mut findings = Vec::new();
    for (key, image) in facts.state.runner_images.iter() {
        let ImageView { built, build, failure, .. } =
            ImageView::from_state(&facts.state, key, image, facts.now);
        let is_current = image.failure.as_ref().is_some_and(|failure| is_current(facts, failure));
        if let Some(failure) = failure.filter(|_| is_current) {
            let effect = match &built {
                Some(built) => format!("jobs get the one that was built {}", ago(built.built_at)),
                None => "jobs that need it fail".to_owned(),
            };
            let problem = format!(
                "{} could not build the image {key} {}, so {effect}: {}",
                failure.node,
                ago(failure.at),
                failure.reason
            );
            let advice = "check the settings in [image]; a restart with new ones, or `troupe image refresh`, tries again";
            findings.push(Finding::new(Warning, problem, advice).with_nodes(&[&failure.node]));
        }
        if let Some(built) = &built {
            findings.extend(missing_parts(key, &built.missing));
        }
        if let Some(build) = build.filter(|_| built.is_none()) {
            let problem = format!(
                "{} began to build the image {key} {}: {}",
                build.node,
                ago(build.started_at),
                build.step
            );
            findings.push(Finding::new(
                Notice,
                problem,
                "jobs that need it wait until their node has it; `troupe image` shows the progress",
            ));
        }
    }
    findings
}

/// A node that has started since the failure tries again at once, unless its jobs now get another image.
fn is_current(facts: &Facts, failure: &ImageFailure) -> bool {
    let has_restarted =
        facts.state.nodes.get(&failure.node).is_some_and(|node| node.registered_at > failure.at);
    !has_restarted && facts.now.millis_since(failure.at) < MAX_FAILURE_AGE
}

fn missing_parts(key: &ImageKey, missing: &[String]) -> Vec<Finding> {
    let of_kind = |kind| MissingTool::parse_all(missing).filter(move |tool| tool.kind == kind);
    let mut findings = Vec::new();
    for base in of_kind(MissingKind::Base) {
        let problem = format!("the image {key} lacks {}: {}", base.name, base.cause);
        let advice = "actions that expect Ubuntu may fail; `troupe image refresh` tries again now, and image.base \
                      chooses a base for good";
        findings.push(Finding::new(Warning, problem, advice));
    }
    let tools = Vec::from_iter(of_kind(MissingKind::Failed).map(|tool| tool.name));
    if !tools.is_empty() {
        let advice = "`troupe image` shows the causes, and `troupe image refresh` tries again now; to do without a \
                      tool, name it in image.may_lack";
        findings.push(Finding::new(Warning, format!("the image {key} lacks {}", tools.join(", ")), advice));
    }
    findings
}
