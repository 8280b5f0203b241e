//! Gives a container Node.js without adding a mount, so that it works while the container runs.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{fs, io};

use traced::blocking;

use super::machine::ContainerMachine;
use attempt::machine::files::FilesError;
use attempt::nodejs::Build;

/// Only images of Alpine Linux have this file.
const ALPINE_MARKER: &str = "/etc/alpine-release";
/// The dynamic loader's path in glibc images.
const GLIBC_LOADER: &str = match cfg!(target_arch = "aarch64") {
    true => "/lib/ld-linux-aarch64.so.1",
    false => "/lib64/ld-linux-x86-64.so.2",
};

pub(super) fn runtime_name(version: u16) -> String {
    format!("node{version}")
}

pub(super) async fn missing_runtime(
    machine: &ContainerMachine,
    image: &str,
    version: u16,
) -> Result<Option<Build>, FilesError> {
    if tokio::fs::symlink_metadata(machine.directories.runtimes.join(runtime_name(version))).await.is_ok() {
        return Ok(None);
    }
    Ok(Some(detect_libc(machine, image).await?))
}

/// Installs a runtime as a symlink for plain processes, and as a copy for a running container.
pub(super) async fn add_runtime(
    machine: &ContainerMachine,
    version: u16,
    runtime: PathBuf,
) -> Result<(), FilesError> {
    let is_isolated = machine.is_isolated();
    let staged = machine.directories.staging.join(runtime_name(version));
    let place = machine.directories.runtimes.join(runtime_name(version));
    let to = place.clone();
    let placed = blocking(move || {
        if !is_isolated {
            return symlink(runtime, to);
        }
        safe_fs::remove_tree(&staged)?;
        copy_tree(&runtime, &staged)?;
        fs::rename(staged, to)
    });
    placed.await.map_err(|error| FilesError::file("make", place.display(), error))
}

pub(super) async fn detect_libc(machine: &ContainerMachine, image: &str) -> Result<Build, containers::Error> {
    let Some(sidecars) = machine.executor.engine.sidecars() else { return Ok(Build::Glibc) };
    let musl = format!("/lib/ld-musl-{}.so.1", std::env::consts::ARCH);
    let has = |path| sidecars.image_has(image, path);
    // Check several files, because a glibc image may also have musl installed, and vice versa.
    let is_musl = has(ALPINE_MARKER).await? || has(&musl).await? && !has(GLIBC_LOADER).await?;
    Ok(if is_musl { Build::Musl } else { Build::Glibc })
}

/// Copies a tree that no job can change, with hard links where the file system allows them. Blocking.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let from = entry.path();
        let to = to.join(entry.file_name());
        if kind.is_dir() {
            copy_tree(&from, &to)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(from)?, to)?;
        } else if fs::hard_link(&from, &to).is_err() {
            fs::copy(from, to)?;
        }
    }
    Ok(())
}
