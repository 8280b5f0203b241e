//! Lists and removes caches of repositories.

use domain::CacheId;
use state_machine::Command;

use crate::call::Call;
use crate::declaration::QueryParam;
use crate::dto::{CacheCursor, CacheView, CachesRemoved};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::caches::{ListCaches, RemoveCaches};

/// Selects caches by scope and key prefix. An empty field matches all caches.
struct CacheFilter {
    scope: String,
    key: String,
}

impl CacheFilter {
    fn from_params(scope: &QueryParam<'_, String>, key: &QueryParam<'_, String>) -> Self {
        Self { scope: scope.text().unwrap_or_default(), key: key.text().unwrap_or_default() }
    }

    /// Must select the same caches as `Command::RemoveCaches`.
    fn matches(&self, (_, scope, key, _): &CacheId) -> bool {
        (self.scope.is_empty() || **scope == *self.scope) && key.starts_with(&self.key)
    }
}

endpoint!(ListCaches => list_caches);

async fn list_caches(call: &Call<'_, ListCaches>) -> Result<Page<CacheView>, Problem> {
    let params = call.params();
    let page = PageRequest::<CacheCursor>::parse(&params.limit, &params.cursor)?;
    let selection = CacheFilter::from_params(&params.scope, &params.key);
    let repo = call.path_repo()?;
    let after = page.cursor.map(|cursor| cursor.id(repo));
    let queries = call.queries();
    let entries = queries
        .caches(repo)
        .filter(|(id, _)| selection.matches(id) && after.as_ref().is_none_or(|after| *id > after))
        .map(|(id, entry)| (CacheCursor::from_id(id), queries.cache_view(entry)));
    Ok(Page::take(page.limit, entries))
}

endpoint!(RemoveCaches => remove_caches);

/// Removes the chosen caches from the cluster state. Nodes delete the bytes later, when nothing needs them.
async fn remove_caches(call: &Call<'_, RemoveCaches>) -> Result<CachesRemoved, Problem> {
    let params = call.params();
    let selection = CacheFilter::from_params(&params.scope, &params.key);
    // Apply everything committed first, so that the count includes caches just stored through another node.
    call.api.store.linearizable().await.or_problem()?;
    let repo = call.path_repo()?;
    let removed = call.queries().caches(repo).filter(|(id, _)| selection.matches(id)).count();
    let command = Command::from(state_machine::RemoveCaches {
        repo,
        scope: selection.scope,
        key_prefix: selection.key,
    });
    call.commit(command).await?;
    Ok(CachesRemoved { removed })
}
