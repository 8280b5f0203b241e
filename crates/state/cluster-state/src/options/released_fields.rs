//! Finds the options that releases up to 0.5 have stored in fields of their own. This list never grows.

use domain::{Repo, RootlessDocker};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

macro_rules! plain_fields {
    ($($key:literal => $($path:ident).+,)*) => {
        fn read_plain(repo: &Repo, key: &str) -> Option<Value> {
            match key {
                $($key => Some(json!(repo.$($path).+)),)*
                _ => None,
            }
        }

        fn write_plain(repo: &mut Repo, key: &str, value: &Value) -> bool {
            match key {
                $($key => repo.$($path).+ = parse(value),)*
                _ => return false,
            }
            true
        }
    };
}

plain_fields! {
    "approve_forks" => approve_forks,
    "builds_merge" => checks.builds_merge,
    "cancel_replaced" => cancels_replaced,
    "combined_status" => checks.has_combined_status,
    "docker" => docker,
    "job_statuses" => checks.has_job_statuses,
    "labels" => labels,
    "protected_refs" => trust.protected_refs,
    "public_badges" => public_badges,
    "retry_flaky" => retries_flaky,
    "reuse_setup" => reuses_setup,
    "separate_volumes" => trust.separates_volumes,
    "shares_actions" => shares_actions,
    "shares_actions_with" => trust.action_users,
    "shares_status_names" => checks.shares_status_names,
    "submodules" => trust.submodules,
}

/// Returns None if the option has no field.
pub(super) fn read(repo: &Repo, key: &str) -> Option<Value> {
    match key {
        "rootless_docker" => Some(json!(repo.chosen_rootless_docker.map(RootlessDocker::as_str))),
        "shells" => Some(json!(!*repo.trust.forbids_shells)),
        "trials" => Some(json!(!*repo.trust.forbids_trials)),
        _ => read_plain(repo, key),
    }
}

/// Returns false if the option has no field.
pub(super) fn write(repo: &mut Repo, key: &str, value: &Value) -> bool {
    match key {
        "rootless_docker" => {
            let all = [RootlessDocker::Off, RootlessDocker::Trusted, RootlessDocker::All];
            *repo.chosen_rootless_docker = all.into_iter().find(|runs| value == runs.as_str());
        }
        "shells" => *repo.trust.forbids_shells = !parse::<bool>(value),
        "trials" => *repo.trust.forbids_trials = !parse::<bool>(value),
        _ => return write_plain(repo, key, value),
    }
    true
}

/// Callers have checked the value against the row's shape.
fn parse<T: DeserializeOwned + Default>(value: &Value) -> T {
    T::deserialize(value).unwrap_or_default()
}
