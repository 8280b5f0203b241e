//! Checks manifests: which crates may depend on which (see `arrows`), and
//! settings that every manifest must have.

use crate::arrows::ARROWS;
use crate::patterns::regex;
use crate::source::{code_only, line_of};
use crate::tree::File;
use crate::violation::Violation;
use toml::{Table, Value};

/// Crates that depend on no other, and that every crate may use.
const SHARED: &[&str] = &["common", "fixtures", "traced"];

/// Libraries that a crate must not depend on, except as development dependencies. `deny.toml` defines which
/// crate may use which library.
const NEVER: &[(&str, &[&str])] = &[
    ("crates/base/common", PURE_NEVER),
    ("crates/output/diagnosis", PURE_NEVER),
    ("crates/state/domain", PURE_NEVER),
    ("crates/state/cluster-state", PURE_NEVER),
    ("crates/state/planner", PURE_NEVER),
    ("crates/state/state-machine", PURE_NEVER),
    ("crates/state/table", PURE_NEVER),
    ("crates/events/workflow", PURE_NEVER),
    ("raft-store", &["ractor", "ractor_cluster", "warp", "bollard"]),
    ("actors", &["warp"]),
    ("crates/interfaces/api-model", NO_ACTORS),
    ("crates/jobs/agent-executor", NO_ACTORS),
    ("crates/jobs/attempt", NO_ACTORS),
    ("crates/jobs/container-executor", NO_ACTORS),
    ("crates/jobs/executors", NO_ACTORS),
    ("crates/reuse/shortcuts", NO_ACTORS),
    ("crates/reuse/spares", NO_ACTORS),
    ("crates/interfaces/client", NO_ACTORS),
    ("crates/jobs/containers", NO_ACTORS),
    ("crates/intake/expansion", NO_ACTORS),
    ("crates/events/forge-api", NO_ACTORS),
    ("crates/intake/forge-sync", NO_ACTORS),
    ("crates/events/git", NO_ACTORS),
    ("crates/intake/job-context", NO_ACTORS),
    ("crates/output/storage", NO_ACTORS),
    ("crates/state/secrets", NO_ACTORS),
    ("crates/events/sign-in", NO_ACTORS),
];

const NO_ACTORS: &[&str] = &["openraft", "ractor", "ractor_cluster", "warp"];

const PURE_NEVER: &[&str] = &[
    "anyhow",
    "bincode",
    "bollard",
    "getrandom",
    "hyper",
    "jiff",
    "metrics",
    "openraft",
    "ractor",
    "ractor_cluster",
    "rand",
    "reqwest",
    "tokio",
    "tracing",
    "warp",
];

/// Reports dependencies that a crate must not have. Ignores files other than manifests of crates.
pub fn arrows(file: &File) -> Vec<Violation> {
    let Some(krate) = file.path.strip_suffix("/Cargo.toml") else { return Vec::new() };
    let fail = |what: String| vec![Violation::new(&file.path, 0, what)];
    let manifest: Table = match file.text.parse() {
        Ok(manifest) => manifest,
        Err(e) => return fail(format!("is not valid TOML: {e}")),
    };
    let Some((_, allowed)) = ARROWS.iter().find(|(name, _)| *name == krate) else {
        return fail("is a new crate: add its allowed dependencies to tests/tidy/src/arrows.rs".to_owned());
    };
    let never = NEVER.iter().find(|(name, _)| *name == krate).map_or(&[][..], |(_, list)| list);

    let mut found = Vec::new();
    for (kind, name) in dependencies(&manifest) {
        if is_ours(&name) && !SHARED.contains(&name.as_str()) && !allowed.contains(&name.as_str()) {
            found.push(format!(
                "[{kind}] {name}: of the workspace's crates, {krate} may depend only on {allowed:?}"
            ));
        }
        if kind != "dev-dependencies" && never.contains(&name.as_str()) {
            found.push(format!("[{kind}] {name}: {krate} must not depend on this library"));
        }
    }
    found.into_iter().map(|what| Violation::new(&file.path, 0, what)).collect()
}

/// Every crate must use the lints of the workspace, or it is not checked at all. A crate with a separate
/// workspace has none to use.
pub fn lints(file: &File) -> Vec<Violation> {
    let is_crate = file.path.ends_with("/Cargo.toml");
    let manifest: Table = match file.text.parse::<Table>() {
        Ok(manifest) if is_crate && !manifest.contains_key("workspace") => manifest,
        _ => return Vec::new(),
    };
    let takes = manifest.get("lints").and_then(|l| l.get("workspace")).and_then(Value::as_bool);
    match takes {
        Some(true) => Vec::new(),
        _ => vec![Violation::new(
            &file.path,
            0,
            "does not use the lints of the workspace: add `[lints] workspace = true`",
        )],
    }
}

/// Reports debug assertions that never run, because the root manifest does not turn them on for their crate.
pub fn debug_assertions(files: &[File]) -> Vec<Violation> {
    let root = files.iter().find(|file| file.path == "Cargo.toml");
    let root: Table = root.and_then(|file| file.text.parse().ok()).unwrap_or_default();
    let setting = |name: &str| {
        root.get("profile")?.get("dev")?.get("package")?.get(name)?.get("debug-assertions")?.as_bool()
    };
    let pattern = regex(r"\bdebug_assert\w*!|\bcfg\w*!?\(.*debug_assertions");

    let mut found = Vec::new();
    for file in files.iter().filter(|file| file.is_rust() && file.text.contains("debug_assert")) {
        let name = file.krate().rsplit('/').next().unwrap_or_default();
        let code = code_only(&file.text);
        if let Some(used) = pattern.find(&code).filter(|_| setting(name) != Some(true)) {
            let what = format!(
                "never runs: set `debug-assertions` in [profile.dev.package.{name}] of the root Cargo.toml"
            );
            found.push(Violation::new(&file.path, line_of(&code, used.start()), what));
        }
    }
    found
}

fn is_ours(name: &str) -> bool {
    ARROWS.iter().any(|(path, _)| path.rsplit('/').next() == Some(name))
}

/// Returns kind and name of every dependency, including those in `[target.*]`. Renamed dependencies have
/// their real name.
fn dependencies(manifest: &Table) -> Vec<(&'static str, String)> {
    const KINDS: [&str; 3] = ["dependencies", "dev-dependencies", "build-dependencies"];
    let targets = manifest.get("target").and_then(Value::as_table).into_iter().flat_map(Table::values);
    let tables = std::iter::once(manifest).chain(targets.filter_map(Value::as_table));
    let mut found = Vec::new();
    for table in tables {
        for kind in KINDS {
            for (key, value) in table.get(kind).and_then(Value::as_table).into_iter().flatten() {
                let package = value.get("package").and_then(Value::as_str);
                found.push((kind, package.unwrap_or(key).to_owned()));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn arrows_of(krate: &str, manifest: &str) -> usize {
        arrows(&File::sample(&format!("{krate}/Cargo.toml"), manifest)).len()
    }

    #[test]
    fn dependency_that_is_not_allowed_is_reported() {
        assert_eq!(arrows_of("crates/state/domain", "[dependencies]\nworkflow.workspace = true"), 1);
        assert_eq!(arrows_of("crates/base/transport", "[dependencies]\ndomain.workspace = true"), 1);
        assert_eq!(arrows_of("raft-store", "[dependencies]\nactors = { path = \"../actors\" }"), 1);
        assert_eq!(
            arrows_of(
                "crates/events/forge",
                "[dependencies]\nx = { package = \"workflow\", path = \"../workflow\" }"
            ),
            1
        );
        assert_eq!(arrows_of("crates/jobs/job-init", "[build-dependencies]\ndomain.workspace = true"), 1);
        assert_eq!(
            arrows_of(
                "crates/events/workflow",
                "[target.'cfg(unix)'.dependencies]\ntransport.workspace = true"
            ),
            1
        );
    }

    #[test]
    fn chaos_must_not_depend_on_internals_even_in_its_tests() {
        for inside in ["actors", "raft-store", "node"] {
            assert_eq!(
                arrows_of("tests/chaos", &format!("[dev-dependencies]\n{inside}.workspace = true")),
                1
            );
        }
        assert_eq!(arrows_of("tests/chaos", "[dependencies]\ndomain.workspace = true\nreqwest = \"1\""), 0);
    }

    #[test]
    fn library_that_a_crate_must_not_use_is_reported() {
        assert_eq!(arrows_of("crates/state/domain", "[dependencies]\ntokio.workspace = true"), 1);
        assert_eq!(arrows_of("raft-store", "[dependencies]\nractor.workspace = true"), 1);
        assert_eq!(arrows_of("crates/state/domain", "[dev-dependencies]\nrand.workspace = true"), 0);
    }

    #[test]
    fn allowed_dependencies_are_accepted() {
        let manifest =
            "[dependencies]\nactors.workspace = true\ndomain.workspace = true\nwarp.workspace = true";
        assert_eq!(arrows_of("node", manifest), 0);
    }

    #[test]
    fn crate_without_the_lints_is_reported() {
        let lints_of = |manifest| lints(&File::sample("crates/state/domain/Cargo.toml", manifest)).len();
        assert_eq!(lints_of("[package]\nname = \"domain\""), 1);
        assert_eq!(lints_of("[lints]\nworkspace = false"), 1);
        assert_eq!(lints_of("[lints]\nworkspace = true"), 0);
    }

    #[test]
    fn debug_assertion_that_never_runs_is_reported() {
        let root = "[profile.dev.package.raft-store]\ndebug-assertions = true";
        let count = |path, code| {
            debug_assertions(&[File::sample("Cargo.toml", root), File::sample(path, code)]).len()
        };

        assert_eq!(count("actors/src/a.rs", "debug_assert_eq!(a, b);"), 1);
        assert_eq!(count("actors/src/a.rs", "if cfg!(debug_assertions) {}"), 1);
        assert_eq!(count("actors/src/a.rs", "command.debug_assert();"), 0);
        assert_eq!(count("raft-store/src/a.rs", "debug_assert!(a);"), 0);
    }

    #[test]
    fn new_crate_without_allowed_dependencies_is_reported() {
        assert_eq!(arrows_of("plugins", "[package]\nname = \"plugins\""), 1);
        assert_eq!(arrows_of("crates/state/domain", "no toml"), 1);
    }
}
