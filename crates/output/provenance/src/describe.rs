//! Describes an attempt from the replicated state, for its statements. Pure.

use cluster_state::ClusterState;
use common::text::rfc3339;
use domain::{AttemptId, ListMode, Material, MaterialKind, Materials, NetworkRuleSource, RuleInForce, Run};
use serde_json::Value;

use crate::statement::{
    Annotations, BUILD_TYPE, BuildDefinition, Builder, Delivery, Dependency, ExternalParameters,
    InternalParameters, Metadata, Predicate, RunDetails, StatedNetworkRule,
};

/// Leaves the artifact's name empty. Returns None unless the attempt's node has reported its end.
pub(crate) fn predicate(state: &ClusterState, id: AttemptId) -> Option<Predicate> {
    describe(state, id, state.materials(id)?)
}

/// Says why an attempt's artifacts are untrusted, as their statements do. Also judges attempts that have no statements.
#[must_use]
pub fn doubt(state: &ClusterState, id: AttemptId) -> Option<String> {
    match describe(state, id, &Materials::default()) {
        Some(predicate) => predicate.build_definition.doubt().map(str::to_owned),
        None => Some("its job has not ended".to_owned()),
    }
}

fn describe(state: &ClusterState, id: AttemptId, materials: &Materials) -> Option<Predicate> {
    let run = state.runs.get(&id.job.run)?;
    let job = state.jobs.get(&id.job)?;
    let attempt = state.attempts.get(&id)?;
    let influences = state.influences_on(id);
    let contexts: Value =
        state.contexts.get(&id.job).and_then(|own| serde_json::from_str(own).ok()).unwrap_or_default();
    let repo = run.repo.and_then(|repo| state.repos.get(&repo));
    let (git_ref, commit) = run.event.ref_and_commit();
    let rebuilt = state.purpose(id.job.run).rebuild_origin();
    let first_run = rebuilt.map_or(id.job.run, |origin| origin.job.run);
    let external_parameters = ExternalParameters {
        repository: repo.map(|repo| repo.name.to_string()).unwrap_or_default(),
        git_ref: git_ref.to_owned(),
        commit: commit.to_owned(),
        workflow: run.path.to_string(),
        job: job.key.to_string(),
        event: run.event.kind.as_str().to_owned(),
        inputs: serde_json::from_str::<Value>(&run.event.payload).unwrap_or_default()["inputs"].clone(),
        variables: materials
            .of_kind(MaterialKind::Variable)
            .map(|one| (one.name.clone(), one.digest.clone()))
            .collect(),
    };
    let internal_parameters = InternalParameters {
        artifact: String::new(),
        repository_id: run.repo.map(|repo| repo.to_string()),
        delivery: state.runs.get(&first_run).and_then(|run| delivery(state, run)),
        run_number: run.number,
        matrix: contexts["matrix"].clone(),
        job_inputs: contexts["inputs"].clone(),
        environment: job.environment.as_deref().map(str::to_owned),
        node: state.last_name_of(attempt.node).map_or_else(|| attempt.node.to_string(), ToString::to_string),
        outcome: attempt.outcome?.as_str().to_owned(),
        pool: state.pool_of(attempt.node).to_owned(),
        pool_trust: state.pool_trust(state.pool_of(attempt.node)).as_str().to_owned(),
        trust: state.attempt_trust(id)?.as_str().to_owned(),
        influences: influences.iter().map(ToString::to_string).collect(),
        network_rules: attempt.network_record().iter().flat_map(|one| &one.rules).map(network_rule).collect(),
        trial: run.event.is_trial(),
        shadow: run.event.shadow().is_some(),
        shell_opened: state.was_any_job_entered(first_run),
        dependencies_omitted: materials.is_incomplete,
        rebuild_of: rebuilt.as_ref().map(ToString::to_string),
        reproduction: None,
    };
    // The run's list also has the workflows that it calls from other repositories.
    let pinned = state.actions.get(&first_run).into_iter().flat_map(|all| all.iter());
    let of_run = pinned.filter(|one| materials.find(MaterialKind::Action, &one.uses).is_none());
    let of_run = of_run.map(|one| new_dependency("run", &one.uses, None, ("gitCommit", &one.commit)));
    let resolved_dependencies = materials.list.iter().filter_map(dependency).chain(of_run).collect();
    let build_definition = BuildDefinition {
        build_type: BUILD_TYPE.to_owned(),
        external_parameters,
        internal_parameters,
        resolved_dependencies,
    };
    // SLSA asks for another builder id for each mode with other guarantees.
    let mode = if build_definition.doubt().is_some() { ":untrusted" } else { "" };
    let builder = Builder { id: format!("urn:troupe:cluster:{}{mode}", state.cluster?) };
    let metadata = Metadata {
        invocation_id: id.to_string(),
        started_on: rfc3339(attempt.placed_at.0),
        finished_on: rfc3339(attempt.finished_at.0),
    };
    Some(Predicate { build_definition, run_details: RunDetails { builder, metadata } })
}

fn network_rule(rule: &RuleInForce) -> StatedNetworkRule {
    let (kind, name) = match &rule.source {
        NetworkRuleSource::Prefix(name) => ("prefix", name),
        NetworkRuleSource::Repo(name) => ("repository", name),
        NetworkRuleSource::Environment { name, .. } => ("environment", name),
        NetworkRuleSource::Workflow(path) => ("workflow", path),
        NetworkRuleSource::PrivateAddresses(repo) => ("private_addresses", repo),
    };
    StatedNetworkRule {
        kind: kind.to_owned(),
        name: name.clone(),
        mode: if rule.mode == ListMode::Block { "block" } else { "warn" }.to_owned(),
        sha256: hex::encode(rule.digest),
    }
}

fn delivery(state: &ClusterState, run: &Run) -> Option<Delivery> {
    let id = run.delivery?;
    Some(Delivery { id: id.to_string(), log_index: state.deliveries.get(&id).map(|one| *one.accepted) })
}

fn dependency(Material { kind, name, digest, resolved }: &Material) -> Option<Dependency> {
    let (uri, algorithm) = match kind {
        MaterialKind::Credential | MaterialKind::Variable => return None,
        MaterialKind::Source | MaterialKind::Action => (Some(format!("git+{resolved}")), "gitCommit"),
        MaterialKind::Image => (Some(format!("docker:{resolved}")), "sha256"),
        MaterialKind::Snapshot | MaterialKind::Volume | MaterialKind::Artifact | MaterialKind::Cache => {
            (None, "sha256")
        }
    };
    Some(new_dependency(kind.as_str(), name, uri, (algorithm, digest)))
}

fn new_dependency(
    kind: &str,
    name: &str,
    uri: Option<String>,
    (algorithm, digest): (&str, &str),
) -> Dependency {
    Dependency {
        name: name.to_owned(),
        // in-toto asks for a URI or a digest, and a volume has neither of its own.
        uri: uri.unwrap_or_else(|| format!("urn:troupe:{kind}")),
        digest: (!digest.is_empty()).then(|| (algorithm.to_owned(), digest.to_owned())).into_iter().collect(),
        annotations: Annotations { kind: kind.to_owned() },
    }
}
