//! `troupe cluster backups`: lists the scheduled backups of a running cluster, or those in a folder or a bucket.

use std::path::PathBuf;

use common::size;

use super::host::BucketOptions;
use super::{Client, Failure, Host, output, table, times};
use api_model::dto::{BackupFolderView, BackupView};
use api_model::operations::backup::ListBackups;
use api_model::page::Page;

const WHEN_BACKUPS_BEGIN: &str =
    "a peer takes its first after 5 minutes; the schedule is off if backup.interval_seconds is 0";

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Folder, or value of backup.bucket, to read instead of asking a cluster.
    source: Option<PathBuf>,
    #[command(flatten)]
    bucket: BucketOptions,
}

pub async fn run<H: Host>(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let folders = match &args.source {
        Some(source) => Page::complete(vec![H::list_backups(source, &args.bucket).await?]),
        None => client.get(&ListBackups {}).await?,
    };
    if json {
        return output::print_json(&folders).map(|()| 0);
    }
    let folders = folders.items;
    let rows = Vec::from_iter(
        folders.iter().flat_map(|folder| folder.backups.iter().map(move |backup| row(folder, backup))),
    );
    if rows.is_empty() {
        output::notice("found no scheduled backups");
        if args.source.is_none() {
            output::notice(WHEN_BACKUPS_BEGIN);
        }
    } else {
        table::print(&["node", "age", "size", "state", "backup"], rows.into_iter())?;
    }
    output::warn(folders.iter().filter_map(|folder| {
        let place = folder.node.as_ref().unwrap_or(&folder.path);
        Some(format!("the last backup for {place} has failed: {}", folder.failure.as_ref()?))
    }));
    Ok(0)
}

fn row(folder: &BackupFolderView, backup: &BackupView) -> Vec<String> {
    vec![
        table::or_dash(folder.node.as_deref()),
        times::age(Some(backup.at)),
        size::format(backup.size),
        if backup.damaged { "damaged" } else { "stored" }.to_owned(),
        format!("{}/{}", folder.path, backup.name),
    ]
}
