//! Puts ccache before the distribution's compilers for C and C++.

use std::ffi::{OsStr, OsString};
use std::io;
use std::path::Path;
use std::process::Command;

use super::step::Step;
use super::{COMPILED, bazel, link_wrapper, preprocessor};

/// Where Debian and Fedora have the links that let ccache stand in for each installed compiler.
const LINKS: [&str; 2] = ["/usr/lib/ccache", "/usr/lib64/ccache"];

pub(super) fn connect(step: &Step, command: &mut Command, control: &Path) -> io::Result<()> {
    // In Bazel's sandbox, ccache cannot write.
    let is_wanted = step.leaves_to_init("cc", &["CCACHE_"]) && !bazel::is_used(step);
    let links = LINKS.iter().map(Path::new).find(|links| is_wanted && links.is_dir());
    if let Some(path) = links.and_then(|links| with_links(step.variable("PATH")?, links)) {
        command.env("CCACHE_PREFIX_CPP", link_wrapper(control, preprocessor::WRAPPER_NAME)?);
        command.env("PATH", path).env("CCACHE_REMOTE_STORAGE", format!("{}/{COMPILED}", step.url));
        // The direct mode misses a new header that hides another one.
        command.env("CCACHE_NODIRECT", "1");
        // ccache fails if it cannot write, as without a home, or after another user.
        command.env("CCACHE_DIR", step.temp.join("troupe-ccache")).env("CCACHE_UMASK", "000");
    }
    Ok(())
}

/// Puts the links right before the distribution's programs, so that a compiler which the job has installed comes first.
fn with_links(path: &OsStr, links: &Path) -> Option<OsString> {
    let mut path = Vec::from_iter(std::env::split_paths(path));
    let at = path
        .iter()
        .position(|directory| directory == Path::new("/usr/bin") || directory == Path::new("/bin"))?;
    path.insert(at, links.to_owned());
    std::env::join_paths(path).ok()
}
