//! Gives `troupe repo` its flags and lines for the table of options.

use api_model::Code;
use api_model::dto::{self, ChosenOptions, PutRepoReply, RepoOptions, RepoView};
use api_model::operations::repos::{GetRepo, PutRepo};
use api_model::operations::stored_settings::PutRepoOptions;
use clap::builder::{BoolValueParser, StringValueParser, TypedValueParser as _};
use clap::error::ErrorKind;
use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches, value_parser};
use cluster_state::Shape;
use cluster_state::options::{self, Row};
use domain::RepoName;
use serde_json::{Map, Value, json};

use super::api_client::Reply;
use super::{Client, Failure};

#[derive(Debug)]
pub struct OptionArgs(pub ChosenOptions);

impl Args for OptionArgs {
    fn augment_args(command: clap::Command) -> clap::Command {
        command.args(options::all().flat_map(arguments))
    }

    fn augment_args_for_update(command: clap::Command) -> clap::Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for OptionArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let values =
            options::all().filter_map(|row| Some((row.key().to_owned(), given_value(row, matches)?)));
        let chosen = ChosenOptions::try_from(Map::from_iter(values));
        chosen.map(Self).map_err(|error| clap::Error::raw(ErrorKind::InvalidValue, error))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Returns the flag of an option. A list has a second flag, which empties it.
fn arguments(row: &Row) -> Vec<Arg> {
    let flag = row.flag();
    let arg = Arg::new(row.key()).long(&flag).help(row.reference()).hide_possible_values(true);

    vec![match row.field.shape {
        Shape::Flag => arg.value_name("true|false").value_parser(BoolValueParser::new().map(Value::from)),
        Shape::Number(limit) => {
            arg.value_name("NUMBER").value_parser(value_parser!(u64).range(..=limit).map(Value::from))
        }
        Shape::Choice(all) => arg.value_name(all.join("|")).value_parser(move |text: &str| {
            all.contains(&text)
                .then(|| Value::from(text))
                .ok_or_else(|| format!("expected {}", all.join(", ")))
        }),
        Shape::List => {
            let help = format!("{} Repeat the flag for each entry; it replaces the list.", row.reference());
            let emptying = Arg::new(emptying_flag(row))
                .long(emptying_flag(row))
                .help(format!("Empty the list of --{flag}."))
                .action(ArgAction::SetTrue)
                .conflicts_with(row.key());
            return vec![arg.value_name("ENTRY").help(help).action(ArgAction::Append), emptying];
        }
        _ => arg.value_name("TEXT").value_parser(StringValueParser::new().map(Value::from)),
    }]
}

fn emptying_flag(row: &Row) -> String {
    format!("no-{}", row.flag())
}

fn given_value(row: &Row, matches: &ArgMatches) -> Option<Value> {
    match row.field.shape {
        Shape::List if matches.get_flag(&emptying_flag(row)) => Some(json!([])),
        Shape::List => matches.get_many::<String>(row.key()).map(|entries| entries.cloned().collect()),
        _ => matches.get_one::<Value>(row.key()).cloned(),
    }
}

/// Returns the lines of `troupe repo show` for the options that the node knows.
pub fn fields(repo: &RepoView, is_wanted: impl Fn(&str) -> bool) -> Vec<(String, String)> {
    let mut fields = Vec::new();
    for row in options::all().filter(|row| is_wanted(row.key())) {
        let Some(value) = repo.options.0.get(row.key()) else { continue };
        let name = if row.field.shape == Shape::List { row.key().to_owned() } else { row.flag() };
        fields.push((name.replace(['-', '_'], " ").replace("setup", "set-up"), to_text(value)));
    }
    fields
}

fn to_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(entries) => Vec::from_iter(entries.iter().map(to_text)).join(", "),
        other => other.to_string(),
    }
}

/// Falls back on the operation for maintainers, who may change only some options.
pub async fn put_repo(
    client: &Client,
    name: &RepoName,
    body: &dto::PutRepo,
) -> Result<Reply<PutRepoReply>, Failure> {
    let repo = name.to_string();
    let refusal = match client.call_with(&PutRepo { repo: repo.clone() }, body).await {
        Err(failure) if failure.has_code(Code::Forbidden) => failure,
        answer => return answer,
    };
    let Some(options) = only_options(body) else { return Err(refusal) };
    if !client.get(&GetRepo { repo: repo.clone() }).await.is_ok_and(|known| known.clone_url == body.clone_url)
    {
        return Err(refusal);
    }
    client.call_with(&PutRepoOptions { repo }, &options).await
}

/// Returns None if the request has anything else, apart from its URL.
fn only_options(body: &dto::PutRepo) -> Option<RepoOptions> {
    let mut fields = json!(body);
    fields.as_object_mut()?.remove("clone_url");
    serde_json::from_value(fields).ok().filter(|RepoOptions(chosen)| *chosen != ChosenOptions::default())
}
