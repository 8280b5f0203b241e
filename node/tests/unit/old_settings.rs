//! The first node of a restored cluster gets the settings of the old cluster.

use std::collections::BTreeMap;

use cluster_state::{ClusterState, Retention};
use domain::settings::Value;
use node::config::Config;
use node::internals::old_settings::{ConfigFile, SourceBucket, suggest};

fn restored(old: &Config, own: &str, source: Option<&SourceBucket<'_>>) -> Config {
    let mut state = ClusterState::default();
    for (name, value) in Retention::fill_in(old.shared_settings()) {
        state.settings.insert(name, value);
    }
    state.settings.insert("of.another_release".into(), Value::Number(1));
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("troupe.toml");
    std::fs::write(&path, own).unwrap();
    let mut file = ConfigFile::read(&path).unwrap();
    suggest(&mut file, &state, source);
    file.write().unwrap();
    Config::load(Some(&path)).unwrap()
}

#[test]
fn settings_of_every_type_come_back_unless_somebody_has_set_them() {
    let mut old = Config::default();
    old.queue.retention_hours = 9000;
    old.actions.commits_only = true;
    old.actions.allowed = vec!["acme/*".to_owned()];
    old.http.public_url = "https://ci.example.com".to_owned();
    old.image.packages = vec!["graphviz".to_owned()];
    old.image.bases.insert("ubuntu-22.04".to_owned(), "example.com/ubuntu:22.04".to_owned());
    old.image.refresh_days = 3;
    assert_eq!(restored(&old, "", None).shared_settings(), old.shared_settings());
    assert_eq!(restored(&old, "image.refresh_days = 5", None).image.refresh_days, 5);
}

#[test]
fn bucket_comes_back_only_with_its_options() {
    let mut old = Config::default();
    old.storage.bucket = "s3://ci/output".to_owned();
    old.backup.bucket = "s3://ci/backups".to_owned();
    let options = BTreeMap::from([("region".to_owned(), "here".to_owned())]);
    let buckets = |url: Option<&str>| {
        let source = url.map(|url| SourceBucket { url, options: &options });
        let Config { storage, backup, .. } = restored(&old, "", source.as_ref());
        assert_eq!(storage.options() == options, !storage.bucket.is_empty());
        [storage.bucket, backup.bucket]
    };
    assert_eq!(buckets(None), ["", ""]);
    assert_eq!(buckets(Some("s3://other/backups")), ["", "s3://other/backups"]);
    assert_eq!(buckets(Some("s3://ci/backups")), ["s3://ci/output", "s3://ci/backups"]);
}
