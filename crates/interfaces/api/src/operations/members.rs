//! Lists and removes members of the cluster, and changes the leader.

use domain::NodeId;
use raft_store::Member;

use super::storage;
use crate::call::Call;
use crate::context::Context;
use crate::conversions;
use crate::dto;
use crate::dto::{MemberRemoved, MemberView, NewLeader};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::members::{ListMembers, RemoveMember, TransferLeader};

endpoint!(ListMembers => list_members);

async fn list_members(call: &Call<'_, ListMembers>) -> Result<Page<MemberView>, Problem> {
    let items = call.api.store.members().await.iter().map(conversions::member_view).collect();
    Ok(Page::complete(items))
}

endpoint!(RemoveMember => remove_member);

async fn remove_member(call: &Call<'_, RemoveMember>) -> Result<MemberRemoved, Problem> {
    let text = call.request.path_values.get("member");
    let worker = call.queries().find_worker(text);
    if let Some((node, name)) = worker {
        let storage = storage::at_risk(call, node).await?;
        call.commit(state_machine::RemoveMember { node, name: name.clone() }.into()).await?;
        return Ok(MemberRemoved { removed: node.to_string(), name: name.to_string(), storage });
    }
    let member = find_member(call, text).await?;
    if call.queries().peer_at(&call.api.public_url()) == Some(member.id) {
        let why = "http.public_url leads to this peer, so webhooks and sign-in would stop; first change it with `troupe cluster set`";
        return Err(Problem::new(crate::Code::Conflict, why));
    }
    let storage = storage::at_risk(call, member.id).await?;
    call.api.store.on_behalf_of(&call.caller.bearer).remove_member(member.id).await.or_problem()?;
    Ok(MemberRemoved { removed: member.id.to_string(), name: member.name, storage })
}

endpoint!(TransferLeader => transfer_leader);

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
    let record = state_machine::RecordAction {
        action: "leader.transfer".to_owned(),
        target: target.unwrap_or_default(),
        repo: None,
        refusal,
    };
    // Leadership must be able to leave a node whose disk is full.
    if let Err(error) = super::audit::record(call.api, call.caller, record).await {
        tracing::warn!(%error, "cannot write a transfer of the leadership to the audit log");
    }
    let leader = leader.or_problem()?;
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
