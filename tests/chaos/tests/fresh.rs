//! A few histories of docs/internals/fresh-tests.md, with the tools whose image is quick to build.

use chaos::binary::{script, troupe};

/// npm with a private submodule and forks, pip without pins, and Docker's layers on a branch and on main.
const SEEDS: [&str; 3] = ["2880", "24397", "399"];

#[test]
fn jobs_with_shortcuts_end_as_on_a_fresh_machine() {
    let binary = troupe();
    let arguments = [&[binary.to_str().unwrap()], SEEDS.as_slice()].concat();
    let output = script("test-fresh/run.py", &arguments);

    let printed = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&printed));
}
