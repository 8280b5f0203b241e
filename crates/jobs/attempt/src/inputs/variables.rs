//! Records the variables that a job uses, and gives a rebuild the recorded values.

use std::collections::BTreeMap;

use cluster_state::JobView;
use domain::{JobId, Material, MaterialKind, Variables};
use job_context::contexts::needs;
use sha2::{Digest, Sha256};

use crate::node::reads::job_reads;

/// Of a longer value only the digest is recorded.
const MAX_VALUE_BYTES: usize = 1024;

fn material(name: &str, value: &str) -> Material {
    let resolved = if value.len() <= MAX_VALUE_BYTES { value.to_owned() } else { String::new() };
    Material { resolved, ..Material::hashed(MaterialKind::Variable, name, &Sha256::digest(value).into()) }
}

pub(super) fn materials(state: &JobView, job: JobId, all: &Variables) -> Vec<Material> {
    let reads = if all.is_empty() { Default::default() } else { job_reads(state, job) };
    all.iter()
        .filter(|(name, _)| reads.may_read("vars", name))
        .map(|(name, value)| material(name, value))
        .collect()
}

/// Returns the `vars` context. A rebuild gets today's value only where none was recorded.
pub(crate) fn of_job(state: &JobView, job: JobId) -> Variables {
    let current = needs::job_variables(state, job);
    let Some(pinned) = state.pinned_materials(job.run) else { return current };
    let mut all = BTreeMap::from_iter(current);
    all.retain(|name, _| pinned.is_incomplete || pinned.find(MaterialKind::Variable, name).is_some());
    let recorded =
        pinned.of_kind(MaterialKind::Variable).filter(|one| material(&one.name, &one.resolved) == **one);
    all.extend(recorded.map(|one| (one.name.clone(), one.resolved.clone())));
    all.into_iter().collect()
}
