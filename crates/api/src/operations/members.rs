//! Lists and removes members of the cluster, and changes the leader.

use domain::NodeId;
use raft_store::Member;

use super::storage;
use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::dto;
use crate::dto::{MemberRemoved, MemberView, NewLeader};
use crate::page::Page;
use crate::problem::Problem;

operation! {
    /// List the members of the cluster
    ///
    /// The list comes from the leader. If there is no leader, the answering node lists the members that it
    /// knows. No member then has the role `leader`, and `behind` is null.
    ListMembers: GET "/v1/cluster/members",
    access: Read,
    tag: "cluster",
    about_health: true,
    answer: Page<MemberView> { 200 => "All members; `next` is null." },
    handler: list_members,
}

async fn list_members(call: &Call<'_, ListMembers>) -> Result<Page<MemberView>, Problem> {
    let items = call.api.store.members().await.iter().map(MemberView::from_member).collect();
    Ok(Page::complete(items))
}

operation! {
    /// Remove a member or a worker permanently
    ///
    /// The member's id is never used again; its name is free at once. Its running jobs are retried on other
    /// nodes. If the node is running, it stops. The request is refused if no safe majority would be left.
    RemoveMember: DELETE "/v1/cluster/members/{member}" { member: String },
    access: Admin,
    operators: true,
    tag: "cluster",
    answer: MemberRemoved {
        202 => "The member is removed. If it votes, another member replaces it as a voter first.",
    },
    errors: [NotFound, Conflict],
    handler: remove_member,
}

async fn remove_member(call: &Call<'_, RemoveMember>) -> Result<MemberRemoved, Problem> {
    let (text, state) = (call.request.path_values.get("member"), call.api.store.state());
    let id = text.parse().ok().and_then(|name| state.find_member(&name)).or(text.parse().ok());
    if let Some((node, worker)) = id.and_then(|id| Some((id, state.workers.get(&id)?))) {
        let storage = storage::at_risk(call, node).await?;
        call.commit(domain::RemoveMember { node, name: worker.name.clone() }.into()).await?;
        return Ok(MemberRemoved { removed: node.to_string(), name: worker.name.to_string(), storage });
    }
    let member = find_member(call, text).await?;
    let storage = storage::at_risk(call, member.id).await?;
    call.api.store.on_behalf_of(&call.caller.bearer).remove_member(member.id).await?;
    Ok(MemberRemoved { removed: member.id.to_string(), name: member.name, storage })
}

operation! {
    /// Make another voter the leader
    TransferLeader: POST "/v1/cluster/transfer-leader",
    access: Admin,
    operators: true,
    tag: "cluster",
    body: dto::TransferLeader,
    answer: NewLeader { 200 => "The member that leads now." },
    errors: [NotFound, Conflict],
    handler: transfer_leader,
}

async fn transfer_leader(call: &mut Call<'_, TransferLeader>) -> Result<NewLeader, Problem> {
    let dto::TransferLeader { to } = call.body().await?;
    let to = match to {
        Some(name) => Some(find_member(call, &name).await?.id),
        None => None,
    };
    let leader = call.api.store.on_behalf_of(&call.caller.bearer).transfer_leader(to).await;
    let queries = call.queries();
    let target =
        leader.as_ref().ok().or(to.as_ref()).and_then(|id| queries.member_name(*id)).map(ToString::to_string);
    let refusal = leader.as_ref().err().map(ToString::to_string);
    let record = domain::RecordAction {
        action: "leader.transfer".to_owned(),
        target: target.unwrap_or_default(),
        repo: None,
        refusal,
    };
    // Leadership must be able to leave a node whose disk is full.
    if let Err(error) = super::audit::record(call.api, call.caller, record).await {
        tracing::warn!(%error, "cannot write a transfer of the leadership to the audit log");
    }
    let leader = leader?;
    let members = call.api.store.members().await;
    let name = members.into_iter().find(|member| member.id == leader).map(|member| member.name);
    Ok(NewLeader { leader: leader.to_string(), name: name.unwrap_or_default() })
}

async fn find_member(call: &Context<'_>, text: &str) -> Result<Member, Problem> {
    let members = call.api.store.members().await;
    // Names take precedence: a text that is one member's name and another one's id means the name.
    let by_name = members.iter().find(|member| member.name == text);
    let by_id = || text.parse::<NodeId>().ok().and_then(|id| members.iter().find(|member| member.id == id));
    by_name.or_else(by_id).cloned().ok_or_else(|| Problem::not_found("member", &text))
}
