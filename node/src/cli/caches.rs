//! `troupe cache`.

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;

use super::pagination::{self, Limit, ListFormat};
use super::repos::at;
use super::{Client, Failure, table, times};
use api::dto::{CacheView, CachesRemoved};

/// Selects caches of a repository.
#[derive(Debug, clap::Args)]
pub struct CacheFilter {
    /// Name of the repository.
    repo: RepoName,
    /// Select only caches whose key has this prefix.
    #[arg(long, value_name = "PREFIX")]
    key: Option<String>,
    /// Select only caches of this full ref, such as refs/heads/main.
    #[arg(long, value_name = "REF")]
    scope: Option<String>,
}

impl CacheFilter {
    fn path(&self) -> String {
        format!("{}/caches", at(&self.repo))
    }

    fn filters(&self) -> [(&'static str, Option<&str>); 2] {
        [("key", self.key.as_deref()), ("scope", self.scope.as_deref())]
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List a repository's caches by ref and key, with the node that has each.
    List {
        #[command(flatten)]
        filter: CacheFilter,
        #[command(flatten)]
        limit: Limit,
    },
    /// Remove a repository's caches; all of them unless --key or --scope selects some.
    Remove {
        #[command(flatten)]
        filter: CacheFilter,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List { filter, limit } => {
            let list = pagination::fetch(client, &filter.path(), &filter.filters(), limit).await?;
            let columns = ["scope", "key", "bytes", "node", "age", "used", "trust"];
            ListFormat { noun: "caches", columns: &columns, row: &row }.list(client, list, json)?;
        }
        Command::Remove { filter } => {
            let query: Vec<_> =
                filter.filters().into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            let asked = client.send(Method::DELETE, &filter.path(), |request| request.query(&query)).await?;
            let answer: serde_json::Value = client.read(asked).await?;
            let CachesRemoved { removed } = client.take(answer.clone())?;
            let count = match removed {
                1 => "1 cache".to_owned(),
                many => format!("{many} caches"),
            };
            client.print_result(&answer, &format!("removed {count} of {}", filter.repo), json)?;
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
