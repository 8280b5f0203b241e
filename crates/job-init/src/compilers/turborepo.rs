//! Gives Turborepo the build cache as its remote cache. The node keeps only the results of its builds.

use std::process::Command;

use super::step::{Step, settings_in};

const OWN_VARIABLES: [&str; 5] = ["TURBO_API", "TURBO_TOKEN", "TURBO_TEAM", "TURBO_REMOTE", "TURBO_CACHE"];
const OWN_SETTINGS: [&str; 5] = ["remoteCache", "teamId", "teamSlug", "--team", "--api"];
/// Turborepo's keys omit the versions of these programs.
const RUNTIMES: [&str; 2] = ["node", "bun"];

pub(super) fn connect(step: &Step, command: &mut Command) {
    if !step.leaves_to_init("turborepo", &OWN_VARIABLES) {
        return;
    }
    let files = step.files_named(&["turbo.json", "turbo.jsonc"]);
    if files.is_empty() {
        return;
    }
    let settings = settings_in([files, step.files_named(&["package.json", ".turbo/config.json"])].concat())
        .to_lowercase();
    if !OWN_SETTINGS.iter().any(|name| settings.contains(&name.to_lowercase())) {
        command.env("TURBO_API", format!("{}/troupe-turborepo/{}", step.url, step.toolchain_key(&RUNTIMES)));
        // Turborepo uses no remote cache without these two. The URL has the job's secret.
        command.env("TURBO_TOKEN", "unused").env("TURBO_TEAM", "troupe");
    }
}
