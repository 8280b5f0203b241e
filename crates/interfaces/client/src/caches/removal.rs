//! `troupe cache remove`. Its argument is a repository, or as in gh the key or id of a cache.

use std::collections::BTreeSet;

use domain::RepoName;

use super::{CacheFilter, cache_id, fetch_all};
use crate::{Client, Failure, checkout_repo, output};
use api_model::dto::{CacheView, CachesRemoved};
use api_model::operations::caches::{ListCaches, RemoveCaches};
use api_model::{Code, Problem};

#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("which").required(true).multiple(true).args(["subject", "all", "key"]))]
pub struct Args {
    /// Repository whose caches to remove. Any other word is the whole key or the id of a cache. With --repo or --ref,
    /// it is always a key or an id.
    #[arg(value_name = "REPO|KEY|ID")]
    subject: Option<String>,
    #[arg(long, short = 'R', help = checkout_repo::REPO_HELP)]
    repo: Option<RepoName>,
    /// Remove all caches; the exit code is 3 if there are none.
    #[arg(long, short, conflicts_with = "subject")]
    all: bool,
    /// Exit with 0 if --all finds no caches.
    #[arg(long, requires = "all")]
    succeed_on_no_caches: bool,
    #[command(flatten)]
    filter: CacheFilter,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<(), Failure> {
    if args.subject.is_none() && !args.all && args.filter.key.as_deref() == Some("") {
        return Err(Problem::invalid("--key", "is empty; to remove all caches, use --all").into());
    }
    let (repo, requests) = match named_repo(client, &args).await? {
        Some(repo) => {
            (repo.clone(), vec![RemoveCaches { repo, key: args.filter.key, scope: args.filter.scope }])
        }
        None => {
            let repo = checkout_repo::name_or_default(client, args.repo.as_ref()).await?;
            let requests = plan(&repo, &fetch_all(client, &repo, &args.filter).await?, &args)?;
            (repo, requests)
        }
    };
    let mut removed = 0;
    for request in &requests {
        removed += client.get(request).await?.removed;
    }
    let done = format!("removed {} of {repo}", common::text::count(removed, "cache"));
    output::print_result(&CachesRemoved { removed }, &done, json)
}

/// Returns the argument if it stands for a repository.
async fn named_repo(client: &Client, args: &Args) -> Result<Option<String>, Failure> {
    let word = args.subject.clone().filter(|word| word.parse::<RepoName>().is_ok());
    let Some(word) = word.filter(|_| args.repo.is_none() && args.filter.git_ref.is_none()) else {
        return Ok(None);
    };
    if args.filter.key.is_some() || args.filter.scope.is_some() {
        return Ok(Some(word));
    }
    let Ok(own) = checkout_repo::name_or_default(client, None::<&str>).await else { return Ok(Some(word)) };
    let is_cache = fetch_all(client, &own, &args.filter).await?.iter().any(|cache| is_named(cache, &word));
    match client.get(&ListCaches { repo: word.clone(), limit: Some(1), ..ListCaches::default() }).await {
        Err(failure) if is_cache && (failure.is_not_found() || failure.has_code(Code::Forbidden)) => Ok(None),
        Err(failure) if failure.is_not_found() => {
            Err(Problem::not_found("cache", &format!("{word:?} in {own}, and no repository of that name"))
                .into())
        }
        Ok(_) if is_cache => {
            let why = format!(
                "names both a repository and a cache\nfor the cache, add --repo {own}; for the repository, use --all --repo {word}"
            );
            Err(Problem::invalid(&word, why).into())
        }
        answer => answer.map(|_| Some(word)),
    }
}

fn is_named(cache: &CacheView, word: &str) -> bool {
    word == cache.key || word == cache_id(cache).to_string()
}

/// The API removes by scope and prefix, so this refuses a key that would take other caches with it.
fn plan(repo: &str, caches: &[CacheView], args: &Args) -> Result<Vec<RemoveCaches>, Problem> {
    let is_chosen = |cache: &&CacheView| args.subject.as_ref().is_none_or(|word| is_named(cache, word));
    let (chosen, others): (Vec<_>, Vec<_>) = caches.iter().partition(is_chosen);
    let scopes = BTreeSet::from_iter(chosen.iter().map(|cache| &cache.scope));
    let key = match (&args.subject, chosen.first()) {
        (Some(word), None) => return Err(Problem::not_found("cache", &format!("{word:?} in {repo}"))),
        (Some(_), Some(cache)) => Some(cache.key.clone()),
        (None, None) if args.all && !args.succeed_on_no_caches => {
            return Err(Problem::not_found("caches", &"to remove; --succeed-on-no-caches accepts that"));
        }
        (None, _) => args.filter.key.clone(),
    };
    let prefix = key.as_deref().unwrap_or_default();
    if let Some(other) =
        others.iter().find(|other| scopes.contains(&other.scope) && other.key.starts_with(prefix))
    {
        let why = format!(
            "cannot remove it without the cache {:?}, whose key begins with it\n\
             to remove all with that prefix: troupe cache remove --repo {repo} --scope {} --key {prefix:?}",
            other.key, other.scope
        );
        return Err(Problem::invalid(prefix, why));
    }
    let request =
        |scope: &String| RemoveCaches { repo: repo.to_owned(), key: key.clone(), scope: Some(scope.clone()) };
    Ok(scopes.into_iter().map(request).collect())
}
