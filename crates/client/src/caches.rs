//! `troupe cache`: lists or removes a repository's caches.

use clap::Subcommand;
use domain::RepoName;

use super::pagination::{self, Limit, ListFormat};
use super::{Client, Failure, checkout_repo, output, table, times};
use api_model::dto::CacheView;
use api_model::operations::caches::{ListCaches, RemoveCaches};

/// Selects caches of a repository.
#[derive(Debug, clap::Args)]
pub struct CacheFilter {
    /// Select only caches whose key has this prefix.
    #[arg(long, value_name = "PREFIX")]
    key: Option<String>,
    /// Select only caches of this full ref, such as refs/heads/main.
    #[arg(long, value_name = "REF")]
    scope: Option<String>,
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List a repository's caches by ref and key, with the node that has each.
    List {
        #[arg(help = checkout_repo::REPO_HELP)]
        repo: Option<RepoName>,
        #[command(flatten)]
        filter: CacheFilter,
        #[command(flatten)]
        limit: Limit,
    },
    /// Remove a repository's caches; all of them unless --key or --scope selects some.
    Remove {
        /// Name of the repository.
        repo: RepoName,
        #[command(flatten)]
        filter: CacheFilter,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List { repo, filter: CacheFilter { key, scope }, limit } => {
            let repo = checkout_repo::name_or_default(client, repo).await?;
            let request = ListCaches { repo, key, scope, ..ListCaches::default() };
            let list = pagination::fetch(client, limit, |limit, cursor| ListCaches {
                limit,
                cursor,
                ..request.clone()
            })
            .await?;
            let columns = ["scope", "key", "bytes", "node", "age", "used", "trust"];
            ListFormat { noun: "caches", columns: &columns, row: &row }.print(&list, json)?;
        }
        Command::Remove { repo, filter: CacheFilter { key, scope } } => {
            let answer = client.call(&RemoveCaches { repo: repo.to_string(), key, scope }).await?;
            let count = common::text::count(answer.parse()?.removed, "cache");
            output::print_result(&answer, &format!("removed {count} of {repo}"), json)?;
        }
    }
    Ok(0)
}

fn row(cache: CacheView) -> Vec<String> {
    let away = if cache.available { "" } else { " (lost)" };
    let (age, used) = (times::age(Some(cache.created_at)), times::age(Some(cache.used_at)));
    let (node, trust) = (format!("{}{away}", cache.node_name), table::or_dash(cache.trust.as_deref()));
    vec![cache.scope, cache.key, cache.size.to_string(), node, age, used, trust]
}
