//! Shows the demand for pools, and sets how they follow it.

use std::sync::Arc;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{PoolReply, PoolSettingsView, PoolView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::Problem;
use crate::services::Api;
pub use api_model::operations::pools::{GetPool, ListPools, PutPool, RemovePool};

endpoint!(ListPools => list_pools);

async fn list_pools(call: &Call<'_, ListPools>) -> Result<Page<PoolView>, Problem> {
    Ok(Page::complete(views(call).await?))
}

async fn views(call: &Context<'_>) -> Result<Vec<PoolView>, Problem> {
    let absences = call.api.unavailable_nodes().await;
    call.queries().scan(move |queries| queries.pool_views(&absences)).await
}

endpoint!(GetPool => get_pool);

async fn get_pool(call: &Call<'_, GetPool>) -> Result<PoolView, Problem> {
    let name: String = call.request.path_param("pool")?;
    views(call)
        .await?
        .into_iter()
        .find(|pool| pool.name == name)
        .ok_or_else(|| Problem::not_found("pool", &name))
}

endpoint!(PutPool => put_pool);

async fn put_pool(call: &mut Call<'_, PutPool>) -> Result<PoolReply, Problem> {
    let name: String = call.request.path_param("pool")?;
    let settings: PoolSettingsView = call.body().await?;
    let command = put_command(call.api, name.clone(), settings).await?;
    call.commit(command.into()).await?;
    Ok(PoolReply { name })
}

pub(crate) async fn put_command(
    api: &Api,
    name: String,
    settings: PoolSettingsView,
) -> Result<state_machine::PutPool, Problem> {
    if let Some(provider) = &settings.provider {
        api.providers.check(provider).await.map_err(|why| Problem::invalid("provider", why))?;
    }
    Ok(state_machine::PutPool(Arc::new(settings.into_settings(name)?)))
}

endpoint!(RemovePool => remove_pool);

async fn remove_pool(call: &Call<'_, RemovePool>) -> Result<PoolReply, Problem> {
    let name: String = call.request.path_param("pool")?;
    let is_forced = call.params().force.is_true()?;
    call.commit(state_machine::RemovePool { name: name.clone(), is_forced }.into()).await?;
    Ok(PoolReply { name })
}
