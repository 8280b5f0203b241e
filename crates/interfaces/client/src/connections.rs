//! `troupe connection`: adds, lists, checks and removes the connections to forges and identity providers.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use serde_json::json;

use super::failure::EXIT_REFUSED;
use super::pagination::ListFormat;
use super::{Client, Failure, confirm_removal, input, output, table, times};
use api_model::Problem;
use api_model::dto::{self, ConnectionCheckView, ConnectionKindName, ConnectionView, PutConnectionReply};
use api_model::operations::connections::{CheckConnection, ListConnections, PutConnection, RemoveConnection};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Connect a forge or an identity provider, or change the connection; what is omitted stays as it is. For a
    /// new GitHub connection without credentials, prints a link that creates the App.
    #[command(visible_alias = "edit")]
    Add(Box<AddArgs>),
    /// List connections, with their problems.
    List,
    /// Try each permission of a connection, and each direction in which it talks to its forge; the exit code is 1 if
    /// one fails.
    Check {
        /// Name of the connection.
        name: String,
        /// Repository to try [default: one of each organisation].
        #[arg(long, value_name = "NAME")]
        repo: Option<domain::RepoName>,
    },
    /// Show a connection.
    Show {
        /// Name of the connection.
        name: String,
    },
    /// Remove a connection with its people, their tokens and their roles; its repositories stay. Asks first on a
    /// terminal, and a script needs --yes.
    Remove {
        /// Name of the connection.
        name: String,
        /// Remove it without asking.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the connection: lower-case letters, digits and -.
    name: String,
    /// Kind of server; required for a new connection.
    #[arg(long)]
    kind: Option<ConnectionKindName>,
    /// Web address of the forge, or issuer of the identity provider [default for GitHub: https://github.com].
    #[arg(long)]
    url: Option<String>,
    /// Base URL of the forge's API [default: the usual one for --url].
    #[arg(long, value_name = "URL")]
    api_url: Option<String>,
    /// Organisation, team (ORG/TEAM) or group whose members may sign in; can be repeated, and replaces the list.
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// Enable all repositories of this organisation, also future ones; can be repeated, and replaces the list.
    #[arg(long, value_name = "ORG")]
    enable_all: Vec<String>,
    /// Enable no more repositories automatically.
    #[arg(long, conflicts_with = "enable_all")]
    no_enable_all: bool,
    /// File with the token of an account that administers the repositories, for Gitea, Forgejo and GitLab.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// Client id of the OAuth application or GitHub App [default: create an application with the token].
    #[arg(long, value_name = "ID")]
    client_id: Option<String>,
    /// File with the secret that belongs to the client id.
    #[arg(long, value_name = "FILE")]
    client_secret_file: Option<PathBuf>,
    /// File with the private key of the GitHub App.
    #[arg(long, value_name = "FILE")]
    private_key_file: Option<PathBuf>,
    /// File with the secret of the GitHub App's webhook.
    #[arg(long, value_name = "FILE")]
    webhook_secret_file: Option<PathBuf>,
    /// Claim in which the identity provider lists a person's groups [default: groups].
    #[arg(long, value_name = "NAME")]
    groups_claim: Option<String>,
    /// Vouch that its people have the same names in the forges, so that self-review can be prevented.
    #[arg(long, value_name = "true|false")]
    forge_names: Option<bool>,
    /// Further scope to request from the identity provider; can be repeated, and replaces the list.
    #[arg(long = "scope", value_name = "SCOPE")]
    scopes: Vec<String>,
    /// URL of a peer whose callback you have allowed in the application; can be repeated, and replaces the list.
    #[arg(long = "sign-in-url", value_name = "URL")]
    sign_in_urls: Vec<String>,
}

impl AddArgs {
    fn body(self) -> Result<dto::PutConnection, Failure> {
        let file = |path: Option<PathBuf>| path.as_deref().map(input::read_secret_file).transpose();
        let list = |items: Vec<String>| (!items.is_empty()).then_some(items);
        Ok(dto::PutConnection {
            kind: self.kind,
            url: self.url,
            api_url: self.api_url,
            groups: list(self.groups),
            enable_all: list(self.enable_all).or(self.no_enable_all.then(Vec::new)),
            token: file(self.token_file)?,
            client_id: self.client_id,
            client_secret: file(self.client_secret_file)?,
            private_key: file(self.private_key_file)?,
            webhook_secret: file(self.webhook_secret_file)?,
            manifest_code: None,
            groups_claim: self.groups_claim,
            forge_names: self.forge_names,
            scopes: list(self.scopes),
            sign_in_urls: list(self.sign_in_urls),
        })
    }
}

const FORMAT: ListFormat<'_, ConnectionView> = ListFormat {
    noun: "connections",
    columns: &["name", "kind", "url", "groups", "enable all", "repos", "problem"],
    row: &row,
};

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Add(args) => add(client, *args, json).await?,
        Command::List => FORMAT.print(&client.call(&ListConnections {}).await?, json)?,
        Command::Show { name } => {
            FORMAT.print_one(&client.call(&ListConnections {}).await?, &["name"], &name, json)?
        }
        Command::Check { name, repo } => {
            let results = client
                .call(&CheckConnection { connection: name, repo: repo.map(|repo| repo.to_string()) })
                .await?;
            let row = |one: ConnectionCheckView| vec![one.outcome, one.name, table::one_line(&one.detail)];
            ListFormat { noun: "checks", columns: &["result", "check", "detail"], row: &row }
                .print(&results, json)?;
            return Ok(results.parse()?.items.iter().any(|one| one.outcome == "failed").into());
        }
        Command::Remove { name, yes } => {
            let loss = format!(
                "this removes {name} with its people, their tokens and their roles; its repositories lose its credentials"
            );
            if !yes && !confirm_removal::confirm_last_copies(&loss, json)? {
                return Ok(EXIT_REFUSED);
            }
            let answer = client.call(&RemoveConnection { connection: name.clone() }).await?;
            output::print_result(
                &answer,
                &format!("connection {name} is removed; its repositories stay"),
                json,
            )?;
        }
    }
    Ok(0)
}

async fn add(client: &Client, args: AddArgs, json: bool) -> Result<(), Failure> {
    let name = args.name.clone();
    let body = args.body()?;
    let credentials =
        [&body.token, &body.client_id, &body.client_secret, &body.private_key, &body.webhook_secret];
    if body.kind == Some(ConnectionKindName::Github)
        && credentials.iter().all(|one| one.is_none())
        && !client.get(&ListConnections {}).await?.items.iter().any(|known| known.name == name)
    {
        return print_app_link(client, name, body, json);
    }
    let answer = client.call_with(&PutConnection { connection: name }, &body).await?;
    let PutConnectionReply { name, existed, callback_url, install_url, warnings } = answer.parse()?;
    let done = if existed { "changed" } else { "added" };
    output::print_result(&answer, &format!("connection {name} is {done}"), json)?;
    output::warn(&warnings);
    if body.client_id.is_some() {
        output::notice(&format!("its application must allow the redirect URL {callback_url}"));
    }
    if let Some(url) = install_url.filter(|_| !existed) {
        output::notice(&format!("to install the App for your repositories: {url}"));
    }
    Ok(())
}

/// GitHub creates an App from a manifest only in a browser.
fn print_app_link(
    client: &Client,
    name: String,
    body: dto::PutConnection,
    json: bool,
) -> Result<(), Failure> {
    domain::check_connection_name(&name).map_err(Problem::from)?;
    let mut query = vec![("kind", "github".to_owned()), ("name", name)];
    query.extend(body.groups.map(|groups| ("groups", groups.join(","))));
    query.extend(body.url.map(|url| ("url", url)));
    query.extend(body.api_url.map(|url| ("api_url", url)));
    query.extend(body.enable_all.map(|names| ("enable_all", names.join(","))));
    let url = client.page_url("/connections/new", &query);
    output::notice("nothing is stored yet; open this link as an administrator to create the GitHub App:");
    output::print_result(&json!({ "url": url }), &url, json)
}

fn row(one: ConnectionView) -> Vec<String> {
    let since = times::age(one.problem_since);
    let problem = one.problem.map(|why| format!("for {since}: {}", table::one_line(&why)));
    vec![
        one.name,
        one.kind.title().to_owned(),
        one.url,
        one.groups.join(","),
        table::or_dash(Some(&one.enable_all.join(","))),
        one.repos.to_string(),
        table::or_dash(problem.as_deref()),
    ]
}
