//! The `[image]` configuration section. Its doc comments become `config/reference.toml`.

use std::collections::BTreeMap;
use std::time::Duration;

use domain::settings::{Value, Values};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Error;

/// What the runner images are built from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Image {
    /// Image of Ubuntu or Debian to build on, for all labels. Empty gives each label its release of Ubuntu.
    pub base: String,
    /// Bases for single labels, such as `{ "ubuntu-22.04" = "registry.example.com/ubuntu:22.04" }`. Each gets an
    /// image of its own.
    pub bases: BTreeMap<String, String>,
    /// Base for an image whose first build fails. Empty means `debian:13`, or none if you name a base or `apt_mirror`.
    pub fallback_base: String,
    /// Tools that a new image may lack although the last one has them, named as `troupe image` names them.
    pub may_lack: Vec<String>,
    /// More packages to install with apt. An unknown name fails the build.
    pub packages: Vec<String>,
    /// Days after which an image is built again, 1 to 3650.
    pub refresh_days: u64,
    /// Mirror of the base's packages, for the build and for jobs. Empty keeps the base's sources.
    pub apt_mirror: String,
    /// Registry for npm, yarn and corepack, for the build and for jobs. Empty keeps their defaults.
    pub npm_registry: String,
    /// Package index for pip, for the build and for jobs. Empty keeps its default.
    pub pip_index: String,
    /// Base URL of the builds of Node.js. Empty takes the base's package.
    pub node_url: String,
    /// Base URL of the builds of Go. Empty takes the base's package.
    pub go_url: String,
    /// Base URL of rustup and Rust. Empty takes the base's package of rustup, if it has one.
    pub rustup_url: String,
    /// Base URL of the releases of tools on GitHub, such as gh and yq. Empty leaves them out.
    pub github_url: String,
    /// Base URL of Gradle's distributions. Empty leaves Gradle out.
    pub gradle_url: String,
    /// Base URL of Chrome's package, for bases without Chromium. Empty leaves Chrome out.
    pub chrome_url: String,
    /// Base URL of ChromeDriver for that Chrome. Empty leaves it out.
    pub chromedriver_url: String,
    /// Base URL of the files that name the driver for each Chrome. Empty asks for Chrome's own version.
    pub chromedriver_versions_url: String,
    /// Base URL of the releases of Kubernetes. Empty leaves kubectl out.
    pub kubectl_url: String,
    /// Base URL of Helm's releases. Empty leaves Helm out.
    pub helm_url: String,
    /// Base URL of the AWS CLI. Empty takes the base's package, if it has one.
    pub aws_url: String,
    /// Source of the Azure CLI's package, which a job downloads at first use. Empty leaves az out.
    pub azure_cli_url: String,
    /// Source of the Google Cloud CLI's package, which a job downloads at first use. Empty leaves gcloud out.
    pub gcloud_url: String,
    /// Base URL of Packer, which a job downloads at first use. Empty leaves Packer out.
    pub packer_url: String,
    /// Set for a local run, whose node shares nothing.
    #[serde(skip)]
    pub is_for_local_run: bool,
}

impl Default for Image {
    fn default() -> Self {
        Self {
            base: String::new(),
            bases: BTreeMap::new(),
            fallback_base: String::new(),
            may_lack: Vec::new(),
            packages: Vec::new(),
            refresh_days: 7,
            apt_mirror: String::new(),
            npm_registry: String::new(),
            pip_index: String::new(),
            node_url: "https://nodejs.org/dist".to_owned(),
            go_url: "https://go.dev/dl".to_owned(),
            rustup_url: "https://static.rust-lang.org".to_owned(),
            github_url: "https://github.com".to_owned(),
            gradle_url: "https://services.gradle.org".to_owned(),
            chrome_url: "https://dl.google.com/linux/direct".to_owned(),
            chromedriver_url: "https://storage.googleapis.com/chrome-for-testing-public".to_owned(),
            chromedriver_versions_url: "https://googlechromelabs.github.io/chrome-for-testing".to_owned(),
            kubectl_url: "https://dl.k8s.io/release".to_owned(),
            helm_url: "https://get.helm.sh".to_owned(),
            aws_url: "https://awscli.amazonaws.com".to_owned(),
            azure_cli_url: "https://packages.microsoft.com/repos/azure-cli".to_owned(),
            gcloud_url: "https://packages.cloud.google.com/apt".to_owned(),
            packer_url: "https://releases.hashicorp.com/packer".to_owned(),
            is_for_local_run: false,
        }
    }
}

impl Image {
    pub(crate) fn urls(&self) -> [(&'static str, &String); 17] {
        [
            ("image.apt_mirror", &self.apt_mirror),
            ("image.npm_registry", &self.npm_registry),
            ("image.pip_index", &self.pip_index),
            ("image.node_url", &self.node_url),
            ("image.go_url", &self.go_url),
            ("image.rustup_url", &self.rustup_url),
            ("image.github_url", &self.github_url),
            ("image.gradle_url", &self.gradle_url),
            ("image.chrome_url", &self.chrome_url),
            ("image.chromedriver_url", &self.chromedriver_url),
            ("image.chromedriver_versions_url", &self.chromedriver_versions_url),
            ("image.kubectl_url", &self.kubectl_url),
            ("image.helm_url", &self.helm_url),
            ("image.aws_url", &self.aws_url),
            ("image.azure_cli_url", &self.azure_cli_url),
            ("image.gcloud_url", &self.gcloud_url),
            ("image.packer_url", &self.packer_url),
        ]
    }

    #[doc(hidden)]
    pub fn check(&self) -> Result<(), Error> {
        let invalid = |field, found: &str, expected: &str| {
            Err(Error::Invalid { field, found: format!("{found:?}"), expected: expected.to_owned() })
        };
        for (field, text) in self.urls().into_iter().filter(|(_, text)| !text.is_empty()) {
            if text.contains('@') {
                return invalid(
                    field,
                    super::MASK,
                    "a URL without a user and password, which every job could read",
                );
            }
            let is_web = url::Url::parse(text).is_ok_and(|url| matches!(url.scheme(), "http" | "https"));
            if !is_web || text.contains(char::is_whitespace) {
                return invalid(field, text, "an http or https URL, such as https://mirror.example.com/path");
            }
        }
        let consists_of = |text: &str, signs: &str| {
            text.starts_with(|c: char| c.is_ascii_alphanumeric())
                && text.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c))
        };
        if let Some(package) = self.packages.iter().find(|package| !consists_of(package, "+-.:=~/")) {
            return invalid(
                "image.packages",
                package,
                "one name in each entry, as in [\"graphviz\", \"libvips-dev\"]",
            );
        }
        if let Some(label) = self.bases.keys().find(|label| label.len() > 63 || !consists_of(label, "-.")) {
            return invalid("image.bases", label, "labels of up to 63 letters, digits, '-' and '.'");
        }
        let single = [("image.base", &self.base), ("image.fallback_base", &self.fallback_base)];
        let named = single.into_iter().filter(|(_, base)| !base.is_empty());
        let mut bases = named.chain(self.bases.values().map(|base| ("image.bases", base)));
        match bases.find(|(_, base)| !consists_of(base, "-._/:@")) {
            Some((field, base)) => invalid(field, base, "the name of an image, such as ubuntu:24.04"),
            None => Ok(()),
        }
    }

    /// Returns all settings of the section by name.
    pub(super) fn shared(&self) -> Values {
        let table = toml::Table::try_from(self).unwrap_or_default();
        let value =
            |value: toml::Value| Value::Text(value.as_str().map_or_else(|| value.to_string(), str::to_owned));
        table.into_iter().map(|(key, own)| (format!("image.{key}").into(), value(own))).collect()
    }

    #[must_use]
    pub fn settings(&self) -> runner_image::Settings {
        // The definition's arguments are named after the settings.
        let argument = |(field, url): (&str, &String)| {
            (field.trim_start_matches("image.").to_uppercase(), url.trim_end_matches('/').to_owned())
        };
        let mut arguments = BTreeMap::from(self.urls().map(argument));
        arguments.insert("PACKAGES".to_owned(), self.packages.join(" "));
        runner_image::Settings {
            base: Some(self.base.clone()).filter(|base| !base.is_empty()),
            bases: self.bases.clone(),
            fallback_base: Some(self.fallback_base.clone()).filter(|base| !base.is_empty()),
            may_lack: self.may_lack.clone(),
            arguments,
            refresh_after: Duration::from_secs(self.refresh_days * 24 * 3600),
            announced: self.shared(),
            route: String::new(),
        }
    }
}
