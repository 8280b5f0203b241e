//! Settings: `reference.toml` of a release says today's defaults, and what `settings.txt` has is taken, from a file and from variables.

use std::collections::BTreeMap;
use std::process::Command;

use node::config::Config;

use super::baseline;

fn load(text: &str) -> Config {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("node.toml");
    std::fs::write(&path, text).unwrap();
    Config::load(Some(&path)).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

#[test]
fn every_key_of_a_release_is_there_and_has_its_default() {
    baseline::keep("reference.toml", &node::config::reference());
    for (commit, text) in baseline::files("reference.toml") {
        let mut defaults = Config::default();
        // This default depends on the edition, which is an earlier one in the clusters of those releases.
        let of_old_cluster =
            defaults.queue.retention().with_defaults(&cluster_state::ClusterState::default());
        let then = load(&text);
        if then.queue.retention_hours != 0 {
            defaults.queue.retention_hours = of_old_cluster.run_hours;
        }
        let (then, now) = [then, defaults].map(|config| toml::to_string(&config).unwrap()).into();
        let changed: Vec<_> = then.lines().zip(now.lines()).filter(|(then, now)| then != now).collect();
        assert_eq!(changed, [], "the defaults of {commit} were others");
    }
}

/// Of each line its key and its value as a variable has it.
fn settings(text: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| line.split_once(" = ").map(|(key, value)| (line, key, value.trim_matches('"'))))
}

#[test]
fn settings_that_were_taken_are_taken_and_mean_something() {
    for (commit, text) in baseline::files("settings.txt") {
        for (line, ..) in settings(&text) {
            assert_ne!(load(line), Config::default(), "{commit}: {line}");
        }
    }
}

#[test]
fn every_key_has_a_setting_that_is_taken() {
    let known: String = baseline::files("settings.txt").into_iter().map(|(_, text)| text).collect();
    for (section, keys) in &node::config::reference().parse::<toml::Table>().unwrap() {
        for key in keys.as_table().unwrap().keys().map(|key| format!("{section}.{key}")) {
            assert!(
                settings(&known).any(|(_, known, _)| known == key),
                "no settings.txt has a line with {key}"
            );
        }
    }
}

#[test]
fn variables_say_what_a_file_says() {
    for (commit, text) in baseline::files("settings.txt") {
        let mut first = BTreeMap::new();
        for (line, key, value) in settings(&text) {
            first.entry(key).or_insert((line, value));
        }
        let file: Vec<_> = first.values().map(|(line, _)| *line).collect();
        let variable = |key: &str| format!("TROUPE_{}", key.to_uppercase().replace('.', "__"));
        let printed = Command::new(env!("CARGO_BIN_EXE_troupe"))
            .args(["config", "print"])
            .envs(first.iter().map(|(key, (_, value))| (variable(key), value)))
            .output()
            .unwrap();
        let errors = String::from_utf8_lossy(&printed.stderr);
        assert!(printed.status.success(), "{commit}: {errors}");
        assert_eq!(
            load(&String::from_utf8(printed.stdout).unwrap()),
            load(&file.join("\n")).masked(),
            "{commit}"
        );
    }
}
