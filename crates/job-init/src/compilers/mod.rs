//! Connects the compilers of a script to the build cache (docs/reference/caches.md). A tool for which the job has
//! settings of its own is left alone.

mod base64;
mod bazel;
mod build_cache;
mod ccache;
pub mod downloads;
pub mod go;
mod gradle;
pub mod rust;
mod step;
mod turborepo;

use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

use downloads::Downloads;
use step::Step;

const URL_VARIABLE: &str = "TROUPE_BUILD_CACHE_URL";

/// Call when the command has all of its other variables.
pub fn connect(command: &mut Command, control: &Path, workspace: &Path, downloads: &Downloads) {
    let Some(step) = Step::of(command, workspace) else { return };
    downloads.restore(&step);
    ccache::connect(&step, command);
    turborepo::connect(&step, command);
    // A tool whose file cannot be written does all of its work, as without a cache.
    let _unconnected = [
        go::connect(&step, command),
        rust::connect(&step, command, control),
        gradle::connect(&step, command),
        bazel::connect(&step),
    ];
}

/// Returns the user of this process. What one user has cached in a job, another may not be able to write to.
fn user_id() -> io::Result<u32> {
    Ok(std::fs::metadata("/proc/self")?.uid())
}
