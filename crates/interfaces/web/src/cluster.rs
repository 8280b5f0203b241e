//! The cluster's page: health first, then nodes, pools and load. Raft's figures and the actors are folded.

use api::Problem;
use api::dto::{ActorState, ActorView, MemberView};
use api::operations::{members, nodes, storage};
use common::duration;
use common::size;
use domain::{Right, Subject};
use maud::{Markup, html};

use crate::activity::Activity;
use crate::html::widgets::{fact, table};
use crate::html::{Page, Section, Status};
use crate::visit::Visit;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let cluster = visit.get(nodes::GetCluster {}).await?;
    // Ignore errors of the storage, the pools and the charts: the rest of the page is needed most when something is failing.
    let storage = visit.get(storage::GetStorage {}).await.ok();
    let members = visit.get(members::ListMembers {}).await?;
    let actors = visit.get(nodes::ListActors {}).await?;
    // This page also opens for a token that may have been revoked, which must see nothing of the work.
    let work = if visit.api.check_tokens_are_current().is_ok() {
        pools_and_load(visit).await
    } else {
        html! {}
    };

    let body = html! {
        div.heading {
            h1 { "Cluster" }
            @if visit.has_right(Right::Admin, Subject::Cluster) {
                div.actions { a.button href="/machines" { "Pools and join tokens" } a.button href="/machines/new" { "Add machine" } }
            }
        }
        (super::health::findings(&visit.health))
        div #nodes { (crate::nodes::list_card(visit)) }
        (work)
        details.card.folded #raft {
            summary { "Replication and storage" }
            dl.facts {
                (fact("Release", &cluster.release)) (fact("Term", cluster.term))
                (fact("Last applied entry", cluster.applied)) (fact("Last entry in a snapshot", cluster.snapshot))
                @if let Some(storage) = storage {
                    (fact("Logs, artifacts and caches", size::format(storage.bytes)))
                    (fact("Under-replicated blobs", storage.under_replicated)) (fact("Unavailable blobs", storage.unavailable))
                }
            }
            (member_table(&members.items))
        }
        (actor_table(visit, &actors.items))
    };
    Ok(Page { has_findings: true, ..Page::new(Section::Cluster, "Cluster", body).live() })
}

async fn pools_and_load(visit: &Visit) -> Markup {
    let pools = crate::nodes::pools(visit).await.unwrap_or_default();
    let now = visit.now;
    let runs = visit.queries().open_work();
    let activity = runs.scan(move |queries| Activity::from_state(queries, now)).await;

    html! {
        div #pools { (pools) }
        div #activity.columns { @for period in activity.iter().flatten().filter(|period| period.has_jobs()) { (period.draw()) } }
    }
}

fn member_table(members: &[MemberView]) -> Markup {
    let rows = html! {
        @for member in members {
            tr {
                td { a.name href={ "/nodes/" (member.name) } { (member.name) } }
                td { (member.role.as_str()) @if member.leaving { ", leaving" } }
                td { (member.cluster_addr) }
                td { @if let Some(behind) = member.behind { (behind) } }
                td { @if let Some(millis) = member.silent_ms { (duration::format(millis)) " ago" } }
            }
        }
    };
    table("Members", &["Name", "Role", "Address", "Entries behind", "Last contact"], "None.", rows)
}

fn actor_table(visit: &Visit, actors: &[ActorView]) -> Markup {
    let rows = html! {
        @for (depth, actor) in ActorView::tree(actors) {
            tr {
                td { @if depth > 0 { span.muted aria-hidden="true" { ("\u{2003}".repeat(2 * depth - 1)) "└ " } } (actor.name) }
                td { (actor.kind) }
                td {
                    @match actor.state {
                        ActorState::Running => (Status::Succeeded.pill_with("Running")),
                        ActorState::Restarting => (Status::Held.pill_with("Restarting")),
                        ActorState::GivenUp => (Status::Failed.pill_with("Given up")),
                    }
                }
                td { (visit.time(actor.since)) } td { (actor.restarts) }
                td { @if let Some(waiting) = actor.waiting { (waiting) } }
                td { @if let Some(at) = actor.progress_at { (visit.time(at)) } }
                td { (actor.last_error.as_deref().unwrap_or_default()) }
            }
        }
    };
    let queries = visit.queries();
    let here = queries.member_name(visit.api.storage.parts().node).map_or("this node", |name| name.as_str());
    let columns =
        ["Name", "Kind", "State", "Since", "Restarts", "Messages waiting", "Last progress", "Last error"];
    let running = actors.iter().filter(|actor| matches!(actor.state, ActorState::Running)).count();
    html! {
        details.card.folded #actors open[running < actors.len()] {
            summary { "Actors of " (here) ": " (running) " of " (actors.len()) " are running" }
            (table("Actors", &columns, "None.", rows))
        }
    }
}
