//! Looks up the SSH host keys that the node knows, so that its jobs can check them too.

use std::io;
use std::process::Stdio;

use egress::Trust;
use tokio::process::Command;

use super::layout::KNOWN_HOSTS;
use super::remote::host_key_alias;
use super::remote_refs::HEAD;
use super::{ActionRepository, CloneUrl, Mirrors};

impl Mirrors {
    /// Returns the lines of `known_hosts` for the server of a registered repository. The node meets that server first,
    /// if it has only fetched over HTTP so far. Returns no lines if it cannot reach the server.
    pub async fn host_keys(&self, url: &CloneUrl) -> io::Result<String> {
        let known = self.known_host_keys(url).await?;
        if !known.is_empty() {
            return Ok(known);
        }

        let repository = ActionRepository::new(url.clone(), Trust::Registered);
        if let Err(error) = self.query_ref(&repository, HEAD, &[]).await {
            // ssh stores the host's key before it logs in.
            tracing::debug!(%error, "cannot list the refs of a repository over SSH");
        }
        self.known_host_keys(url).await
    }

    /// An operator may have added hashed names or patterns, so only `ssh-keygen` can search the file.
    async fn known_host_keys(&self, url: &CloneUrl) -> io::Result<String> {
        let file = self.root.join(KNOWN_HOSTS);
        if !tokio::fs::try_exists(&file).await? {
            return Ok(String::new());
        }

        let mut search = Command::new("ssh-keygen");
        search.args(["-q", "-F", &host_key_alias(url), "-f"]).arg(file);
        let found = search.stdin(Stdio::null()).kill_on_drop(true).output().await?;
        Ok(String::from_utf8_lossy(&found.stdout).into_owned())
    }
}
