//! Parses the `path` input of a cache: globs, one per line, each in the workspace, in the home directory of
//! the job's container, or elsewhere in that container. Pure.

use std::path::Path;

use common::system::System;
use sha2::{Digest, Sha256};

use super::Error;
use crate::artifacts::globs::{Globs, pattern_lines};

/// Maximum size of a cache's `path` input.
const MAX_BYTES: usize = 16 * 1024;
/// Top-level container directories that cannot be cached, because they belong to the kernel or to the node.
const SYSTEM_DIRECTORIES: [&str; 5] = ["proc", "sys", "dev", "troupe", "troupe-init"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Root {
    /// The job's workspace, on the node's disk.
    Workspace,
    /// The home directory in the job's container.
    Home,
    /// Anywhere else in the container.
    Container,
}

impl Root {
    pub const ALL: [Self; 3] = [Self::Workspace, Self::Home, Self::Container];

    /// Returns the top-level directory under which this root's files are stored in an archive.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Workspace => "workspace",
            Self::Home => "home",
            Self::Container => "container",
        }
    }
}

#[derive(Debug)]
pub struct Paths {
    /// The pattern lines as the workflow wrote them. They determine the cache's version.
    lines: Vec<String>,
    globs: [Globs; 3],
}

impl Paths {
    /// Parses a cache's `path` input. `workspace` is the workspace's path as the job sees it.
    ///
    /// # Errors
    /// [`Error::BadPath`] if the list is empty or too long, or names a path that cannot be cached.
    pub fn parse(text: &str, workspace: &str) -> Result<Self, Error> {
        Self::parse_on(System::Linux, text, workspace)
    }

    /// Like [`Self::parse`], but ignores case on Windows.
    pub fn parse_on(system: System, text: &str, workspace: &str) -> Result<Self, Error> {
        if text.len() > MAX_BYTES {
            return Err(Error::BadPath { path: excerpt(text), why: "the list has more than 16384 bytes" });
        }
        let mut found = [Vec::new(), Vec::new(), Vec::new()];
        let mut kept = Vec::new();
        for (includes, line) in pattern_lines(text) {
            let (root, rest) = split_root(line, workspace)?;
            found[root as usize].push((includes, rest));
            kept.push(format!("{}{line}", if includes { "" } else { "!" }));
        }
        if !found.iter().flatten().any(|(includes, _)| *includes) {
            return Err(Error::BadPath { path: excerpt(text), why: "no path is given" });
        }
        let [workspace, home, container] = found.map(|patterns| Globs::on_system(system, patterns));
        let globs =
            [workspace.map_err(Error::from)?, home.map_err(Error::from)?, container.map_err(Error::from)?];
        Ok(Self { lines: kept, globs })
    }

    /// Gives the cache a version that no other system's caches have, as GitHub does without `enableCrossOsArchive`.
    #[must_use]
    pub fn only_for_windows(mut self) -> Self {
        // No pattern has a line break.
        self.lines.push("\nwindows".to_owned());
        self
    }

    /// Returns a digest of the paths and the archive format. A cache is restored only if its version matches.
    #[must_use]
    pub fn version(&self) -> [u8; 32] {
        let mut hasher = Sha256::new();
        for line in &self.lines {
            hasher.update(line);
            hasher.update("|");
        }
        hasher.update("tar|zstd|1");
        hasher.finalize().into()
    }

    #[must_use]
    pub(crate) fn globs(&self, root: Root) -> &Globs {
        &self.globs[root as usize]
    }

    /// Returns the directories in which a search must start, relative to `root`. An empty string means `root`
    /// itself.
    #[must_use]
    pub fn search_roots(&self, root: Root) -> Vec<String> {
        self.globs(root).search_roots().into_iter().map(|head| head.join("/")).collect()
    }

    /// Returns whether an archive made from these patterns could contain `path`.
    #[must_use]
    pub fn may_contain(&self, root: Root, path: &Path) -> bool {
        let globs = self.globs(root);
        // The parent directories of a selected file are stored with it.
        globs.matches(path) || globs.may_match_below(path)
    }
}

fn split_root<'a>(line: &'a str, workspace: &str) -> Result<(Root, &'a str), Error> {
    let bad = |why| Error::BadPath { path: excerpt(line), why };
    if line.contains(char::is_control) {
        return Err(bad("control characters are not allowed"));
    }
    if line.split('/').any(|part| part == "..") {
        return Err(bad("`..` is not supported: use a path from the workspace, from ~ or from /"));
    }
    let inside = |root: &str| {
        let rest = line.strip_prefix(root)?;
        (rest.is_empty() || rest.starts_with('/')).then(|| rest.trim_start_matches('/'))
    };
    if let Some(rest) = inside(workspace.trim_end_matches('/')) {
        return Ok((Root::Workspace, rest));
    }
    if let Some(rest) = inside("~") {
        return Ok((Root::Home, rest));
    }
    let Some(rest) = line.strip_prefix('/') else { return Ok((Root::Workspace, line)) };
    let first = rest.split('/').find(|part| !matches!(*part, "" | ".")).unwrap_or_default();
    if first.is_empty() || first.contains(['*', '?', '[', '{', '\\']) {
        return Err(bad("cannot cache a whole file system: name a directory"));
    }
    if SYSTEM_DIRECTORIES.contains(&first) {
        return Err(bad("this directory does not belong to the job"));
    }
    Ok((Root::Container, rest))
}

fn excerpt(text: &str) -> String {
    text.chars().filter(|c| !c.is_control()).take(200).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cache_paths_are_sorted_by_root() -> Result<(), Error> {
        let paths = Paths::parse(
            "node_modules\n~/.cargo/registry\n/opt/tool/*/x\n/workspace/target\n!~/.cargo/registry/src",
            "/workspace",
        )?;
        assert_eq!(paths.search_roots(Root::Workspace), ["node_modules", "target"]);
        assert_eq!(paths.search_roots(Root::Home), [".cargo/registry"]);
        assert_eq!(paths.search_roots(Root::Container), ["opt/tool"]);
        for (root, path, holds) in [
            (Root::Workspace, "node_modules/a/b", true),
            (Root::Workspace, "target", true),
            (Root::Workspace, "src/x", false),
            (Root::Home, ".cargo", true),
            (Root::Home, ".cargo/registry/index", true),
            (Root::Home, ".cargo/bin", false),
            (Root::Home, ".ssh/id", false),
            (Root::Container, "opt/tool/1/x", true),
            (Root::Container, "etc/passwd", false),
        ] {
            assert_eq!(paths.may_contain(root, Path::new(path)), holds, "{root:?} {path}");
        }
        assert!(!paths.globs(Root::Home).matches(Path::new(".cargo/registry/src/x")));
        Ok(())
    }

    #[test]
    fn paths_that_cannot_be_cached_are_refused() {
        for (text, words) in [
            ("", "no path is given"),
            ("# only\n!this", "no path is given"),
            ("/", "whole file system"),
            ("/*", "whole file system"),
            ("/proc/self", "not"),
            ("/dev", "not"),
            ("/troupe/permit", "not"),
            ("../x", "`..`"),
            ("~/../etc", "`..`"),
            ("a\0b", "control"),
            (&"x\n".repeat(MAX_BYTES), "16384"),
        ] {
            let error = Paths::parse(text, "/workspace").err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(words), "{text:.20}: {error}");
        }
    }

    #[test]
    fn cache_version_depends_on_paths_and_their_order() -> Result<(), Error> {
        let version = |text| Ok::<_, Error>(Paths::parse(text, "/workspace")?.version());
        assert_eq!(version("a\nb")?, version(" a \n\n# c\nb\n")?);
        assert_ne!(version("a\nb")?, version("b\na")?);
        assert_ne!(version("a\nb")?, version("ab")?);
        assert_ne!(version("a\n!b")?, version("a\nb")?);
        Ok(())
    }
}
