//! The attributes that all spans of a run share. OpenTelemetry's conventions for CI/CD put them into the resource.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{Event, Repo, Run, RunId, RunPurpose};
use opentelemetry_proto::tonic::resource::v1::Resource;

use crate::attributes::Attributes;

/// What a trace says about the cluster that sends it.
#[derive(Debug, Clone)]
pub struct Origin {
    /// The operator's attributes, among them `service.name`.
    pub attributes: BTreeMap<String, String>,
    /// The URL of Troupe's pages, without a final `/`.
    pub base_url: String,
    /// Returns the URL of a repository's page on its forge, if it is known.
    pub repository_url: fn(&Repo) -> Option<String>,
}

pub(crate) fn of_run(state: &ClusterState, origin: &Origin, id: RunId, run: &Run) -> Resource {
    let mut attributes = Attributes::default();
    attributes.text("service.version", env!("CARGO_PKG_VERSION"));
    for (key, value) in &origin.attributes {
        attributes.text(key, value);
    }
    attributes.text("cicd.pipeline.name", &run.name);
    attributes.text("cicd.pipeline.run.id", &id.to_string());
    attributes.text("cicd.pipeline.run.url.full", &format!("{}/runs/{id}", origin.base_url));
    attributes.text("troupe.workflow.path", &run.path);
    attributes.text("troupe.run.event", run.event.kind.as_str());
    let purpose = state.purpose(id);
    attributes.text("troupe.run.purpose", purpose_name(purpose));
    if !purpose.is_side_run() {
        attributes.number("troupe.run.number", run.number);
    }
    if let Some(repo) = run.repo.and_then(|repo| state.repos.get(&repo)) {
        let full_name = repo.name.as_str();
        let (owner, name) = full_name.rsplit_once('/').unwrap_or(("", full_name));
        attributes.text("troupe.repository", full_name);
        attributes.text("vcs.owner.name", owner);
        attributes.text("vcs.repository.name", name);
        attributes.text("vcs.repository.url.full", &(origin.repository_url)(repo).unwrap_or_default());
    }
    add_refs(&mut attributes, &run.event);
    Resource { attributes: attributes.0, ..Resource::default() }
}

fn add_refs(attributes: &mut Attributes, event: &Event) {
    let (mut kind, mut name) = split_ref(&event.git_ref);
    if let Some(pull_request) = event.pull_request() {
        attributes.text("vcs.change.id", &pull_request.number.to_string());
        // Some events of a pull request build the default branch, which is then their head.
        if event.kind.builds_pull_request() {
            kind = "branch";
            name = &pull_request.branch;
        }
    }
    attributes.text("vcs.ref.head.name", name);
    attributes.text("vcs.ref.head.type", kind);
    attributes.text("vcs.ref.head.revision", &event.commit);
    attributes.text("vcs.ref.base.name", split_ref(&event.base_ref).1);
}

/// Returns a ref's type and its short name. The type is empty unless the ref is a branch or a tag.
fn split_ref(git_ref: &str) -> (&'static str, &str) {
    if let Some(branch) = git_ref.strip_prefix("refs/heads/") {
        ("branch", branch)
    } else if let Some(tag) = git_ref.strip_prefix("refs/tags/") {
        ("tag", tag)
    } else {
        ("", git_ref)
    }
}

fn purpose_name(purpose: RunPurpose) -> &'static str {
    match purpose {
        RunPurpose::Build => "build",
        RunPurpose::Trial => "trial",
        RunPurpose::Shadow => "shadow",
        RunPurpose::Snapshot(_) => "snapshot",
        RunPurpose::Rebuild(_) => "rebuild",
        RunPurpose::WarmUp(_) => "warm_up",
        RunPurpose::Rollback => "rollback",
    }
}
