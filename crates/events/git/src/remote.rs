//! Builds the git settings for contacting one server. Git connects only to addresses that passed the egress
//! check, and sends the credentials only to that server. The credentials never appear in a command line, a
//! URL or the mirror's files.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use common::shell;
use tempfile::NamedTempFile;

use super::clone_url::Credentials;
use super::layout::KNOWN_HOSTS;
use super::tunnel::Tunnel;
use super::{CloneUrl, Error, remove_old_files};
use egress::{Route, Trust, network, resolve};

/// The directory for temporary SSH key files, next to the mirrors.
const KEYS: &str = ".keys";
/// A git credential helper that reads the user and password from environment variables.
const CREDENTIAL_HELPER: &str = r#"!f() { test "$1" = get && printf 'username=%s\npassword=%s\n' "$TROUPE_GIT_USER" "$TROUPE_GIT_PASSWORD"; }; f"#;

/// The URL, configuration and environment that git needs to reach one server. Keep this value alive while git
/// runs, because it owns the SSH key file.
pub(super) struct Remote {
    /// The URL to pass to git.
    pub(super) url: String,
    pub(super) config: Vec<(String, String)>,
    /// Extra environment variables for the git process.
    pub(super) env: Vec<(String, String)>,
    pub(super) credentials: Credentials,
    pub(super) tunnel: Option<Tunnel>,
    /// Set if commands give up on a silent server.
    pub(super) server: Option<std::sync::Arc<super::silence::Server>>,
    // The file with the SSH key or the CAs, deleted with this value.
    _file: Option<NamedTempFile>,
}

impl Remote {
    /// Resolves and checks the server's address, then prepares git's settings. `root` is the directory of all
    /// mirrors, and `mirror` is the fetch target.
    pub(super) async fn open(
        url: &CloneUrl,
        trust: Trust,
        root: &Path,
        mirror: &Path,
    ) -> Result<Self, Error> {
        let mut remote = Self {
            url: url.redacted(),
            config: Vec::new(),
            env: Vec::new(),
            credentials: url.credentials().clone(),
            tunnel: None,
            server: None,
            _file: None,
        };
        if let Credentials::Relayed(access) = url.credentials() {
            let tunnel = Tunnel::open(access.clone(), access.request(&remote.url, None), url.is_http()).await;
            let tunnel =
                tunnel.map_err(|source| Error::Io { action: "fetch through a peer".to_owned(), source })?;
            remote.config.push((format!("url.{}.insteadOf", tunnel.url), remote.url.clone()));
            return Ok(Self { tunnel: Some(tunnel), ..remote });
        }
        let refused = |source| Error::Refused { url: url.redacted(), source };
        if url.is_http() {
            remote.over_http(url, network().route(url.url(), trust).await.map_err(refused)?);
            let trusted = remote.trust_private_cas(url, root);
            trusted.map_err(|source| Error::Io { action: "make the file of the CAs".to_owned(), source })?;
            return Ok(remote);
        }
        let found = resolve(url.host(), url.port(), trust).await.map_err(refused)?;
        if url.url().scheme() == "ssh" {
            let known = match trust {
                Trust::Registered => root.join(KNOWN_HOSTS),
                Trust::Others => mirror.join(KNOWN_HOSTS),
            };
            remote.over_ssh(url, &found, root, &known)?;
        } else {
            remote.url = pin_address(url, &found);
        }
        Ok(remote)
    }

    fn trust_private_cas(&mut self, url: &CloneUrl, root: &Path) -> std::io::Result<()> {
        if url.url().scheme() == "https" && network().private_cas().is_some() {
            let bundle = key_file(root, &network().ca_bundle())?;
            self.config.push(("http.sslCAInfo".to_owned(), bundle.path().display().to_string()));
            self._file = Some(bundle);
        }
        Ok(())
    }

    fn over_http(&mut self, url: &CloneUrl, route: Route) {
        let host = url.host().trim_start_matches('[').trim_end_matches(']');
        match route {
            Route::Proxy(proxy) => self.config.push(("http.proxy".to_owned(), proxy)),
            Route::Direct(_) if host.parse::<std::net::IpAddr>().is_ok() => {}
            Route::Direct(found) => {
                let addresses = Vec::from_iter(found.into_iter().map(bracketed));
                let pinned = format!("{host}:{}:{}", url.port(), addresses.join(","));
                self.config.push(("http.curloptResolve".to_owned(), pinned));
            }
        }
        if let Credentials::Basic(user, password) = url.credentials() {
            // Register the helper for this origin only, so that git sends the password to no other server.
            let server = format!("credential.{}.helper", url.url().origin().ascii_serialization());
            self.config.push((server, CREDENTIAL_HELPER.to_owned()));
            self.env.push(("TROUPE_GIT_USER".to_owned(), user.clone()));
            self.env.push(("TROUPE_GIT_PASSWORD".to_owned(), password.clone()));
        }
    }

    fn over_ssh(
        &mut self,
        url: &CloneUrl,
        found: &[SocketAddr],
        root: &Path,
        known: &Path,
    ) -> Result<(), Error> {
        let io = |source| Error::Io { action: "make the file of the SSH key".to_owned(), source };
        let key = match url.credentials() {
            Credentials::Key(key) => Some(key_file(root, key).map_err(io)?),
            Credentials::Nobody | Credentials::Basic(..) | Credentials::Relayed(_) => None,
        };
        let identity = key.as_ref().map_or_else(|| "none".to_owned(), |file| option_path(file.path()));
        let address = found.first().map(|address| address.ip().to_string()).unwrap_or_default();
        let options = [
            "BatchMode=yes".to_owned(),
            "ConnectTimeout=10".to_owned(),
            // Connect to the address that was checked, but identify the server by its name.
            format!("HostName={address}"),
            format!("HostKeyAlias={}", host_key_alias(url)),
            "StrictHostKeyChecking=accept-new".to_owned(),
            format!("UserKnownHostsFile={}", option_path(known)),
            "GlobalKnownHostsFile=/dev/null".to_owned(),
            "IdentitiesOnly=yes".to_owned(),
            "IdentityAgent=none".to_owned(),
            format!("IdentityFile={identity}"),
            "PreferredAuthentications=publickey".to_owned(),
            "ProxyCommand=none".to_owned(),
            "ClearAllForwardings=yes".to_owned(),
            "LogLevel=ERROR".to_owned(),
        ];
        let options: Vec<String> =
            options.iter().map(|option| format!("-o{}", shell::quote(option))).collect();
        self.env.push(("GIT_SSH_COMMAND".to_owned(), format!("ssh -F /dev/null {}", options.join(" "))));
        self._file = key;
        Ok(())
    }
}

/// Returns the server's name in `known_hosts` format. A non-default port is part of the name, because each
/// port may be a different server.
pub(super) fn host_key_alias(url: &CloneUrl) -> String {
    let host = url.host().trim_start_matches('[').trim_end_matches(']');
    match url.port() {
        22 => host.to_owned(),
        port => format!("[{host}]:{port}"),
    }
}

/// Removes key files that a killed process left behind.
pub(super) fn remove_old_key_files(root: &Path, max_age: Duration) -> io::Result<()> {
    remove_old_files(&root.join(KEYS), max_age)
}

/// Writes a key into a file that only this user can read, in a directory that only this user can enter.
fn key_file(root: &Path, key: &str) -> io::Result<NamedTempFile> {
    let directory: PathBuf = root.join(KEYS);
    std::fs::create_dir_all(&directory)?;
    std::fs::set_permissions(&directory, Permissions::from_mode(0o700))?;
    let mut file = tempfile::Builder::new()
        .prefix("key-")
        .permissions(Permissions::from_mode(0o600))
        .tempfile_in(directory)?;
    file.write_all(key.as_bytes())?;
    file.flush()?;
    Ok(file)
}

/// Replaces the host name in a `git://` URL with the checked address. That protocol has no other way to pin
/// the address.
fn pin_address(url: &CloneUrl, found: &[SocketAddr]) -> String {
    let mut there = url.url().clone();
    if let Some(address) = found.first()
        && let Err(error) = there.set_host(Some(&bracketed(*address)))
    {
        tracing::warn!(%error, "cannot put an address into a git:// URL; using the server's name");
    }
    there.into()
}

fn bracketed(address: SocketAddr) -> String {
    match address {
        SocketAddr::V4(v4) => v4.ip().to_string(),
        SocketAddr::V6(v6) => format!("[{}]", v6.ip()),
    }
}

/// Quotes a path for an ssh option, in which `%` is special.
fn option_path(path: &Path) -> String {
    format!("\"{}\"", path.display().to_string().replace('%', "%%"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn host_keys_are_stored_per_port_and_per_trust() -> Result<(), Box<dyn std::error::Error>> {
        for (url, trust, alias, file) in [
            ("ssh://git@127.0.0.1/x", Trust::Registered, "127.0.0.1", "/mirrors/known_hosts"),
            ("ssh://git@127.0.0.1:2222/x", Trust::Registered, "[127.0.0.1]:2222", "/mirrors/known_hosts"),
            ("ssh://git@[::1]:2222/x", Trust::Registered, "[::1]:2222", "/mirrors/known_hosts"),
            ("ssh://git@8.8.8.8/x", Trust::Others, "8.8.8.8", "/mirrors/1.submodules/a/known_hosts"),
        ] {
            let root = Path::new("/mirrors");
            let mirror = Path::new("/mirrors/1.submodules/a");
            let remote = Remote::open(&CloneUrl::parse(url)?, trust, root, mirror).await?;
            let command = remote.env.iter().find(|(name, _)| name == "GIT_SSH_COMMAND");
            let command = command.map(|(_, command)| command.as_str()).unwrap_or_default();
            assert!(command.contains(&format!("'HostKeyAlias={alias}'")), "{url}: {command}");
            assert!(command.contains(&format!("UserKnownHostsFile=\"{file}\"")), "{url}: {command}");
        }
        Ok(())
    }
}
