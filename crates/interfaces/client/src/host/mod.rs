//! The forms of shared commands that need the code of a node, which builds only for Linux.

mod options;

use std::path::{Path, PathBuf};

use crate::{Client, Failure, workflow_run};
use api_model::dto::{BackupFolderView, CreatedToken, NewToken};
pub use options::{BackupArgs, BucketOptions, LocalPeerArgs, RestoreArgs};

/// The program that the commands are part of. A result of `u8` is the exit code.
#[expect(async_fn_in_trait, reason = "a command stays on one thread, so nobody needs `Send`")]
pub trait Host {
    /// For `troupe login --local`.
    async fn sign_in(
        peer: &LocalPeerArgs,
        addrs: Vec<String>,
        ca_cert: Option<PathBuf>,
        json: bool,
    ) -> Result<(), Failure>;

    /// For `troupe token create --local`.
    async fn create_token(peer: &LocalPeerArgs, request: &NewToken) -> Result<CreatedToken, Failure>;

    /// For `troupe workflow run` without --cluster.
    async fn run_workflow(args: workflow_run::Args, workflow: &[u8], json: bool) -> Result<u8, Failure>;

    /// For `troupe cluster backup`.
    async fn back_up(client: &Client, args: &BackupArgs, json: bool) -> Result<u8, Failure>;

    /// For `troupe cluster backups` with a folder or a bucket.
    async fn list_backups(source: &Path, bucket: &BucketOptions) -> Result<BackupFolderView, Failure>;

    /// For `troupe cluster restore`.
    async fn restore(args: &RestoreArgs, json: bool) -> Result<u8, Failure>;

    /// For `troupe cluster reseed`.
    async fn reseed(client: &Client, config: &Path, json: bool) -> Result<u8, Failure>;

    /// For `troupe cluster recover`.
    async fn recover(config: &Path, is_confirmed: bool, json: bool) -> Result<u8, Failure>;
}

/// The program for macOS and Windows.
pub(crate) struct WithoutNode;

impl Host for WithoutNode {
    async fn sign_in(_: &LocalPeerArgs, _: Vec<String>, _: Option<PathBuf>, _: bool) -> Result<(), Failure> {
        Err(Failure::NeedsLinux { what: "`troupe login --local`" })
    }

    async fn create_token(_: &LocalPeerArgs, _: &NewToken) -> Result<CreatedToken, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe token create --local`" })
    }

    async fn run_workflow(_: workflow_run::Args, _: &[u8], _: bool) -> Result<u8, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe workflow run` without --cluster" })
    }

    async fn back_up(_: &Client, _: &BackupArgs, _: bool) -> Result<u8, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe cluster backup`" })
    }

    async fn list_backups(_: &Path, _: &BucketOptions) -> Result<BackupFolderView, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe cluster backups` with a folder or a bucket" })
    }

    async fn restore(_: &RestoreArgs, _: bool) -> Result<u8, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe cluster restore`" })
    }

    async fn reseed(_: &Client, _: &Path, _: bool) -> Result<u8, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe cluster reseed`" })
    }

    async fn recover(_: &Path, _: bool, _: bool) -> Result<u8, Failure> {
        Err(Failure::NeedsLinux { what: "`troupe cluster recover`" })
    }
}
