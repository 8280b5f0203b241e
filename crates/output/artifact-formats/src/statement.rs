//! An in-toto statement with SLSA's provenance, version 1. Programs depend on its fields
//! (docs/reference/provenance.md).

use std::collections::BTreeMap;

use domain::{EventKind, MaterialKind, Outcome, TrustLevel};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub const STATEMENT_TYPE: &str = "https://in-toto.io/Statement/v1";
pub const PREDICATE_TYPE: &str = "https://slsa.dev/provenance/v1";
pub const BUILD_TYPE: &str = "urn:troupe:build-type:job:v1";
pub const REPRODUCED: &str = "reproduced on two nodes";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Statement {
    #[serde(rename = "_type")]
    pub kind: String,
    pub subject: Vec<Subject>,
    pub predicate_type: String,
    pub predicate: Predicate,
}

/// A file of the artifact.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Subject {
    pub name: String,
    pub digest: FileDigest,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FileDigest {
    pub sha256: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Predicate {
    pub build_definition: BuildDefinition,
    pub run_details: RunDetails,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BuildDefinition {
    pub build_type: String,
    pub external_parameters: ExternalParameters,
    pub internal_parameters: InternalParameters,
    pub resolved_dependencies: Vec<Dependency>,
}

/// What was asked for. An ad hoc job has only `job`.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExternalParameters {
    pub repository: String,
    #[serde(rename = "ref")]
    pub git_ref: String,
    pub commit: String,
    pub workflow: String,
    pub job: String,
    pub event: String,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub inputs: Value,
    /// The SHA-256 of each value, by name.
    pub variables: BTreeMap<String, String>,
}

/// What the cluster has decided or observed.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct InternalParameters {
    pub artifact: String,
    pub repository_id: Option<String>,
    pub delivery: Option<Delivery>,
    pub run_number: u64,
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub matrix: Value,
    /// The job's `inputs` context, which has the defaults, or what a calling workflow has passed.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub job_inputs: Value,
    pub environment: Option<String>,
    /// A worker chooses its own name.
    pub node: String,
    /// The node's pool, which an administrator has chosen, and the trust level of its machines. Empty if release 0.3 has signed.
    #[serde(default)]
    pub pool: String,
    #[serde(default)]
    pub pool_trust: String,
    pub outcome: String,
    /// The lowest level among the run and `influences`.
    pub trust: String,
    /// What has reached the job beyond its run's own code, in words.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub influences: Vec<String>,
    /// The rules that the job's node has applied to its connections.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub network_rules: Vec<StatedNetworkRule>,
    pub trial: bool,
    /// Whether the run was in shadow. Release 0.4 did not record that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shadow: bool,
    pub shell_opened: bool,
    pub dependencies_omitted: bool,
    pub rebuild_of: Option<String>,
    pub reproduction: Option<Reproduction>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Delivery {
    pub id: String,
    /// None for a rerun whose delivery is past retention.
    pub log_index: Option<u64>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StatedNetworkRule {
    /// `prefix`, `repository`, `environment`, `workflow` or `private_addresses`.
    pub kind: String,
    pub name: String,
    /// `warn` or `block`.
    pub mode: String,
    /// Of the sorted hosts, each with a line feed.
    pub sha256: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Reproduction {
    /// Always [`REPRODUCED`].
    pub result: String,
    pub nodes: [String; 2],
    /// The attempt that has built the same files again.
    pub rebuild: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Dependency {
    pub name: String,
    pub uri: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub digest: BTreeMap<String, String>,
    pub annotations: Annotations,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Annotations {
    pub kind: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct RunDetails {
    pub builder: Builder,
    pub metadata: Metadata,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Builder {
    pub id: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Metadata {
    /// The attempt.
    pub invocation_id: String,
    pub started_on: String,
    pub finished_on: String,
}

impl BuildDefinition {
    /// Returns the commits of the job's own repository that it has checked out by name.
    pub fn own_sources(&self) -> impl Iterator<Item = &str> {
        let is_own = |one: &&Dependency| {
            one.annotations.kind == MaterialKind::Source.as_str() && one.name.starts_with("self@")
        };
        self.resolved_dependencies
            .iter()
            .filter(is_own)
            .flat_map(|one| one.digest.values())
            .map(String::as_str)
    }

    /// Says why the files may not be what the repository's workflow makes of the commit.
    #[must_use]
    pub fn doubt(&self) -> Option<&str> {
        let facts = &self.internal_parameters;
        let influence = facts.influences.first().map(String::as_str);
        let doubts = [
            (facts.repository_id.is_none(), "an ad hoc job built it"),
            (facts.trial, "a trial built it from uncommitted changes"),
            (facts.shadow, "a run in shadow built it"),
            (facts.shell_opened, "somebody had a shell in its run"),
            // An influence may be the cause of the level, so it comes first.
            (influence.is_some(), influence.unwrap_or_default()),
            (facts.trust == TrustLevel::Fork.as_str(), "it was built for a fork or for Dependabot"),
            (
                facts.trust == TrustLevel::OutsideEvent.as_str(),
                "it was built for an event that outsiders can cause",
            ),
            (
                self.external_parameters.event == EventKind::WorkflowRun.as_str()
                    && facts.trust == TrustLevel::Branch.as_str(),
                "it followed a run on an unprotected branch, and may hold that run's files",
            ),
            (facts.outcome != Outcome::Succeeded.as_str(), "its job did not succeed"),
        ];
        doubts.into_iter().find_map(|(applies, doubt)| applies.then_some(doubt))
    }
}
