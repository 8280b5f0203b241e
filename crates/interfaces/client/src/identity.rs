//! `troupe identity`: shows, rotates and exports the keys of the jobs' identity tokens.

use std::cmp::Ordering;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use common::duration;

use super::api_client::Reply;
use super::{Client, Failure, output, table, times};
use api_model::dto::{IdentityKeyView, IdentityView, RotateKey};
use api_model::operations::identity::{GetIdentity, GetKeySet, GetOpenIdConfiguration, RotateIdentityKey};
use api_model::{Code, Operation, Problem};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Show the issuer and its keys.
    Show,
    /// Publish a new key, and let it sign after a delay.
    Rotate {
        /// Publish it this long before it signs, in seconds or as 90s or 5m; at most 30d [default: 1h].
        #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u32>)]
        after: Option<u32>,
        /// Withdraw all other keys now, with the tokens that they have signed.
        #[arg(long, conflicts_with = "after")]
        revoke: bool,
    },
    /// Write the discovery document and the public keys, for a web server at the issuer's URL.
    Export {
        /// Folder that the server shows at that URL.
        #[arg(value_hint = clap::ValueHint::DirPath)]
        dir: PathBuf,
    },
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Show => print(&client.call(&GetIdentity {}).await?, json)?,
        Command::Rotate { after, revoke } => {
            let body = RotateKey { delay_seconds: after, revoke };
            print(&client.call_with(&RotateIdentityKey {}, &body).await?, json)?;
            output::notice("if you serve exported keys, export them again now: troupe identity export DIR");
        }
        Command::Export { dir } => {
            let answer = client.call(&GetIdentity {}).await?;
            let IdentityView { issuer, keys } = answer.parse()?;
            if keys.is_empty() {
                let why = "there is no key yet; create one with `troupe identity rotate`";
                return Err(Problem::new(Code::NotFound, why).into());
            }
            export(client, &GetKeySet {}, &dir).await?;
            export(client, &GetOpenIdConfiguration {}, &dir).await?;
            let done = format!("serve {}/.well-known at {issuer}/.well-known", dir.display());
            output::print_result(&answer, &done, json)?;
        }
    }
    Ok(0)
}

fn print(answer: &Reply<IdentityView>, json: bool) -> Result<(), Failure> {
    if json {
        return output::print_json(answer);
    }
    let IdentityView { issuer, keys } = answer.parse()?;
    output::print(&table::sanitize(&format!("issuer: {issuer}")))?;
    if keys.is_empty() {
        return output::print("no key yet; the first job that asks for a token creates one");
    }
    let signing = keys.iter().position(|key| key.is_signing);
    let row = |(at, key): (usize, IdentityKeyView)| {
        let state = match Some(at).cmp(&signing) {
            Ordering::Less => "retired",
            Ordering::Equal => "signing",
            Ordering::Greater => "next",
        };
        vec![key.id, state.to_owned(), times::relative(Some(key.signs_from))]
    };
    table::print(&["key", "state", "signs from"], keys.into_iter().enumerate().map(row))
}

/// Writes an answer to the file that has its path below `dir`.
async fn export(client: &Client, document: &impl Operation<Body = ()>, dir: &Path) -> Result<(), Failure> {
    let path = dir.join(document.path_and_query().trim_start_matches('/'));
    let text = serde_json::to_vec_pretty(&client.call(document).await?).map_err(std::io::Error::other)?;
    let written =
        std::fs::create_dir_all(path.parent().unwrap_or(dir)).and_then(|()| std::fs::write(&path, text));
    written.map_err(|source| Failure::WriteFolder { path, source })
}
