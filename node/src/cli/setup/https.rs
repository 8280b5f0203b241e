//! `--https`: gives a new node's HTTP port a certificate.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use transport::ca;
use url::Host;

use super::config_file::ConfigFile;
use crate::cli::Failure;
use crate::cli::join::{Error, write_atomically};
use crate::config::Config;
use api::Problem;

const SELF_SIGNED: &str = "https-self-signed.pem";
const SELF_SIGNED_KEY: &str = "https-self-signed-key.pem";

/// `given` is a PEM file with certificate and key, or a folder as certbot writes it. Without it, signs a certificate for
/// `host`, and stores it in `dir`.
pub(super) fn configure(
    file: &mut ConfigFile,
    given: Option<&Path>,
    host: &Host,
    dir: &Path,
) -> Result<(), Failure> {
    let [cert, key] = match given.map(std::path::absolute).transpose()? {
        Some(folder) if folder.is_dir() => ["fullchain.pem", "privkey.pem"].map(|name| folder.join(name)),
        Some(path) => [path.clone(), path],
        None => {
            let name = host.to_string();
            let (certificate, key) = ca::self_signed(name.trim_matches(['[', ']'])).map_err(Error::from)?;
            write_atomically(&dir.join(SELF_SIGNED_KEY), &key, 0o600)?;
            write_atomically(&dir.join(SELF_SIGNED), &certificate, 0o644)?;
            [SELF_SIGNED, SELF_SIGNED_KEY].map(|name| dir.join(name))
        }
    };
    for (setting, path) in [("http.cert", &cert), ("http.key", &key)] {
        if !path.is_file() {
            return Err(
                Problem::invalid("--https", format!("cannot find the file {}", path.display())).into()
            );
        }
        file.set(setting, path.display().to_string());
    }
    // With a public URL, clients use that name, and a proxy may have its certificate.
    if !file.is_changed("http.public_url") && !is_for_host(&cert, host) {
        let why = format!("{} has no certificate for {host}; give its name with --advertise", cert.display());
        return Err(Problem::invalid("--https", why).into());
    }
    Ok(())
}

fn is_for_host(cert: &Path, host: &Host) -> bool {
    let name = ServerName::try_from(host.to_string().trim_matches(['[', ']']).to_owned());
    let (Ok(first), Ok(name)) = (CertificateDer::from_pem_file(cert), name) else { return false };
    ParsedCertificate::try_from(&first).is_ok_and(|parsed| verify_server_name(&parsed, &name).is_ok())
}

/// Returns the file that clients must trust, if the node has signed its own certificate.
pub(in crate::cli) fn self_signed(config: &Config) -> Option<PathBuf> {
    let cert = Path::new(&config.http.cert);
    cert.ends_with(SELF_SIGNED).then(|| cert.to_owned())
}

/// Says what the node's HTTP port still needs.
pub(super) fn warning(config: &Config) -> Option<String> {
    let http = &config.http;
    if let Some(cert) = self_signed(config) {
        return Some(format!(
            "the certificate is self-signed: browsers, your forge and `troupe --ca-cert` must trust {}",
            cert.display()
        ));
    }
    let is_on_network = http.listen.parse::<SocketAddr>().is_ok_and(|addr| !addr.ip().is_loopback());
    (is_on_network && !http.is_tls() && !http.public_url.starts_with("https://")).then(|| {
        format!(
            "{} serves plain HTTP, so others in the network can read tokens and secrets; set http.cert and http.key, or \
             set up new nodes with --https",
            http.listen
        )
    })
}
