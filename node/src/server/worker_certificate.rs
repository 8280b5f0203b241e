//! Keeps a worker's certificate renewed, and its CA file equal to its peer's.

use std::io::{self, Write as _};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use common::Backoff;
use common::tasks::{Task, TaskBoard};
use tempfile::NamedTempFile;
use tokio::sync::Notify;
use tokio::time::Instant;
use traced::blocking;
use transport::{Files, Identity};
use workers::protocol::PeerCa;
use workers::{Uplink, requests};

use crate::managed_keys::replace_file;

const RENEWAL_INTERVAL: Duration = Duration::from_secs(24 * 3600);
/// Stays short, because whoever replaces the CA waits for the workers.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));

#[derive(Debug, thiserror::Error)]
enum Error {
    #[error(transparent)]
    Files(#[from] io::Error),
    #[error(transparent)]
    Certificate(#[from] transport::Error),
    #[error("no peer has signed it: {0}")]
    NotSigned(attempt::PeerError),
    #[error(
        "the peers sign with another CA than that of their own certificates; replace their cluster.ca_key"
    )]
    OtherSigner,
}

#[derive(Clone)]
pub(super) struct WorkerCertificate {
    pub(super) uplink: Arc<Uplink>,
    pub(super) identity: Identity,
    pub(super) files: Files,
    /// See [`super::Worker::request_file`].
    pub(super) request: PathBuf,
}

impl WorkerCertificate {
    /// Notifying `renew_now` renews the certificate before it is due.
    pub(super) async fn keep_current(self, renew_now: Arc<Notify>, tasks: TaskBoard) {
        let age = self.files.cert.metadata().ok().and_then(|file| file.modified().ok()?.elapsed().ok());
        let mut due = Instant::now() + RENEWAL_INTERVAL.saturating_sub(age.unwrap_or(RENEWAL_INTERVAL));
        let mut peer_ca = self.uplink.peer_ca();
        let mut failures = 0_u32;
        loop {
            let wanted = peer_ca.borrow_and_update().clone();
            let is_due = due <= Instant::now();
            let updated = self.update(wanted, is_due).await;
            tasks.record(Task::CertificateRenewal, &updated);
            let next = match updated {
                Ok(()) => {
                    failures = 0;
                    if is_due {
                        due = Instant::now() + RENEWAL_INTERVAL;
                    }
                    due
                }
                Err(_) => {
                    failures = failures.saturating_add(1);
                    Instant::now() + BACKOFF.delay(failures - 1)
                }
            };
            tokio::select! {
                () = tokio::time::sleep_until(next) => {}
                () = renew_now.notified() => due = Instant::now(),
                Ok(()) = peer_ca.changed() => {}
            }
        }
    }

    async fn update(&self, wanted: Option<PeerCa>, is_due: bool) -> Result<(), Error> {
        let issuer = self.identity.ca_fingerprint();
        // The CA file comes first and by itself, because it needs no peer that can sign.
        if let Some(PeerCa { pem, status }) = &wanted
            && status.trusted.contains(&issuer)
            && *pem != self.identity.ca_file().pem
        {
            self.install(pem.clone(), tokio::fs::read_to_string(&self.files.cert).await?).await?;
        }
        let wanted_issuer = wanted.as_ref().map(|ca| ca.status.issuer);
        if !is_due && wanted_issuer.is_none_or(|wanted| wanted == issuer) {
            return Ok(());
        }
        let request =
            requests::Certificate { signing_request: tokio::fs::read_to_string(&self.request).await? };
        let (certificate, signers_ca) = self.uplink.insist(request).await.map_err(Error::NotSigned)?;
        self.install(wanted.map_or(signers_ca, |ca| ca.pem), certificate).await?;
        if wanted_issuer.is_some_and(|wanted| wanted != self.identity.ca_fingerprint()) {
            return Err(Error::OtherSigner);
        }
        Ok(())
    }

    async fn install(&self, ca: String, certificate: String) -> Result<(), Error> {
        let own = self.clone();
        blocking(move || Ok(own.replace_files(&ca, &certificate))).await?
    }

    /// Keeps the old files unless the worker could start with the new ones. Blocking.
    fn replace_files(&self, ca: &str, certificate: &str) -> Result<(), Error> {
        let stage = |text: &str| {
            let mut file = NamedTempFile::new_in(self.request.with_file_name(""))?;
            file.write_all(text.as_bytes()).map(|()| file)
        };
        let new_ca = stage(ca)?;
        let new_certificate = stage(certificate)?;
        Identity::load(Files {
            ca: new_ca.path().into(),
            cert: new_certificate.path().into(),
            key: self.files.key.clone(),
        })?;
        replace_file(&self.files.ca, ca, 0o644)?;
        replace_file(&self.files.cert, certificate, 0o644)?;
        self.identity.reload()?;
        tracing::info!("reloaded the node's certificate and CA file from its peer");
        Ok(())
    }
}
