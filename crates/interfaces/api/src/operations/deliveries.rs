//! Lists, shows and cancels deliveries.

use domain::{DeliveryId, RepoName};

use crate::call::Call;
use crate::dto::{DeliveryCancelled, DeliveryView};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;
use crate::query::Named;
pub use api_model::operations::deliveries::{CancelDelivery, GetDelivery, ListDeliveries};

endpoint!(ListDeliveries => list_deliveries);

async fn list_deliveries(call: &Call<'_, ListDeliveries>) -> Result<Page<DeliveryView>, Problem> {
    let params = call.params();
    let page = PageRequest::<DeliveryId>::parse(&params.limit, &params.cursor)?;
    let queries = call.queries();
    // `Some(None)` for a repository that is not registered, which has no deliveries.
    let repo = params.repo.parse::<RepoName>()?.map(|name| queries.find_repo(&name).map(|(id, _)| id));
    let only_waiting = params.waiting.is_true()?;
    if repo == Some(None) {
        return Ok(Page::complete(Vec::new()));
    }
    queries.runs(call.api).delivery_page(repo.flatten(), page, only_waiting).await
}

endpoint!(GetDelivery => get_delivery);

async fn get_delivery(call: &Call<'_, GetDelivery>) -> Result<DeliveryView, Problem> {
    let id: DeliveryId = call.request.path_param("delivery")?;
    let queries = call.runs().find(Named::Delivery(id)).await?;
    let found = queries.delivery(id).ok_or_else(|| Problem::not_found("delivery", &id))?;
    Ok(queries.delivery_view(id, found))
}

endpoint!(CancelDelivery => cancel_delivery);

async fn cancel_delivery(call: &Call<'_, CancelDelivery>) -> Result<DeliveryCancelled, Problem> {
    let delivery: DeliveryId = call.request.path_param("delivery")?;
    let named = Named::Delivery(delivery);
    if !call.runs().find_catching_up(named, |queries| queries.may_name(named)).await?.may_name(named) {
        return Err(Problem::not_found("delivery", &delivery));
    }
    call.commit(state_machine::CancelDelivery { delivery, sender: call.caller.sender() }.into()).await?;
    Ok(DeliveryCancelled { cancelled: delivery.to_string() })
}
