//! Checks that the families of crates are floors: a crate uses only crates of its own floor and of lower ones.

use crate::arrows::ARROWS;
use crate::violation::Violation;

/// The folders of the product's crates, lowest first.
const FLOORS: [&str; 12] = [
    "crates/base",
    "crates/state",
    "raft-store",
    "crates/events",
    "crates/output",
    "crates/intake",
    "crates/reuse",
    "crates/jobs",
    "actors",
    "workers",
    "crates/interfaces",
    "node",
];

/// Reports each allowed dependency that leads upward. `manifests::arrows` holds the manifests to those dependencies.
pub fn order() -> Vec<Violation> {
    violations(ARROWS)
}

fn violations(arrows: &[(&str, &[&str])]) -> Vec<Violation> {
    let mut found = Vec::new();
    for (folder, allowed) in arrows {
        let manifest = format!("{folder}/Cargo.toml");
        let Some(own) = floor_of(folder) else {
            if folder.starts_with("crates/") {
                found.push(Violation::new(&manifest, 0, "is in no family of tests/tidy/src/floors.rs"));
            }
            continue;
        };

        for (used, _) in arrows {
            let name = used.rsplit('/').next().unwrap_or(used);
            if allowed.contains(&name) && floor_of(used).is_some_and(|floor| floor > own) {
                found.push(Violation::new(
                    &manifest,
                    0,
                    format!("may not use {used}, which is on a higher floor"),
                ));
            }
        }
    }
    found
}

/// Returns None for the crates of tests and tools.
fn floor_of(folder: &str) -> Option<usize> {
    let family = folder.rsplit_once('/').map_or(folder, |(family, _)| family);
    FLOORS.iter().position(|floor| *floor == family)
}

#[cfg(test)]
mod tests {
    use super::violations;

    #[test]
    fn only_dependencies_on_higher_floors_are_reported() {
        let upward = violations(&[("crates/state/clock", &["raft-store"]), ("raft-store", &[])]);
        let downward = violations(&[("crates/state/clock", &[]), ("raft-store", &["clock"])]);
        let sideways = violations(&[("crates/state/clock", &["domain"]), ("crates/state/domain", &[])]);

        assert_eq!([upward.len(), downward.len(), sideways.len()], [1, 0, 0]);
    }

    #[test]
    fn crate_of_an_unknown_family_is_reported() {
        assert_eq!(violations(&[("crates/other/a", &[])]).len(), 1);
    }
}
