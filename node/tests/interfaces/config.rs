//! Settings: `reference.toml` of a release says today's defaults, and what `settings.txt` has is taken, from a file and from variables.

use std::collections::BTreeMap;
use std::process::Command;

use node::config::Config;

use super::baseline;

/// Ends the line of a key that was removed, and that old files may still have.
const NO_EFFECT: &str = " # has no effect";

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
        let (then, now) =
            [load(&text), Config::default()].map(|config| toml::to_string(&config).unwrap()).into();
        let changed: Vec<_> = then.lines().zip(now.lines()).filter(|(then, now)| then != now).collect();
        assert_eq!(changed, [], "the defaults of {commit} were others");
    }
}

/// Of each line its key and its value as a variable has it.
fn settings(text: &str) -> impl Iterator<Item = (&str, &str, &str)> {
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    lines.filter_map(|line| {
        let (key, value) = line.trim_end_matches(NO_EFFECT).split_once(" = ")?;
        Some((line, key, value.trim_matches('"')))
    })
}

#[test]
fn settings_that_were_taken_are_taken_and_mean_something() {
    for (commit, text) in baseline::files("settings.txt") {
        for (line, ..) in settings(&text) {
            assert_eq!(load(line) == Config::default(), line.ends_with(NO_EFFECT), "{commit}: {line}");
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
    let files = baseline::files("settings.txt");
    let paragraphs =
        files.iter().flat_map(|(commit, text)| text.split("\n\n").map(move |lines| (commit, lines)));
    for (commit, paragraph) in paragraphs {
        let mut first = BTreeMap::new();
        for (line, key, value) in settings(paragraph) {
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
