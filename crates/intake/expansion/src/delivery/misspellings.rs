//! Warns about a secret, variable or environment that does not exist, if one with a similar name does. Pure.
//!
//! Without a similar name there is no warning, because many workflows use secrets that are optional.

use std::collections::BTreeSet;

use cluster_state::ClusterState;
use domain::{JobForm, JobSpec, NewRun, RepoId, limits};
use workflow::{ContextReads, closest_match};

const MAX_WARNINGS: usize = 5;
/// Two edits turn any shorter name into many others.
const MIN_NAME_BYTES: usize = 5;
const MAX_SUFFIX_BYTES: usize = 2;

pub(super) fn warnings(state: &ClusterState, repo: RepoId, run: &NewRun) -> Vec<String> {
    let environments = Vec::from_iter(state.environments_of(repo).map(|one| one.name.to_lowercase()));
    // Whoever reads a run may not list the secrets, nor the variables and environments of a public repository.
    let shows_names = !state.repo_status(repo).is_public;
    // The secrets of a called workflow have the names that its caller gives them.
    let has_calls = run.jobs.iter().any(|job| job.key.contains('/'));
    let jobs = run.jobs.iter().filter(|job| job.form == JobForm::Job);

    let mut found = BTreeSet::new();
    for (spec, environment) in BTreeSet::from_iter(jobs.map(|job| (job.spec, job.environment.as_deref()))) {
        if let Some(name) = environment
            && let Some(meant) = similar(&environments, &name.trim().to_lowercase())
        {
            let hint = match shows_names {
                true => format!("; did you mean {meant:?}?"),
                false => ", but a similar one exists; see `troupe environment list`".to_owned(),
            };
            found.insert(format!("the environment {name:?} has no rules or secrets{hint}"));
        }

        let secrets =
            state.secrets_for(repo, environment).into_iter().map(|(_, secret)| secret.name.to_owned());
        let secrets = Vec::from_iter(secrets);
        let variables =
            state.variables_for(repo, environment).into_iter().map(|(_, (name, _))| name.to_owned());
        let variables = Vec::from_iter(variables);
        if secrets.is_empty() && variables.is_empty() {
            continue;
        }
        let Some(reads) = reads_of(run, spec) else { continue };

        let is_token =
            |name: &String| ["GITHUB_TOKEN", "GITEA_TOKEN", "FORGEJO_TOKEN"].contains(&name.as_str());
        for name in reads.names_in("secrets").filter(|name| !has_calls && !is_token(name)) {
            if similar(&secrets, &name).is_some() {
                found.insert(format!(
                    "the secret {name} is not set, but a similar one is; see `troupe secret list`"
                ));
            }
        }
        for name in reads.names_in("vars") {
            found.extend(similar(&variables, &name).map(|meant| match shows_names {
                true => format!("the variable {name} is not set; did you mean {meant}?"),
                false => format!(
                    "the variable {name} is not set, but a similar one is; see `troupe variable list`"
                ),
            }));
        }
    }
    found.into_iter().take(MAX_WARNINGS).collect()
}

fn reads_of(run: &NewRun, spec: u16) -> Option<ContextReads> {
    let spec: JobSpec = codec::decode(&run.specs.get(usize::from(spec))?.0, limits::MAX_SPEC_BYTES).ok()?;
    Some(ContextReads::from_job(&spec))
}

/// Returns None if the name itself is known, or a sibling of it.
fn similar<'a>(known: &'a [String], name: &str) -> Option<&'a str> {
    if name.len() < MIN_NAME_BYTES || known.iter().any(|one| stem(one) == stem(name)) {
        return None;
    }
    closest_match(known.iter().map(String::as_str), name)
}

/// Removes what tells siblings apart: the digits of `KEY1` and `KEY2`, or the suffix of `staging-eu` and `staging-us`.
fn stem(name: &str) -> String {
    let without_suffix = name.rsplit_once(['_', '-']).filter(|(_, suffix)| suffix.len() <= MAX_SUFFIX_BYTES);
    without_suffix.map_or(name, |(start, _)| start).replace(|c: char| c.is_ascii_digit(), "")
}
