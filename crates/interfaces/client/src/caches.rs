//! `troupe cache`: lists or removes a repository's caches.

mod removal;

use clap::Subcommand;
use serde_json::{Value, json};

use super::api_client::Reply;
use super::checkout_repo::RepoArg;
use super::gh::fields;
use super::pagination::{self, Limit, ListFormat};
use super::{Client, Failure, table, times};
use api_model::dto::CacheView;
use api_model::operations::caches::ListCaches;
use api_model::page::Page;

const FIELDS: [&str; 7] = ["createdAt", "id", "key", "lastAccessedAt", "ref", "sizeInBytes", "version"];

/// Selects caches of a repository.
#[derive(Debug, clap::Args)]
pub struct CacheFilter {
    /// Select only caches whose key has this prefix.
    #[arg(long, short, value_name = "PREFIX")]
    key: Option<String>,
    /// Select only caches of this full ref, such as refs/heads/main.
    #[arg(long, value_name = "REF")]
    scope: Option<String>,
    /// Select only caches of this branch or ref; refs/pull/N/merge stands for a pull request.
    #[arg(long = "ref", short = 'r', value_name = "REF", conflicts_with = "scope")]
    git_ref: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List a repository's caches by ref and key, with the node that has each.
    List(ListArgs),
    /// Remove one cache, or a repository's caches: all of them unless options select some.
    Remove(removal::Args),
}

#[derive(Debug, clap::Args)]
pub struct ListArgs {
    #[command(flatten)]
    repo: RepoArg,
    #[command(flatten)]
    filter: CacheFilter,
    #[command(flatten)]
    limit: Limit,
    /// Sort by this [default with --order, --ref or --fields: last_accessed_at].
    #[arg(long, short = 'S', value_parser = ["created_at", "last_accessed_at", "size_in_bytes"])]
    sort: Option<String>,
    /// Sort in this direction [default: desc].
    #[arg(long, short = 'O', value_parser = ["asc", "desc"])]
    order: Option<String>,
    #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = FIELDS)]
    fields: Vec<String>,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List(args) => list(client, &args, json).await?,
        Command::Remove(args) => removal::run(client, args, json).await?,
    }
    Ok(0)
}

async fn list(client: &Client, args: &ListArgs, json: bool) -> Result<(), Failure> {
    let repo = args.repo.resolve(client).await?;
    let format = ListFormat {
        noun: "caches",
        columns: &["scope", "key", "bytes", "node", "age", "used", "trust"],
        row: &row,
    };
    if args.sort.is_none() && args.order.is_none() && args.filter.git_ref.is_none() && args.fields.is_empty()
    {
        return format.print(&fetch(client, &repo, &args.filter, args.limit).await?, json);
    }
    let mut caches = fetch_all(client, &repo, &args.filter).await?;
    caches.sort_by_key(|cache| match args.sort.as_deref() {
        Some("created_at") => cache.created_at,
        Some("size_in_bytes") => cache.size,
        _ => cache.used_at,
    });
    if args.order.as_deref() != Some("asc") {
        caches.reverse();
    }
    args.limit.apply(&mut caches);
    if args.fields.is_empty() {
        return format.print(&Reply::new(json!(Page::complete(caches)), client.addr()), json);
    }
    fields::print_all(caches.iter().map(describe), &args.fields)
}

async fn fetch(
    client: &Client,
    repo: &str,
    filter: &CacheFilter,
    limit: Limit,
) -> Result<Reply<Page<CacheView>>, Failure> {
    let request = |limit, cursor| ListCaches {
        repo: repo.to_owned(),
        key: filter.key.clone(),
        scope: filter.scope.clone(),
        limit,
        cursor,
    };
    pagination::fetch(client, limit, request).await
}

/// Also applies `--ref`, which the API does not know.
async fn fetch_all(client: &Client, repo: &str, filter: &CacheFilter) -> Result<Vec<CacheView>, Failure> {
    let mut caches = fetch(client, repo, filter, Limit::ALL).await?.parse()?.items;
    if let Some(name) = &filter.git_ref {
        let pull_request = name.strip_suffix("/merge").filter(|start| start.starts_with("refs/pull/"));
        let scope =
            pull_request.map_or_else(|| format!("refs/heads/{name}"), |start| format!("{start}/head"));
        caches.retain(|cache| cache.scope == *name || cache.scope == scope);
    }
    Ok(caches)
}

fn cache_id(cache: &CacheView) -> u64 {
    fields::numeric_id(&format!("{}:{}:{}", cache.version, cache.scope, cache.key))
}

fn describe(cache: &CacheView) -> Value {
    json!({
        "createdAt": fields::time(Some(cache.created_at)),
        "id": cache_id(cache),
        "key": cache.key,
        "lastAccessedAt": fields::time(Some(cache.used_at)),
        "ref": cache.scope,
        "sizeInBytes": cache.size,
        "version": cache.version,
    })
}

fn row(cache: CacheView) -> Vec<String> {
    let away = if cache.available { "" } else { " (lost)" };
    let age = times::age(Some(cache.created_at));
    let used = times::age(Some(cache.used_at));
    let node = format!("{}{away}", cache.node_name);
    let trust = table::or_dash(cache.trust.as_deref());
    vec![cache.scope, cache.key, cache.size.to_string(), node, age, used, trust]
}
