//! Shows and changes the allow-lists.

use std::path::PathBuf;

use api_model::dto::network_lists::{NetworkListChange, NetworkListView, NetworkMode, list_target};
use api_model::operations::network_lists::{ChangeNetworkList, ListNetworkLists, RemoveNetworkList};
use clap::builder::{PossibleValuesParser, TypedValueParser};
use common::text::count;
use domain::HostRule;
use sha2::{Digest as _, Sha256};

use super::host_file;
use crate::{Client, Failure, input, output};

#[derive(Debug, clap::Args)]
pub struct Target {
    /// Name of a repository, a prefix such as 'acme/*', or '*' for all jobs.
    pub(super) repos: String,
    /// Select the list for the jobs of this environment.
    #[arg(long, value_name = "NAME")]
    pub(super) environment: Option<String>,
    /// Select the private hosts that forks and outside events may reach.
    #[arg(long, conflicts_with = "environment")]
    pub(super) outsiders: bool,
}

#[derive(Debug, clap::Args)]
pub struct AllowArgs {
    #[command(flatten)]
    target: Target,
    /// Hosts such as example.com, '*.example.com:443' or 10.0.0.0/8; without any, --mode creates an empty list.
    #[arg(value_name = "HOST", value_delimiter = ',', value_parser = parse_new_host, required_unless_present_any = ["file", "mode"])]
    hosts: Vec<HostRule>,
    /// Add the hosts in this file, one on each line; - is stdin.
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Also set what happens to connections to other hosts.
    #[arg(long, value_parser = mode_parser())]
    mode: Option<NetworkMode>,
}

#[derive(Debug, clap::Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    target: Target,
    /// The entries to take out.
    #[arg(value_name = "HOST", value_delimiter = ',', required_unless_present = "list")]
    hosts: Vec<HostRule>,
    /// Remove the whole list.
    #[arg(long, conflicts_with = "hosts")]
    list: bool,
}

#[derive(Debug, clap::Args)]
pub struct ModeArgs {
    #[command(flatten)]
    target: Target,
    /// What happens to connections to other hosts; inherit needs --outsiders.
    #[arg(value_parser = mode_parser())]
    mode: NetworkMode,
}

/// Refuses the value of a forgotten option, which would pass for a name and could begin a list that blocks all others.
fn parse_new_host(text: &str) -> Result<HostRule, String> {
    let extension = text.rsplit_once('.').map(|(_, last)| last.to_ascii_lowercase());
    if matches!(text, "block" | "warn" | "off" | "inherit") {
        Err(format!("write --mode {text} to set the mode"))
    } else if matches!(extension.as_deref(), Some("txt" | "csv" | "list" | "yml" | "yaml")) || text == "-" {
        Err(format!("write --file {text} to read a file"))
    } else if text.parse::<u16>().is_ok() {
        Err("write one entry for each port, as in example.com:80,example.com:443".to_owned())
    } else {
        text.parse::<HostRule>().map_err(|error| error.to_string())
    }
}

fn mode_parser() -> impl TypedValueParser<Value = NetworkMode> {
    let all = [NetworkMode::Block, NetworkMode::Warn, NetworkMode::Off, NetworkMode::Inherit];
    PossibleValuesParser::new(all.map(NetworkMode::as_str))
        .try_map(|name: String| serde_json::from_value::<NetworkMode>(name.into()))
}

pub(super) async fn allow(client: &Client, args: AllowArgs, json: bool) -> Result<u8, Failure> {
    let mut hosts = Vec::from_iter(args.hosts.into_iter().map(String::from));
    if let Some(path) = &args.file {
        hosts.extend(
            host_file::parse(&input::read_text(path)?).map_err(|why| input::invalid_file(path, why))?,
        );
    }
    change(client, args.target, &NetworkListChange { add: Some(hosts), remove: None, mode: args.mode }, json)
        .await
}

pub(super) async fn set_mode(client: &Client, args: ModeArgs, json: bool) -> Result<u8, Failure> {
    change(client, args.target, &NetworkListChange { add: None, remove: None, mode: Some(args.mode) }, json)
        .await
}

pub(super) async fn remove(client: &Client, args: RemoveArgs, json: bool) -> Result<u8, Failure> {
    if !args.list {
        let remove = Some(args.hosts.into_iter().map(String::from).collect());
        return change(client, args.target, &NetworkListChange { add: None, remove, mode: None }, json).await;
    }
    let Target { repos, environment, outsiders } = args.target;
    let done =
        format!("the allow-list of {} is removed", list_target(&repos, environment.as_deref(), outsiders)?);
    let answer =
        client.call(&RemoveNetworkList { repos, environment, outsiders: outsiders.then_some(true) }).await?;
    output::print_result(&answer, &done, json).map(|()| 0)
}

/// Sends a change, and prints its result and its warnings.
pub(super) async fn change(
    client: &Client,
    target: Target,
    change: &NetworkListChange,
    json: bool,
) -> Result<u8, Failure> {
    let Target { repos, environment, outsiders } = target;
    let operation = ChangeNetworkList { repos, environment, outsiders: outsiders.then_some(true) };
    // Whoever names a host means to open it. Whoever asks for warnings may not know that the list blocks already.
    let answer = match change.mode {
        None | Some(NetworkMode::Block) => client.call_with(&operation, change).await?,
        Some(_) => client.call_unless_declined(&operation, change).await?,
    };
    let reply = answer.parse()?;
    let done = reply.list.as_ref().map(describe).transpose()?;
    output::print_result(&answer, done.as_deref().unwrap_or("somebody has removed the list since"), json)?;
    output::warn(&reply.warnings);
    Ok(0)
}

pub(super) async fn show(client: &Client, repos: Option<String>, json: bool) -> Result<u8, Failure> {
    let answer = client.call(&ListNetworkLists { repos: repos.clone() }).await?;
    if json {
        return output::print_json(&answer).map(|()| 0);
    }
    let view = answer.parse()?;
    if view.lists.is_empty() {
        output::notice("no allow-lists; `troupe network propose` makes one from recent runs");
    }
    for list in &view.lists {
        // Statements name a list by this digest.
        let digest = hex::encode(Sha256::digest(domain::list_text(&list.hosts)));
        output::print(&format!("{} (SHA-256 {digest:.12})", describe(list)?))?;
        list.hosts.iter().try_for_each(|host| output::print(&format!("  {host}")))?;
    }
    let effect = match view.outsiders_mode {
        None => return Ok(0),
        Some(NetworkMode::Block) => "are kept from private addresses",
        Some(NetworkMode::Warn) => "get a warning for private addresses",
        Some(NetworkMode::Off | NetworkMode::Inherit) => "are not kept from private addresses",
    };
    output::print(&format!("forks and outside events {effect}"))?;
    if !view.unguarded_nodes.is_empty() {
        let nodes = view.unguarded_nodes.join(", ");
        let command = format!("troupe network mode {} block --outsiders", repos.unwrap_or_default());
        output::warn([format!("{nodes} cannot enforce that; `{command}` keeps these jobs off such nodes")]);
    }
    Ok(0)
}

fn describe(list: &NetworkListView) -> Result<String, Failure> {
    let target = list_target(&list.repos, list.environment.as_deref(), list.outsiders)?;
    let others = if list.outsiders { "other private addresses" } else { "all others" };
    let effect = match list.mode {
        NetworkMode::Block => format!(", and blocks {others}"),
        NetworkMode::Warn => format!(", and warns of {others}"),
        NetworkMode::Off => ", and is off".to_owned(),
        NetworkMode::Inherit => String::new(),
    };
    Ok(format!("the allow-list of {target} has {}{effect}", count(list.hosts.len(), "host")))
}
