//! The steps that a new cluster needs.

use api::settings::catalog;
use domain::settings::{BACKUP_BUCKET, Value};
use domain::{Right, Subject};
use maud::{Markup, html};

use super::{BACKUPS, CONNECTIONS, roles, stored};
use crate::html::Status;
use crate::visit::Visit;

/// Some teams never want mail or a second machine, so the home page stops asking.
const REMINDER_MILLIS: u64 = 14 * 24 * 3600 * 1000;

struct Step {
    is_done: bool,
    title: &'static str,
    reason: &'static str,
    url: String,
}

/// Renders the checklist for the home page, until two weeks after the first repository was added.
pub(crate) fn card(visit: &Visit) -> Markup {
    if !visit.has_right(Right::Admin, Subject::Cluster) {
        return html! {};
    }
    let queries = visit.queries();
    let first_added =
        queries.repo_names().filter_map(|(_, id)| queries.repo(*id)).map(|repo| repo.created_at.0).min();
    html! { @if first_added.is_none_or(|at| visit.now < at + REMINDER_MILLIS) { (render(visit, first_added.is_none())) } }
}

/// Renders nothing once all steps are done.
pub(super) fn render(visit: &Visit, is_open: bool) -> Markup {
    let steps = steps(visit);
    let done = steps.iter().filter(|step| step.is_done).count();
    html! {
        @if done < steps.len() {
            details.card.folded #checklist open[is_open] {
                summary { "Set up this cluster: " (done) " of " (steps.len()) " steps are done" }
                ol.rows {
                    @for step in &steps {
                        li.row {
                            div.grow { a href=(step.url) { strong { (step.title) } } div.muted { (step.reason) } }
                            @if step.is_done { (Status::Succeeded.pill_with("Done")) } @else { (Status::Held.pill_with("To do")) }
                        }
                    }
                }
            }
        }
    }
}

fn steps(visit: &Visit) -> [Step; 6] {
    let queries = visit.queries();
    let has_forge = !queries.own_forges().is_empty();
    let bucket = queries.configured_setting(visit.api.storage.parts().node, BACKUP_BUCKET.name);
    [
        Step {
            is_done: has_forge,
            title: "Connect a forge",
            reason: "People sign in through it, and it sends their pushes.",
            url: CONNECTIONS.path.to_owned(),
        },
        Step {
            is_done: queries.repo_names().next().is_some(),
            title: "Add a repository",
            reason: "Its workflows run from the next push on.",
            url: if has_forge { "/enable".to_owned() } else { stored::edit_url(&catalog::REPO, "") },
        },
        Step {
            is_done: queries.has_administrator_role(),
            title: "Make yourself an administrator",
            reason: "Sign in once through the forge. Then run “troupe role add administrator NAME” on the first machine.",
            url: roles::give_url("", "administrator"),
        },
        Step {
            is_done: visit.api.notify.mailer.get().is_some(),
            title: "Set a mail server",
            reason: "People then hear of their failures, and of approvals that wait for them.",
            url: "/configuration#mail".to_owned(),
        },
        Step {
            is_done: matches!(bucket, Some(Value::Text(url)) if !url.is_empty())
                || queries.last_fetched_backup().is_some(),
            title: "Keep a backup elsewhere",
            reason: "Set a bucket or download a backup, because those on the peers are lost with them.",
            url: BACKUPS.path.to_owned(),
        },
        Step {
            is_done: queries.nodes().nth(1).is_some(),
            title: "Add a second machine",
            reason: "Workers add capacity. With three peers, any one of them may fail.",
            url: "/machines/new".to_owned(),
        },
    ]
}
