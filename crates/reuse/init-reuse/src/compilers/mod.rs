//! Connects the compilers of a script to the build cache (docs/reference/reuse.md). A tool for which the job has
//! settings of its own is left alone.

mod archive;
mod build_cache;
mod c_options;
pub mod ccache;
pub mod downloads;
mod gradle;
pub mod kept;
pub mod lent_trees;
pub mod preprocessor;
pub mod rust;
mod step;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use step::Step;

const URL_VARIABLE: &str = "TROUPE_BUILD_CACHE_URL";
/// The node shares the objects in this folder only between jobs with the same stamp.
const COMPILED: &str = "troupe-compiled";

/// How a job's steps have ended. A job that is cancelled keeps nothing, so that it ends at once.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Succeeded,
    /// The job may have used only a part of what it needs, and a stopped tool may have left half a file.
    Failed,
}

/// Call when the command has all of its other variables.
pub fn connect(command: &mut Command, control: &Path, workspace: &Path) {
    let Some(step) = Step::of(command, workspace) else { return };
    // A tool whose file cannot be written does all of its work, as without a cache.
    let _unconnected = [
        ccache::connect(&step, command, control),
        kept::go::connect(&step, command, control)
            .inspect_err(|error| build_cache::warn("connect Go's cache", error)),
        rust::connect(&step, command, control),
        gradle::connect(&step, command),
    ];
}

/// Returns a link to this program. Its name says which wrapper to be.
fn link_wrapper(control: &Path, name: &str) -> io::Result<PathBuf> {
    let wrapper = control.join(name);
    if !wrapper.is_symlink() {
        std::os::unix::fs::symlink(std::env::current_exe()?, &wrapper)?;
    }
    Ok(wrapper)
}

/// Returns the user of this process. What one user has cached in a job, another may not be able to write to.
fn user_id() -> io::Result<u32> {
    Ok(std::fs::metadata("/proc/self")?.uid())
}
