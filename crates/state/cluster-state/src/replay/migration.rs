//! The migration to release 0.7, which gives the repositories of old editions today's behaviour.

use std::fmt;

use domain::replay::{OldRule, Preset};
use domain::{Fence, Release, Repo, RepoId, RepoName, branches};
use serde_json::{Value, json};

use super::{default_in, in_preset};
use crate::ClusterState;
use crate::options::{self, Literal, PROTECTED_REFS, REUSE_SETUP, ROOTLESS_DOCKER, Row, SHARES_STATUS_NAMES};

/// These options keep their value. Today's defaults would give jobs a Docker engine and old set-ups, and would rename
/// statuses that a forge may require.
static KEPT: [&Row; 3] = [&ROOTLESS_DOCKER.row, &REUSE_SETUP.row, &SHARES_STATUS_NAMES.row];

/// Matches no branch, because no part of a ref may begin with a dot.
pub const NO_BRANCH: &str = "refs/heads/.none";

/// What the migration changes for one repository, or for the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DefaultsChange {
    /// None for the cluster, whose defaults hold for new repositories and ad hoc jobs.
    pub repo: Option<RepoName>,
    pub from: Preset,
    /// The options that get another value.
    pub changed: Vec<(&'static str, Value)>,
    /// The options that become a choice, so that their effect stays.
    pub kept: Vec<(&'static str, Value)>,
}

impl DefaultsChange {
    /// Most of what changes has no option.
    pub const ADVICE: &str =
        "Jobs behave differently too: see \"Defaults that change\" in the changelog of 0.7";

    #[must_use]
    pub fn subject(&self) -> &str {
        self.repo.as_ref().map_or("the cluster", RepoName::as_str)
    }
}

impl fmt::Display for DefaultsChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "had the defaults of {}", self.from)?;
        for (label, options) in [("now", &self.changed), ("kept", &self.kept)] {
            let values: Vec<_> = options.iter().map(|(key, value)| format!("{key}={value}")).collect();
            if !values.is_empty() {
                write!(f, "; {label} {}", values.join(" "))?;
            }
        }
        Ok(())
    }
}

/// Returns the edition that a settings file names.
#[must_use]
pub fn find_preset(name: &str) -> Option<Preset> {
    Preset::ALL.into_iter().find(|preset| preset.to_string() == name.trim())
}

/// Returns the old defaults of an edition that the migration keeps.
#[must_use]
pub fn kept_options(preset: Preset) -> Vec<(&'static str, Value)> {
    KEPT.into_iter().filter_map(|row| old_default(row, preset)).collect()
}

/// Returns the old defaults of an edition that the migration replaces. An export has these values although nobody has
/// chosen them.
#[must_use]
pub fn replaced_options(preset: Preset) -> Vec<(&'static str, Value)> {
    let is_replaced = |row: &&Row| KEPT.iter().all(|kept| kept.key() != row.key());
    options::all().filter(is_replaced).filter_map(|row| old_default(row, preset)).collect()
}

/// Returns an option's key and its default in an edition, as a settings file has them. None if that is still the default.
fn old_default(row: &Row, preset: Preset) -> Option<(&'static str, Value)> {
    let value = match default_in(row, preset) {
        old if old == row.default_value() => return None,
        // A file leaves such an option out.
        Literal::NoList => return None,
        Literal::Flag(is_on) => is_on.into(),
        Literal::EmptyList => json!([]),
        old => old.to_string().into(),
    };
    Some((row.key(), value))
}

impl ClusterState {
    /// Returns whether the cluster has no defaults to keep. Every new cluster begins at release 0.1, and has none until
    /// its first agreement.
    #[must_use]
    pub fn is_new(&self) -> bool {
        self.release == Release::FIRST && self.repos.is_empty() && self.recorded_defaults.is_empty()
    }

    /// Returns what agreeing on release 0.7 would change. Empty after that agreement.
    #[must_use]
    pub fn defaults_to_migrate(&self) -> Vec<DefaultsChange> {
        let mut changes = Vec::new();
        if !self.is_new() && self.preset() < Preset::TODAY {
            changes.push(DefaultsChange {
                repo: None,
                from: self.preset(),
                changed: Vec::new(),
                kept: Vec::new(),
            });
        }

        for (id, old) in self.repos.iter().filter(|(_, repo)| repo.preset() < Preset::TODAY) {
            let new = self.migrated(*id, old);
            let mut change = DefaultsChange {
                repo: Some(old.name.clone()),
                from: old.preset(),
                changed: Vec::new(),
                kept: Vec::new(),
            };
            for row in options::all().filter(|row| row.choice(old) != row.choice(&new)) {
                let is_kept = row.value(old) == row.value(&new) || row.key() == PROTECTED_REFS.row.key();
                let list = if is_kept { &mut change.kept } else { &mut change.changed };
                list.push((row.key(), row.value(&new)));
            }
            changes.push(change);
        }
        changes
    }

    /// Gives the cluster and every repository today's behaviour. `version` is the entry that does so.
    pub fn migrate_defaults(&mut self, version: Fence) {
        self.recorded_defaults.insert((), Preset::TODAY);
        self.recorded_kept_release.remove(&());

        let repos = self.repos.clone();
        for (id, old) in repos.iter().filter(|(_, repo)| repo.preset() < Preset::TODAY) {
            let new = Repo { version, ..self.migrated(*id, old) };
            self.repos.insert(*id, new);
        }
        self.refresh_needed_releases();
    }

    fn migrated(&self, id: RepoId, old: &Repo) -> Repo {
        let mut new = in_preset(old, Preset::TODAY);
        for row in KEPT {
            if row.value(&new) != row.value(old) {
                row.set(&mut new, &row.value(old));
            }
        }

        // With an empty list, the branches that the forge protects would get the trust of the default branch.
        let ignores_forge = old.preset().follows(OldRule::IgnoredForgeState) && self.repo_links.contains(&id);
        if ignores_forge && old.trust.protected_refs.is_empty() {
            let default_ref = self.triggers.get(&id).map(|triggers| &*triggers.git_ref);
            let pattern = default_ref.filter(|name| branches::check(name).is_ok()).unwrap_or(NO_BRANCH);
            PROTECTED_REFS.row.set(&mut new, &json!([pattern]));
        }
        new
    }
}
