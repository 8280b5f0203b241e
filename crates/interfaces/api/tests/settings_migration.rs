//! The audit records of editions, which releases up to 0.6 have written.

use api::settings::describe_audited_changes;
use domain::{SettingChange, StoredSetting};
use serde_json::{from_value, json};

#[test]
fn switch_of_the_cluster_is_still_described() {
    let stored = |name: &str| Some(StoredSetting::OldDefaults(from_value(json!(name)).unwrap()));
    let change = SettingChange { old: stored("V0_3"), new: stored("V0_5"), new_secrets: Vec::new() };

    let fields = json!([{ "name": "edition", "old": "0.3", "new": "0.5" }]);
    assert_eq!(
        json!(describe_audited_changes(&[change])),
        json!([{ "key": "cluster", "action": "changed", "fields": fields, "secrets": [] }])
    );
}
