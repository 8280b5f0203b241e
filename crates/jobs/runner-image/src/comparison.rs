//! Decides whether a new image may replace the one that jobs get. Pure.

use domain::{MissingKind, MissingTool};

use crate::Error;
use crate::recipe::version_numbers;

/// The tools that each version has added to the definition. An older image lacks them without saying so.
const ADDED_TOOLS: [(&str, &[&str]); 1] = [(
    "0.5.0",
    &[
        "ansible",
        "az",
        "gcloud",
        "helm",
        "kind",
        "kubectl",
        "kustomize",
        "packer",
        "pulumi",
        "pwsh",
        "the newest aws",
        "the newest gh",
    ],
)];
/// Tools with what they need. An image that lacks both names only the second.
const DEPENDENCIES: [(&str, &str); 2] =
    [("ChromeDriver", "Google Chrome"), ("the stable Rust toolchain", "Rust")];

/// The image that a build is to replace.
#[derive(Debug, Clone)]
pub(crate) struct Predecessor {
    pub(crate) missing: Vec<String>,
    /// The version of the binary that built it.
    pub(crate) version: String,
    pub(crate) has_same_recipe: bool,
    pub(crate) has_few_tools: bool,
    /// Set if the image is still fresh, and is built again only for what it lacks.
    pub(crate) is_under_repair: bool,
}

impl Predecessor {
    /// Refuses an image that has lost a tool. Also refuses a repair that has gained nothing, because each new image
    /// travels to all nodes and outdates their snapshots.
    pub(crate) fn check_successor(&self, missing: &[String]) -> Result<(), Error> {
        let has_same_base = self.has_same_recipe
            && lacks(&self.missing, MissingKind::Base) == lacks(missing, MissingKind::Base);
        let lost = select(missing, |tool| match tool.kind {
            MissingKind::Failed => self.has(tool.name),
            MissingKind::Unavailable => has_same_base && self.has(tool.name),
            MissingKind::Unwanted | MissingKind::Base => false,
        });
        if !lost.is_empty() {
            return Err(Error::LostTools(lost));
        }
        let is_gained = |old: MissingTool<'_>| old.needs_repair() && !names(missing, old.name);
        if self.is_under_repair && !MissingTool::parse_all(&self.missing).any(is_gained) {
            return Err(Error::NotRepaired(select(missing, |tool| tool.needs_repair())));
        }
        Ok(())
    }

    /// Returns whether a build on the fallback base could improve on this image. Jobs that have their own base keep it.
    pub(crate) fn allows_fallback(&self) -> bool {
        lacks(&self.missing, MissingKind::Base)
            && (!self.is_under_repair || lacks(&self.missing, MissingKind::Failed))
    }

    fn has(&self, tool: &str) -> bool {
        let predates = |version: &str| version_numbers(&self.version) < version_numbers(version);
        // The full image has had yq for longer than the small one.
        let is_newer = ADDED_TOOLS.iter().any(|(version, tools)| predates(version) && tools.contains(&tool))
            || self.has_few_tools && tool == "yq" && predates("0.5.0");
        let lacks_dependency =
            DEPENDENCIES.iter().any(|(name, needed)| *name == tool && names(&self.missing, needed));
        !is_newer && !lacks_dependency && !names(&self.missing, tool)
    }
}

fn lacks(missing: &[String], kind: MissingKind) -> bool {
    MissingTool::parse_all(missing).any(|tool| tool.kind == kind)
}

fn names(missing: &[String], name: &str) -> bool {
    MissingTool::parse_all(missing).any(|tool| tool.name == name)
}

fn select(missing: &[String], is_wanted: impl Fn(MissingTool<'_>) -> bool) -> Vec<String> {
    missing.iter().filter(|line| is_wanted(MissingTool::parse(line))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NO_PACKAGE: &str = "zsync: the base has no such package";

    fn lines(lines: &[&str]) -> Vec<String> {
        lines.iter().map(|line| (*line).to_owned()).collect()
    }

    fn lacking(missing: &[&str]) -> Predecessor {
        Predecessor {
            missing: lines(missing),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            has_same_recipe: true,
            has_few_tools: false,
            is_under_repair: false,
        }
    }

    fn accepts(old: &Predecessor, missing: &[&str]) -> bool {
        old.check_successor(&lines(missing)).is_ok()
    }

    #[test]
    fn image_may_lack_only_what_the_last_one_lacked() {
        let old = lacking(&["yq: 404", "Google Chrome: 503"]);
        assert!(accepts(&old, &[]) && accepts(&old, &["yq: timed out", "ChromeDriver: 404"]));
        let refusal = old.check_successor(&lines(&["yq: 404", "Gradle: 503", NO_PACKAGE]));
        assert!(matches!(refusal, Err(Error::LostTools(lost)) if lost == ["Gradle: 503", NO_PACKAGE]));
    }

    #[test]
    fn new_settings_drop_a_tool_only_on_purpose() {
        let old = Predecessor { has_same_recipe: false, ..lacking(&[]) };
        let allowed = MissingTool::parse("Gradle: 503").allowed_line();
        assert!(accepts(&old, &["yq: no URL is set for its download", NO_PACKAGE, &allowed]));
        assert!(!accepts(&old, &["Gradle: 503"]));
    }

    #[test]
    fn tool_that_an_upgrade_adds_cannot_be_lost() {
        let old = Predecessor { version: "0.4.0".to_owned(), has_same_recipe: false, ..lacking(&[]) };
        assert!(accepts(&old, &["helm: 503"]) && !accepts(&lacking(&[]), &["helm: 503"]));
        assert!(!accepts(&old, &["yq: 503"]));
        assert!(accepts(&Predecessor { has_few_tools: true, ..old }, &["yq: 503"]));
    }

    #[test]
    fn repair_must_gain_a_tool_and_lose_none() {
        let old = Predecessor { is_under_repair: true, ..lacking(&["yq: 503", "helm: 503"]) };
        assert!(accepts(&old, &["yq: 503"]));
        assert!(!accepts(&old, &["yq: 404", "helm: 404"]) && !accepts(&old, &["kind: 503"]));
    }

    #[test]
    fn fallback_replaces_only_a_fallback_and_yields_to_the_own_base() {
        let fallback = lacking(&[&MissingTool::fallback_line("ubuntu:24.04", "debian:13", "dpkg failed")]);
        assert!(fallback.allows_fallback() && !lacking(&["yq: 503"]).allows_fallback());
        let fresh = Predecessor { is_under_repair: true, ..fallback };
        assert!(!fresh.allows_fallback());
        assert!(accepts(&fresh, &[NO_PACKAGE]) && !accepts(&fresh, &["yq: 503"]));
    }
}
