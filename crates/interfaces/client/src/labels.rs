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
