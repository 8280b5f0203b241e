//! `troupe cache`.

use clap::Subcommand;
use domain::RepoName;
use reqwest::Method;

use super::pages::{self, Limit, Show};
use super::repos::at;
use super::{Client, Failure, table};
use crate::api::dto::{CacheView, CachesRemoved};

/// Selects caches of a repository.
#[derive(Debug, clap::Args)]
pub struct Which {
    /// Name of the repository.
    repo: RepoName,
    /// Select only caches whose key has this prefix.
    #[arg(long, value_name = "PREFIX")]
    key: Option<String>,
    /// Select only caches of this full ref, such as refs/heads/main.
    #[arg(long, value_name = "REF")]
    scope: Option<String>,
}

impl Which {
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
        which: Which,
        #[command(flatten)]
        limit: Limit,
    },
    /// Remove a repository's caches; all of them unless --key or --scope selects some.
    Remove {
        #[command(flatten)]
        which: Which,
    },
}

/// Returns the exit code.
pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::List { which, limit } => {
            let list = pages::fetch(client, &which.path(), &which.filters(), limit).await?;
            let columns = ["scope", "key", "bytes", "node", "age", "used", "trust"];
            Show { noun: "caches", columns: &columns, row: &row }.list(client, list, json)?;
        }
        Command::Remove { which } => {
            let query: Vec<_> =
                which.filters().into_iter().filter_map(|(name, value)| Some((name, value?))).collect();
            let asked = client.send(Method::DELETE, &which.path(), |request| request.query(&query)).await?;
            let answer: serde_json::Value = client.read(asked).await?;
            let CachesRemoved { removed } = client.take(answer.clone())?;
            let count = match removed {
                1 => "1 cache".to_owned(),
                many => format!("{many} caches"),
            };
            client.print_result(&answer, &format!("removed {count} of {}", which.repo), json)?;
        }
    }
    Ok(0)
}

fn row(cache: CacheView) -> Vec<String> {
    let away = if cache.available { "" } else { " (lost)" };
    let (age, used) = (table::age(Some(cache.created_at)), table::age(Some(cache.used_at)));
    let (node, trust) = (format!("{}{away}", cache.node_name), table::or_dash(cache.trust.as_deref()));
    vec![cache.scope, cache.key, cache.size.to_string(), node, age, used, trust]
}
