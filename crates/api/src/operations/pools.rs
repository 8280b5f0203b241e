//! Shows the demand for pools, and sets how they follow it.

use std::sync::Arc;

use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::declaration::parameters::flag;
use crate::dto::{PoolReply, PoolSettingsView, PoolView};
use crate::page::Page;
use crate::problem::Problem;

operation! {
    /// List the pools and their demand
    ListPools: GET "/v1/pools",
    access: Read,
    tag: "cluster",
    answer: Page<PoolView> { 200 => "All pools; `next` is null." },
    handler: list_pools,
}

async fn list_pools(call: &Call<'_, ListPools>) -> Result<Page<PoolView>, Problem> {
    Ok(Page::complete(views(call).await?))
}

async fn views(call: &Context<'_>) -> Result<Vec<PoolView>, Problem> {
    let absences = call.api.unavailable_nodes().await;
    call.queries().scan(move |queries| queries.pool_views(&absences)).await
}

operation! {
    /// Get a pool and its demand
    GetPool: GET "/v1/pools/{pool}" { pool: String },
    access: Read,
    tag: "cluster",
    answer: PoolView { 200 => "The pool." },
    errors: [NotFound],
    handler: get_pool,
}

async fn get_pool(call: &Call<'_, GetPool>) -> Result<PoolView, Problem> {
    let name: String = call.request.path_param("pool")?;
    views(call)
        .await?
        .into_iter()
        .find(|pool| pool.name == name)
        .ok_or_else(|| Problem::not_found("pool", &name))
}

operation! {
    /// Set how a pool follows the demand
    ///
    /// Replaces all its settings. Machines that offer something else are replaced once their jobs have ended.
    PutPool: PUT "/v1/pools/{pool}" { pool: String },
    access: Admin,
    tag: "cluster",
    body: PoolSettingsView,
    answer: PoolReply { 200 => "The pool has these settings." },
    handler: put_pool,
}

async fn put_pool(call: &mut Call<'_, PutPool>) -> Result<PoolReply, Problem> {
    let (name, settings): (String, PoolSettingsView) = (call.request.path_param("pool")?, call.body().await?);
    if let Some(provider) = &settings.provider {
        call.api.providers.check(provider).await.map_err(|why| Problem::invalid("provider", why))?;
    }
    call.commit(domain::PutPool(Arc::new(settings.into_settings(name.clone())?)).into()).await?;
    Ok(PoolReply { name })
}

operation! {
    /// Remove a pool's settings
    ///
    /// Refused while the pool has machines. Set `min` and `max` to 0 first.
    RemovePool: DELETE "/v1/pools/{pool}" { pool: String },
    access: Admin,
    tag: "cluster",
    query: { force: bool = flag("True to give up on the machines that the provider has yet to delete.") },
    answer: PoolReply { 200 => "The pool no longer follows the demand." },
    errors: [NotFound],
    handler: remove_pool,
}

async fn remove_pool(call: &Call<'_, RemovePool>) -> Result<PoolReply, Problem> {
    let name: String = call.request.path_param("pool")?;
    let is_forced = call.request.param("force")?.unwrap_or(false);
    call.commit(domain::RemovePool { name: name.clone(), is_forced }.into()).await?;
    Ok(PoolReply { name })
}
