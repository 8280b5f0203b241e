//! Tells the builds among Turborepo's tasks from its tests. A request has only a task's hash, but its archive has the
//! task's log, as `.turbo/turbo-TASK.log`.

use std::io::{self, Read};

const BUILD_TASKS: [&str; 2] = ["build", "compile"];
/// An archive that is larger than this many times its compressed size is not read to its end.
const MAX_RATIO: u64 = 200;

/// Returns whether the archive is that of a task such as `build` or `build:web`, and has files. Without files, a hit
/// would leave out what the task writes but does not declare. Blocking.
pub(super) fn is_build_with_outputs(archive: impl Read, size: u64) -> io::Result<bool> {
    let mut archive = tar::Archive::new(zstd::Decoder::new(archive)?.take(size.saturating_mul(MAX_RATIO)));
    let mut is_build = false;
    let mut has_outputs = false;
    for entry in archive.entries()? {
        let entry = entry?;
        let path = format!("/{}", entry.path()?.display());
        match path.rsplit_once("/.turbo/turbo-").and_then(|(_, name)| name.strip_suffix(".log")) {
            Some(task) if BUILD_TASKS.contains(&task.split("$colon$").next().unwrap_or(task)) => {
                is_build = true
            }
            Some(_) => return Ok(false),
            None => has_outputs |= entry.header().entry_type().is_file(),
        }
    }
    Ok(is_build && has_outputs)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_kept(paths: &[&str]) -> bool {
        let mut archive = tar::Builder::new(Vec::new());
        for path in paths {
            let mut header = tar::Header::new_gnu();
            header.set_size(0);
            archive.append_data(&mut header, path, io::empty()).unwrap();
        }
        let packed = zstd::encode_all(&archive.into_inner().unwrap()[..], 0).unwrap();
        is_build_with_outputs(&packed[..], packed.len() as u64).unwrap()
    }

    #[test]
    fn only_builds_with_outputs_are_kept() {
        assert!(is_kept(&["a/.turbo/turbo-build.log", "a/dist/a.js"]));
        assert!(is_kept(&[".turbo/turbo-build$colon$web.log", "dist/a.js"]));
        assert!(!is_kept(&["a/.turbo/turbo-build.log"]));
        assert!(!is_kept(&["a/dist/a.js"]));
        assert!(!is_kept(&["a/.turbo/turbo-test.log", "a/coverage/index.html"]));
        assert!(!is_kept(&["a/.turbo/turbo-build.log", "a/.turbo/turbo-build-and-test.log", "a/dist/a.js"]));
    }
}
