//! Lists and removes members of the cluster, and changes the leader.

use domain::NodeId;
use raft_store::{Member, MembersError};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{Leads, MemberRemoved, MemberView, TransferLeader};
use super::page::Page;
use super::problem::{Code, Problem};
use super::request::{self, Request};
use super::routes::Api;
use super::{Answer, json, storage};

/// The members as the leader knows them or, without a leader, as this node does.
pub(super) async fn list(api: &Api) -> Answer {
    let items = api.store.members().await.iter().map(MemberView::of).collect();
    json(StatusCode::OK, &Page::<MemberView> { items, next: None })
}

pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let member = find(api, request.captured.get("member")).await?;
    let storage = storage::at_risk(api, member.id).await?;
    api.store.on_behalf_of(&caller.bearer).remove_member(member.id).await?;
    json(StatusCode::ACCEPTED, &MemberRemoved { removed: member.id.to_string(), name: member.name, storage })
}

pub(super) async fn transfer_leader(api: &Api, caller: &Caller, request: &mut Request) -> Answer {
    let body = request.bytes(api.http.max_body_bytes, api.http.body_timeout()).await?;
    let TransferLeader { to } = request::json(&body)?;
    let to = match to {
        Some(name) => Some(find(api, &name).await?.id),
        None => None,
    };
    let leader = api.store.on_behalf_of(&caller.bearer).transfer_leader(to).await?;
    let members = api.store.members().await;
    let name = members.into_iter().find(|member| member.id == leader).map(|member| member.name);
    json(StatusCode::OK, &Leads { leader: leader.to_string(), name: name.unwrap_or_default() })
}

async fn find(api: &Api, text: &str) -> Result<Member, Problem> {
    let members = api.store.members().await;
    // Names take precedence: a text that is one member's name and another one's id means the name.
    let by_name = members.iter().find(|member| member.name == text);
    let by_id = || text.parse::<NodeId>().ok().and_then(|id| members.iter().find(|member| member.id == id));
    by_name.or_else(by_id).cloned().ok_or_else(|| Problem::not_found("member", &text))
}

impl From<MembersError> for Problem {
    fn from(error: MembersError) -> Self {
        let code = match error {
            MembersError::Unavailable => Code::Unavailable,
            MembersError::Unknown => Code::OutcomeUnknown,
            MembersError::NotFound { .. } => Code::NotFound,
            MembersError::Refused { .. } => Code::Conflict,
        };
        Self::new(code, error.to_string())
    }
}
