//! Tests the real binary as the guard of a command, on the host.

use std::fs::OpenOptions;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use job_protocol::permit::{self, Permit};
use job_protocol::stopping::STEP_GUARD_SUBCOMMAND;

fn permit(control: &Path, until_ms: u64) {
    let file = OpenOptions::new().write(true).create(true).truncate(false).open(control.join(permit::FILE));
    file.unwrap().write_all_at(&Permit { until_ms, paused_ms: 0 }.encode(), 0).unwrap();
}

fn guard(control: &Path, argv: &[&str]) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe-init"));
    command.arg("guard").arg(control).args(argv).stdout(Stdio::piped()).spawn().unwrap()
}

/// Waits for the first line of output, which shows that the command has started.
fn first_line(child: &mut Child) -> String {
    let mut line = String::new();
    BufReader::new(child.stdout.take().unwrap()).read_line(&mut line).unwrap();
    line
}

#[test]
fn guard_exits_with_the_code_of_its_command() {
    let dir = tempfile::tempdir().unwrap();
    permit(dir.path(), u64::MAX);
    for (argv, code) in [
        (&["true"][..], 0),
        (&["sh", "-c", "exit 7"], 7),
        (&["sh", "-c", "kill -9 $$"], 137),
        (&["/absent/program"], 127),
        (&["/"], 126),
        (&[], 2),
    ] {
        assert_eq!(guard(dir.path(), argv).wait().unwrap().code(), Some(code), "{argv:?}");
    }
}

#[test]
fn guard_needs_a_permit_and_ends_when_it_expires() {
    let dir = tempfile::tempdir().unwrap();
    let marker = dir.path().join("began");
    let touch = ["touch", marker.to_str().unwrap()];
    assert_eq!(guard(dir.path(), &touch).wait().unwrap().code(), Some(2));
    permit(dir.path(), 1);
    assert_eq!(
        guard(dir.path(), &touch).wait().unwrap().code(),
        Some(permit::EXPIRED_BEFORE_START_EXIT_CODE)
    );
    assert!(!marker.exists());
    permit(dir.path(), u64::MAX);
    let mut child = guard(dir.path(), &["sh", "-c", "echo runs; exec sleep 600"]);
    assert_eq!(first_line(&mut child), "runs\n");
    assert!(child.try_wait().unwrap().is_none());
    permit(dir.path(), 1);
    assert_eq!(child.wait().unwrap().code(), Some(permit::EXPIRED_EXIT_CODE));
}

#[test]
fn guard_forwards_sigterm_to_its_command() {
    let dir = tempfile::tempdir().unwrap();
    permit(dir.path(), u64::MAX);
    let mut child =
        guard(dir.path(), &["sh", "-c", "trap 'exit 9' TERM; echo runs; while true; do sleep 0.05; done"]);
    assert_eq!(first_line(&mut child), "runs\n");
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    assert_eq!(child.wait().unwrap().code(), Some(9));
}

#[test]
fn guard_of_a_step_waits_for_the_programs_that_outlive_its_command() {
    let dir = tempfile::tempdir().unwrap();
    permit(dir.path(), u64::MAX);
    let tool = "trap 'sleep 0.2; touch unlocked; exit' TERM; (echo runs; exec sleep 600) & wait";
    let mut command = Command::new(env!("CARGO_BIN_EXE_troupe-init"));
    command.arg(STEP_GUARD_SUBCOMMAND).arg(dir.path()).args(["sh", "-c", "setsid sh -c \"$0\"; true", tool]);
    let mut child = command.current_dir(&dir).stdout(Stdio::piped()).spawn().unwrap();
    assert_eq!(first_line(&mut child), "runs\n");

    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());

    assert_eq!(child.wait().unwrap().code(), Some(143));
    assert!(dir.path().join("unlocked").exists());
}
