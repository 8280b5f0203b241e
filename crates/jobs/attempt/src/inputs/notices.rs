//! The lines at the start of a log that say what a job is denied.

use domain::{Event, Influence, Shadow};

/// Tells the user what an influence takes from the job.
pub(crate) fn influence_notice(influence: &Influence, event: &Event) -> String {
    let more = if influence.level < event.privilege() {
        ", its identity tokens have another subject, and it saves no caches"
    } else if influence.is_foreign_to(event) {
        ", and it saves no caches"
    } else {
        ""
    };
    format!("this job's artifacts count as untrusted{more}: {influence}")
}

pub(super) fn warm_up_notice(event: &Event) -> String {
    let rights =
        if event.is_warm_up_for_forks() { "only the rights of a fork" } else { "no secrets and no token" };
    format!(
        "this run is a warm-up: it stores a snapshot of the set-up on {}, and gets {rights}",
        event.git_ref
    )
}

pub(super) fn shadow_notice(shadow: Shadow) -> String {
    let secrets = if shadow.has_secrets { "" } else { " it gets no secrets, and" };
    format!("this run is in shadow:{secrets} its token only reads")
}

pub(super) fn excluded_notice(name: &String) -> String {
    format!("secret {name} is left out: it is limited to other refs, events or workflows")
}
