//! The options of the commands that a [`Host`](super::Host) runs.

use std::collections::BTreeMap;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct LocalPeerArgs {
    /// Get a new token from the peer on this machine, as root, without having one.
    #[arg(long)]
    pub local: bool,
    /// Configuration file of that peer.
    #[arg(long, value_name = "FILE", default_value = "/etc/troupe/troupe.toml", requires = "local")]
    pub config: PathBuf,
    /// Folder of that peer, as given to `troupe init --dir`.
    #[arg(long, requires = "local", conflicts_with = "config")]
    pub dir: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
pub struct BackupArgs {
    /// File to write or to verify; `-` writes to the standard output.
    pub file: PathBuf,
    /// Include the logs, artifacts and caches of all nodes.
    #[arg(long)]
    pub blobs: bool,
    /// Overwrite an existing file.
    #[arg(long)]
    pub force: bool,
    /// Verify the file and report what is missing from it, instead of writing a backup. Needs no cluster.
    #[arg(long, conflicts_with_all = ["blobs", "force"])]
    pub verify: bool,
}

#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Backup file, or its URL in a bucket; for the newest scheduled backup, their folder or backup.bucket.
    pub file: PathBuf,
    /// Configuration file of the node.
    #[arg(long, value_name = "FILE")]
    pub config: PathBuf,
    /// Write nothing; only say which logs, artifacts and caches would be lost.
    #[arg(long)]
    pub dry_run: bool,
    /// Replace the stopped node in the data directory: set its state aside, and keep its logs, artifacts and
    /// caches.
    #[arg(long)]
    pub replace: bool,
    /// Try the backup beside the living cluster: start no job, call no forge, pool or receiver, and only read buckets.
    #[arg(long, conflicts_with = "replace")]
    pub drill: bool,
    /// Skip this many run numbers, which the old cluster may have given out [default: an estimate for each
    /// workflow, from its runs and the backup's age].
    #[arg(long, value_name = "COUNT")]
    pub run_number_gap: Option<u32>,
    #[command(flatten)]
    pub bucket: BucketOptions,
}

#[derive(Debug, clap::Args)]
#[group(skip)]
pub struct BucketOptions {
    /// Option for the bucket, such as region=eu-central-1, in addition to backup.bucket_options and the provider's
    /// environment variables; can be repeated.
    #[arg(long = "bucket-option", value_name = "KEY=VALUE", value_parser = parse_option)]
    given: Vec<(String, String)>,
}

fn parse_option(text: &str) -> Result<(String, String), &'static str> {
    text.split_once('=').map(|(key, value)| (key.to_owned(), value.to_owned())).ok_or("expected KEY=VALUE")
}

impl BucketOptions {
    pub fn added_to(&self, mut configured: BTreeMap<String, String>) -> BTreeMap<String, String> {
        configured.extend(self.given.iter().cloned());
        configured
    }
}
