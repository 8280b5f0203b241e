//! Switches a repository to another edition, and says what that changes (docs/adr/0051).

use domain::{Edition, NewDefault, Repo};

use super::{DOCKER, ROOTLESS_DOCKER, Row, all};

/// A default that a switch turns on or off.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EditionChange {
    pub name: &'static str,
    pub is_on: bool,
    pub description: &'static str,
}

/// Returns the repository in another edition. An option that has its default gets the default of a later edition. Going
/// back keeps what is stored, because it may be a protection.
#[must_use]
pub fn in_edition(repo: &Repo, edition: Edition) -> Repo {
    let from = repo.edition();
    let mut switched = Repo {
        recorded_edition: Some(edition).into(),
        // Whoever chooses an older edition gets exactly its defaults.
        kept_release: repo.kept_release.filter(|kept| *kept <= edition.release()).into(),
        ..repo.clone()
    };

    for row in all().filter(|row| from < edition && row.stores_its_default(repo)) {
        if row.value(repo) == row.default_in(from).value(repo) {
            row.set(&mut switched, &row.default_in(edition).value(repo));
        }
    }
    switched
}

#[must_use]
pub fn changes_in_edition(repo: &Repo, edition: Edition) -> Vec<EditionChange> {
    let switched = in_edition(repo, edition);
    let mut changes = Vec::new();

    // An engine with root takes the place of the rootless one.
    let has_effect = |row: &Row| row.key() != ROOTLESS_DOCKER.row.key() || !DOCKER.get(repo);
    for row in all().filter(|row| has_effect(row) && row.value(repo) != row.value(&switched)) {
        for change in row.changes {
            let is_on = change.edition <= edition;
            if is_on != (change.edition <= repo.edition()) {
                changes.push(EditionChange { name: change.name, is_on, description: change.description });
            }
        }
    }

    for default in NewDefault::ALL {
        let is_on = switched.preset().has(*default);
        if is_on != repo.preset().has(*default) {
            changes.push(EditionChange { name: default.as_str(), is_on, description: default.description() });
        }
    }
    changes
}

/// Returns the name of every change that a switch can make.
pub fn change_names() -> impl Iterator<Item = &'static str> {
    let of_options = all().flat_map(|row| row.changes).map(|change| change.name);
    of_options.chain(NewDefault::ALL.iter().map(|default| default.as_str()))
}
