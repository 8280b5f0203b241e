//! `troupe cache remove`. Its argument is a repository, or as in gh the key or id of a cache.

use std::collections::BTreeSet;

use domain::RepoName;

use super::{CacheFilter, cache_id, fetch_all};
use crate::{Client, Failure, checkout_repo, output};
use api_model::Problem;
use api_model::dto::{CacheView, CachesRemoved};
use api_model::operations::caches::RemoveCaches;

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

    let (repo, removed) = match possible_repo(&args) {
        Some(word) => remove_by_word(client, word, &args).await?,
        None => {
            let repo = checkout_repo::name_or_default(client, args.repo.as_ref()).await?;
            let removed = remove_chosen(client, &repo, &args).await?;
            (repo, removed)
        }
    };

    let done = format!("removed {} of {repo}", common::text::count(removed, "cache"));
    output::print_result(&CachesRemoved { removed }, &done, json)
}

/// Returns the argument if it can stand for a repository.
fn possible_repo(args: &Args) -> Option<&str> {
    let word = args.subject.as_deref().filter(|word| word.parse::<RepoName>().is_ok());
    word.filter(|_| args.repo.is_none() && args.filter.git_ref.is_none())
}

/// Released programs name a repository, so the word is a cache only if there is no such repository. Returns the
/// repository, and how many of its caches were removed.
async fn remove_by_word(client: &Client, word: &str, args: &Args) -> Result<(String, usize), Failure> {
    let CacheFilter { key, scope, .. } = &args.filter;
    let request = RemoveCaches { repo: word.to_owned(), key: key.clone(), scope: scope.clone() };
    let no_repo = match client.get(&request).await {
        Err(failure) if failure.is_not_found() && key.is_none() && scope.is_none() => failure,
        answer => return Ok((request.repo, answer?.removed)),
    };

    let own = match checkout_repo::name_or_default(client, None::<&str>).await {
        Err(Failure::NoDefault { .. }) => return Err(no_repo),
        own => own?,
    };
    let removed = remove_chosen(client, &own, args).await?;
    Ok((own, removed))
}

async fn remove_chosen(client: &Client, repo: &str, args: &Args) -> Result<usize, Failure> {
    let mut removed = 0;
    for request in plan(repo, &fetch_all(client, repo, &args.filter).await?, args)? {
        removed += client.get(&request).await?.removed;
    }
    Ok(removed)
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
        (Some(word), None) => {
            let other = if possible_repo(args).is_some() { ", and no repository of that name" } else { "" };
            return Err(Problem::not_found("cache", &format!("{word:?} in {repo}{other}")));
        }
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
