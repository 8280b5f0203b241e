//! What a node with `cluster.manages_keys` does: it renews its certificate, and gives its keys to joining machines
//! (docs/adr/0048).

use std::fs::{self, File, Permissions};
use std::io::{self, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use common::tasks::{Task, TaskBoard};
use raft_store::{ClusterKeys, KeySource};
use traced::blocking;
use transport::Files;
use transport::ca::Signer;

use crate::config::Config;

const CHECK_INTERVAL: Duration = Duration::from_secs(3600);

/// Reads the files for each join, because the key for secrets may have been rotated.
pub(crate) fn source(config: &Config) -> KeySource {
    let config = config.clone();
    Arc::new(move || {
        if !config.cluster.manages_keys {
            return Err("this member hands out no keys: set cluster.manages_keys and secrets.key_file there, or copy the key for secrets and use `troupe node --join`".to_owned());
        }
        let read = |path: &Path| {
            fs::read_to_string(path).map_err(|error| format!("cannot read {}: {error}", path.display()))
        };
        Ok(ClusterKeys {
            ca_key: read(&config.cluster.ca_key)?,
            secret_keys: read(&config.secrets.key_file)?,
            settings: config.settings_for_new_nodes().map_err(|error| error.to_string())?,
        })
    })
}

#[derive(Clone)]
pub(crate) struct CertificateRenewal {
    pub(crate) files: Files,
    pub(crate) ca_key: PathBuf,
    pub(crate) tasks: TaskBoard,
}

impl CertificateRenewal {
    /// Only replaces the file. The node notices that like any other new certificate.
    pub(crate) async fn renew_if_due(&self) {
        let Self { files, ca_key, tasks } = self.clone();
        let renew = move || {
            let new = Signer::load(&files.ca, &ca_key)
                .and_then(|signer| signer.renew(&files))
                .map_err(io::Error::other)?;
            new.map(|certificate| replace_file(&files.cert, &certificate, 0o644)).transpose()
        };
        let renewed = blocking(renew).await;
        tasks.record(Task::CertificateRenewal, &renewed);
        if let Ok(Some(())) = renewed {
            tracing::info!("renewed the node's certificate");
        }
    }

    pub(crate) async fn repeat(self) {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            self.renew_if_due().await;
        }
    }
}

/// Writes a file atomically and durably, and creates its folder.
pub(crate) fn replace_file(path: &Path, text: &str, mode: u32) -> io::Result<()> {
    let dir = path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."));
    fs::create_dir_all(dir)?;
    let mut file = tempfile::Builder::new().permissions(Permissions::from_mode(mode)).tempfile_in(dir)?;
    file.write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    file.persist(path)?;
    File::open(dir)?.sync_all()
}
