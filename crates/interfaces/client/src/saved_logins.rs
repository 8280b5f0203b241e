//! The clusters and tokens that `troupe login` remembers, in the user's configuration directory.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use domain::CaMark;
use serde::{Deserialize, Serialize};

use super::{Client, Failure, system};

// No `Debug`, so that the token is never shown.
#[derive(Serialize, Deserialize)]
pub struct SavedLogin {
    /// The base URLs that the person has named.
    pub addrs: Vec<String>,
    /// Those that the cluster has named. The token is sent to no others.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub peers: Vec<String>,
    pub token: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_cert: Option<PathBuf>,
    /// The mark of the link with which the person has signed in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca_mark: Option<CaMark>,
}

impl SavedLogin {
    /// Creates a client for the cluster. `ca` replaces the remembered certificate authorities.
    pub fn client(&self, ca: Option<&Path>) -> Result<Client, Failure> {
        let others = self.peers.iter().filter(|peer| !self.addrs.contains(peer));
        let addrs = Vec::from_iter(self.addrs.iter().chain(others).cloned());

        let mut client =
            Client::with_mark(&addrs, &self.token, ca.or(self.ca_cert.as_deref()), self.ca_mark)?;
        client.is_saved = true;
        Ok(client)
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct SavedLogins {
    /// Oldest first.
    #[serde(default, rename = "cluster")]
    clusters: Vec<SavedLogin>,
}

impl SavedLogins {
    /// Reads the file. Returns no logins if there is none.
    pub fn read() -> Result<Self, Failure> {
        let Some(path) = file_path() else { return Ok(Self::default()) };
        let text = match std::fs::read(&path) {
            Ok(bytes) => String::from_utf8(bytes).ok(),
            Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
                return Ok(Self::default());
            }
            Err(source) => return Err(Failure::ReadInput { path, source }),
        };
        // Drop the parser's message, because it may quote a token.
        let logins = text.and_then(|text| toml::from_str::<Self>(&text).ok());
        // Without an address, the client would send the token to the default one.
        let has_addr = |login: &SavedLogin| login.addrs.iter().any(|addr| !addr.trim().is_empty());
        logins.filter(|logins| logins.clusters.iter().all(has_addr)).ok_or(Failure::DamagedLogins { path })
    }

    /// Returns the login that has all of these base URLs, or the last login if there are none.
    pub fn find(self, addrs: &[String]) -> Option<SavedLogin> {
        self.clusters
            .into_iter()
            .rfind(|login| addrs.iter().all(|addr| login.addrs.contains(addr) || login.peers.contains(addr)))
    }

    /// Stores a login as the default. It replaces those that share an address with it.
    pub fn remember(login: SavedLogin) -> Result<(), Failure> {
        let mut logins = Self::read()?.without(&login.addrs);
        logins.clusters.push(login);
        logins.write()
    }

    /// Stores the peers to which the login with this token can fail over.
    pub fn record_peers(token: &str, urls: &[String]) -> Result<(), Failure> {
        let mut peers = urls.to_vec();
        peers.sort();

        // A cluster that has always had one URL is the node that the login names.
        let is_outdated =
            |login: &SavedLogin| login.peers != peers && peers.len() > usize::from(login.peers.is_empty());
        let mut logins = Self::read()?;
        let outdated = logins.clusters.iter_mut().find(|login| login.token == token && is_outdated(login));
        let Some(login) = outdated else { return Ok(()) };
        login.peers = peers;
        logins.write()
    }

    pub fn forget(login: &SavedLogin) -> Result<(), Failure> {
        Self::read()?.without(&login.addrs).write()
    }

    fn without(mut self, addrs: &[String]) -> Self {
        self.clusters.retain(|login| !login.addrs.iter().any(|addr| addrs.contains(addr)));
        self
    }

    fn write(&self) -> Result<(), Failure> {
        let folder = folder()?;
        let write = || -> io::Result<()> {
            system::create_private_folder(&folder)?;
            // A temporary file has the mode 0600 from the start.
            let mut file = tempfile::NamedTempFile::new_in(&folder)?;
            file.write_all(toml::to_string(self).map_err(io::Error::other)?.as_bytes())?;
            file.as_file().sync_all()?;
            file.persist(folder.join(FILE_NAME))?;
            Ok(())
        };
        write().map_err(|source| Failure::WriteFolder { path: folder.clone(), source })
    }
}

const FILE_NAME: &str = "logins.toml";

fn file_path() -> Option<PathBuf> {
    Some(folder().ok()?.join(FILE_NAME))
}

pub fn folder() -> Result<PathBuf, Failure> {
    // The XDG specification says to ignore relative paths.
    let variable = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
    let base = variable("XDG_CONFIG_HOME").or_else(|| system::config_folder(variable));
    Ok(base.ok_or(Failure::NoConfigFolder)?.join("troupe"))
}
