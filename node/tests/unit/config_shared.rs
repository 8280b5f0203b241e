//! The settings that must be the same on all nodes.

use node::config::{Config, Provider};

/// The cluster can store all settings of these. Where it has not, the files should agree.
const STORED_SECTIONS: [&str; 7] = ["artifacts", "backup", "identity", "image", "mail", "queue", "storage"];

#[test]
fn every_setting_that_must_be_the_same_on_all_nodes_is_announced() {
    let announced = Config::default().shared_settings();
    let mut section = "";
    let mut is_section_shared = false;
    let mut comment = String::new();
    let reference = include_str!("../../../config/reference.toml");
    let mut missing = Vec::new();
    for line in reference.lines() {
        if let Some(words) = line.strip_prefix('#') {
            comment += words;
            continue;
        }
        let is_shared = std::mem::take(&mut comment).contains("the same on all nodes");
        if let Some(name) = line.strip_prefix('[') {
            section = name.trim_end_matches(']');
            is_section_shared = is_shared || STORED_SECTIONS.contains(&section);
        } else if let Some((key, _)) = line.split_once(" = ").filter(|_| is_shared || is_section_shared) {
            missing.extend(Some(format!("{section}.{key}")).filter(|name| !announced.contains_key(&**name)));
        }
    }
    missing.sort();
    assert_eq!(missing, ["backup.bucket_options", "mail.password_file", "storage.bucket_options"]);
}

#[test]
fn providers_are_compared_by_name_and_not_handed_on() {
    let with = |program: &str| {
        let mut config = Config::default();
        let command = vec![program.to_owned()];
        config.pools.providers.insert("cloud".to_owned(), Provider { command, ..Default::default() });
        config
    };
    assert_eq!(with("one").shared_settings(), with("other").shared_settings());
    assert_ne!(with("one").shared_settings(), Config::default().shared_settings());
    assert_eq!(with("one").settings_for_new_nodes().unwrap(), "");
}

#[test]
fn spelling_makes_no_difference_and_passwords_are_not_announced() {
    let mut one = Config::default();
    let mut other = Config::default();
    one.actions.allowed = vec!["actions/*".to_owned(), "Docker/login-action".to_owned()];
    other.actions.allowed = vec!["docker/login-action".to_owned(), "actions/*".to_owned()];
    one.http.public_url = "https://ci/".to_owned();
    other.http.public_url = "https://ci".to_owned();
    one.mail.url = "smtp://a:one@mail".to_owned();
    other.mail.url = "smtp://a:two@mail".to_owned();
    assert_eq!(one.shared_settings(), other.shared_settings());
}
