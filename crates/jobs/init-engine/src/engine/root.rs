//! Builds the two root directories of a rootless engine.
//!
//! That of the daemon is on the engine's volume. The engine owns it, so it can create the sources of volumes anywhere.
//! That of the helper contains the first at the volume's path. The engine can change nothing else in it, so the helper
//! runs only programs of the image.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt, chown, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;

use init_system::sys::namespaces::{self, MOUNT, Propagation, Tree};
use job_protocol::docker_wire::{ENGINE_ROOT, LENT_LAYERS};

use super::run_program;

/// What both get from the image, read-only.
const FROM_IMAGE: [&str; 9] = ["bin", "etc", "lib", "lib32", "lib64", "libx32", "sbin", "usr", "troupe-init"];
const OWN_DIRECTORIES: [&str; 11] =
    ["", "dev", "proc", "run", "sys", "tmp", "var", "var/lib", LENT_LAYERS, "var/log", "var/tmp"];
const HELPER_ROOT: &str = "/run/helper";
/// A `proc` without masks, in a folder that only the node's root may enter. The kernel lets a user namespace mount
/// `proc` only if it has such a one already.
pub const UNMASKED_PROC: &str = "/run/helper/set-up/proc";
/// An empty folder in the helper's root.
const EMULATORS: &str = "emulators";

/// Returns where the helper finds a path of the daemon.
pub fn in_engine(path: &str) -> PathBuf {
    Path::new(ENGINE_ROOT).join(path.trim_start_matches('/'))
}

/// Creates the daemon's root, without the job's folders and `/sys`, and with this `/etc/resolv.conf`.
pub fn build_for_daemon((user, group): (u32, u32), resolver: &str) -> io::Result<()> {
    for name in OWN_DIRECTORIES {
        let path = in_engine(name);
        fs::create_dir_all(&path)?;
        fs::set_permissions(
            &path,
            Permissions::from_mode(if name.ends_with("tmp") { 0o1777 } else { 0o755 }),
        )?;
        chown(path, Some(user), Some(group))?;
    }
    symlink("/run", in_engine("/var/run"))?;
    add_image(Path::new(ENGINE_ROOT))?;
    copy_settings(user, group)?;
    let file = in_engine("/run/resolv.conf");
    fs::write(&file, resolver)?;
    Tree::copy(&file)?.attach(&in_engine("/etc/resolv.conf"))
}

/// Gives the daemon its own copy of the image's settings. Docker 20.10 starts only if it can write a key beside them.
fn copy_settings(user: u32, group: u32) -> io::Result<()> {
    const SETTINGS: &str = "/etc/docker";
    if !fs::symlink_metadata(SETTINGS).is_ok_and(|found| found.is_dir()) {
        return Ok(());
    }
    let copy = in_engine("/run/docker-settings");
    run_program(Command::new("cp").args(["-a", SETTINGS]).arg(&copy))?;
    chown(&copy, Some(user), Some(group))?;
    Tree::copy(&copy)?.attach(&in_engine(SETTINGS))
}

pub fn build_for_helper() -> io::Result<()> {
    let root = Path::new(HELPER_ROOT);
    fs::create_dir_all(root)?;
    namespaces::mount_new("tmpfs", root, "mode=755")?;
    add_image(root)?;
    fs::create_dir(root.join(EMULATORS))?;
    DirBuilder::new().recursive(true).mode(0o700).create(UNMASKED_PROC)?;
    namespaces::mount_new("proc", Path::new(UNMASKED_PROC), "")
}

fn add_image(root: &Path) -> io::Result<()> {
    for name in FROM_IMAGE {
        let from = Path::new("/").join(name);
        let to = root.join(name);
        match fs::symlink_metadata(&from) {
            Ok(found) if found.is_symlink() => symlink(fs::read_link(from)?, to)?,
            Ok(found) => {
                if found.is_dir() { fs::create_dir(&to) } else { File::create(&to).map(drop) }?;
                Tree::copy(&from)?.into_read_only()?.attach(&to)?;
            }
            Err(_) => {}
        }
    }
    fs::create_dir_all(root.join("dev"))?;
    Tree::copy(Path::new("/dev"))?.attach(&root.join("dev"))
}

/// Call when the daemon's root is complete.
pub fn enter_as_helper() -> io::Result<()> {
    let engine = Path::new(HELPER_ROOT).join(ENGINE_ROOT.trim_start_matches('/'));
    fs::create_dir(&engine)?;
    Tree::copy(Path::new(ENGINE_ROOT))?.attach(&engine)?;
    namespaces::switch_root(Path::new(HELPER_ROOT))
}

/// Lets the helper see what the daemon mounts in `/run`, which includes the networks of containers.
pub fn share_run_directory() -> io::Result<()> {
    let run = in_engine("/run");
    Tree::copy(&run)?.attach(&run)?;
    namespaces::set_propagation(&run, Propagation::SHARED)
}

/// Removes the emulators that containers have registered. The kernel would start them in place of the helper's
/// programs, outside the job's limits. Call after the daemon has ended.
pub fn remove_emulators() -> io::Result<()> {
    let place = Path::new("/").join(EMULATORS);
    match namespaces::mount_new("binfmt_misc", &place, "") {
        Ok(()) => fs::write(place.join("status"), "-1"),
        // On this kernel, the engine could not mount it either.
        Err(error) if matches!(error.raw_os_error(), Some(libc::EPERM | libc::ENODEV)) => Ok(()),
        Err(error) => Err(error),
    }
}

/// Leaves the helper's mounts for good. The process must be in the daemon's PID namespace.
pub fn enter_as_daemon() -> io::Result<()> {
    let root = Path::new(ENGINE_ROOT);
    namespaces::unshare(MOUNT)?;
    // An inherited mount is locked, and cannot become the root.
    Tree::copy(root)?.attach(root)?;
    namespaces::mount_new("proc", &in_engine("/proc"), "")?;
    namespaces::switch_root(root)?;
    namespaces::set_propagation(Path::new("/"), Propagation::SHARED)
}
