//! The labels that new nodes and pools get.

use client::labels::github_labels;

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
    assert!(include_str!("../../../../config/package/troupe.toml").lines().any(|packaged| packaged == line));
}
