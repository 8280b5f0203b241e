//! `troupe repo`: adds, shows, lists, publishes and removes repositories.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};
use cluster_state::options::{LABELS, PROTECTED_REFS, SHARES_ACTIONS, SHARES_ACTIONS_WITH, SUBMODULES};
use domain::RepoName;

use super::failure::EXIT_REFUSED;
use super::forge_repos::{self, ConnectionArg};
use super::pagination::{self, Limit, ListFormat};
use super::repo_options::{self, OptionArgs};
use super::{
    Client, Failure, checkout_repo, confirm_removal, contacts, credential_checks, input, output, table, times,
};
use api_model::Problem;
use api_model::dto::{self, PutRepoReply, PutStatuses, RepoView};
use api_model::operations::repos::{GetRepo, ListRepos, PutVisibility, RemoveRepo};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the repositories of a connected forge that you can enable.
    Available {
        #[command(flatten)]
        connection: ConnectionArg,
    },
    /// Enable repositories of a connected forge: create their webhooks and read their workflows. Also switches a
    /// disabled repository on again.
    Enable {
        /// Full names in the forge, such as acme/web.
        #[arg(required = true, value_name = "NAME")]
        names: Vec<RepoName>,
        #[command(flatten)]
        connection: ConnectionArg,
    },
    /// Stop starting runs of a repository; it keeps its runs and settings. Asks first on a terminal.
    Disable {
        /// Name of the repository.
        name: RepoName,
        /// Disable it without asking.
        #[arg(long, short)]
        yes: bool,
    },
    /// Add a repository or change it; secrets that are omitted stay as they are.
    #[command(mut_args(require_name))]
    Add(Box<AddArgs>),
    /// Change a repository, by default that of this checkout; takes the options of `repo add`.
    Edit(Box<AddArgs>),
    /// Show a repository's settings.
    Show {
        #[arg(help = checkout_repo::REPO_HELP)]
        name: Option<RepoName>,
    },
    /// Try a repository's credentials for fetching and for commit statuses; the exit code is 1 if they fail.
    Check {
        /// Name of the repository.
        name: RepoName,
    },
    /// Choose who may read a repository's runs, logs and artifacts.
    Visibility {
        /// Name of the repository.
        name: RepoName,
        /// Who may read them.
        visibility: Visibility,
    },
    /// List repositories by name, with their last webhook, fetch and commit status.
    List {
        #[command(flatten)]
        limit: Limit,
    },
    /// Remove a repository with its secrets, variables, environments and caches; its runs stay. Asks first on
    /// a terminal. A script needs --yes if it has secrets.
    Remove {
        /// Name of the repository.
        name: RepoName,
        /// Remove it without asking.
        #[arg(long, short)]
        yes: bool,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Visibility {
    /// Anyone, even without signing in.
    Public,
    /// Only people and tokens that have access to the repository.
    Private,
}

/// This is for `mut_args`, because `mut_arg` would move the name behind the URL.
fn require_name(arg: clap::Arg) -> clap::Arg {
    if arg.get_id() == "name" { arg.required(true) } else { arg }
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the repository: letters, digits, . _ and -, in parts separated by /.
    name: Option<RepoName>,
    /// URL to clone it from: https, http, ssh or git. Omit it to change other settings of a repository.
    clone_url: Option<String>,
    /// Secret that signs its webhooks, 8 to 256 bytes; required for a new repository without --poll. Set
    /// TROUPE_WEBHOOK_SECRET instead to keep it out of the process list.
    #[arg(long, env = "TROUPE_WEBHOOK_SECRET", hide_env_values = true)]
    secret: Option<String>,
    /// Ask its git server for changed branches and tags this often, such as 1m, so that it needs no webhook. 0 stops that.
    #[arg(long, value_name = "DURATION", value_parser = common::duration::parse_seconds::<u32>)]
    poll: Option<u32>,
    /// File with the token, or USER:TOKEN, to fetch it with over HTTP.
    #[arg(long, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// File with the private key to fetch it with over SSH.
    #[arg(long, value_name = "FILE", conflicts_with = "token_file")]
    ssh_key_file: Option<PathBuf>,
    /// Fetch it without credentials from now on.
    #[arg(long, conflicts_with_all = ["token_file", "ssh_key_file"])]
    anonymous: bool,
    /// Base URL of the API to send commit statuses to, such as https://api.github.com.
    #[arg(long, value_name = "URL", requires = "status_forge")]
    status_api: Option<String>,
    /// Kind of forge at that URL: github, gitlab, gitea, forgejo, bitbucket or bitbucket-data-center.
    #[arg(long, value_name = "KIND", requires = "status_api")]
    status_forge: Option<String>,
    /// File with a token that may set commit statuses.
    #[arg(long, value_name = "FILE", requires = "status_api")]
    status_token_file: Option<PathBuf>,
    /// Send no commit statuses from now on.
    #[arg(long, conflicts_with = "status_api")]
    no_status: bool,
    /// The repository's id on its forge, which jobs see as github.repository_id.
    #[arg(long, value_name = "ID")]
    forge_id: Option<u64>,
    /// The owner's id on the forge, which jobs see as github.repository_owner_id.
    #[arg(long, value_name = "ID")]
    forge_owner_id: Option<u64>,
    /// Keep its secrets, caches and runs although the URL changes, because it is still the same repository.
    #[arg(long)]
    renamed: bool,
    /// Give the name to the other repository at the new URL, and delete the old one's secrets, variables and caches.
    #[arg(long, conflicts_with = "renamed")]
    replace: bool,
    /// Store tokens and keys without trying them.
    #[arg(long)]
    no_check: bool,
    #[command(flatten)]
    options: OptionArgs,
}

impl AddArgs {
    fn body(self, clone_url: String) -> Result<dto::PutRepo, Failure> {
        let file = |path: &Option<PathBuf>| path.as_deref().map(input::read_secret_file).transpose();
        let statuses = match (self.status_api, self.status_forge) {
            (Some(api_url), Some(forge)) => {
                Some(Some(PutStatuses { forge, api_url, token: file(&self.status_token_file)? }))
            }
            _ => self.no_status.then_some(None),
        };
        let cleared = self.anonymous.then_some(None);
        Ok(dto::PutRepo {
            clone_url,
            webhook_secret: self.secret,
            token: file(&self.token_file)?.map(Some).or(cleared.clone()),
            ssh_key: file(&self.ssh_key_file)?.map(Some).or(cleared),
            statuses,
            poll_seconds: self.poll,
            forge_id: self.forge_id,
            forge_owner_id: self.forge_owner_id,
            renamed: self.renamed,
            replace: self.replace,
            options: self.options.0,
        })
    }
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Available { connection } => forge_repos::list(client, connection, json).await?,
        Command::Enable { names, connection } => {
            return forge_repos::enable(client, &names, connection, json).await;
        }
        Command::Disable { name, yes } => return forge_repos::disable(client, &name, yes, json).await,
        Command::Add(args) | Command::Edit(args) => return add(client, *args, json).await,
        Command::Check { name } => return credential_checks::run(client, &name, json).await,
        Command::Visibility { name, visibility } => {
            let body = dto::Visibility { public: visibility == Visibility::Public };
            let answer = client.call_with(&PutVisibility { repo: name.to_string() }, &body).await?;
            let result =
                if body.public { "public: anyone can read its runs, logs and artifacts" } else { "private" };
            output::print_result(&answer, &format!("repository {name} is {result}"), json)?;
        }
        Command::Show { name } => {
            let answer =
                client.call(&GetRepo { repo: checkout_repo::name_or_default(client, name).await? }).await?;
            if json { output::print_json(&answer)? } else { show(&answer.parse()?)? }
        }
        Command::List { limit } => list(client, limit, json).await?,
        Command::Remove { name, yes } => {
            if !yes && !confirm_removal::confirm_repo(client, &name, json).await? {
                return Ok(EXIT_REFUSED);
            }
            let answer = client.call(&RemoveRepo { repo: name.to_string() }).await?;
            output::print_result(&answer, &format!("repository {name} is removed; its runs stay"), json)?;
        }
    }
    Ok(0)
}

async fn add(client: &Client, mut args: AddArgs, json: bool) -> Result<u8, Failure> {
    let name = checkout_repo::name_or_default(client, args.name.as_ref()).await?;
    let name: RepoName = name.parse().map_err(|error| Problem::invalid("NAME", error))?;
    let no_check = args.no_check;
    let (clone_url, hooks) = match &args.clone_url {
        Some(url) if args.poll.is_some_and(|seconds| seconds > 0) => {
            (url.clone(), "; what is pushed from now on is built".to_owned())
        }
        Some(url) => (url.clone(), format!("; send its webhooks to /v1/hooks/{name} on any node")),
        None => {
            let known = known_repo(client, &name).await?;
            // The forge has the secret that the connection chose, and TROUPE_WEBHOOK_SECRET may be set for others.
            args.secret = args.secret.filter(|_| known.connection.is_none());
            (known.clone_url, String::new())
        }
    };
    let body = args.body(clone_url)?;
    let answer = repo_options::put_repo(client, &name, &body).await?;
    let PutRepoReply { existed, dropped_secrets, .. } = answer.parse()?;
    let done = if existed { "changed" } else { "added" };
    output::print_result(&answer, &format!("repository {name} is {done}{hooks}"), json)?;

    let has_access_list = body.options.values().any(|(row, _)| is_access_list(row.key()));
    if !json && (has_access_list || body.options.get(&SHARES_ACTIONS) == Some(true)) {
        table::print_fields(&rights_fields(&client.get(&GetRepo { repo: name.to_string() }).await?))?;
    }
    if !dropped_secrets.is_empty() {
        output::notice(&format!(
            "removed these secrets, because the new URL leads to another repository: {}",
            dropped_secrets.join(", ")
        ));
    }
    if !no_check && is_worth_trying(&body) {
        credential_checks::warn_of_failures(client, &name).await;
    }
    Ok(0)
}

async fn known_repo(client: &Client, name: &RepoName) -> Result<RepoView, Failure> {
    match client.get(&GetRepo { repo: name.to_string() }).await {
        Err(failure) if failure.is_not_found() => {
            Err(Problem::invalid("CLONE_URL", format!("required, because there is no repository {name} yet"))
                .into())
        }
        found => found,
    }
}

fn is_worth_trying(body: &dto::PutRepo) -> bool {
    body.poll_seconds.is_some_and(|seconds| seconds > 0)
        || matches!(body.token, Some(Some(_)))
        || matches!(body.ssh_key, Some(Some(_)))
        || matches!(body.statuses, Some(Some(PutStatuses { token: Some(_), .. })))
        || git_url::parse(&body.clone_url).is_ok_and(|url| git_url::has_credentials(&url))
}

async fn list(client: &Client, limit: Limit, json: bool) -> Result<(), Failure> {
    let list = pagination::fetch(client, limit, |limit, cursor| ListRepos { limit, cursor }).await?;
    let columns = [
        "name",
        "clone_url",
        "cloned_with",
        "statuses",
        "labels",
        "age",
        "last_webhook",
        "last_fetch",
        "last_status",
    ];
    let row = |repo: RepoView| {
        let labels = table::or_dash(Some(&repo.options.get(&LABELS).join(",")));
        let statuses = table::or_dash(repo.statuses.map(|to| to.forge).as_deref());
        let age = times::age(Some(repo.created_at));
        let mut row = vec![repo.name, repo.clone_url, repo.cloned_with, statuses, labels, age];
        row.extend(
            repo.contacts.all().map(|(_, contact)| table::or_dash(contact.map(contacts::state).as_deref())),
        );
        row
    };
    ListFormat { noun: "repositories", columns: &columns, row: &row }.print(&list, json)?;
    if json {
        return Ok(());
    }
    // Errors are too long for the table.
    for repo in list.parse()?.items {
        output::warn(
            repo.inactive.iter().map(|why| format!("{} starts no runs, because it is {why}", repo.name)),
        );
        output::warn(
            repo.contacts.failed().map(|(kind, contact)| contacts::describe(&repo.name, kind, contact)),
        );
    }
    Ok(())
}

fn show(repo: &RepoView) -> Result<(), Failure> {
    let number = |id: Option<u64>| id.map(|id| id.to_string()).unwrap_or_default();
    let mut fields = vec![
        ("name", repo.name.clone()),
        ("starts no runs", repo.inactive.clone().unwrap_or_default()),
        ("in shadow", if repo.shadow { "true" } else { "" }.to_owned()),
        (
            "polled every",
            Some(u64::from(repo.poll_seconds) * 1000)
                .filter(|millis| *millis > 0)
                .map(common::duration::format)
                .unwrap_or_default(),
        ),
        ("clone url", repo.clone_url.clone()),
        ("cloned with", repo.cloned_with.clone()),
        ("connection", repo.connection.clone().unwrap_or_default()),
        ("forge id", number(repo.forge_id)),
        ("forge owner id", number(repo.forge_owner_id)),
        (
            "statuses",
            repo.statuses.as_ref().map_or("none".to_owned(), |to| format!("{} at {}", to.forge, to.api_url)),
        ),
        ("public", repo.public.to_string()),
    ];
    let options = repo_options::fields(repo, |key| !is_access_list(key));
    fields.extend(options.iter().map(|(name, value)| (name.as_str(), value.clone())));
    fields.extend(rights_fields(repo));
    let dto::Contacts { webhook, fetch, status, unsigned_request, deployment, comment } = &repo.contacts;
    for (name, contact) in [
        ("last webhook", webhook),
        ("last fetch", fetch),
        ("last status", status),
        ("last deployment report", deployment),
        ("last comment", comment),
        ("last unsigned request", unsigned_request),
    ] {
        fields.extend(contact.as_ref().map(|contact| (name, contacts::state_with_error(contact))));
    }
    table::print_fields(&fields)
}

fn is_access_list(key: &str) -> bool {
    [PROTECTED_REFS.row.key(), SUBMODULES.row.key(), SHARES_ACTIONS_WITH.row.key()].contains(&key)
}

/// Formats the repository's access lists: protected refs, private submodules, and who may use its actions.
fn rights_fields(repo: &RepoView) -> [(&'static str, String); 3] {
    let list = |list: Option<&[String]>| match list {
        None => "all".to_owned(),
        Some([]) => "none".to_owned(),
        Some(names) => names.join(", "),
    };
    let protected = repo.other_protected_refs();
    let others = Some(domain::full_refs(&protected)).filter(|refs| !refs.is_empty());
    let is_sharing = repo.options.get(&SHARES_ACTIONS);
    let users = if is_sharing { repo.options.get(&SHARES_ACTIONS_WITH) } else { Some(Vec::new()) };
    [
        (
            "protected refs",
            format!("the default branch{}", others.map(|refs| format!(", {refs}")).unwrap_or_default()),
        ),
        ("private submodules", list(repo.options.get(&SUBMODULES).as_deref())),
        ("actions shared with", list(users.as_deref())),
    ]
}
