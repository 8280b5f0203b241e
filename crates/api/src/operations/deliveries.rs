//! Lists, shows and cancels deliveries.

use domain::{DeliveryId, RepoName, Subject};

use crate::call::Call;
use crate::dto::{DeliveryCancelled, DeliveryView};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
pub use api_model::operations::deliveries::{CancelDelivery, GetDelivery, ListDeliveries};

/// Number of deliveries to scan before yielding to other tasks.
const DELIVERIES_PER_TURN: usize = 4096;

endpoint!(ListDeliveries => list_deliveries);

async fn list_deliveries(call: &Call<'_, ListDeliveries>) -> Result<Page<DeliveryView>, Problem> {
    let page = PageRequest::<DeliveryId>::from_request(call.request)?;
    let mut queries = call.queries();
    // `Some(None)` for a repository that is not registered, which has no deliveries.
    let repo = call.request.param::<RepoName>("repo")?.map(|name| queries.find_repo(&name).map(|(id, _)| id));
    let only_waiting = call.request.param("waiting")?.unwrap_or(false);
    if queries.has_old_runs() && !only_waiting && repo != Some(None) {
        queries = queries.with_delivery_page(call.api, repo.flatten(), page).await?;
    }
    let ids = queries.delivery_ids(page.end(), only_waiting);
    let mut found = Vec::new();
    for (seen, id) in ids.enumerate() {
        // Collect one delivery beyond the limit to find out whether there is a next page.
        if found.len() > page.limit {
            break;
        }
        let delivery = queries.delivery(*id).filter(|one| repo.is_none_or(|repo| repo == Some(one.repo)));
        found.extend(delivery.map(|delivery| (*id, queries.delivery_view(*id, delivery))));
        if (seen + 1) % DELIVERIES_PER_TURN == 0 {
            tokio::task::yield_now().await;
        }
    }
    Ok(Page::take(page.limit, found.into_iter()))
}

endpoint!(GetDelivery => get_delivery);

async fn get_delivery(call: &Call<'_, GetDelivery>) -> Result<DeliveryView, Problem> {
    let id: DeliveryId = call.request.path_param("delivery")?;
    let queries = call.queries();
    let found = queries.delivery(id).ok_or_else(|| Problem::not_found("delivery", &id))?;
    Ok(queries.delivery_view(id, found))
}

endpoint!(CancelDelivery => cancel_delivery);

async fn cancel_delivery(call: &Call<'_, CancelDelivery>) -> Result<DeliveryCancelled, Problem> {
    let delivery: DeliveryId = call.request.path_param("delivery")?;
    if !call.can_see(Subject::Delivery(delivery)).await? {
        return Err(Problem::not_found("delivery", &delivery));
    }
    call.commit(domain::CancelDelivery { delivery, sender: call.caller.sender() }.into()).await?;
    Ok(DeliveryCancelled { cancelled: delivery.to_string() })
}
