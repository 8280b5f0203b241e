//! A configuration that was written for an earlier release still loads.

use std::process::Command;

use node::config::Config;

use crate::run_support::done;

fn load(text: &str) -> Result<Config, node::config::Error> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), text).unwrap();
    Config::load(Some(file.path()))
}

#[test]
fn obsolete_key_in_a_file_is_ignored() {
    let expected = load("[cluster]\nbootstrap_expect = 3").unwrap();
    for value in ["\"0.2\"", "0.4", "\"\""] {
        let text = format!("[cluster]\nedition = {value}\nbootstrap_expect = 3");
        assert_eq!(load(&text).unwrap(), expected, "{value}");
    }
}

#[test]
fn obsolete_key_is_unknown_in_other_sections() {
    let error = load("[node]\nedition = \"0.4\"").unwrap_err().to_string();
    assert!(error.contains("unknown field"), "{error}");
}

#[test]
fn obsolete_variable_is_ignored_and_not_printed() {
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe"));
    command.args(["config", "print"]).env("TROUPE_CLUSTER__EDITION", "0.4");

    let printed = done(command);
    assert_eq!(printed.code, Some(0), "{}", printed.stderr);
    assert!(!printed.stdout.contains("edition"), "{}", printed.stdout);
}
