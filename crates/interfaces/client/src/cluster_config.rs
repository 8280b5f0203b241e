//! `troupe cluster config`, `set` and `unset`: the settings that concern all nodes.

use std::path::Path;

use api_model::dto::{ConfigChanges, ConfigView};
use api_model::operations::config::{ChangeConfig, ListConfig};

use super::pagination::ListFormat;
use super::{Client, Failure, input, table};

#[derive(Debug, clap::Args)]
pub struct SetArgs {
    /// Setting and its value, such as mail.url=smtps://mail.example.com; write a list with commas.
    #[arg(value_name = "NAME=VALUE", value_parser = parse_pair, required_unless_present = "files")]
    values: Vec<(String, String)>,
    /// Setting and the file with its value, for mail.password, network.cas and the options of buckets; can be repeated.
    #[arg(long = "file", value_name = "NAME=FILE", value_parser = parse_pair)]
    files: Vec<(String, String)>,
    /// Confirm that you have copied all objects of storage.bucket to the new one.
    #[arg(long)]
    bucket_is_copied: bool,
}

fn parse_pair(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected a setting's name, then = and its value")?;
    Ok((name.trim().to_owned(), value.to_owned()))
}

const FORMAT: ListFormat<'_, ConfigView> =
    ListFormat { noun: "settings", columns: &["name", "value", "source"], row: &row };

fn row(setting: ConfigView) -> Vec<String> {
    let lines = setting.value.lines().count();
    let value = if lines > 1 { format!("({lines} lines)") } else { table::or_dash(Some(&setting.value)) };
    vec![setting.name, value, setting.source.as_str().to_owned()]
}

pub async fn list(client: &Client, json: bool) -> Result<u8, Failure> {
    FORMAT.print(&client.call(&ListConfig {}).await?, json).map(|()| 0)
}

pub async fn set(client: &Client, args: SetArgs, json: bool) -> Result<u8, Failure> {
    let SetArgs { mut values, files, bucket_is_copied } = args;
    for (name, path) in files {
        values.push((name, input::read_text(Path::new(&path))?));
    }
    change(
        client,
        &ConfigChanges { set: values.into_iter().collect(), unset: Vec::new(), bucket_is_copied },
        json,
    )
    .await
}

pub async fn change(client: &Client, changes: &ConfigChanges, json: bool) -> Result<u8, Failure> {
    FORMAT.print(&client.call_with(&ChangeConfig {}, changes).await?, json).map(|()| 0)
}
