//! `--https`: gives a new node's HTTP port a certificate from another CA than the cluster's.

use std::path::{Path, PathBuf};

use rustls::client::verify_server_name;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::ParsedCertificate;
use url::Host;

use super::config_file::ConfigFile;
use crate::cli::Failure;
use crate::config::Config;
use api::Problem;

/// `given` is a PEM file with certificate and key, or a folder as certbot writes it.
pub(super) fn configure(file: &mut ConfigFile, given: &Path, host: &Host) -> Result<(), Failure> {
    let [cert, key] = match std::path::absolute(given)? {
        folder if folder.is_dir() => ["fullchain.pem", "privkey.pem"].map(|name| folder.join(name)),
        path => [path.clone(), path],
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

/// Returns the file that clients must trust, if `troupe init --https` of an earlier release has signed it.
pub(in crate::cli) fn self_signed(config: &Config) -> Option<PathBuf> {
    let cert = Path::new(&config.http.cert);
    cert.ends_with("https-self-signed.pem").then(|| cert.to_owned())
}
