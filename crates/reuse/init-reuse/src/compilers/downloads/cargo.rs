//! Cargo's archives of crates. Cargo unpacks them again, and asks the registry for its index and git for branches.

use std::collections::BTreeSet;

use sha2::Sha256;

use super::{Basis, Destination, Files, Store};

pub(super) const CRATES: Store = Store {
    tool: "cargo-downloads",
    project_files: &["Cargo.lock"],
    basis: Basis::ProjectFiles,
    directory: |step| Some(step.directory("CARGO_HOME", ".cargo")?.join("registry")),
    is_excluded: |_| false,
    select,
};

/// Cargo checks an archive only while it downloads it, so each one must be what the lock file names.
fn select(destination: &Destination, files: &mut Files) {
    let lines = destination.project.lines();
    let locked: BTreeSet<_> = lines.filter_map(|line| line.split('"').rev().nth(1)).collect();

    files.retain(|(path, _)| {
        path.starts_with("cache")
            && destination.sha2::<Sha256>(path).is_some_and(|sum| locked.contains(&*sum))
    });
}

#[cfg(test)]
mod tests {
    use sha2::Digest;

    use super::super::tests::kept;
    use super::*;

    #[test]
    fn only_locked_crates_are_kept() {
        let lock = format!("[[package]]\nchecksum = \"{}\"\n", hex::encode(Sha256::digest("locked")));
        let files: [(&str, &[u8]); 4] = [
            ("cache/own/a-1.0.0.crate", b"locked"),
            ("cache/own/tool-1.0.0.crate", b"installed or edited"),
            ("index/own/.cache/1/a", b"versions"),
            ("src/own/a-1.0.0/lib.rs", b"locked"),
        ];

        assert_eq!(kept(&CRATES, &lock, &[], &files), ["cache/own/a-1.0.0.crate"]);
    }
}
