//! The certificate that a node shows to browsers and other clients of its HTTP address. Any CA may issue it.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use common::tasks::{Task, TaskBoard};
use parking_lot::RwLock;
use rustls::ServerConfig;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;
use x509_parser::prelude::{FromDer, X509Certificate};

use crate::Error;
use crate::pem::{bad_file, certificates, private_key};
use crate::rotation::{self, FileStamp, Renewable};

/// A reloadable HTTPS certificate and its key. A reload affects all clones.
#[derive(Debug, Clone)]
pub struct HttpsCertificate {
    cert: PathBuf,
    key: PathBuf,
    loaded: Arc<RwLock<LoadedCertificate>>,
}

#[derive(Debug, Clone)]
struct LoadedCertificate {
    server: Arc<ServerConfig>,
    begins: SystemTime,
    expires: SystemTime,
    stamp: FileStamp,
}

impl HttpsCertificate {
    /// Reads and validates the certificate and key, which may be in the same file. Accepts an expired
    /// certificate, because the node must still be able to vote and run jobs.
    ///
    /// # Errors
    /// Fails if a file is unreadable or invalid. The error names the file.
    pub fn load(cert: &Path, key: &Path) -> Result<Self, Error> {
        let loaded = Arc::new(RwLock::new(load(cert, key)?));
        Ok(Self { cert: cert.to_owned(), key: key.to_owned(), loaded })
    }

    /// Returns the TLS settings for a new connection.
    #[must_use]
    pub fn server(&self) -> Arc<ServerConfig> {
        self.loaded().server
    }

    #[must_use]
    pub fn expires(&self) -> SystemTime {
        self.loaded().expires
    }

    /// Reloads the files when they change, until `stop` is cancelled. See [`crate::Identity::watch`].
    pub async fn watch(&self, every: Duration, now: &Notify, stop: &CancellationToken, tasks: &TaskBoard) {
        rotation::watch(self, every, now, stop, tasks).await;
    }

    fn loaded(&self) -> LoadedCertificate {
        self.loaded.read().clone()
    }
}

impl Renewable for HttpsCertificate {
    const NAME: &str = "the HTTPS certificate";
    const RELOAD: Task = Task::HttpsReload;

    fn paths(&self) -> Vec<&Path> {
        vec![&self.cert, &self.key]
    }

    fn in_use(&self) -> (FileStamp, SystemTime) {
        let loaded = self.loaded();
        (loaded.stamp, loaded.expires)
    }

    fn renew(&self) -> Result<(), Error> {
        let loaded = load(&self.cert, &self.key)?;
        let now = SystemTime::now();
        if loaded.expires <= now {
            return Err(bad_file(&self.cert, "the certificate has expired"));
        }
        if now < loaded.begins {
            return Err(bad_file(&self.cert, "the certificate is not valid yet"));
        }
        *self.loaded.write() = loaded;
        Ok(())
    }
}

pub(crate) fn protocols() -> Vec<Vec<u8>> {
    ["h2", "http/1.1", "http/1.0"].map(Vec::from).into()
}

fn load(cert: &Path, key: &Path) -> Result<LoadedCertificate, Error> {
    let stamp = FileStamp::read(&[cert, key]);
    let chain = certificates(cert)?;
    let leaf = chain.first().ok_or_else(|| bad_file(cert, "holds no certificate in PEM format"))?;
    let (_, leaf) = X509Certificate::from_der(leaf)
        .map_err(|e| bad_file(cert, format!("the certificate is damaged ({e})")))?;
    let [begins, expires] =
        [leaf.validity().not_before, leaf.validity().not_after].map(|at| at.to_datetime().into());
    let mut server = ServerConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|e| bad_file(cert, e))?
        .with_no_client_auth()
        .with_single_cert(chain, private_key(key)?)
        .map_err(|error| match error {
            rustls::Error::InconsistentKeys(_) => bad_file(
                key,
                format!("the key does not belong to the first certificate in {}", cert.display()),
            ),
            rustls::Error::InvalidCertificate(why) => {
                bad_file(cert, format!("expected an X.509 certificate of version 3 ({why})"))
            }
            _ => {
                bad_file(key, "expected a key for RSA (2048 to 4096 bits), ECDSA (P-256 or P-384) or Ed25519")
            }
        })?;
    server.alpn_protocols = protocols();
    Ok(LoadedCertificate { server: Arc::new(server), begins, expires, stamp })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::{Files, ca};

    /// Certificates that expire after these days, each in a folder of its own.
    fn issue<const N: usize>(days: [i64; N]) -> (tempfile::TempDir, [Files; N]) {
        let dir = tempfile::tempdir().unwrap();
        let name = "ci".parse().unwrap();
        ca::init(dir.path()).unwrap();
        let files =
            days.map(|days| ca::issue(dir.path(), &dir.path().join(days.to_string()), &name, days).unwrap());
        (dir, files)
    }

    fn text(path: &Path) -> String {
        fs::read_to_string(path).unwrap()
    }

    #[test]
    fn bad_renewals_name_the_cause_and_keep_the_old_certificate() {
        let (_dir, [old, new, expired]) = issue([20, 90, -1]);
        let https = HttpsCertificate::load(&old.cert, &old.key).unwrap();
        let before = https.server();
        let cert = text(&new.cert);
        let key = text(&new.key);
        for (cert, key, cause) in [
            (&cert[..], &text(&old.key)[..], "does not belong"),
            (&cert[..200], &key, "is incomplete"),
            (&format!("{cert}{}", &text(&new.ca)[..200]), &key, "is incomplete"),
            (&cert, "", "no private key"),
            (&key, &cert, "no certificate"),
            (&cert, &key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "passphrase"),
            (&text(&expired.cert), &text(&expired.key), "has expired"),
        ] {
            fs::write(&old.cert, cert).unwrap();
            fs::write(&old.key, key).unwrap();
            let error = https.renew().unwrap_err().to_string();
            assert!(error.contains(cause), "{cause}: {error}");
            assert!(Arc::ptr_eq(&https.server(), &before), "{cause}");
        }
    }

    #[test]
    fn pasted_and_joined_files_give_the_whole_chain() {
        let (dir, [files]) = issue([90]);
        let parts = [&files.cert, &files.ca, &files.key].map(|path| text(path));
        let path = dir.path().join("all.pem");
        for joined in [
            format!("\u{feff}{}", parts.concat().replace('\n', "\r\n")),
            parts.concat().replace('\n', " \n\t"),
            parts.iter().map(|part| part.trim()).collect(),
        ] {
            fs::write(&path, joined).unwrap();
            HttpsCertificate::load(&path, &path).unwrap();
            assert_eq!(certificates(&path).unwrap().len(), 2);
        }
    }

    #[tokio::test]
    async fn expired_certificate_is_replaced_when_the_link_to_its_folder_changes() {
        let (dir, _) = issue([-1, 90]);
        let live = dir.path().join("live");
        let link = |folder| {
            std::os::unix::fs::symlink(folder, dir.path().join("next")).unwrap();
            fs::rename(dir.path().join("next"), &live).unwrap();
        };
        link("-1");
        let https = HttpsCertificate::load(&live.join("ci.pem"), &live.join("ci-key.pem")).unwrap();
        assert!(https.expires() < SystemTime::now());
        link("90");
        let every = Duration::from_millis(5);
        let never = Notify::new();
        let stop = CancellationToken::new();
        let tasks = TaskBoard::default();
        tokio::join!(https.watch(every, &never, &stop, &tasks), async {
            while https.expires() < SystemTime::now() {
                tokio::time::sleep(every).await;
            }
            stop.cancel();
        });
    }
}
