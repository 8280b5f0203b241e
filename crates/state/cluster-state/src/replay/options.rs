//! The defaults that options had in old editions.

use domain::Repo;
use domain::replay::Preset;

use crate::options::{Literal, Row, all};

/// Returns an option's default in an edition. The table still has the defaults of 0.6, which a test holds it to.
pub(crate) fn default_in(row: &Row, preset: Preset) -> Literal {
    let (ended_by, old) = match row.key() {
        "builds_merge" | "shares_status_names" | "separate_volumes" => (Preset::V0_3, Literal::Flag(false)),
        "submodules" | "shares_actions_with" => (Preset::V0_3, Literal::NoList),
        "job_statuses" => (Preset::V0_4, Literal::Flag(false)),
        "rootless_docker" => (Preset::V0_4, Literal::Text("off")),
        "reuse_setup" | "combined_status" => (Preset::V0_5, Literal::Flag(false)),
        "held_senders" => (Preset::V0_6, Literal::EmptyList),
        "approve_public_targets" => (Preset::V0_6, Literal::Flag(false)),
        _ => return row.default_value(),
    };
    if preset < ended_by { old } else { row.default_value() }
}

/// Gives a new record the defaults of an edition.
pub fn write_defaults(repo: &mut Repo, preset: Preset) {
    for row in all() {
        if row.stores_its_default(repo) {
            row.set(repo, &default_in(row, preset).value(repo));
        }
    }
}

/// Returns the repository in another edition. An option that has its default gets the default of a later edition. Going
/// back keeps what is stored, because it may be a protection.
#[must_use]
pub fn in_preset(repo: &Repo, to: Preset) -> Repo {
    let from = repo.preset();
    let mut switched = Repo {
        recorded_defaults: Some(to).into(),
        // Whoever chooses an older edition gets exactly its defaults.
        kept_release: repo.kept_release.filter(|kept| *kept <= to.release()).into(),
        ..repo.clone()
    };

    for row in all().filter(|row| from < to && row.stores_its_default(repo)) {
        if row.value(repo) == default_in(row, from).value(repo) {
            row.set(&mut switched, &default_in(row, to).value(repo));
        }
    }
    switched
}
