//! Lists, shows and cancels deliveries.

use std::ops::Bound;

use domain::{CancelDelivery, DeliveryId, Reply, RepoName};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{DeliveryCancelled, DeliveryView};
use super::page::{Page, Wanted};
use super::problem::Problem;
use super::request::Request;
use super::routes::Api;
use super::{Answer, json, unexpected};

/// Deliveries to examine before other tasks get a turn.
const DELIVERIES_PER_TURN: usize = 4096;

pub(super) async fn list(api: &Api, request: &Request) -> Answer {
    let Wanted { limit, cursor } = Wanted::<DeliveryId>::of(request)?;
    let state = api.store.state();
    // `Some(None)` for a repository that is not registered, which has no deliveries.
    let repo = request.param::<RepoName>("repo")?.map(|name| state.find_repo(&name).map(|(id, _)| id));
    let range = (Bound::Unbounded, cursor.map_or(Bound::Unbounded, Bound::Excluded));
    let ids: Box<dyn Iterator<Item = &DeliveryId> + Send> = match request.param("waiting")?.unwrap_or(false) {
        true => Box::new(state.pending_deliveries.range(range).rev().map(|(id, ())| id)),
        false => Box::new(state.deliveries.range(range).rev().map(|(id, _)| id)),
    };
    let mut found = Vec::new();
    for (seen, id) in ids.enumerate() {
        // One delivery more than the limit shows that there is a next page.
        if found.len() > limit {
            break;
        }
        let delivery = state.deliveries.get(id).filter(|one| repo.is_none_or(|repo| repo == Some(one.repo)));
        found.extend(delivery.map(|delivery| (*id, DeliveryView::of(&state, *id, delivery))));
        if (seen + 1) % DELIVERIES_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
    json(StatusCode::OK, &Page::take(limit, found.into_iter()))
}

pub(super) fn get(api: &Api, request: &Request) -> Answer {
    let id: DeliveryId = request.id("delivery")?;
    let state = api.store.state();
    let found = state.deliveries.get(&id).ok_or_else(|| Problem::not_found("delivery", &id))?;
    json(StatusCode::OK, &DeliveryView::of(&state, id, found))
}

pub(super) async fn cancel(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let delivery: DeliveryId = request.id("delivery")?;
    match api.change(caller, CancelDelivery { delivery, sender: caller.sender() }.into()).await? {
        Reply::Done => json(StatusCode::OK, &DeliveryCancelled { cancelled: delivery.to_string() }),
        other => Err(unexpected(other)),
    }
}
