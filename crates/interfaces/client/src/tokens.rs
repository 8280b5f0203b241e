//! `troupe token`: creates, lists and revokes service tokens, join tokens and a person's own tokens.

use clap::Subcommand;
use common::duration;
use domain::TokenId;

use super::api_client::Reply;
use super::host::LocalPeerArgs;
use super::pagination::ListFormat;
use super::{Client, Failure, Host, output, table, times};
use api_model::Code;
use api_model::dto::{NewOwnToken, NewToken, TokenRight, TokenView};
use api_model::operations::account::{CreateOwnToken, GetMe, ListOwnTokens, RevokeOwnToken};
use api_model::operations::tokens::{CreateToken, ListTokens, RevokeToken};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token and print its secret, which is shown only once.
    Create {
        /// Name that says what the token is for.
        name: String,
        /// What the token allows; `join` lets one peer join the cluster, and `worker` one worker.
        #[arg(long, value_enum, default_value = "read")]
        right: TokenRight,
        /// Time until the token expires: seconds, or a value such as 30m, 12h or 90d [default: never; with
        /// `join` or `worker` 1h, and at most 7d; with --reusable 365d; with --own 90d, and at most 366d].
        #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u64>)]
        expires_in: Option<u64>,
        /// Limit the token to this repository, or to all that match a prefix such as 'acme/*'; can be repeated
        /// [default: the whole cluster].
        #[arg(long = "repo", value_name = "REPO")]
        repos: Vec<String>,
        /// Limit the token to ad hoc jobs, in addition to the repositories of --repo.
        #[arg(long)]
        ad_hoc: bool,
        /// Pool of the workers that join with the token [default: default].
        #[arg(long, conflicts_with = "own")]
        pool: Option<String>,
        /// Let any number of workers join; the cluster removes them once they are gone.
        #[arg(long, conflicts_with = "own")]
        reusable: bool,
        /// Create a token that acts as you, and never allows more than your roles.
        #[arg(long, conflicts_with = "local")]
        own: bool,
        #[command(flatten)]
        peer: LocalPeerArgs,
    },
    /// List the service and join tokens, without their secrets.
    List {
        /// List your own tokens and signed-in browsers instead.
        #[arg(long)]
        own: bool,
    },
    /// Show a token, without its secret.
    Show {
        /// Name or id of the token.
        token: String,
        /// Show one of your own tokens.
        #[arg(long)]
        own: bool,
    },
    /// Revoke a token.
    #[command(visible_alias = "remove")]
    Revoke {
        /// Id of the token, from `troupe token list`.
        id: TokenId,
        /// Revoke one of your own tokens, or sign one of your browsers out.
        #[arg(long)]
        own: bool,
    },
}

pub async fn run<H: Host>(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    let (Command::Create { own, .. }
    | Command::List { own }
    | Command::Show { own, .. }
    | Command::Revoke { own, .. }) = command;
    match execute::<H>(client, command, json).await {
        Err(Failure::Problem(problem)) if problem.code == Code::Forbidden && !own => {
            let is_person = client.get(&GetMe {}).await.is_ok_and(|me| me.person.is_some());
            Err(if is_person { Failure::NotOwnTokens(problem) } else { problem.into() })
        }
        result => result,
    }
}

const FORMAT: ListFormat<'_, TokenView> = ListFormat {
    noun: "tokens",
    columns: &["id", "name", "right", "age", "expires", "limited to"],
    row: &row,
};

async fn list(
    client: &Client,
    own: bool,
) -> Result<super::api_client::Reply<api_model::page::Page<TokenView>>, Failure> {
    if own { client.call(&ListOwnTokens {}).await } else { client.call(&ListTokens {}).await }
}

async fn execute<H: Host>(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Create { name, right, expires_in, repos, ad_hoc, pool, reusable, own, peer } => {
            let repos = (!repos.is_empty()).then_some(repos);
            let answer = if own {
                let body = NewOwnToken {
                    name,
                    right,
                    expires_in_seconds: expires_in,
                    repos,
                    ad_hoc,
                    secret_sha256: None,
                };
                client.call_with(&CreateOwnToken {}, &body).await?
            } else {
                let body =
                    NewToken { name, right, expires_in_seconds: expires_in, repos, ad_hoc, pool, reusable };
                if peer.local {
                    let created = H::create_token(&peer, &body).await?;
                    Reply::new(serde_json::json!(created), "the local peer")
                } else {
                    client.call_with(&CreateToken {}, &body).await?
                }
            };
            if json {
                output::print_json(&answer)?;
            } else {
                let created = answer.parse()?;
                output::warn(&created.warnings);
                output::notice(&format!("token {}; its secret is shown only now:", created.id));
                if let Some(seconds) = expires_in {
                    output::notice(&format!(
                        "it expires in {}",
                        duration::format(seconds.saturating_mul(1000))
                    ));
                }
                if right == TokenRight::Worker {
                    output::notice("on the new machine, run `troupe join TOKEN`");
                } else if right == TokenRight::Join {
                    output::notice(
                        "on the new machine, run `troupe join TOKEN`; in a cluster that was set up by hand, `troupe node \
                         --config node.toml --join TOKEN`",
                    );
                }
                output::print(&created.token)?;
            }
        }
        Command::List { own } => FORMAT.print(&list(client, own).await?, json)?,
        Command::Show { token, own } => {
            FORMAT.print_one(&list(client, own).await?, &["name", "id"], &token, json)?
        }
        Command::Revoke { id, own } => {
            let token = id.to_string();
            let answer = if own {
                client.call(&RevokeOwnToken { token }).await?
            } else {
                client.call(&RevokeToken { token }).await?
            };
            output::print_result(&answer, &format!("token {id} is revoked"), json)?;
            name_stopped_schedules(&answer.parse()?);
        }
    }
    Ok(0)
}

pub(super) fn name_stopped_schedules(revoked: &api_model::dto::TokenRevoked) {
    for name in &revoked.stopped_schedules {
        output::notice(&format!(
            "the schedule {name} has stopped; to take it over: troupe schedule set {name}"
        ));
    }
}

fn row(token: TokenView) -> Vec<String> {
    let now = times::now();
    let expires = match token.expires_at {
        None => "never".to_owned(),
        Some(end) if end <= now => format!("{} ago", duration::format(now - end)),
        Some(end) => format!("in {}", duration::format(end - now)),
    };
    let right = match &token.used_by {
        Some(node) => format!("{} (used by {node})", token.right.as_str()),
        None if token.reusable => "worker (reusable)".to_owned(),
        None if token.is_browser => format!("{} (browser)", token.right.as_str()),
        None => token.right.as_str().to_owned(),
    };
    let limits = table::or_dash(Some(&describe_grant(&token.repos.unwrap_or_default(), token.ad_hoc)));
    let limits = token.pool.map_or(limits, |pool| format!("pool {pool}"));
    vec![token.id, token.name, right, times::age(Some(token.created_at)), expires, limits]
}

/// Lists what a token or role is limited to. The text is empty if there is no limit.
pub fn describe_grant(repos: &[String], ad_hoc: bool) -> String {
    Vec::from_iter(repos.iter().map(String::as_str).chain(ad_hoc.then_some("(ad hoc)"))).join(",")
}
