//! `troupe token`: creates, lists and revokes API and join tokens.

use clap::Subcommand;
use common::duration;
use domain::TokenId;

use super::pagination::ListFormat;
use super::{Client, Failure, output, table, times};
use api::dto::{NewToken, TokenRight, TokenView};
use api::operations::tokens::{CreateToken, ListTokens, RevokeToken};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token and print its secret, which is shown only once.
    Create {
        /// Name that says what the token is for.
        name: String,
        /// What the token allows; `join` lets one node join the cluster, once.
        #[arg(long, value_enum, default_value = "read")]
        right: TokenRight,
        /// Time until the token expires: seconds, or a value such as 30m, 12h or 90d [default: never; with
        /// `join` 1h, and at most 7d].
        #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u64>)]
        expires_in: Option<u64>,
        /// Limit the token to this repository, or to all that match a prefix such as 'acme/*'; can be repeated
        /// [default: the whole cluster].
        #[arg(long = "repo", value_name = "REPO")]
        repos: Vec<String>,
        /// Limit the token to ad hoc jobs, in addition to the repositories of --repo.
        #[arg(long)]
        ad_hoc: bool,
    },
    /// List all tokens, without their secrets.
    List,
    /// Revoke a token.
    Revoke {
        /// Id of the token, from `troupe token list`.
        id: TokenId,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Create { name, right, expires_in, repos, ad_hoc } => {
            let repos = (!repos.is_empty()).then_some(repos);
            let body = NewToken { name, right, expires_in_seconds: expires_in, repos, ad_hoc };
            let answer = client.call_with(&CreateToken {}, &body).await?;
            if json {
                output::print_json(&answer)?;
            } else {
                let created = answer.parse()?;
                for warning in &created.warnings {
                    output::notice(&format!("warning: {warning}"));
                }
                output::notice(&format!("token {}; its secret is shown only now:", created.id));
                if let Some(seconds) = expires_in {
                    output::notice(&format!(
                        "it expires in {}",
                        duration::format(seconds.saturating_mul(1000))
                    ));
                }
                if right == TokenRight::Join {
                    output::notice(
                        "on the new machine, run `troupe node --config node.toml --join TOKEN` with its own \
                         node.toml",
                    );
                }
                output::print(&created.token)?;
            }
        }
        Command::List => {
            let list = client.call(&ListTokens {}).await?;
            let columns = ["id", "name", "right", "age", "expires", "limited to"];
            ListFormat { noun: "tokens", columns: &columns, row: &row }.print(&list, json)?;
        }
        Command::Revoke { id } => {
            let answer = client.call(&RevokeToken { token: id.to_string() }).await?;
            output::print_result(&answer, &format!("token {id} is revoked"), json)?;
        }
    }
    Ok(0)
}

fn row(token: TokenView) -> Vec<String> {
    let now = times::now();
    let expires = match token.expires_at {
        None => "never".to_owned(),
        Some(end) if end <= now => format!("{} ago", duration::format(now - end)),
        Some(end) => format!("in {}", duration::format(end - now)),
    };
    let right = match &token.used_by {
        Some(node) => format!("join (used by {node})"),
        None => token.right.as_str().to_owned(),
    };
    let mut limits = token.repos.unwrap_or_default();
    limits.extend(token.ad_hoc.then(|| "(ad hoc)".to_owned()));
    let limits = table::or_dash(Some(&limits.join(",")));
    vec![token.id, token.name, right, times::age(Some(token.created_at)), expires, limits]
}
