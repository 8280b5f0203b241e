//! Consensus, members, storage, and the actors of the node that answers.

use maud::{Markup, html};
use pages::text::{bytes, duration};
use pages::widgets::{fact, table_card};
use pages::{Page, Section, Status};

use super::Visit;
use crate::api::dto::{ActorState, ActorView, ClusterView, MemberView, StorageView};
use crate::api::{Problem, page};

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let cluster: ClusterView = visit.get("/cluster").await?;
    // The rest of the page matters most when this fails.
    let storage = visit.get::<StorageView>("/storage").await.ok();
    let members: page::Page<MemberView> = visit.get("/cluster/members").await?;
    let actors: page::Page<ActorView> = visit.get("/actors").await?;
    let body = html! {
        div.heading { h1 { "Cluster" } }
        dl.card.facts {
            (fact("Release", &cluster.release)) (fact("Term", cluster.term))
            (fact("Last applied entry", cluster.applied)) (fact("Last entry in a snapshot", cluster.snapshot))
            @if let Some(storage) = storage {
                (fact("Logs, artifacts and caches", bytes(storage.bytes)))
                (fact("Under-replicated blobs", storage.under_replicated)) (fact("Unavailable blobs", storage.unavailable))
            }
        }
        (super::health::findings(&visit.health))
        (member_table(&members.items))
        (actor_table(visit, &actors.items))
    };
    Ok(Page::new(Section::Cluster, "Cluster", body).live())
}

fn member_table(members: &[MemberView]) -> Markup {
    let rows = html! {
        @for member in members {
            tr {
                td { a.name href={ "/nodes/" (member.name) } { (member.name) } }
                td { (member.role.as_str()) @if member.leaving { ", leaving" } }
                td { (member.cluster_addr) }
                td { @if let Some(behind) = member.behind { (behind) } }
                td { @if let Some(millis) = member.silent_ms { (duration(millis)) " ago" } }
            }
        }
    };
    table_card("Members", &["Name", "Role", "Address", "Entries behind", "Last contact"], "None.", rows)
}

fn actor_table(visit: &Visit, actors: &[ActorView]) -> Markup {
    let rows = html! {
        @for actor in actors {
            tr {
                td { (actor.name) } td { (actor.kind) }
                td {
                    @match actor.state {
                        ActorState::Running => (Status::Succeeded.pill_with("Running")),
                        ActorState::Restarting => (Status::Held.pill_with("Restarting")),
                        ActorState::GivenUp => (Status::Failed.pill_with("Given up")),
                    }
                }
                td { (visit.time(actor.since)) } td { (actor.restarts) }
                td { @if let Some(waiting) = actor.waiting { (waiting) } }
                td { (actor.last_error.as_deref().unwrap_or_default()) }
            }
        }
    };
    let state = visit.state();
    let here = state.member_name(visit.api.storage.parts().node).map_or("this node", |name| name.as_str());
    let columns = ["Name", "Kind", "State", "Since", "Restarts", "Messages waiting", "Last error"];
    table_card(&format!("Actors of {here}"), &columns, "None.", rows)
}
