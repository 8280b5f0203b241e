//! A node's certificate and key, and the TLS settings made from them: TLS 1.3, with both sides verified
//! against the cluster's CA.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::error::Cause;
use common::tasks::{Task, TaskBoard};
use parking_lot::{RwLock, RwLockReadGuard};
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::crypto::CryptoProvider;
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::CertifiedKey;
use rustls::{ClientConfig, RootCertStore, ServerConfig};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use tokio::sync::{Notify, watch};
use tokio_util::sync::CancellationToken;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::pem::{bad_file, certificates, private_key};
use crate::protocol::{self, JOIN, JOIN_VERSIONS, NO_VERSION, SUPPORTED_VERSIONS, SupportedVersions};
use crate::rotation::{self, FileStamp, Renewable};
use crate::{Error, PeerName, Protocol, Versions, ca};

#[derive(Debug, Clone)]
pub struct Files {
    pub ca: PathBuf,
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl Files {
    fn paths(&self) -> Vec<&Path> {
        vec![&self.cert, &self.key, &self.ca]
    }
}

/// A node's name, certificate and TLS settings for the cluster port. A reload affects all clones.
#[derive(Debug, Clone)]
pub struct Identity {
    files: Files,
    name: PeerName,
    supported_versions: SupportedVersions,
    loaded: Arc<RwLock<LoadedCertificate>>,
    reloads: watch::Sender<()>,
}

/// The file of CA certificates, as it was loaded.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CaFile {
    pub pem: String,
    /// The [`ca::fingerprint`] of each certificate.
    pub fingerprints: Vec<[u8; 32]>,
}

/// When a node's own certificate and the CA's certificates expire.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Expiry {
    pub own: SystemTime,
    /// The earliest expiry among the certificates in the CA file. A node refuses to start if any has expired.
    pub ca: SystemTime,
}

impl Expiry {
    #[must_use]
    pub fn earliest(self) -> SystemTime {
        self.own.min(self.ca)
    }
}

#[derive(Debug, Clone)]
struct LoadedCertificate {
    is_worker: bool,
    server: Arc<ServerConfig>,
    /// TLS settings for joining machines, which have no client certificate yet.
    strangers: Arc<ServerConfig>,
    expiry: Expiry,
    /// The files' metadata just before they were read, used to detect later changes.
    stamp: FileStamp,
    /// The fingerprint of the CA certificate that issued this node's certificate.
    ca_fingerprint: [u8; 32],
    ca_file: CaFile,
    clients: [Arc<ClientConfig>; 4],
}

impl Identity {
    /// Reads and validates the node's certificate, its key and the CA's certificates.
    ///
    /// # Errors
    /// Fails if other members would reject the certificate. The error names the file at fault.
    pub fn load(files: Files) -> Result<Self, Error> {
        Self::load_with_versions(files, SUPPORTED_VERSIONS)
    }

    /// Like [`Identity::load`], with the given protocol versions in place of this build's.
    pub(crate) fn load_with_versions(
        files: Files,
        supported_versions: SupportedVersions,
    ) -> Result<Self, Error> {
        let (name, loaded) = load(&files, supported_versions)?;
        let loaded = Arc::new(RwLock::new(loaded));
        Ok(Self { files, name, supported_versions, loaded, reloads: watch::Sender::default() })
    }

    #[must_use]
    pub fn name(&self) -> &PeerName {
        &self.name
    }

    #[must_use]
    pub fn is_worker(&self) -> bool {
        self.loaded().is_worker
    }

    /// Reads the files again after a renewal. New links use the new certificate; open links stay.
    ///
    /// # Errors
    /// See [`Identity::load`]. The name in the certificate must not change. After an error, the old
    /// certificate stays in use.
    pub fn reload(&self) -> Result<(), Error> {
        let (name, loaded) = load(&self.files, self.supported_versions)?;
        if name != self.name {
            let why = format!("it is for node {name}, but this node is {}", self.name);
            return Err(bad_file(&self.files.cert, why));
        }
        *self.loaded.write() = loaded;
        self.reloads.send_replace(());
        Ok(())
    }

    /// Changes after each successful reload.
    #[must_use]
    pub fn reloads(&self) -> watch::Receiver<()> {
        self.reloads.subscribe()
    }

    #[must_use]
    pub fn ca_file(&self) -> CaFile {
        self.loaded().ca_file.clone()
    }

    /// Returns the fingerprint ([`ca::fingerprint`]) of the CA certificate that issued this node's
    /// certificate. A joining node needs it to verify this node ([`crate::join::dial`]).
    #[must_use]
    pub fn ca_fingerprint(&self) -> [u8; 32] {
        self.loaded().ca_fingerprint
    }

    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.loaded().expiry
    }

    /// Polls the files at the interval `every` until `stop` is cancelled. Reloads changed files once two
    /// polls in a row find them the same, so that a half-finished replacement is not loaded. Notifying `now`
    /// forces an immediate reload.
    ///
    /// If the new files are invalid, records the error and keeps the old certificate. Also warns when the
    /// certificate is about to expire.
    pub async fn watch(&self, every: Duration, now: &Notify, stop: &CancellationToken, tasks: &TaskBoard) {
        rotation::watch(self, every, now, stop, tasks).await;
    }

    pub(crate) fn supported_versions(&self, protocol: Protocol) -> Versions {
        self.supported_versions[protocol.index()]
    }

    pub(crate) fn server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded().server)
    }

    /// Returns TLS settings that show this certificate and its CA to clients of the HTTP port.
    #[must_use]
    pub fn https_server(&self) -> Arc<ServerConfig> {
        let mut settings = ServerConfig::clone(&self.join_server());
        settings.alpn_protocols = crate::https::protocols();
        Arc::new(settings)
    }

    pub(crate) fn join_server(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.loaded().strangers)
    }

    pub(crate) fn client(&self, protocol: Protocol) -> Arc<ClientConfig> {
        Arc::clone(&self.loaded().clients[protocol.index()])
    }

    fn loaded(&self) -> RwLockReadGuard<'_, LoadedCertificate> {
        self.loaded.read()
    }
}

impl Renewable for Identity {
    const NAME: &str = "the node's certificate";
    const RELOAD: Task = Task::CertificateReload;

    fn paths(&self) -> Vec<&Path> {
        self.files.paths()
    }

    fn in_use(&self) -> (FileStamp, SystemTime) {
        let loaded = self.loaded();
        (loaded.stamp.clone(), loaded.expiry.earliest())
    }

    fn expiring(&self) -> (&'static str, &Path) {
        let Expiry { own, ca } = self.expiry();
        if ca < own { ("the CA's certificate", &self.files.ca) } else { (Self::NAME, &self.files.cert) }
    }

    fn renew(&self) -> Result<(), Error> {
        self.reload()
    }
}

fn load(
    files: &Files,
    supported_versions: SupportedVersions,
) -> Result<(PeerName, LoadedCertificate), Error> {
    let stamp = FileStamp::read(&files.paths());
    let chain = certificates(&files.cert)?;
    let leaf = chain.first().ok_or_else(|| bad_file(&files.cert, "holds no certificate"))?;
    let own = check_validity(&files.cert, leaf)?;
    let worker = PeerName::from_worker_certificate(leaf);
    let is_worker = worker.is_some();
    let name = worker
        .or_else(|| PeerName::from_certificate(leaf))
        .ok_or_else(|| bad_file(&files.cert, "contains no node name (issue one with `troupe ca issue`)"))?;
    let mut roots = RootCertStore::empty();
    let authorities = certificates(&files.ca)?;
    let pem = std::fs::read(&files.ca).map_err(|e| bad_file(&files.ca, e))?;
    let ca_file = CaFile {
        pem: String::from_utf8_lossy(&pem).into_owned(),
        fingerprints: authorities.iter().map(|authority| ca::fingerprint(authority)).collect(),
    };
    let mut ends = Vec::new();
    for ca in &authorities {
        ends.push(check_end(&files.ca, ca)?);
        roots.add(ca.clone()).map_err(|e| bad_file(&files.ca, e))?;
    }
    let ca = ends.into_iter().min().ok_or_else(|| bad_file(&files.ca, "holds no certificate"))?;
    let roots = Arc::new(roots);
    let key = private_key(&files.key)?;
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(&roots), Arc::clone(&provider))
        .build()
        .map_err(|e| bad_file(&files.ca, e))?;
    check_as_client(files, &chain, &roots, &provider)?;
    if !is_worker {
        check_as_server(files, &chain, &roots, &provider)?;
    }
    check_key(files, &chain, &key, &provider)?;
    let authority = issuing_ca(files, &chain, &authorities, &provider)?;
    let builder = TlsConfigBuilder { files, supported_versions, chain, key, roots, provider };
    let clients = [
        builder.client(Protocol::Raft)?,
        builder.client(Protocol::Actors)?,
        builder.client(Protocol::Bulk)?,
        builder.client(Protocol::Worker)?,
    ];
    let loaded = LoadedCertificate {
        is_worker,
        server: builder.server(verifier)?,
        strangers: builder.join_server(&authority)?,
        expiry: Expiry { own, ca },
        stamp,
        ca_fingerprint: ca::fingerprint(&authority),
        ca_file,
        clients,
    };
    Ok((name, loaded))
}

struct TlsConfigBuilder<'a> {
    files: &'a Files,
    supported_versions: SupportedVersions,
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    roots: Arc<RootCertStore>,
    provider: Arc<CryptoProvider>,
}

impl TlsConfigBuilder<'_> {
    fn server(&self, verifier: Arc<dyn ClientCertVerifier>) -> Result<Arc<ServerConfig>, Error> {
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| bad_file(&self.files.cert, e))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| bad_file(&self.files.key, e))?;
        let names = |protocol: Protocol| {
            protocol::names(protocol.as_str(), self.supported_versions[protocol.index()])
        };
        config.alpn_protocols = Protocol::ALL.into_iter().flat_map(names).collect();
        config.alpn_protocols.push(NO_VERSION.to_vec());
        // Disable session resumption, so that every connection verifies the certificate. Otherwise a session
        // ticket could outlive the trust in its certificate.
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// Builds the TLS settings for joining machines. They require no client certificate, and include the CA's
    /// certificate in the chain, because a joining machine knows only the CA's fingerprint.
    fn join_server(&self, authority: &CertificateDer<'static>) -> Result<Arc<ServerConfig>, Error> {
        let mut chain = self.chain.clone();
        chain.push(authority.clone());
        let mut config = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| bad_file(&self.files.cert, e))?
            .with_no_client_auth()
            .with_single_cert(chain, self.key.clone_key())
            .map_err(|e| bad_file(&self.files.key, e))?;
        config.alpn_protocols = protocol::offer(JOIN, JOIN_VERSIONS);
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    fn client(&self, protocol: Protocol) -> Result<Arc<ClientConfig>, Error> {
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&[&rustls::version::TLS13])
            .map_err(|e| bad_file(&self.files.cert, e))?
            .with_root_certificates(Arc::clone(&self.roots))
            .with_client_auth_cert(self.chain.clone(), self.key.clone_key())
            .map_err(|e| bad_file(&self.files.key, e))?;
        config.alpn_protocols = protocol::offer(protocol.as_str(), self.supported_versions[protocol.index()]);
        Ok(Arc::new(config))
    }
}

/// Finds the CA certificate that issued the node's certificate.
fn issuing_ca(
    files: &Files,
    chain: &[CertificateDer<'static>],
    authorities: &[CertificateDer<'static>],
    provider: &Arc<CryptoProvider>,
) -> Result<CertificateDer<'static>, Error> {
    let mut found = Err(bad_file(&files.ca, "holds no certificate"));
    for authority in authorities {
        let mut roots = RootCertStore::empty();
        roots.add(authority.clone()).map_err(|e| bad_file(&files.ca, e))?;
        match check_as_client(files, chain, &Arc::new(roots), provider) {
            Ok(()) => return Ok(authority.clone()),
            Err(error) => found = Err(error),
        }
    }
    found
}

/// Verifies the node's own certificate as a peer would that accepts its link.
fn check_as_client(
    files: &Files,
    chain: &[CertificateDer<'static>],
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<(), Error> {
    let refused = |why: Cause| Error::NotOfThisCa { cert: files.cert.clone(), ca: files.ca.clone(), why };
    let (leaf, rest) = chain.split_first().ok_or_else(|| bad_file(&files.cert, "holds no certificate"))?;
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider)).build();
    let verified =
        verifier.map_err(|e| bad_file(&files.ca, e))?.verify_client_cert(leaf, rest, UnixTime::now());
    verified.map(drop).map_err(|e| refused(e.into()))
}

fn check_as_server(
    files: &Files,
    chain: &[CertificateDer<'static>],
    roots: &Arc<RootCertStore>,
    provider: &Arc<CryptoProvider>,
) -> Result<(), Error> {
    let refused = |why: Cause| Error::NotOfThisCa { cert: files.cert.clone(), ca: files.ca.clone(), why };
    let (leaf, rest) = chain.split_first().ok_or_else(|| bad_file(&files.cert, "holds no certificate"))?;
    let as_server = WebPkiServerVerifier::builder_with_provider(Arc::clone(roots), Arc::clone(provider))
        .build()
        .map_err(|e| bad_file(&files.ca, e))?;
    let name = ServerName::try_from(ca::CLUSTER_DNS).map_err(|e| refused(e.into()))?;
    as_server.verify_server_cert(leaf, rest, &name, &[], UnixTime::now()).map_err(|e| refused(e.into()))?;
    Ok(())
}

fn check_key(
    files: &Files,
    chain: &[CertificateDer<'static>],
    key: &PrivateKeyDer<'static>,
    provider: &CryptoProvider,
) -> Result<(), Error> {
    let key = provider.key_provider.load_private_key(key.clone_key()).map_err(|e| bad_file(&files.key, e))?;
    // This check is stricter than building the TLS settings: it also fails if the public key is unknown.
    CertifiedKey::new(chain.to_vec(), key)
        .keys_match()
        .map_err(|_| Error::WrongKey { key: files.key.clone(), cert: files.cert.clone() })
}

/// Returns the certificate's expiry time. Fails if the certificate has expired or is not valid yet.
fn check_validity(path: &Path, der: &[u8]) -> Result<SystemTime, Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|e| bad_file(path, e))?;
    let from = certificate.validity().not_before;
    if SystemTime::now() < SystemTime::from(from.to_datetime()) {
        return Err(Error::NotValidYet { path: path.to_owned(), from: from.to_string() });
    }
    check_end(path, der)
}

/// Like [`check_validity`], but accepts a start in the future, as TLS does for a CA.
fn check_end(path: &Path, der: &[u8]) -> Result<SystemTime, Error> {
    let (_, certificate) = X509Certificate::from_der(der).map_err(|e| bad_file(path, e))?;
    let validity = certificate.validity();
    let end = SystemTime::from(validity.not_after.to_datetime());
    if SystemTime::now() <= end {
        return Ok(end);
    }
    let from = validity.not_before.to_string();
    let to = validity.not_after.to_string();
    Err(Error::NotValidNow { path: path.to_owned(), from, to })
}
