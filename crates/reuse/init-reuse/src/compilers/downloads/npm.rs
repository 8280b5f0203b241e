//! npm's tarballs, without the index of its cache. npm then finds one only by the digest that a lock file or the registry
//! names, and checks it while it reads.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base64::Engine;
use serde_json::Value;

use super::super::step::settings_in;
use super::{Basis, Destination, Files, Step, Store, read_all};

/// How the keys of downloads begin. Other keys belong to what npm has packed from a file, a folder or git.
const DOWNLOAD_KEY: &str = "make-fetch-happen:request-cache:";
/// Is in `TROUPE_COMPILER_CACHES` if the job has a `setup-node` that decides by itself whether to cache.
const AUTOMATIC_CACHE: &str = "automatic-npm-cache";
const GZIP_START: &[u8] = b"\x1f\x8b";

pub(super) const TARBALLS: Store = Store {
    tool: "npm-downloads",
    project_files: &["package.json"],
    basis: Basis::CheckedByTool { programs: &["npm", "npx"] },
    directory: |step| step.in_home(".npm/_cacache"),
    is_excluded: |step| is_offline(step) || may_be_cached_by_setup_node(step),
    select,
};

/// An install without the registry fails on a fresh machine. pnpm has the same setting.
pub(super) fn is_offline(step: &Step) -> bool {
    let settings = settings_in(step.files_named(&[".npmrc", "pnpm-workspace.yaml"]));
    settings.lines().any(|line| matches!(line, "offline" | "offline=true" | "offline:true"))
}

/// The action saves npm's directory if the project names its package manager. That is unknown before the checkout.
fn may_be_cached_by_setup_node(step: &Step) -> bool {
    step.leaves_to_init(AUTOMATIC_CACHE, &[]) && may_name_package_manager(&step.workspace)
}

fn may_name_package_manager(workspace: &Path) -> bool {
    !workspace.join(".git").exists()
        || read_all(&[workspace.join("package.json")]).contains("\"packageManager\"")
}

fn select(destination: &Destination, files: &mut Files) {
    let mut downloaded = BTreeSet::new();
    for (path, _) in files.iter().filter(|(path, _)| path.starts_with("index-v5")) {
        downloaded.extend(destination.read(path).lines().filter_map(downloaded_file));
    }

    // The downloads that are no tarballs are lists of versions.
    files.retain(|(path, _)| {
        destination.restored.contains(path)
            || downloaded.contains(path) && destination.starts_with(path, GZIP_START)
    });
}

/// Takes a line of the index, which is a checksum, a tab and an entry.
fn downloaded_file(line: &str) -> Option<PathBuf> {
    let entry: Value = serde_json::from_str(line.split_once('\t')?.1).ok()?;
    entry["key"].as_str()?.strip_prefix(DOWNLOAD_KEY)?;

    let (algorithm, sum) = parse_integrity(entry["integrity"].as_str()?)?;
    Some(format!("content-v2/{algorithm}/{}/{}/{}", sum.get(..2)?, sum.get(2..4)?, sum.get(4..)?).into())
}

/// Returns the algorithm of the first `ALGORITHM-BASE64`, and its digest in hexadecimal digits.
pub(super) fn parse_integrity(integrity: &str) -> Option<(&str, String)> {
    let (algorithm, sum) = integrity.split(' ').next()?.split_once('-')?;
    Some((algorithm, hex::encode(base64::engine::general_purpose::STANDARD.decode(sum).ok()?)))
}

#[cfg(test)]
mod tests {
    use super::super::tests::{kept, write_files};
    use super::*;

    #[test]
    fn package_manager_is_unknown_before_the_checkout() {
        let may_name = |files: &[(&str, &[u8])]| may_name_package_manager(write_files(files).path());

        assert!(may_name(&[]));
        assert!(may_name(&[(".git/HEAD", b""), ("package.json", br#"{"packageManager": "npm@11.0.0"}"#)]));
        assert!(!may_name(&[(".git/HEAD", b""), ("package.json", b"{}")]));
    }

    #[test]
    fn only_downloaded_tarballs_are_kept() {
        let entry =
            |key: &str, sum: &str| format!("\n0\t{{\"key\":\"{key}\",\"integrity\":\"sha512-{sum}\"}}");
        let index = [
            entry("make-fetch-happen:request-cache:https://example.com/a/-/a-1.0.0.tgz", "AAAB"),
            entry("make-fetch-happen:request-cache:https://example.com/a", "AAAC"),
            entry("pacote:tarball:file:own.tgz", "AAAD"),
        ]
        .concat();
        let earlier = "content-v2/sha512/00/00/00";
        let files: [(&str, &[u8]); 5] = [
            ("index-v5/aa/bb/cc", index.as_bytes()),
            (earlier, GZIP_START),
            ("content-v2/sha512/00/00/01", GZIP_START),
            ("content-v2/sha512/00/00/02", b"{\"dist-tags\":{}}"),
            ("content-v2/sha512/00/00/03", GZIP_START),
        ];

        assert_eq!(kept(&TARBALLS, "", &[earlier], &files), [earlier, "content-v2/sha512/00/00/01"]);
    }
}
