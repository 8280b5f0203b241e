//! `troupe variable`: sets, lists and removes the variables of a repository, environment or name prefix.

use clap::Subcommand;

use super::gh::fields;
use super::settings_owner::{OWNER_HELP, SettingsOwner};
use super::value_options::{self, Assignments, Scope, Source};
use super::{Client, Failure, output, table};
use api_model::dto::{self};
use api_model::operations::variables::{ListVariables, PutVariable, RemoveVariable};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create or change a variable for a repository's workflows; it is not secret.
    #[command(visible_alias = "edit", alias = "add")]
    #[command(override_usage = "troupe variable set [OPTIONS] [REPO] <NAME [VALUE]|--env-file <FILE>>")]
    Set(SetArgs),
    /// List a repository's variables.
    List {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        #[command(flatten)]
        scope: Scope,
        #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = value_options::VARIABLE_FIELDS)]
        fields: Vec<String>,
    },
    /// Print the value of a variable.
    #[command(visible_alias = "get")]
    #[command(allow_missing_positional = true)]
    Show {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
        #[arg(long, help = fields::HELP, value_delimiter = ',', value_parser = value_options::VARIABLE_FIELDS)]
        fields: Vec<String>,
    },
    /// Remove a variable.
    #[command(allow_missing_positional = true)]
    Remove {
        #[arg(help = OWNER_HELP)]
        repo: Option<SettingsOwner>,
        /// Name of the variable.
        name: String,
        #[command(flatten)]
        scope: Scope,
    },
}

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    #[arg(help = OWNER_HELP)]
    repo: Option<String>,
    /// Name of the variable: upper-case letters, digits and _.
    name: Option<String>,
    /// Value of the variable [default: the standard input, if NAME is the only argument].
    #[arg(conflicts_with = "body")]
    value: Option<String>,
    #[command(flatten)]
    scope: Scope,
    #[command(flatten)]
    source: Source,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Set(args) => set(client, args, json).await?,
        Command::List { repo, scope, fields } => {
            value_options::refuse_times(&fields)?;
            let repo = scope.owner(client, repo).await?;
            let answer =
                client.call(&ListVariables { repo: repo.clone(), environment: scope.environment }).await?;
            if !fields.is_empty() {
                let describe =
                    |one: dto::VariableView| value_options::describe(&repo, &one.name, Some(&one.value));
                return fields::print_all(answer.parse()?.items.into_iter().map(describe), &fields)
                    .map(|()| 0);
            }
            if json {
                output::print_json(&answer)?;
                return Ok(0);
            }
            let dto::VariableList { items, mut inherited, .. } = answer.parse()?;
            inherited.retain(|name, _| items.iter().all(|own| own.name != *name));
            let rows = items.into_iter().map(|variable| vec![variable.name, variable.value]);
            table::print(&["name", "value"], rows)?;
            for (name, prefix) in inherited {
                output::notice(&format!("jobs also get {name}, from '{prefix}'"));
            }
        }
        Command::Show { repo, name, scope, fields } => {
            value_options::refuse_times(&fields)?;
            let repo = scope.owner(client, repo).await?;
            let all =
                client.get(&ListVariables { repo: repo.clone(), environment: scope.environment }).await?;
            let found = all.items.into_iter().find(|one| one.name.eq_ignore_ascii_case(&name));
            let variable = found.ok_or_else(|| api_model::Problem::not_found("variable", &name))?;
            if !fields.is_empty() {
                fields::print_one(
                    &value_options::describe(&repo, &variable.name, Some(&variable.value)),
                    &fields,
                )?;
            } else if json {
                output::print_json(&variable)?;
            } else {
                output::print_value(&variable.value)?;
            }
        }
        Command::Remove { repo, name, scope } => {
            let repo = scope.owner(client, repo).await?;
            let operation = RemoveVariable {
                repo: repo.clone(),
                variable: name.clone(),
                environment: scope.environment.clone(),
            };
            let answer = client.call(&operation).await?;
            output::print_result(
                &answer,
                &format!("the variable {name} of {} is removed", scope.describe(&repo)),
                json,
            )?;
        }
    }
    Ok(0)
}

async fn set(client: &Client, args: SetArgs, json: bool) -> Result<(), Failure> {
    let SetArgs { repo, name, value, scope, mut source } = args;
    let mut words = Vec::from_iter([repo, name, value].into_iter().flatten());
    if source.body.is_none() && words.len() > 1 {
        let is_part = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
        if words.len() == 2 && !words[0].bytes().all(is_part) {
            let why = format!("missing, or {:?} is not a name of upper-case letters, digits and _", words[0]);
            return Err(api_model::Problem::invalid("VALUE", why).into());
        }
        source.body = words.pop();
    }
    let Assignments { repo, values } = source.read(client, &scope, words).await?;
    for (name, value) in values {
        let operation = PutVariable {
            repo: repo.clone(),
            variable: name.clone(),
            environment: scope.environment.clone(),
        };
        let answer = client.call_with(&operation, &dto::PutVariable { value }).await;
        let answer = answer.inspect_err(|_| source.report_stop(&name))?;
        let reply = answer.parse()?;
        output::warn(reply.warnings);
        let done = if reply.existed { "has a new value" } else { "is stored" };
        output::print_result(
            &answer,
            &format!("the variable {name} of {} {done}", scope.describe(&repo)),
            json,
        )?;
    }
    Ok(())
}
