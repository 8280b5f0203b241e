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
use tokio::sync::watch;
use traced::blocking;
use transport::Files;
use transport::ca::Signer;

use crate::config::{Config, Role};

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

/// Returns the file in which the node keeps a certificate and key for HTTPS, if it issues them itself.
pub(crate) fn https_file(Config { node, cluster, http, .. }: &Config) -> Option<PathBuf> {
    let issues_one = node.role == Role::Peer && cluster.manages_keys && !http.is_tls();
    issues_one.then(|| cluster.cert.with_extension("https.pem"))
}

#[derive(Clone)]
pub(crate) struct CertificateRenewal {
    pub(crate) files: Files,
    pub(crate) ca_key: PathBuf,
    pub(crate) https_file: Option<PathBuf>,
    pub(crate) hosts: Vec<String>,
    pub(crate) tasks: TaskBoard,
}

impl CertificateRenewal {
    /// Only replaces the files. The node notices that like any other new certificate.
    pub(crate) async fn renew_if_due(&self) {
        let renewal = self.clone();
        let renewed = blocking(move || renewal.renew_files()).await;
        self.tasks.record(Task::CertificateRenewal, &renewed);
    }

    fn renew_files(&self) -> io::Result<()> {
        let signer = Signer::load(&self.files.ca, &self.ca_key).map_err(io::Error::other)?;
        if let Some(certificate) = signer.renew(&self.files).map_err(io::Error::other)? {
            replace_file(&self.files.cert, &certificate, 0o644)?;
            tracing::info!("renewed the node's certificate");
        }

        let Some(path) = &self.https_file else { return Ok(()) };
        let current = fs::read(path).unwrap_or_default();
        if let Some(text) = signer.renew_for_https(&current, &self.hosts).map_err(io::Error::other)? {
            replace_file(path, &text, 0o600)?;
            tracing::info!(hosts = ?self.hosts, "issued a certificate for HTTPS");
        }
        Ok(())
    }

    /// Also looks after each of `reloads`, which may have brought a new CA, and after a change of the public URL.
    pub(crate) async fn repeat(
        mut self,
        mut reloads: watch::Receiver<()>,
        live: Arc<crate::live_config::LiveConfig>,
    ) {
        loop {
            let now = live.current();
            self.hosts = now.config.http.hosts();
            self.renew_if_due().await;

            tokio::select! {
                reload = tokio::time::timeout(CHECK_INTERVAL, reloads.changed()) => if matches!(reload, Ok(Err(_))) { return },
                () = live.until_changed(&now, |config| config.http.public_url.clone()) => {}
            }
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
