//! The catalog of settings, compared with the requests that change them.

use api::dto;
use api::settings::catalog::{
    CONNECTION, ENVIRONMENT, NOTIFICATION, POOL, QUEUE, QUEUE_GROUP, QUEUE_POOL, REPO, REPO_SECRET, ROLE,
    WORKFLOW_POLICY,
};
use schemars::schema_for;

#[test]
fn every_field_of_a_request_is_described() {
    let requests = [
        (&REPO, schema_for!(dto::PutRepo), "renamed replace statuses"),
        (&CONNECTION, schema_for!(dto::PutConnection), "manifest_code sign_in_urls"),
        (&ENVIRONMENT, schema_for!(dto::PutEnvironment), ""),
        (&NOTIFICATION, schema_for!(dto::PutRule), ""),
        (&POOL, schema_for!(dto::PoolSettingsView), ""),
        (&ROLE, schema_for!(dto::PutRole), "add must_exist"),
        (&REPO_SECRET, schema_for!(dto::SecretLimitsView), ""),
        (&WORKFLOW_POLICY, schema_for!(dto::WorkflowLimits), ""),
        (
            &QUEUE,
            schema_for!(dto::QueuePolicy),
            "ad_hoc cluster defaults groups labels missing_labels pools repos runs_on",
        ),
        (&QUEUE_GROUP, schema_for!(dto::GroupPolicy), ""),
        (&QUEUE_POOL, schema_for!(dto::PoolPolicy), ""),
    ];
    for (kind, schema, exceptions) in requests {
        let names = schema.get("properties").unwrap().as_object().unwrap().keys();
        let unknown = Vec::from_iter(names.map(String::as_str).filter(|name| kind.field(name).is_none()));
        assert_eq!(unknown.join(" "), exceptions, "{}", kind.pattern);
    }
}

#[test]
fn every_option_is_described_once() {
    for row in cluster_state::options::all() {
        let count = REPO.fields().filter(|field| field.name == row.key()).count();
        assert_eq!(count, 1, "{}: does the catalog have its heading?", row.key());
    }
}
