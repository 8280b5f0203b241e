//! The volumes that a container may mount.

use domain::{AttemptId, RepoId, VolumeScope, VolumeSet};

use super::NotAllowed;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    /// The repository that owns the volume, and its name there. None for an anonymous volume, which is
    /// removed with its container.
    pub name: Option<(RepoId, String)>,
    /// The path in the container.
    pub path: String,
    pub read_only: bool,
}

/// Paths in a container that belong to the node or the engine.
const RESERVED_PATHS: [&str; 5] = ["/troupe", "/troupe-init", "/proc", "/sys", "/dev"];

/// Name prefix of the volumes that the node creates itself. Workflows may not use it.
const RESERVED_VOLUME_PREFIX: &str = "troupe.";

impl Volume {
    /// Returns the tool cache volume to mount at `path`. `image` is the id of the image that supplies its
    /// initial content. Each `generation` is another volume.
    #[must_use]
    pub fn for_tools(repo: RepoId, slot: u16, image: &str, generation: Option<u32>, path: &str) -> Self {
        let image = image.trim_start_matches("sha256:");
        let generation = generation.map(|number| format!("-{number}")).unwrap_or_default();
        let name = format!("{RESERVED_VOLUME_PREFIX}tools-{slot}-{image:.12}{generation}");
        Self { name: Some((repo, name)), path: path.to_owned(), read_only: false }
    }

    /// Renames the volume for `set`: anonymous for a job, unchanged for the first generation of branches, otherwise
    /// prefixed.
    #[must_use]
    pub fn scoped_to(self, set: VolumeSet) -> Self {
        let prefix = match (set.scope, set.generation) {
            (VolumeScope::Job, _) => None,
            // Branches get the plain names, because before release 0.3 every branch could write to those
            // volumes.
            (VolumeScope::Branches, 0) => Some(String::new()),
            (VolumeScope::Branches, number) => Some(format!("{RESERVED_VOLUME_PREFIX}branches.{number}-")),
            (VolumeScope::ProtectedRefs, 0) => Some(format!("{RESERVED_VOLUME_PREFIX}protected-")),
            (VolumeScope::ProtectedRefs, number) => {
                Some(format!("{RESERVED_VOLUME_PREFIX}protected.{number}-"))
            }
        };
        let name = self.name.zip(prefix).map(|((repo, name), prefix)| (repo, prefix + &name));
        Self { name, ..self }
    }

    /// Renames the volume so that only the containers of `attempt` find it.
    #[must_use]
    pub fn shared_within(self, attempt: AttemptId) -> Self {
        let name = self.name.map(|(repo, name)| (repo, Self::prefix_within(attempt) + &name));
        Self { name, ..self }
    }

    /// Returns how the names of [`Self::shared_within`] begin.
    #[must_use]
    pub fn prefix_within(attempt: AttemptId) -> String {
        format!("{RESERVED_VOLUME_PREFIX}job.{}.{}-", attempt.job, attempt.number)
    }

    /// Returns the set for which [`Self::scoped_to`] gives this name. None for a volume of the node, such as a tool cache.
    #[must_use]
    pub fn set_of(name: &str) -> Option<VolumeSet> {
        let Some(reserved) = name.strip_prefix(RESERVED_VOLUME_PREFIX) else {
            return Some(VolumeSet { scope: VolumeScope::Branches, generation: 0 });
        };
        let (prefix, _) = reserved.split_once('-')?;
        let (scope, generation) = prefix.split_once('.').unwrap_or((prefix, "0"));
        let scope = match scope {
            "branches" => VolumeScope::Branches,
            "protected" => VolumeScope::ProtectedRefs,
            _ => return None,
        };
        Some(VolumeSet { scope, generation: generation.parse().ok()? })
    }

    /// Parses `name:/path`, `name:/path:ro` or `/path`.
    ///
    /// # Errors
    /// Returns [`NotAllowed`] for a host directory, an invalid name or path, or a named volume in a
    /// job without a repository.
    pub fn parse(text: &str, repo: Option<RepoId>) -> Result<Self, NotAllowed> {
        let refused = |why: &str| {
            let shown: String = text.chars().filter(|c| !c.is_control()).take(200).collect();
            NotAllowed { action: "mount a volume", why: format!("{shown:?}: {why}") }
        };
        let mut parts = text.split(':');
        let first = parts.next().unwrap_or_default();
        let second = parts.next();
        let mode = parts.next();
        if parts.next().is_some() {
            return Err(refused("it has more parts than NAME:/PATH:ro"));
        }
        let read_only = match mode {
            None | Some("rw") => false,
            Some("ro") => true,
            Some(_) => return Err(refused("the mode after the path is neither ro nor rw")),
        };
        let (name, path) = match second {
            None => (None, first),
            Some(_) if first.contains(['/', '\\', '~']) || first.starts_with('.') => {
                return Err(refused(
                    "directories of the host cannot be mounted; name a volume, as in data:/var/lib/data",
                ));
            }
            Some(path) => (Some(first), path),
        };
        let is_valid_byte = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_' | b'.');
        if name.is_some_and(|name| name.is_empty() || name.len() > 100 || !name.bytes().all(is_valid_byte)) {
            return Err(refused("a volume's name has 1 to 100 letters, digits, '-', '_' and '.'"));
        }
        if name.is_some_and(|name| name.starts_with(RESERVED_VOLUME_PREFIX)) {
            return Err(refused("names that begin with `troupe.` belong to the node; choose another"));
        }
        let plain = path.split('/').skip(1).all(|part| !matches!(part, "" | "." | ".."));
        if !path.starts_with('/') || !plain || path.contains(char::is_control) {
            return Err(refused("the path is not absolute and plain, as in data:/var/lib/data"));
        }
        let below =
            |taken: &&str| path.strip_prefix(*taken).is_some_and(|r| r.is_empty() || r.starts_with('/'));
        if RESERVED_PATHS.iter().any(below) {
            return Err(refused("nothing can be mounted there"));
        }
        let name = match (name, repo) {
            (None, _) => None,
            (Some(name), Some(repo)) => Some((repo, name.to_owned())),
            (Some(_), None) => {
                return Err(refused("named volumes belong to a repository, but this job has none"));
            }
        };
        Ok(Self { name, path: path.to_owned(), read_only })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_tells_the_set_of_a_volume_and_tool_caches_have_none() -> Result<(), NotAllowed> {
        let set_of = |volume: Volume| volume.name.and_then(|(_, name)| Volume::set_of(&name));
        for scope in [VolumeScope::Branches, VolumeScope::ProtectedRefs] {
            for generation in [0, 12] {
                let set = VolumeSet { scope, generation };
                assert_eq!(set_of(Volume::parse("tools-1.2:/x", Some(RepoId(7)))?.scoped_to(set)), Some(set));
            }
        }
        assert_eq!(set_of(Volume::for_tools(RepoId(7), 0, "sha256:ab", Some(1), "/x")), None);
        Ok(())
    }

    /// Row 37.
    #[test]
    fn volumes_are_named_and_never_host_directories() -> Result<(), NotAllowed> {
        let repo = Some(RepoId(7));
        let named = |path: &str, read_only| Volume {
            name: Some((RepoId(7), "data".to_owned())),
            path: path.to_owned(),
            read_only,
        };
        assert_eq!(Volume::parse("data:/var/lib/data", repo)?, named("/var/lib/data", false));
        assert_eq!(Volume::parse("data:/x:ro", repo)?, named("/x", true));
        assert_eq!(Volume::parse("/scratch", None)?.name, None);
        for (text, error_text) in [
            ("/:/host", "directories of the host"),
            ("/var/run/docker.sock:/var/run/docker.sock", "directories of the host"),
            ("./x:/x", "directories of the host"),
            ("~/x:/x", "directories of the host"),
            ("..:/x", "directories of the host"),
            ("a/../../b:/x", "directories of the host"),
            ("data:x", "not absolute and plain"),
            ("data:/a/../b", "not absolute and plain"),
            ("data:/", "not absolute and plain"),
            ("data:/troupe", "nothing can be mounted"),
            ("data:/troupe/control", "nothing can be mounted"),
            ("data:/proc/1", "nothing can be mounted"),
            ("data:/x:rshared", "neither ro nor rw"),
            ("data:/x:ro:z", "more parts"),
            (":/x", "1 to 100"),
            ("troupe.tools-0:/x", "belong to the node"),
            ("", "not absolute"),
        ] {
            let error = Volume::parse(text, repo).err().map(|e| e.to_string()).unwrap_or_default();
            assert!(error.contains(error_text), "{text}: {error}");
        }
        let of_none = Volume::parse("data:/x", None).err().map(|e| e.to_string()).unwrap_or_default();
        assert!(of_none.contains("this job has none"), "{of_none}");
        Ok(())
    }
}
