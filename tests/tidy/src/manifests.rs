//! Checks manifests: which crates may depend on which (the diagram in `docs/internals/architecture.md`), and
//! settings that every manifest must have.

use crate::tree::File;
use crate::violation::Violation;
use toml::{Table, Value};

/// Each crate of the workspace (by folder) and the crates of the workspace that it may depend on. Development
/// and build dependencies count too.
const ARROWS: &[(&str, &[&str])] = &[
    (
        "crates/api",
        &[
            "actors",
            "api-model",
            "clock",
            "cluster-state",
            "codec",
            "containers",
            "diagnosis",
            "domain",
            "expansion",
            "forge",
            "forge-api",
            "forge-sync",
            "git",
            "history",
            "job-context",
            "notify",
            "planner",
            "provenance",
            "raft-store",
            "replication",
            "secrets",
            "sign-in",
            "state-machine",
            "storage",
            "transport",
            "workflow",
        ],
    ),
    (
        "crates/attempt",
        &[
            "clock",
            "cluster-state",
            "codec",
            "containers",
            "diagnosis",
            "domain",
            "egress",
            "expansion",
            "faults",
            "forge",
            "forge-api",
            "forge-sync",
            "git",
            "history",
            "job-context",
            "job-protocol",
            "job-services",
            "machines",
            "raft-store",
            "replication",
            "runner-image",
            "safe-fs",
            "secrets",
            "state-machine",
            "storage",
            "workflow",
        ],
    ),
    // These five also build for macOS and Windows, so they may use no crate that needs Linux.
    (
        "crates/api-model",
        &[
            "artifact-formats",
            "cluster-state",
            "codec",
            "diagnosis",
            "domain",
            "git-url",
            "secrets",
            "workflow",
        ],
    ),
    ("crates/artifact-formats", &["domain", "secrets"]),
    (
        "crates/client",
        &[
            "api-model",
            "artifact-formats",
            "cluster-state",
            "codec",
            "container-options",
            "domain",
            "git-url",
            "secrets",
            "workflow",
        ],
    ),
    ("crates/container-options", &["domain"]),
    ("crates/git-url", &[]),
    ("crates/clock", &["domain", "raft-store"]),
    ("crates/codec", &["domain"]),
    ("crates/common", &[]),
    (
        "crates/containers",
        &[
            "container-options",
            "domain",
            "egress",
            "faults",
            "init-binary",
            "job-protocol",
            "safe-fs",
            "storage",
        ],
    ),
    ("crates/diagnosis", &[]),
    ("crates/domain", &[]),
    ("crates/cluster-state", &["codec", "domain", "table"]),
    ("crates/planner", &["cluster-state", "domain", "state-machine"]),
    ("crates/state-machine", &["cluster-state", "domain"]),
    ("crates/table", &[]),
    ("crates/egress", &[]),
    (
        "crates/expansion",
        &[
            "clock",
            "cluster-state",
            "codec",
            "domain",
            "egress",
            "faults",
            "git",
            "job-context",
            "raft-store",
            "state-machine",
            "storage",
            "workflow",
        ],
    ),
    ("crates/faults", &["domain"]),
    ("crates/forge", &["domain"]),
    ("crates/forge-api", &["domain", "egress", "forge", "secrets"]),
    (
        "crates/forge-sync",
        &[
            "clock",
            "cluster-state",
            "domain",
            "forge",
            "forge-api",
            "git",
            "job-context",
            "notify",
            "raft-store",
            "secrets",
            "sign-in",
            "state-machine",
            "workflow",
        ],
    ),
    ("crates/git", &["domain", "egress", "git-url", "safe-fs", "secrets"]),
    (
        "crates/job-context",
        &[
            "clock",
            "cluster-state",
            "codec",
            "domain",
            "forge",
            "history",
            "raft-store",
            "secrets",
            "state-machine",
            "storage",
            "workflow",
        ],
    ),
    ("crates/history", &["cluster-state", "codec", "domain", "state-machine"]),
    ("crates/init-binary", &[]),
    ("crates/job-init", &["job-protocol"]),
    ("crates/job-protocol", &[]),
    (
        "crates/job-services",
        &[
            "cluster-state",
            "domain",
            "egress",
            "job-context",
            "raft-store",
            "replication",
            "state-machine",
            "storage",
        ],
    ),
    ("crates/machines", &["job-protocol"]),
    ("crates/notify", &["cluster-state", "domain", "egress", "secrets"]),
    (
        "crates/provenance",
        &[
            "artifact-formats",
            "cluster-state",
            "codec",
            "domain",
            "history",
            "replication",
            "secrets",
            "state-machine",
            "storage",
        ],
    ),
    (
        "crates/replication",
        &[
            "clock",
            "cluster-state",
            "codec",
            "diagnosis",
            "domain",
            "egress",
            "history",
            "raft-store",
            "state-machine",
            "storage",
            "transport",
        ],
    ),
    (
        "crates/runner-image",
        &[
            "clock",
            "cluster-state",
            "containers",
            "domain",
            "egress",
            "replication",
            "state-machine",
            "storage",
        ],
    ),
    ("crates/safe-fs", &[]),
    ("crates/secrets", &["domain"]),
    ("crates/sign-in", &["forge", "forge-api"]),
    (
        "crates/storage",
        &[
            "artifact-formats",
            "cluster-state",
            "codec",
            "diagnosis",
            "domain",
            "job-protocol",
            "safe-fs",
            "state-machine",
            "workflow",
        ],
    ),
    ("crates/traces", &["cluster-state", "codec", "domain", "egress", "state-machine"]),
    ("crates/transport", &[]),
    ("crates/web", &["api", "cluster-state", "codec", "domain", "storage", "workflow"]),
    (
        "crates/workers",
        &[
            "actors",
            "attempt",
            "clock",
            "cluster-state",
            "codec",
            "domain",
            "git",
            "job-context",
            "raft-store",
            "replication",
            "state-machine",
            "storage",
            "transport",
        ],
    ),
    ("crates/workflow", &["domain"]),
    ("raft-store", &["cluster-state", "codec", "domain", "planner", "state-machine", "transport"]),
    (
        "actors",
        &[
            "attempt",
            "clock",
            "cluster-state",
            "codec",
            "containers",
            "domain",
            "egress",
            "expansion",
            "faults",
            "forge",
            "forge-api",
            "forge-sync",
            "git",
            "history",
            "init-binary",
            "job-context",
            "job-protocol",
            "machines",
            "notify",
            "planner",
            "provenance",
            "raft-store",
            "replication",
            "safe-fs",
            "secrets",
            "state-machine",
            "storage",
            "transport",
            "workflow",
        ],
    ),
    (
        "node",
        &[
            "actors",
            "api",
            "attempt",
            "client",
            "clock",
            "cluster-state",
            "codec",
            "containers",
            "diagnosis",
            "domain",
            "egress",
            "expansion",
            "faults",
            "forge",
            "forge-api",
            "forge-sync",
            "git",
            "init-binary",
            "job-context",
            "machines",
            "notify",
            "provenance",
            "raft-store",
            "replication",
            "runner-image",
            "safe-fs",
            "secrets",
            "state-machine",
            "storage",
            "testbed",
            "traces",
            "transport",
            "web",
            "workers",
            "workflow",
        ],
    ),
    (
        "tests/aging",
        &[
            "cluster-state",
            "codec",
            "domain",
            "expansion",
            "forge",
            "raft-store",
            "replication",
            "state-machine",
            "storage",
            "testbed",
            "workflow",
        ],
    ),
    ("tests/chaos", &["domain", "testbed"]),
    ("tests/crash", &["cluster-state", "domain", "raft-store", "state-machine"]),
    ("tests/rules", &["cluster-state", "domain", "planner", "state-machine"]),
    ("tests/fixtures", &[]),
    (
        "tests/formats",
        &[
            "actors",
            "attempt",
            "cluster-state",
            "codec",
            "domain",
            "history",
            "job-context",
            "provenance",
            "raft-store",
            "state-machine",
            "storage",
            "workers",
        ],
    ),
    (
        "tests/ledger",
        &["cluster-state", "domain", "history", "raft-store", "replication", "state-machine", "storage"],
    ),
    ("tests/memory", &["domain", "forge", "workflow"]),
    ("tests/verdict", &["cluster-state", "domain", "provenance", "state-machine", "storage"]),
    // Clients of other systems, in a separate workspace.
    ("scripts/bench/peers", &[]),
    // A project that jobs build.
    ("tests/chaos/languages/rust", &[]),
    // Runs real stores on simulated disks and networks.
    ("tests/simulation", &["cluster-state", "domain", "planner", "raft-store", "state-machine"]),
    // Makes certificates without starting a process.
    ("tests/testbed", &["transport"]),
    ("tests/tidy", &[]),
];

/// Crates that depend on no other, and that every crate may use.
const SHARED: &[&str] = &["common", "fixtures"];

/// Libraries that a crate must not depend on, except as development dependencies. `deny.toml` defines which
/// crate may use which library.
const NEVER: &[(&str, &[&str])] = &[
    ("crates/common", PURE_NEVER),
    ("crates/diagnosis", PURE_NEVER),
    ("crates/domain", PURE_NEVER),
    ("crates/cluster-state", PURE_NEVER),
    ("crates/planner", PURE_NEVER),
    ("crates/state-machine", PURE_NEVER),
    ("crates/table", PURE_NEVER),
    ("crates/workflow", PURE_NEVER),
    ("raft-store", &["ractor", "ractor_cluster", "warp", "bollard"]),
    ("actors", &["warp"]),
    ("crates/api-model", NO_ACTORS),
    ("crates/attempt", NO_ACTORS),
    ("crates/client", NO_ACTORS),
    ("crates/containers", NO_ACTORS),
    ("crates/expansion", NO_ACTORS),
    ("crates/forge-api", NO_ACTORS),
    ("crates/forge-sync", NO_ACTORS),
    ("crates/git", NO_ACTORS),
    ("crates/job-context", NO_ACTORS),
    ("crates/storage", NO_ACTORS),
    ("crates/secrets", NO_ACTORS),
    ("crates/sign-in", NO_ACTORS),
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
        return fail(
            "is a new crate: add its allowed dependencies to docs/internals/architecture.md and tests/tidy"
                .to_owned(),
        );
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
        assert_eq!(arrows_of("crates/domain", "[dependencies]\nworkflow.workspace = true"), 1);
        assert_eq!(arrows_of("crates/transport", "[dependencies]\ndomain.workspace = true"), 1);
        assert_eq!(arrows_of("raft-store", "[dependencies]\nactors = { path = \"../actors\" }"), 1);
        assert_eq!(
            arrows_of(
                "crates/forge",
                "[dependencies]\nx = { package = \"workflow\", path = \"../workflow\" }"
            ),
            1
        );
        assert_eq!(arrows_of("crates/job-init", "[build-dependencies]\ndomain.workspace = true"), 1);
        assert_eq!(
            arrows_of("crates/workflow", "[target.'cfg(unix)'.dependencies]\ntransport.workspace = true"),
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
        assert_eq!(arrows_of("crates/domain", "[dependencies]\ntokio.workspace = true"), 1);
        assert_eq!(arrows_of("raft-store", "[dependencies]\nractor.workspace = true"), 1);
        assert_eq!(arrows_of("crates/domain", "[dev-dependencies]\nrand.workspace = true"), 0);
    }

    #[test]
    fn allowed_dependencies_are_accepted() {
        let manifest =
            "[dependencies]\nactors.workspace = true\ndomain.workspace = true\nwarp.workspace = true";
        assert_eq!(arrows_of("node", manifest), 0);
    }

    #[test]
    fn crate_without_the_lints_is_reported() {
        let lints_of = |manifest| lints(&File::sample("crates/domain/Cargo.toml", manifest)).len();
        assert_eq!(lints_of("[package]\nname = \"domain\""), 1);
        assert_eq!(lints_of("[lints]\nworkspace = false"), 1);
        assert_eq!(lints_of("[lints]\nworkspace = true"), 0);
    }

    #[test]
    fn new_crate_without_allowed_dependencies_is_reported() {
        assert_eq!(arrows_of("plugins", "[package]\nname = \"plugins\""), 1);
        assert_eq!(arrows_of("crates/domain", "no toml"), 1);
    }
}
