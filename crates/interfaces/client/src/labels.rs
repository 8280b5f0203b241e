//! The labels that new nodes and pools get: those of GitHub's runners with the same architecture.

use std::collections::BTreeMap;

const LISTS: &str = include_str!("../../../../config/labels.toml");

/// Returns this machine's architecture, with the name that container images use. Other systems get the usual one
/// of nodes, because the processor of a Mac says nothing about its cluster.
pub fn architecture() -> &'static str {
    if cfg!(target_os = "linux") { image_architecture(std::env::consts::ARCH) } else { "amd64" }
}

/// Converts Rust's name of an architecture to the one that container images use.
pub fn image_architecture(name: &str) -> &str {
    match name {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// `architecture` is a value of the attribute `arch`.
pub fn github_labels(architecture: &str) -> Vec<String> {
    let lists = lists();
    lists.get(&architecture.to_ascii_lowercase()).unwrap_or(&lists["other"]).clone()
}

/// Returns the labels for a driver's machines. The arguments are values of the attributes `os` and `arch`.
pub fn machine_labels(system: &str, architecture: &str) -> Vec<String> {
    lists()
        .remove(&format!("{system}-{architecture}"))
        .unwrap_or_else(|| vec!["self-hosted".to_owned(), system.to_owned()])
}

fn lists() -> BTreeMap<String, Vec<String>> {
    toml::from_str(LISTS).expect("a test parses the lists")
}

/// A local run on Arm also offers `ubuntu-latest` and its like, because no other machine could take their jobs.
pub fn local_run_labels() -> impl Iterator<Item = String> {
    let images = github_labels("amd64").into_iter().filter(|label| label.starts_with("ubuntu-"));
    github_labels(architecture()).into_iter().chain(images)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_architecture_has_only_its_own_labels() {
        let wanted = ["self-hosted", "x64", "ubuntu-latest", "ARM64", "ubuntu-24.04-arm"];
        let has = |architecture| wanted.map(|label| github_labels(architecture).contains(&label.to_owned()));
        assert_eq!(has("amd64"), [true, true, true, false, false]);
        assert_eq!(has("ARM64"), [true, false, false, true, true]);
        assert_eq!(has("riscv64"), [true, false, false, false, false]);
    }

    /// scripts/package.sh replaces this line. For `troupe init`, any other value is an administrator's.
    #[test]
    fn packaged_configuration_has_the_labels_of_amd64() {
        let line = format!("labels = {:?}", github_labels("amd64"));
        assert!(
            include_str!("../../../../config/package/troupe.toml").lines().any(|packaged| packaged == line)
        );
    }
}
