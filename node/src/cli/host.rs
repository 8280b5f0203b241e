//! Gives the commands of `client` what they need of a node.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use client::host::{BackupArgs, BucketOptions, LocalPeerArgs, RestoreArgs};
use client::{Client, Failure, Host, workflow_run};

use super::backup_source::Source;
use super::{backup, local_run, local_token, recover, reseed, restore};
use api::dto::{BackupFolderView, CreatedToken, NewToken};

pub struct WithNode;

impl Host for WithNode {
    async fn sign_in(
        peer: &LocalPeerArgs,
        addrs: Vec<String>,
        ca_cert: Option<PathBuf>,
        json: bool,
    ) -> Result<(), Failure> {
        local_token::sign_in(&local_token::load_config(peer)?, addrs, ca_cert, json).await
    }

    async fn create_token(peer: &LocalPeerArgs, request: &NewToken) -> Result<CreatedToken, Failure> {
        local_token::create(&local_token::load_config(peer)?, request).await
    }

    async fn run_workflow(args: workflow_run::Args, workflow: &[u8], json: bool) -> Result<u8, Failure> {
        Box::pin(local_run::run(args, workflow, json)).await
    }

    async fn back_up(client: &Client, args: &BackupArgs, json: bool) -> Result<u8, Failure> {
        backup::run(client, args, json).await
    }

    async fn list_backups(source: &Path, bucket: &BucketOptions) -> Result<BackupFolderView, Failure> {
        let source = Source::parse(source, &bucket.added_to(BTreeMap::new()))?;
        Ok(BackupFolderView::new(None, &source.list().await?))
    }

    async fn restore(args: &RestoreArgs, json: bool) -> Result<u8, Failure> {
        Box::pin(restore::run(args, json)).await
    }

    async fn reseed(client: &Client, config: &Path, json: bool) -> Result<u8, Failure> {
        reseed::run(client, config, json).await
    }

    async fn recover(config: &Path, is_confirmed: bool, json: bool) -> Result<u8, Failure> {
        recover::run(config, is_confirmed, json).await
    }
}
