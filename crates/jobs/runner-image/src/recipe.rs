//! All that an image is built from, and the name that it gets in Docker. Pure.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::{fmt, io};

use containers::runner_images::REPOSITORY;
use domain::{MissingTool, Timestamp};
use sha2::{Digest as _, Sha256};

use crate::settings::{APT_MIRROR, Settings, Variant};

/// The files of config/runner-image, by name.
const DEFINITION: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/definition.rs"));
/// Empty in the definition, so that all nodes of a cluster agree on a recipe.
const PRIVATE_CAS: &str = "private-cas.pem";

#[derive(Debug, Clone)]
pub(crate) struct Recipe {
    pub(crate) variant: Variant,
    may_lack: Vec<String>,
    pub(crate) arguments: BTreeMap<String, String>,
    /// Changes with the definition and the settings.
    pub(crate) id: String,
}

impl Recipe {
    pub(crate) fn new(variant: Variant, settings: &Settings) -> Self {
        let mut arguments = settings.arguments.clone();
        let may_lack = settings.may_lack.clone();
        let tools = if variant.has_few_tools { "few" } else { "all" };
        arguments.insert("TOOLS".to_owned(), tools.to_owned());
        arguments.insert("IMAGE_OS".to_owned(), variant.os.clone());
        let mut hash = Sha256::new().chain_update(format!("{variant:?} {arguments:?} {may_lack:?}"));
        for (name, bytes) in DEFINITION {
            hash.update(format!("{name} {}\n", bytes.len()));
            hash.update(bytes);
        }
        Self { variant, may_lack, arguments, id: hex::encode(&hash.finalize()[..6]) }
    }

    /// Returns the same recipe on the fallback base. `line` says why, and goes into the image.
    pub(crate) fn on_fallback(&self, base: &str, line: &str) -> Self {
        let mut recipe = self.clone();
        base.clone_into(&mut recipe.variant.base);
        // The mirror has the packages of another distribution.
        recipe.arguments.remove(APT_MIRROR);
        recipe.arguments.insert("FALLBACK".to_owned(), line.to_owned());
        recipe
    }

    /// Marks the lines of the missing tools that the settings do without.
    pub(crate) fn mark_allowed(&self, mut missing: Vec<String>) -> Vec<String> {
        for line in &mut missing {
            let tool = MissingTool::parse(line);
            if self.may_lack.iter().any(|name| name.eq_ignore_ascii_case(tool.name)) {
                *line = tool.allowed_line();
            }
        }
        missing
    }
}

/// Returns a binary's version in a form that can be compared.
pub(crate) fn version_numbers(version: &str) -> Vec<u64> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

/// Returns the definition as a context for `docker build`.
pub(crate) fn definition(private_cas: &str) -> io::Result<Vec<u8>> {
    let fill = |&(name, bytes): &(&'static str, &'static [u8])| {
        (name, if name == PRIVATE_CAS { private_cas.as_bytes() } else { bytes })
    };
    pack(&Vec::from_iter(DEFINITION.iter().map(fill)))
}

pub(crate) fn pack(files: &[(&str, &[u8])]) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, bytes) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(bytes.len() as u64);
        header.set_mode(0o644);
        archive.append_data(&mut header, name, *bytes)?;
    }
    archive.into_inner()
}

/// The name of one build of an image in Docker. A node can tell from it whether an image that it finds will do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageTag {
    pub name: String,
    pub(crate) recipe: String,
    /// When the build began.
    pub built_at: Timestamp,
}

impl ImageTag {
    /// Parses the name of a build, or of its variant for another user.
    #[must_use]
    pub fn of_variant(image: &str) -> Option<Self> {
        image.split('_').next()?.parse().ok()
    }
}

impl fmt::Display for ImageTag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{REPOSITORY}:{}-{}-{}", self.name, self.recipe, self.built_at.0)
    }
}

impl FromStr for ImageTag {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let tag = text.strip_prefix(REPOSITORY).and_then(|rest| rest.strip_prefix(':')).ok_or(())?;
        let (rest, built_at) = tag.rsplit_once('-').ok_or(())?;
        let (name, recipe) = rest.rsplit_once('-').ok_or(())?;
        let built_at = Timestamp(built_at.parse().map_err(drop)?);
        Ok(Self { name: name.to_owned(), recipe: recipe.to_owned(), built_at })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recipe_changes_with_base_tools_and_packages() {
        let id = |base: &str, has_few_tools, packages: &str| {
            let variant = Variant {
                base: base.to_owned(),
                fallback_base: None,
                os: "ubuntu24".to_owned(),
                has_few_tools,
            };
            let arguments = [("PACKAGES".to_owned(), packages.to_owned())].into();
            Recipe::new(variant, &Settings { arguments, ..Settings::default() }).id
        };
        assert_eq!(id("a", false, ""), id("a", false, ""));
        for other in [id("b", false, ""), id("a", true, ""), id("a", false, "jq")] {
            assert_ne!(id("a", false, ""), other);
        }
    }

    #[test]
    fn definition_has_a_dockerfile() {
        assert!(DEFINITION.iter().any(|(name, _)| *name == "Dockerfile"));
    }

    #[test]
    fn tag_is_read_as_it_was_written() {
        let tag =
            ImageTag { name: "ubuntu-22.04".to_owned(), recipe: "ab".to_owned(), built_at: Timestamp(7) };
        assert_eq!(tag.to_string().parse(), Ok(tag));
        assert_eq!("debian:a-b-7".parse::<ImageTag>(), Err(()));
    }
}
