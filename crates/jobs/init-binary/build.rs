//! Builds `troupe-init` as a static program, with a second call of cargo. Stable cargo can neither depend on a program
//! nor link only one package statically.

use std::env;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The crates that the program is built from.
const CRATES: [&str; 5] =
    ["jobs/job-init", "jobs/init-engine", "reuse/init-reuse", "base/init-system", "base/job-protocol"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed=../../../Cargo.lock");
    println!("cargo::rerun-if-changed=../../../Cargo.toml");
    for folder in CRATES {
        println!("cargo::rerun-if-changed=../../{folder}/Cargo.toml");
        println!("cargo::rerun-if-changed=../../{folder}/src");
    }

    let out = PathBuf::from(variable("OUT_DIR")?);
    let target = variable("TARGET")?;
    let profile = if variable("PROFILE")? == "release" { "init" } else { "init-dev" };

    // The second cargo takes its jobs from the first one's job server, which it finds in the environment.
    let mut cargo = Command::new(variable("CARGO")?);
    cargo.args(["build", "--locked", "--package", "job-init", "--profile", profile, "--target", &target]);
    cargo.arg("--target-dir").arg(&out).env("CARGO_BUILD_BUILD_DIR", build_directory(&out));
    // This replaces the node's flags, which may choose a sanitizer or a processor. The init also runs on other hosts.
    cargo.env("CARGO_ENCODED_RUSTFLAGS", "-Ctarget-feature=+crt-static");
    // These differ between clippy, the scripts and plain cargo. Each difference would compile the program again.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "").env("CARGO_INCREMENTAL", "0");
    // Zig, which links the nodes of a release, has no static C library for this target.
    println!("cargo::rerun-if-env-changed=TROUPE_INIT_LINKER");
    if let Some(linker) = env::var_os("TROUPE_INIT_LINKER").or_else(|| env::var_os("RUSTC_LINKER")) {
        cargo.env(format!("CARGO_TARGET_{}_LINKER", target.to_uppercase().replace(['-', '.'], "_")), linker);
    }
    if !cargo.status()?.success() {
        let hint = "if the linker lacks -lc, install the static C library (libc6-dev or glibc-static)";
        return Err(format!("cannot build troupe-init; {hint}. This command failed: {cargo:?}").into());
    }
    let program = out.join(target).join(profile).join("troupe-init");
    println!("cargo::rustc-env=INIT_PROGRAM={}", program.display());
    Ok(())
}

fn variable(name: &str) -> Result<String, Box<dyn Error>> {
    Ok(env::var(name).map_err(|error| format!("cannot read {name}: {error}"))?)
}

/// Returns the directory for the second cargo's intermediate files, such as `target/debug/init-build`. The first cargo
/// has locked its own. Clippy and a build each get another `OUT_DIR`, but share this directory.
fn build_directory(out: &Path) -> PathBuf {
    match out.ancestors().take(4).find(|directory| directory.ends_with("build")) {
        Some(build_scripts) => build_scripts.with_file_name("init-build"),
        None => out.to_owned(),
    }
}
