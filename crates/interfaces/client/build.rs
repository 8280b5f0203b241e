//! Passes the commit to the compiler, for `troupe --version` and the metric `troupe_build_info`.
//!
//! `TROUPE_COMMIT` replaces what git says, for a build from an archive.

use std::process::Command;

/// Of a development build: with the commit, cargo would compile this crate again after each one.
const NONE: &str = "development build";

fn git(arguments: &[&str]) -> Option<String> {
    let done = Command::new("git").args(arguments).output().ok().filter(|done| done.status.success())?;
    Some(String::from_utf8(done.stdout).ok()?.trim().to_owned())
}

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    println!("cargo::rerun-if-env-changed=TROUPE_COMMIT");
    // Windows gives the main thread 1 MiB. The limits on nesting in workflows count on the 8 MiB of Linux.
    if std::env::var("TARGET").is_ok_and(|target| target.ends_with("windows-gnu")) {
        println!("cargo::rustc-link-arg-bins=-Wl,--stack,{}", 8 << 20);
    }
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    let given = std::env::var("TROUPE_COMMIT").ok().filter(|given| !given.is_empty());
    let commit = given.or_else(|| {
        // Changes with each commit.
        let log = git(&["rev-parse", "--git-path", "logs/HEAD"]).filter(|_| is_release)?;
        println!("cargo::rerun-if-changed={log}");
        git(&["rev-parse", "--short=12", "HEAD"])
    });
    println!("cargo::rustc-env=TROUPE_COMMIT={}", commit.as_deref().unwrap_or(NONE));
}
