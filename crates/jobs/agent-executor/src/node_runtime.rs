//! Sends Node.js to a machine, or links the one that it has.

use std::path::{Path, PathBuf};

use common::system::System;
use machines::{Change, Facts, path_bytes};

use super::machine::Agent;
use super::trees::completion_mark;
use attempt::machine::files::FilesError;
use attempt::nodejs::Build;

/// Where FreeBSD's package installs it.
const FREEBSD_NODE: &str = "/usr/local/bin/node";

async fn exists(agent: &Agent, path: PathBuf) -> std::io::Result<bool> {
    agent.with_files(move |files| Ok(files.inspect(&path)?.is_some())).await
}

fn runtime_directory(agent: &Agent, version: u16) -> String {
    agent.path(&format!("runtimes/node{version}"))
}

/// Returns None if Node.js has no build for the machine.
fn build_for(facts: &Facts) -> Option<Build> {
    let architecture = facts.stated.architecture.as_str();
    Some(match (facts.system, architecture, facts.stated.has_musl) {
        (System::Linux, _, true) if architecture == std::env::consts::ARCH => Build::Musl,
        (System::Linux, _, false) if architecture == std::env::consts::ARCH => Build::Glibc,
        (System::Linux, "x86_64", false) => Build::Foreign("linux-x64"),
        (System::Linux, "aarch64", false) => Build::Foreign("linux-arm64"),
        (System::MacOs, "x86_64", _) => Build::Foreign("darwin-x64"),
        (System::MacOs, "aarch64", _) => Build::Foreign("darwin-arm64"),
        (System::Windows, "x86_64", _) => Build::WINDOWS,
        _ => return None,
    })
}

/// Links the machine's own Node.js if there is no build to send.
pub(super) async fn missing_runtime(agent: &Agent, version: u16) -> Result<Option<Build>, FilesError> {
    let directory = runtime_directory(agent, version);
    if exists(agent, completion_mark(directory.as_ref())).await? {
        return Ok(None);
    } else if let Some(build) = build_for(&agent.facts) {
        return Ok(Some(build));
    }
    let own = if agent.facts.system == System::FreeBsd { FREEBSD_NODE } else { "/usr/bin/node" };
    if !exists(agent, own.into()).await? {
        return Err(FilesError::NoNodejs(own));
    }
    let link = Change::Link {
        path: path_bytes(&Path::new(&directory).join("bin/node")),
        target: path_bytes(own.as_ref()),
    };
    agent.with_files(move |files| files.write(|sender| sender.send(&link))).await?;
    Ok(None)
}

pub(super) async fn add_runtime(agent: &Agent, version: u16, runtime: PathBuf) -> Result<(), FilesError> {
    let directory = runtime_directory(agent, version);
    let program = build_for(&agent.facts).unwrap_or(Build::Glibc).program();
    let mark = Change::Directory { path: path_bytes(&completion_mark(directory.as_ref())) };
    let to = Path::new(&directory).join(program);
    Ok(agent
        .with_files(move |files| files.send_program(&runtime.join(program), &to, &[mark]))
        .await
        .map(drop)?)
}
