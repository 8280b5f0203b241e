//! What crates and modules must never name: the "Never" list of `docs/internals/architecture.md`.

use crate::patterns::regex;
use crate::source::{code_only, line_of, without_tests};
use crate::tree::File;
use crate::violation::Violation;

/// Names that some crates must not use outside tests.
struct Never {
    crates: &'static [&'static str],
    /// A regular expression for code without comments, strings and tests.
    pattern: &'static str,
    why: &'static str,
}

const PURE: &[&str] = &[
    "crates/base/common",
    "crates/output/diagnosis",
    "crates/state/domain",
    "crates/state/cluster-state",
    "crates/state/state-machine",
    "crates/state/planner",
    "crates/state/table",
    "crates/events/workflow",
];

const NEVER: &[Never] = &[
    Never {
        crates: PURE,
        pattern: r"\b(tokio|openraft|ractor|ractor_cluster|warp|bollard|bincode|metrics)\s*::",
        why: "pure crates must not use libraries for runtimes, networks, storage or telemetry",
    },
    Never {
        crates: PURE,
        pattern: r"\b(SystemTime|Instant)\b|\bstd::time::\{?\s*\*",
        why: "pure crates must not read a clock; take the time as a parameter",
    },
    Never {
        crates: PURE,
        pattern: r"\b(rand|rand_core|getrandom|fastrand)\s*::|\bRandomState\b|\bUlid::new\s*\(",
        why: "pure crates must not generate random numbers; take ids and random values as parameters",
    },
    Never {
        crates: PURE,
        pattern: r"\bstd::(fs|net|env|process|thread|os)\b|\bstd::\{[^;]*\b(fs|net|env|process|thread|os)\b|\b(stdin|stdout|stderr)\s*\(|\be?println!|\be?print!",
        why: "pure crates must not use files, sockets, the environment, processes or the terminal",
    },
    Never {
        crates: &["raft-store"],
        pattern: r"\b(ractor|ractor_cluster|warp|bollard)\s*::",
        why: "raft-store must not use actors, HTTP servers or containers",
    },
    Never {
        crates: &["actors"],
        pattern: r"\bwarp\s*::",
        why: "actors must not use the HTTP server of the API",
    },
];

/// A library that only some files may name, in tests as well.
struct Home {
    library: &'static str,
    /// Files, or folders that end in `/`.
    places: &'static [&'static str],
}

const HOMES: &[Home] = &[
    Home {
        library: "bollard",
        places: &["crates/jobs/containers/src/docker.rs", "crates/jobs/containers/src/docker/"],
    },
    Home { library: "bincode", places: &["crates/state/codec/src/lib.rs"] },
    Home { library: "ring::aead", places: &["crates/state/secrets/src/lib.rs"] },
    Home { library: "ractor_cluster", places: &["actors/src/gateway.rs", "actors/src/gateway/"] },
];

/// Names that only some files of a crate may use outside tests.
struct Confined {
    krate: &'static str,
    /// A regular expression for code without comments, strings and tests.
    pattern: &'static str,
    /// Files, or folders that end in `/`, below the crate's `src/`.
    places: &'static [&'static str],
    why: &'static str,
}

/// The ways around `api::query::Runs` that the compiler cannot close. A right for a run is looked up in its record.
const STATE_WITHOUT_OLD_RUNS: &str =
    r"\bClusterState\b|\.\s*state(_without_old_runs)?\s*\(\s*\)|\bSubject\s*::\s*(Run|Delivery)\b";

const CONFINED: &[Confined] = &[
    Confined {
        krate: "crates/interfaces/api",
        pattern: STATE_WITHOUT_OLD_RUNS,
        places: &[
            "archive.rs",
            "auth.rs",
            "context.rs",
            "conversions.rs",
            "health/",
            "local_token.rs",
            "operations/backup.rs",
            "query/",
            "services.rs",
            "surviving.rs",
        ],
        why: "the state lacks old runs; use `Queries`, and `Runs` for runs",
    },
    Confined {
        krate: "crates/interfaces/web",
        pattern: STATE_WITHOUT_OLD_RUNS,
        places: &[],
        why: "the state lacks old runs; use `Queries`, and `Runs` for runs",
    },
    Confined {
        krate: "crates/interfaces/api",
        pattern: r"\bstate\s*\.\s*((runs|jobs|attempts)(_of\w*)?|deliveries|artifacts|logs)\b",
        places: &["archive.rs", "conversions.rs", "health/", "query/open_work.rs", "query/runs/"],
        why: "the state lacks old runs; add the query to `Runs`, or to open_work.rs if it needs no finished run",
    },
    Confined {
        krate: "crates/interfaces/client",
        pattern: r"\b(unix|windows|rustix|crossterm_winapi)\s*::",
        places: &["system/"],
        why: "the command line builds for Unix and Windows; add a function to both modules of `system`",
    },
    Confined {
        krate: "crates/jobs/attempt",
        pattern: r"\bClusterState\b|\.\s*state\s*\(\s*\)",
        places: &["local_peer.rs", "node/replica.rs"],
        why: "a worker lacks most of the state; read the `JobView`, or ask `PeerServices`",
    },
    Confined {
        krate: "crates/jobs/container-executor",
        pattern: r"\bClusterState\b|\.\s*state\s*\(\s*\)",
        places: &[],
        why: "a worker lacks most of the state; read the `JobView`, or ask `PeerServices`",
    },
    Confined {
        krate: "crates/jobs/container-executor",
        pattern: r"\b(shortcuts|is_builder)\b",
        places: &["reuse/"],
        why: "the plain path of a job knows no shortcut; call a function of `reuse`",
    },
    Confined {
        krate: "crates/jobs/attempt",
        pattern: r"\bMount\b|\.\s*(sidecars|preparing)\s*\(|\bdirectories\s*\.\s*(workspace|control|temp|staging|actions|runtimes|engine)\b",
        places: &["disk/", "job_files/"],
        why: "a machine may share no files with the node; use `Machine` and `JobFiles`",
    },
];

/// Reports names that are used outside their part of a crate.
pub fn confined(file: &File) -> Vec<Violation> {
    let applies = |rule: &&Confined| {
        let inside = file.path.strip_prefix(rule.krate).and_then(|rest| rest.strip_prefix("/src/"));
        inside.is_some_and(|inside| !rule.places.iter().any(|place| inside.starts_with(place)))
    };
    let rules: Vec<_> = CONFINED.iter().filter(applies).collect();
    if rules.is_empty() || !file.is_rust() || file.is_test_code() {
        return Vec::new();
    }
    let code = without_tests(&code_only(&file.text));
    rules.iter().flat_map(|rule| matches(file, &code, rule.pattern, rule.why)).collect()
}

/// Reports names that the file's crate must not use.
pub fn never(file: &File) -> Vec<Violation> {
    let rules: Vec<_> = NEVER.iter().filter(|rule| rule.crates.contains(&file.krate())).collect();
    if rules.is_empty() || !file.is_rust() || file.is_test_code() {
        return Vec::new();
    }
    let code = without_tests(&code_only(&file.text));
    rules.iter().flat_map(|rule| matches(file, &code, rule.pattern, rule.why)).collect()
}

/// The files that say which release has added a capability, an old rule, an option, or a version of the workers' protocol.
const RELEASE_TABLES: &[&str] = &[
    "crates/state/domain/src/capability.rs",
    "crates/state/domain/src/replay.rs",
    "crates/state/cluster-state/src/replay/mod.rs",
    "crates/state/cluster-state/src/options/table.rs",
    "workers/src/protocol.rs",
];

fn is_product(file: &File) -> bool {
    file.is_rust()
        && !file.is_test_code()
        && !file.path.starts_with("tests/")
        && !file.path.ends_with("_tests.rs")
}

/// Reports product code outside the core that asks for an old rule, which only the replay of old logs may do.
pub fn old_rules(file: &File) -> Vec<Violation> {
    let may_ask = file.text.contains("OldRule") || file.text.contains("preset");
    let reads_old_data = file.path.starts_with("crates/state/") || file.path.ends_with("/migration.rs");
    if !is_product(file) || !may_ask || reads_old_data {
        return Vec::new();
    }
    let pattern = r"\bOldRule\b|\.\s*preset\s*\(";
    matches(
        file,
        &code_only(&file.text),
        pattern,
        "only old logs follow old rules; give everybody today's behaviour",
    )
}

/// Reports product code that names a release. `Release::FIRST` is allowed, because it stands for no capability.
pub fn releases(file: &File) -> Vec<Violation> {
    if !is_product(file) || !file.text.contains("Release::") || RELEASE_TABLES.contains(&file.path.as_str()) {
        return Vec::new();
    }
    let code = without_tests(&code_only(&file.text)).replace("Release::FIRST", "");
    matches(file, &code, r"\bRelease::[A-Z]+\b", "ask for a `Capability` instead")
}

/// Reports libraries that are named outside their files.
pub fn homes(file: &File) -> Vec<Violation> {
    if !file.is_rust() {
        return Vec::new();
    }
    let code = code_only(&file.text);
    let mut found = Vec::new();
    for home in HOMES {
        let at_home = home.places.iter().any(|place| match place.ends_with('/') {
            true => file.path.starts_with(place),
            false => file.path == *place,
        });
        // Compiling a pattern for every file and library would take most of the time.
        if !at_home && code.contains(home.library) {
            let why = format!("{} may be named only in {}", home.library, home.places.join(" or "));
            let pattern = format!(r"\b{0}\s*::|\b(use|extern\s+crate)\s+{0}\b", home.library);
            found.extend(matches(file, &code, &pattern, &why));
        }
    }
    found
}

fn matches(file: &File, code: &str, pattern: &str, why: &str) -> Vec<Violation> {
    let pattern = regex(pattern);
    let violation = |m: regex::Match<'_>| {
        let words: Vec<_> = m.as_str().split_whitespace().collect();
        Violation::new(&file.path, line_of(code, m.start()), format!("names `{}`: {why}", words.join(" ")))
    };
    pattern.find_iter(code).map(violation).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn never_in(path: &str, code: &str) -> Vec<Violation> {
        never(&File::sample(path, code))
    }

    #[test]
    fn whole_state_and_mounts_are_reported_outside_their_parts_of_attempt() {
        let is_reported = |path: &str, code| {
            !confined(&File::sample(&format!("crates/jobs/attempt/src/{path}"), code)).is_empty()
        };
        for code in ["node.storage.parts().replica.state()", "fn f(state: &ClusterState) {}"] {
            assert!(is_reported("running/a.rs", code) && !is_reported("local_peer.rs", code), "{code}");
        }
        for code in ["Mount::writable(a, b)", "engine.sidecars()", "running.directories.workspace.clone()"] {
            assert!(is_reported("builtin/a.rs", code) && !is_reported("job_files/a.rs", code), "{code}");
        }
    }

    #[test]
    fn recent_runs_are_reported_outside_the_queries_for_runs() {
        let is_reported = |path: &str, code| {
            !confined(&File::sample(&format!("crates/interfaces/{path}"), code)).is_empty()
        };
        for (path, code) in [
            ("api/src/operations/a.rs", "call.api.store.state_without_old_runs()"),
            ("api/src/query/a.rs", "self.state.runs_of(repo, end)"),
            ("web/src/a.rs", "visit.has_right(right, Subject::Run(id))"),
        ] {
            assert!(is_reported(path, code) && !is_reported("api/src/query/runs/a.rs", code), "{code}");
        }
    }

    #[test]
    fn every_side_effect_in_a_pure_crate_is_reported() {
        let bad = [
            "use tokio::sync::Mutex;",
            "fn f() { metrics::counter!(); }",
            "let now = std::time::SystemTime::now();",
            "use std::time::Instant;",
            "use std::time::*;",
            "let n: u8 = rand::random();",
            "let id = ulid::Ulid::new();",
            "use std::fs;",
            "use std::{collections::BTreeMap, env};",
            "use std::{\n    fmt,\n    net::TcpStream,\n};",
            "let home = std::env::var(key);",
            "println!();",
        ];
        for code in bad {
            for krate in PURE {
                assert!(!never_in(&format!("{krate}/src/a.rs"), code).is_empty(), "{krate}: {code}");
            }
            assert!(never_in("node/src/a.rs", code).is_empty(), "{code}");
        }
    }

    #[test]
    fn release_is_reported_outside_its_tables_and_tests() {
        let count = |path: &str, code: &str| releases(&File::sample(path, code)).len();
        let comparison = "state.release >= Release::SIXTH";
        assert_eq!(count("actors/src/a.rs", comparison), 1);
        assert_eq!(count("actors/tests/a.rs", comparison), 0);
        assert_eq!(count("crates/state/domain/src/capability.rs", comparison), 0);
        assert_eq!(count("actors/src/a.rs", "Release::FIRST.max(Release::current())"), 0);
    }

    #[test]
    fn old_rules_are_reported_outside_the_core() {
        let count = |path| old_rules(&File::sample(path, "state.repo_follows(id, OldRule::NoWarmUps)")).len();

        assert_eq!(count("actors/src/a.rs"), 1);
        assert_eq!(count("crates/state/state-machine/src/a.rs"), 0);
    }

    #[test]
    fn similar_words_are_accepted() {
        let fine = [
            "/// Never calls tokio::spawn or std::fs::read.\nfn f() {}",
            "let message = \"std::env::var\";",
            "use std::{collections::BTreeMap, fmt};",
            "use crate::grand::total; use std::time::Duration;",
            "#[cfg(test)]\nmod tests { use std::fs; }",
        ];
        for code in fine {
            assert_eq!(never_in("crates/state/domain/src/a.rs", code), [], "{code}");
        }
        assert_eq!(never_in("crates/state/domain/tests/simulation.rs", "use std::env;"), []);
    }

    #[test]
    fn raft_store_and_actors_have_separate_limits() {
        assert_eq!(never_in("raft-store/src/a.rs", "use ractor::Actor;").len(), 1);
        assert_eq!(never_in("raft-store/src/a.rs", "use bollard::Docker;").len(), 1);
        assert_eq!(never_in("actors/src/a.rs", "use warp::Filter;").len(), 1);
        assert_eq!(never_in("actors/src/a.rs", "use ractor::Actor;"), []);
    }

    #[test]
    fn library_outside_its_files_is_reported_with_its_line() {
        let away = homes(&File::sample("actors/src/runner.rs", "//! R.\nuse bollard::Docker;\n"));
        assert_eq!(away.len(), 1);
        assert_eq!(away[0].line, 2);
        assert_eq!(homes(&File::sample("raft-store/src/log.rs", "fn f() { bincode::encode() }")).len(), 1);
        assert_eq!(homes(&File::sample("actors/src/root.rs", "use ractor_cluster as rc;")).len(), 1);
    }

    #[test]
    fn library_in_its_files_is_accepted() {
        assert_eq!(homes(&File::sample("crates/jobs/containers/src/docker.rs", "use bollard::Docker;")), []);
        assert_eq!(
            homes(&File::sample("crates/jobs/containers/src/docker/exec.rs", "use bollard::Docker;")),
            []
        );
        assert_eq!(homes(&File::sample("crates/state/codec/src/lib.rs", "bincode::encode()")), []);
        assert_eq!(
            homes(&File::sample("actors/src/gateway/session.rs", "use ractor_cluster::NodeServer;")),
            []
        );
        assert_eq!(homes(&File::sample("actors/src/root.rs", "use ractor::Actor; // ractor_cluster::x")), []);
    }
}
