//! Sends actions and Node.js to a machine. A directory beside each says that it is complete.

use std::path::{Path, PathBuf};

use common::system::System;
use domain::ActionSource;
use git::ActionRepository;
use machines::{Change, Facts, path_bytes};

use super::machine::{Agent, AgentMachine};
use crate::executor::files::FilesError;
use crate::nodejs::Build;

/// Where FreeBSD's package installs it.
const FREEBSD_NODE: &str = "/usr/local/bin/node";

fn mark_of(directory: &str) -> PathBuf {
    PathBuf::from(format!("{directory}.complete"))
}

async fn exists(agent: &Agent, path: PathBuf) -> std::io::Result<bool> {
    agent.with_files(move |files| Ok(files.inspect(&path)?.is_some())).await
}

pub(super) async fn add_action(
    machine: &AgentMachine,
    repository: &ActionRepository,
    source: &ActionSource,
) -> Result<(), git::Error> {
    let agent = machine.agent();
    let failed =
        |source| git::Error::Io { action: "send the action to the job's machine".to_owned(), source };
    let to = agent.path(&format!("actions/{}", source.directory()));
    // Do not replace an existing directory, because a background step may be using it.
    if exists(agent, mark_of(&to)).await.map_err(failed)? {
        return Ok(());
    }
    let copy = machine.directories.actions.join(source.directory());
    if tokio::fs::symlink_metadata(&copy).await.is_err() {
        machine.executor.node.mirrors.extract_action(repository, &source.commit, &copy, None).await?;
    }
    let mark = Change::Directory { path: path_bytes(&mark_of(&to)) };
    agent
        .with_files(move |files| files.send_tree(&copy, Path::new(&to), &[], &[mark]))
        .await
        .map(drop)
        .map_err(failed)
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
    if exists(agent, mark_of(&directory)).await? {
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
    let mark = Change::Directory { path: path_bytes(&mark_of(&directory)) };
    let to = Path::new(&directory).join(program);
    Ok(agent
        .with_files(move |files| files.send_program(&runtime.join(program), &to, &[mark]))
        .await
        .map(drop)?)
}
