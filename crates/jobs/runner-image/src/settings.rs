//! What an administrator has set, and which images follow from it. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::Labels;
use domain::settings::Values;

/// The image for jobs whose labels have no image of their own.
pub const DEFAULT_NAME: &str = "ubuntu-latest";
const SLIM_NAME: &str = "ubuntu-slim";
/// The release of Ubuntu that `ubuntu-latest` stands for.
const LATEST_VERSION: &str = "24.04";
const OTHER_VERSIONS: [&str; 2] = ["22.04", "26.04"];
/// The base on which the definition is tested.
const TESTED_BASE: &str = "debian:13";
/// The argument that names a mirror of the base's packages.
pub(crate) const APT_MIRROR: &str = "APT_MIRROR";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Settings {
    /// Replaces Ubuntu as the base of all images. None gives each label its release of Ubuntu.
    pub base: Option<String>,
    /// Bases by label.
    pub bases: BTreeMap<String, String>,
    /// The base for any image whose first build fails. None chooses Debian, where no setting speaks against that.
    pub fallback_base: Option<String>,
    /// The tools whose loss does not keep an image from replacing the last one.
    pub may_lack: Vec<String>,
    /// The arguments of the definition that all images get: packages and addresses.
    pub arguments: BTreeMap<String, String>,
    /// An image is built again at this age.
    pub refresh_after: Duration,
    /// The values under which the node announces these settings.
    pub announced: Values,
    /// Describes the mirrors and CAs through which a build downloads. A change begins the build again.
    pub route: String,
}

/// What sets one image apart from the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Variant {
    pub(crate) base: String,
    pub(crate) fallback_base: Option<String>,
    /// The value of `ImageOS`, by which actions choose their downloads.
    pub(crate) os: String,
    pub(crate) has_few_tools: bool,
}

impl Settings {
    /// Returns the base of the image [`DEFAULT_NAME`].
    #[must_use]
    pub fn default_base(&self) -> String {
        self.variants().remove(DEFAULT_NAME).map(|variant| variant.base).unwrap_or_default()
    }

    /// Returns the images by name.
    pub(crate) fn variants(&self) -> BTreeMap<String, Variant> {
        let ubuntu = |version| format!("ubuntu:{version}");
        let latest = self.base.clone().unwrap_or_else(|| ubuntu(LATEST_VERSION));
        let mut bases =
            BTreeMap::from([DEFAULT_NAME, SLIM_NAME].map(|name| (name.to_owned(), latest.clone())));
        if self.base.is_none() {
            bases.extend(OTHER_VERSIONS.map(|version| (format!("ubuntu-{version}"), ubuntu(version))));
        }
        bases.extend(self.bases.iter().map(|(label, base)| (label.to_lowercase(), base.clone())));
        let variant = |(name, base): (String, String)| {
            let version = name.strip_prefix("ubuntu-").filter(|rest| rest.starts_with(char::is_numeric));
            let year = version.unwrap_or(LATEST_VERSION).split('.').next().unwrap_or_default();
            let fallback_base = self.fallback_base_for(&name).filter(|fallback| *fallback != base);
            let variant = Variant {
                base,
                fallback_base,
                os: format!("ubuntu{year}"),
                has_few_tools: name == SLIM_NAME,
            };
            (name, variant)
        };
        bases.into_iter().map(variant).collect()
    }

    fn fallback_base_for(&self, name: &str) -> Option<String> {
        // Whoever names a base or a mirror may not want the node to ask Docker Hub and Debian.
        let has_own_source = self.base.is_some()
            || self.bases.keys().any(|label| label.eq_ignore_ascii_case(name))
            || self.arguments.get(APT_MIRROR).is_some_and(|url| !url.is_empty());
        self.fallback_base.clone().or_else(|| (!has_own_source).then(|| TESTED_BASE.to_owned()))
    }
}

/// Returns the name of the image for a job with these labels. `has_image` knows the names.
pub(crate) fn name_for_labels(labels: &Labels, has_image: impl Fn(&str) -> bool) -> String {
    let names = labels.iter().flat_map(|label| {
        let label = label.to_lowercase();
        let for_any_architecture = label.strip_suffix("-arm").map(str::to_owned);
        [Some(label), for_any_architecture]
    });
    names.flatten().find(|name| has_image(name)).unwrap_or_else(|| DEFAULT_NAME.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(settings: &Settings, labels: &[&str]) -> String {
        let variants = settings.variants();
        let labels = labels.iter().map(|label| (*label).to_owned()).collect();
        let Variant { base, os, has_few_tools, .. } =
            &variants[&name_for_labels(&labels, |name| variants.contains_key(name))];
        format!("{base} {os} {has_few_tools}")
    }

    #[test]
    fn each_label_gets_its_release_of_ubuntu() {
        for (labels, expected) in [
            (&["ubuntu-latest"][..], "ubuntu:24.04 ubuntu24 false"),
            (&["ubuntu-24.04"], "ubuntu:24.04 ubuntu24 false"),
            (&["self-hosted", "Ubuntu-22.04"], "ubuntu:22.04 ubuntu22 false"),
            (&["ubuntu-26.04-arm"], "ubuntu:26.04 ubuntu26 false"),
            (&["ubuntu-slim"], "ubuntu:24.04 ubuntu24 true"),
            (&["self-hosted", "linux"], "ubuntu:24.04 ubuntu24 false"),
        ] {
            assert_eq!(chosen(&Settings::default(), labels), expected, "{labels:?}");
        }
    }

    #[test]
    fn debian_is_the_fallback_unless_the_settings_name_a_source() {
        let fallback = |settings: &Settings| settings.variants()[DEFAULT_NAME].fallback_base.clone();
        let entry = |name: &str| [(name.to_owned(), "own".to_owned())].into();
        assert_eq!(fallback(&Settings::default()).as_deref(), Some("debian:13"));
        for mut settings in [
            Settings { base: Some("own".to_owned()), ..Settings::default() },
            Settings { bases: entry(DEFAULT_NAME), ..Settings::default() },
            Settings { arguments: entry(APT_MIRROR), ..Settings::default() },
        ] {
            assert_eq!(fallback(&settings), None);
            settings.fallback_base = Some("other".to_owned());
            assert_eq!(fallback(&settings).as_deref(), Some("other"));
        }
    }

    #[test]
    fn one_base_replaces_all_releases_except_those_with_their_own() {
        let bases = [("ubuntu-26.04".to_owned(), "own:26".to_owned())].into();
        let settings = Settings { base: Some("debian:13".to_owned()), bases, ..Settings::default() };
        assert_eq!(chosen(&settings, &["ubuntu-22.04"]), "debian:13 ubuntu24 false");
        assert_eq!(chosen(&settings, &["ubuntu-slim"]), "debian:13 ubuntu24 true");
        assert_eq!(chosen(&settings, &["ubuntu-26.04"]), "own:26 ubuntu26 false");
    }
}
