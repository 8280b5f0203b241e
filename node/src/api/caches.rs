//! Lists and removes caches of repositories.

use domain::{CacheId, Command, Reply};
use warp::http::StatusCode;

use super::auth::Caller;
use super::dto::{CacheCursor, CacheView, CachesRemoved};
use super::page::{Page, Wanted};
use super::problem::Problem;
use super::repos::repo_id;
use super::request::Request;
use super::routes::Api;
use super::{Answer, json, unexpected};

/// Selects caches by scope and by the beginning of their key. An empty text selects all.
struct CacheFilter {
    scope: String,
    key: String,
}

impl CacheFilter {
    fn of(request: &Request) -> Result<Self, Problem> {
        let text = |name| request.param::<String>(name).map(Option::unwrap_or_default);
        Ok(Self { scope: text("scope")?, key: text("key")? })
    }

    /// Must select the same caches as `Command::RemoveCaches`.
    fn has(&self, (_, scope, key, _): &CacheId) -> bool {
        (self.scope.is_empty() || **scope == *self.scope) && key.starts_with(&self.key)
    }
}

pub(super) fn list(api: &Api, request: &Request) -> Answer {
    let (wanted, chosen) = (Wanted::<CacheCursor>::of(request)?, CacheFilter::of(request)?);
    let repo = repo_id(api, &request.id("repo")?)?;
    let after = wanted.cursor.map(|cursor| cursor.id(repo));
    let state = api.store.state();
    let entries = state
        .caches_of(repo)
        .filter(|(id, _)| chosen.has(id) && after.as_ref().is_none_or(|after| *id > after))
        .map(|(id, entry)| (CacheCursor::of(id), CacheView::of(&state, entry)));
    json(StatusCode::OK, &Page::take(wanted.limit, entries))
}

/// Removes the chosen caches from the cluster state. Nodes delete the bytes later, when nothing needs them.
pub(super) async fn remove(api: &Api, caller: &Caller, request: &Request) -> Answer {
    let chosen = CacheFilter::of(request)?;
    // Apply everything committed first, so that the count includes caches just stored through another node.
    api.store.linearizable().await?;
    let repo = repo_id(api, &request.id("repo")?)?;
    let removed = api.store.state().caches_of(repo).filter(|(id, _)| chosen.has(id)).count();
    let command = Command::RemoveCaches { repo, scope: chosen.scope, key_prefix: chosen.key };
    match api.change(caller, command).await? {
        Reply::Done => json(StatusCode::OK, &CachesRemoved { removed }),
        other => Err(unexpected(other)),
    }
}
