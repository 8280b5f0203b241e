//! The operations of the API, one file for each subject. Their handlers are in the files of the same names in `api`.

pub mod account;
pub mod artifacts;
pub mod audit;
pub mod backup;
pub mod caches;
pub mod connections;
pub mod credential_checks;
pub mod deletion;
pub mod deliveries;
pub mod deployments;
pub mod describe;
pub mod dispatches;
pub mod editions;
pub mod environments;
pub mod events;
pub mod failures;
pub mod forge_repos;
pub mod github_hooks;
pub mod hooks;
pub mod identity;
pub mod images;
pub mod jobs;
pub mod log_search;
pub mod logs;
pub mod members;
pub mod migrations;
pub mod network_lists;
pub mod network_records;
pub mod newest_artifact;
pub mod nodes;
pub mod notifications;
pub mod people;
pub mod personal_mail;
pub mod policy;
pub mod pools;
pub mod probes;
pub mod queue;
pub mod rebuilds;
pub mod repos;
pub mod run_list;
pub mod runs;
pub mod secrets;
pub mod sessions;
pub mod shells;
pub mod statements;
pub mod storage;
pub mod stored_settings;
pub mod tokens;
pub mod usage;
pub mod variables;
pub mod verdicts;
pub mod workflow_policies;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Operation as _;

    #[test]
    fn parameters_are_filled_in_and_percent_encoded() {
        let put = secrets::PutSecret {
            repo: "a/b".into(),
            secret: "{repo}".into(),
            environment: Some("x y&".into()),
        };
        assert_eq!(put.path_and_query(), "/v1/repos/a%2Fb/secrets/%7Brepo%7D?environment=x%20y%26");
        assert_eq!(run_list::ListRuns::default().path_and_query(), "/v1/runs");
    }
}
