//! Gives Turborepo the build cache as its remote cache. The node keeps only the results of its builds.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use super::step::{Step, digest, settings_in};

const OWN_VARIABLES: [&str; 5] = ["TURBO_API", "TURBO_TOKEN", "TURBO_TEAM", "TURBO_REMOTE", "TURBO_CACHE"];
const OWN_SETTINGS: [&str; 5] = ["remoteCache", "teamId", "teamSlug", "--team", "--api"];
/// Turborepo's keys omit the versions of these programs.
const RUNTIMES: [&str; 2] = ["node", "bun"];
/// A larger file holds no settings, and counts only by its size.
const MAX_READ_BYTES: u64 = 1 << 20;

pub(super) fn connect(step: &Step, command: &mut Command) {
    if !step.leaves_to_init("turborepo", &OWN_VARIABLES) {
        return;
    }
    let files = step.files_named(&["turbo.json", "turbo.jsonc"]);
    if files.is_empty() {
        return;
    }
    let settings =
        settings_in([files.clone(), step.files_named(&["package.json", ".turbo/config.json"])].concat())
            .to_lowercase();
    if !OWN_SETTINGS.iter().any(|name| settings.contains(&name.to_lowercase())) {
        let key = digest((step.toolchain_key(&RUNTIMES), shared_files(step, &files)));
        command.env("TURBO_API", format!("{}/troupe-turborepo/{key}", step.url));
        // Turborepo uses no remote cache without these two. The URL has the job's secret.
        command.env("TURBO_TOKEN", "unused").env("TURBO_TEAM", "troupe");
    }
}

/// Returns digests of the files beside Turborepo's settings. The key of a package omits them, although its build may read
/// one, such as a common `tsconfig.json`.
fn shared_files(step: &Step, settings: &[PathBuf]) -> Vec<String> {
    let roots = BTreeSet::from_iter(settings.iter().map(|file| file.parent()));
    let identify = |file: &Path| {
        let size = file.metadata().map_or(0, |found| found.len());
        digest((file.file_name(), size, (size <= MAX_READ_BYTES).then(|| fs::read(file).ok())))
    };
    step.files_named(&["*"])
        .iter()
        .filter(|file| roots.contains(&file.parent()))
        .map(|file| identify(file))
        .collect()
}
