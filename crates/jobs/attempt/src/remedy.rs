//! Tells people what to do if a job has failed because its machine lacks something.

use common::text;
use containers::Rights;
use diagnosis::{Difference, ForgeRefusal, Lack};
use domain::{DockerAccess, Repo};
use job_context::contexts::urls::forge_urls;
use runner_image::{DEFAULT_NAME, ImageTag, NAME_PREFIX};
use workflow::prerequisites::GitHubFeature::Packages;

use crate::inputs::job::JobInputs;

/// For a host on which the processes of a container cannot signal each other.
pub const REFUSED_SIGNALS_REMEDY: &str = "if the host uses AppArmor, install Docker 29.10.1 or later, or set the sysctl \
     kernel.apparmor_restrict_unprivileged_unconfined=0";

/// Returns the name by which people know an image.
pub fn image_name(image: &str) -> String {
    match ImageTag::of_variant(image) {
        Some(tag) => {
            format!("{NAME_PREFIX}{} (built {})", tag.name, text::relative(tag.built_at.0, clock::now().0))
        }
        None => image.to_owned(),
    }
}

/// Returns None if the job has what the line asks for.
pub fn remedy(lack: &Lack, inputs: &JobInputs, repo: &Repo) -> Option<String> {
    match lack {
        Lack::Tool(tool) => Some(tool_remedy(tool, inputs)),
        Lack::Docker => match cluster_state::docker_access(repo, &inputs.event) {
            DockerAccess::Denied(why) => Some(format!("this job has no Docker engine: {why}")),
            DockerAccess::Rootful | DockerAccess::Rootless => None,
        },
        Lack::Root => {
            inputs.containers.extras.is_runner_image.then(|| {
                "steps run as the user runner, as on GitHub; put `sudo` before the command".to_owned()
            })
        }
        Lack::Sameness(difference) => explain_difference(*difference, inputs),
        Lack::Forge(refusal) => forge_remedy(*refusal, inputs, repo),
        Lack::Token if inputs.has_forge_token() => None,
        Lack::Token => Some(format!(
            "github.token is empty in this job; enable the repository through a connection to GitHub, or store a token with \
             `troupe secret set {} GITHUB_TOKEN`, which runs for forks do not get; for a local run, add \
             `--secret GITHUB_TOKEN`",
            repo.name
        )),
    }
}

/// Returns the difference from a plain machine that a failed service's output points to.
pub fn service_remedy(output: &str, inputs: &JobInputs) -> Option<String> {
    output.lines().rev().find_map(|line| explain_difference(Difference::from_line(line)?, inputs))
}

/// Returns None if this job does not have the difference.
fn explain_difference(difference: Difference, inputs: &JobInputs) -> Option<String> {
    let applies = difference != Difference::StrictRights || inputs.containers.extras.rights == Rights::Strict;

    applies.then(|| {
        format!("this may be a difference from GitHub. {} {}", difference.effect(), difference.reason())
    })
}

fn forge_remedy(refusal: ForgeRefusal, inputs: &JobInputs, repo: &Repo) -> Option<String> {
    let advice = match refusal {
        ForgeRefusal::Runs => {
            let is_direct = inputs.env.get("GITHUB_API_URL") == Some(&forge_urls(repo).api);
            is_direct.then_some(
                "the forge does not know Troupe's runs; add `actions: read` to the job's `permissions`, so that \
                 GITHUB_API_URL answers for them",
            )?
        }
        // The others concern only tokens that were created for the job.
        _ if inputs.forge_tokens.is_none() => return None,
        ForgeRefusal::Packages => &format!(
            "github.token is not GitHub's own here, and {}; {}",
            Packages.reason(),
            Packages.remedy()
        ),
        ForgeRefusal::RateLimit => {
            "all jobs of this owner share the App's rate limit; make fewer calls, and give jobs an App of their own \
             with [github_app], so that they cannot delay checks"
        }
        ForgeRefusal::ProtectedBranch => {
            "github.token is a Developer on GitLab; let Developers push to this branch, or give actions/checkout a \
             Maintainer's `token` from a secret"
        }
    };
    Some(advice.to_owned())
}

fn tool_remedy(tool: &str, inputs: &JobInputs) -> String {
    let advice = if inputs.image.starts_with(containers::runner_images::REPOSITORY) {
        "an administrator can add its package to image.packages; `troupe image` lists what the build has left out"
            .to_owned()
    } else if !inputs.containers.is_on_host {
        "name another image in `container`".to_owned()
    } else {
        format!(
            "an administrator can choose another image with runner.default_image, runner.images or `troupe queue \
             policy`; {NAME_PREFIX}{DEFAULT_NAME} has most tools of GitHub's runners"
        )
    };
    format!(
        "{tool} is not on the PATH of the image {}; install it in an earlier step, or {advice}",
        image_name(&inputs.image)
    )
}
