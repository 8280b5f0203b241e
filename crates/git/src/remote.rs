//! Configures how git contacts one server: at the addresses that were looked up and allowed, with the
//! repository's credentials. No command line, URL or file of the mirror has the credentials, and no other
//! server gets them.

use std::fs::Permissions;
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tempfile::NamedTempFile;

use super::clone_url::Credentials;
use super::{CloneUrl, Error, remove_old_files};
use egress::{Trust, resolve};

/// Directory for private keys in use, beside the mirrors.
const KEYS: &str = ".keys";
/// File of known SSH host keys. Registered repositories share one beside the mirrors. Submodules have one in
/// their own mirror, so that nobody can set the host key that another repository trusts.
const KNOWN_HOSTS: &str = "known_hosts";
/// git's credential helper. The user and password come from git's environment.
const HELPER: &str = r#"!f() { test "$1" = get && printf 'username=%s\npassword=%s\n' "$TROUPE_GIT_USER" "$TROUPE_GIT_PASSWORD"; }; f"#;

/// Access to a server, valid while this value lives.
pub(super) struct Remote {
    /// The URL to pass to git.
    pub(super) url: String,
    pub(super) config: Vec<(String, String)>,
    /// Environment variables of git.
    pub(super) env: Vec<(String, String)>,
    pub(super) credentials: Credentials,
    // The private key's file, deleted with this value.
    _key: Option<NamedTempFile>,
}

impl Remote {
    /// Looks up the server and prepares git's settings. `root` is the directory of all mirrors, `mirror` the
    /// one to fetch into.
    pub(super) async fn open(
        url: &CloneUrl,
        trust: Trust,
        root: &Path,
        mirror: &Path,
    ) -> Result<Self, Error> {
        let found = resolve(url.host(), url.port(), trust).await;
        let found = found.map_err(|source| Error::Refused { url: url.redacted(), source })?;
        let mut remote = Self {
            url: url.redacted(),
            config: Vec::new(),
            env: Vec::new(),
            credentials: url.credentials().clone(),
            _key: None,
        };
        match url.url().scheme() {
            "ssh" => {
                let known = match trust {
                    Trust::Registered => root.join(KNOWN_HOSTS),
                    Trust::Others => mirror.join(KNOWN_HOSTS),
                };
                remote.over_ssh(url, &found, root, &known)?;
            }
            "git" => remote.url = pin_address(url, &found),
            _ => remote.over_http(url, &found),
        }
        Ok(remote)
    }

    fn over_http(&mut self, url: &CloneUrl, found: &[SocketAddr]) {
        let addresses: Vec<String> = found.iter().map(|address| bracketed(*address)).collect();
        let host = url.host().trim_start_matches('[').trim_end_matches(']');
        if host.parse::<std::net::IpAddr>().is_err() {
            let pinned = format!("{host}:{}:{}", url.port(), addresses.join(","));
            self.config.push(("http.curloptResolve".to_owned(), pinned));
        }
        if let Credentials::Basic(user, password) = url.credentials() {
            // Limited to this server, so that git sends the password to no other.
            let server = format!("credential.{}.helper", url.url().origin().ascii_serialization());
            self.config.push((server, HELPER.to_owned()));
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
            Credentials::Nobody | Credentials::Basic(..) => None,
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
        let options: Vec<String> = options.iter().map(|option| format!("-o{}", quoted(option))).collect();
        self.env.push(("GIT_SSH_COMMAND".to_owned(), format!("ssh -F /dev/null {}", options.join(" "))));
        self._key = key;
        Ok(())
    }
}

/// The server's name in `known_hosts`, in ssh's own format: two ports of one machine may be two servers.
fn host_key_alias(url: &CloneUrl) -> String {
    let host = url.host().trim_start_matches('[').trim_end_matches(']');
    match url.port() {
        22 => host.to_owned(),
        port => format!("[{host}]:{port}"),
    }
}

/// Removes key files that a killed process left behind.
pub(super) fn forget_old_keys(root: &Path, max_age: Duration) -> io::Result<()> {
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

/// Puts the checked address into a git:// URL in place of the host name. The protocol has no other way to
/// choose the address, and no credentials.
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

/// Quotes one word for the shell with which git runs ssh.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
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
            let (root, mirror) = (Path::new("/mirrors"), Path::new("/mirrors/1.submodules/a"));
            let remote = Remote::open(&CloneUrl::parse(url)?, trust, root, mirror).await?;
            let command = remote.env.iter().find(|(name, _)| name == "GIT_SSH_COMMAND");
            let command = command.map(|(_, command)| command.as_str()).unwrap_or_default();
            assert!(command.contains(&format!("'HostKeyAlias={alias}'")), "{url}: {command}");
            assert!(command.contains(&format!("UserKnownHostsFile=\"{file}\"")), "{url}: {command}");
        }
        Ok(())
    }
}
