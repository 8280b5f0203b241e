//! `troupe secret`: sets, limits, lists, shows and removes the secrets of a repository, environment or name prefix.

use std::io::IsTerminal as _;

use std::path::PathBuf;

use clap::Subcommand;

use super::gh::fields;
use super::settings_owner::{OWNER_HELP, SettingsOwner};
use super::value_options::{self, Assignments, Scope, Source};
use super::{Client, Failure, input, output, table};
use api_model::dto::{self, SecretLimitsView, SecretNames};
use api_model::operations::environments::ListEnvironments;
use api_model::operations::secrets::{ListSecrets, PutSecret, RemoveSecret};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a secret of a repository; its value is read from the standard input unless
    /// an option gives it.
    #[command(visible_alias = "edit", alias = "add")]
    #[command(override_usage = "troupe secret set [OPTIONS] [REPO] <NAME|--env-file <FILE>>")]
    Set(SetArgs),
    /// Limit a secret to some runs, and keep its value; each option replaces its own list.
    #[command(group = clap::ArgGroup::new("limit").required(true).multiple(true).args(["refs", "event", "workflow", "unlimited"]))]
    #[command(allow_missing_positional = true)]
    Limit {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the secret.
        name: String,
        #[command(flatten)]
        scope: Scope,
        #[command(flatten)]
        limits: Limits,
    },
    /// List the names of a repository's secrets with their limits, then those that it inherits from prefixes.
    List {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        #[command(flatten)]
        scope: Scope,
        #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = value_options::SECRET_FIELDS)]
        fields: Vec<String>,
    },
    /// Show a secret's limits, or the prefix that it comes from; its value is never shown.
    #[command(allow_missing_positional = true)]
    Show {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the secret.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
    /// Remove a secret.
    #[command(allow_missing_positional = true)]
    Remove {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the secret.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    #[arg(help = OWNER_HELP)]
    repo: Option<String>,
    /// Name of the secret: upper-case letters, digits and _.
    name: Option<String>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    source: Source,
    /// File with the value; newlines at its end are ignored.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["body", "env_file"])]
    from_file: Option<PathBuf>,
    #[command(flatten)]
    limits: Limits,
}

#[derive(Debug, Clone, clap::Args)]
pub struct Limits {
    /// Give it only to runs of this branch or full ref, such as main or 'refs/tags/v*'; can be repeated.
    #[arg(long = "ref", value_name = "PATTERN")]
    refs: Vec<String>,
    /// Give it only to runs for this event, such as push; can be repeated.
    #[arg(long, value_name = "NAME")]
    event: Vec<String>,
    /// Give it only to runs of this workflow file; can be repeated.
    #[arg(long, value_name = "FILE")]
    workflow: Vec<String>,
    /// Remove the existing limits, except those that this command sets.
    #[arg(long)]
    unlimited: bool,
}

impl Limits {
    /// Merges the options with the secret's stored limits. Each option replaces only its own list, and
    /// `--unlimited` clears the others. Returns `None` if no option was given.
    async fn merge_with_stored(
        self,
        client: &Client,
        repo: &str,
        name: &str,
        scope: &Scope,
    ) -> Result<Option<SecretLimitsView>, Failure> {
        if !self.unlimited && self.refs.is_empty() && self.event.is_empty() && self.workflow.is_empty() {
            return Ok(None);
        }
        let mut all = client
            .get(&ListSecrets { repo: repo.to_owned(), environment: scope.environment.clone() })
            .await?;
        let known = all.limits.remove(name).filter(|_| !self.unlimited).unwrap_or_default();
        let or = |new: Vec<String>, known| if new.is_empty() { known } else { new };
        let refs = or(self.refs, known.refs);
        let events = or(self.event, known.events);
        let workflows = or(self.workflow, known.workflows);
        if refs.is_empty() && !workflows.is_empty() {
            output::notice(
                "every branch can have a workflow file of that name; add --ref to keep branches out",
            );
        }
        Ok(Some(SecretLimitsView { refs, events, workflows }))
    }
}

async fn set(client: &Client, args: SetArgs, json: bool) -> Result<(), Failure> {
    let SetArgs { repo, name, scope, mut source, from_file, limits } = args;
    if let Some(path) = from_file {
        source.body = Some(input::read_secret_file(&path)?);
    }
    let Assignments { repo, values } =
        source.read(client, &scope, repo.into_iter().chain(name).collect()).await?;
    for (name, value) in values {
        warn_if_short(&name, &value);
        let limits = limits.clone().merge_with_stored(client, &repo, &name, &scope).await?;
        let body = dto::PutSecret { value: Some(value), limits };
        let answer = client.call_with(&put_secret(&repo, &name, &scope), &body).await;
        let answer = answer.inspect_err(|_| source.report_stop(&name))?;
        let limits = body.limits.map(|limits| format!(" ({limits})")).unwrap_or_default();
        let reply = answer.parse()?;
        output::warn(reply.warnings);
        let done = if reply.existed { "has a new value" } else { "is stored" };
        let sentence = format!("the secret {name} of {} {done}{limits}", scope.describe(&repo));
        output::print_result(&answer, &sentence, json)?;
    }
    Ok(())
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set(args) => set(client, args, json).await?,
        Command::Limit { repo, name, scope, limits } => {
            let repo = scope.owner(client, repo).await?;
            let limits = limits.merge_with_stored(client, &repo, &name, &scope).await?.unwrap_or_default();
            let done = format!("the secret {name} of {} is changed ({limits})", scope.describe(&repo));
            let body = dto::PutSecret { value: None, limits: Some(limits) };
            output::print_result(
                &client.call_with(&put_secret(&repo, &name, &scope), &body).await?,
                &done,
                json,
            )?;
        }
        Command::List { repo, scope, fields } => {
            value_options::refuse_times(&fields)?;
            let repo = scope.owner(client, repo).await?;
            let answer = client
                .call(&ListSecrets { repo: repo.clone(), environment: scope.environment.clone() })
                .await?;
            if !fields.is_empty() {
                let describe = |name: String| value_options::describe(&repo, &name, None);
                return fields::print_all(answer.parse()?.names.into_iter().map(describe), &fields)
                    .map(|()| 0);
            }
            if json {
                output::print_json(&answer)?;
                return Ok(0);
            }
            let SecretNames { names, limits, inherited } = answer.parse()?;
            for name in &names {
                output::print(
                    &limits.get(name).map_or(name.clone(), |limits| format!("{name}  ({limits})")),
                )?;
            }
            for (name, prefix) in inherited.iter().filter(|(name, _)| !names.contains(name)) {
                output::print(&format!("{name}  (from {prefix})"))?;
            }

            let is_empty = names.is_empty() && inherited.is_empty();
            if is_empty {
                output::notice(&format!("{} has no secrets of its own", scope.describe(&repo)));
            }
            if is_empty || std::io::stdout().is_terminal() {
                point_to_environments(client, &repo, &scope).await;
            }
        }
        Command::Show { repo, name, scope } => {
            let repo = scope.owner(client, repo).await?;
            let request = ListSecrets { repo: repo.clone(), environment: scope.environment.clone() };
            let shown = show(&client.get(&request).await?, &name, json);
            if shown.as_ref().is_err_and(Failure::is_not_found) {
                point_to_environments(client, &repo, &scope).await;
            }
            shown?;
        }
        Command::Remove { repo, name, scope } => {
            let repo = scope.owner(client, repo).await?;
            let answer = client
                .call(&RemoveSecret {
                    repo: repo.clone(),
                    secret: name.clone(),
                    environment: scope.environment.clone(),
                })
                .await?;
            output::print_result(
                &answer,
                &format!("the secret {name} of {} is removed", scope.describe(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

/// Names the environments that have secrets. This is only a hint, so it leaves out those that cannot be read.
async fn point_to_environments(client: &Client, repo: &str, scope: &Scope) {
    if scope.environment.is_some() || repo.ends_with('*') {
        return;
    }

    let environments = client.get(&ListEnvironments { repo: repo.to_owned() }).await;
    let mut with_secrets = Vec::new();
    for environment in environments.map(|all| all.items).unwrap_or_default() {
        let request = ListSecrets { repo: repo.to_owned(), environment: Some(environment.name.clone()) };
        if client.get(&request).await.is_ok_and(|secrets| !secrets.names.is_empty()) {
            with_secrets.push(environment.name);
        }
    }

    if !with_secrets.is_empty() {
        output::notice(&format!("add --environment for the secrets of {}", with_secrets.join(", ")));
    }
}

fn show(all: &SecretNames, name: &str, json: bool) -> Result<(), Failure> {
    let name = name.to_uppercase();
    let is_own = all.names.contains(&name);
    let limits = all.limits.get(&name);
    let from = all.inherited.get(&name).filter(|_| !is_own);
    if !is_own && from.is_none() {
        return Err(api_model::Problem::not_found("secret", &name).into());
    }
    if json {
        return output::print_json(&serde_json::json!({ "name": name, "limits": limits, "from": from }));
    }
    let detail = match from {
        Some(prefix) => ("from", prefix.clone()),
        None => ("limits", limits.map_or_else(|| "none".to_owned(), ToString::to_string)),
    };
    table::print_fields(&[("name", name), detail])
}

/// Secrets shorter than this get a warning, because they also match ordinary text in logs.
const MIN_MASKABLE_LENGTH: usize = 4;

/// Warns if a secret is so short that masking it would make logs unreadable.
pub fn warn_if_short(name: &str, value: &str) {
    let count = value.chars().count();
    if (1..MIN_MASKABLE_LENGTH).contains(&count) {
        let characters = if count == 1 { "character" } else { "characters" };
        output::notice(&format!(
            "the secret {name} has only {count} {characters}: logs show *** wherever the same text occurs"
        ));
    }
}

fn put_secret(repo: &str, name: &str, scope: &Scope) -> PutSecret {
    PutSecret { repo: repo.to_owned(), secret: name.to_owned(), environment: scope.environment.clone() }
}
