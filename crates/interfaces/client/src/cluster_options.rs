//! Chooses the cluster and the token of a command: from the global options, or else from a remembered login.

use std::path::Path;

use domain::CaMark;

use super::saved_logins::{SavedLogin, SavedLogins};
use super::{Client, Failure, api_client};

#[derive(Clone, Copy)]
pub struct ClusterOptions<'a> {
    pub addrs: &'a [String],
    /// An empty token counts as given, so that a command can be run without one.
    pub token: Option<&'a str>,
    pub ca: Option<&'a Path>,
}

impl ClusterOptions<'_> {
    /// Creates the client of a command. A given token never goes to a remembered address: scripts that set only
    /// the token mean the default address.
    pub fn client(self) -> Result<Client, Failure> {
        let login = if self.token.is_some() { None } else { self.saved_login()? };
        let Some(mut login) = login else { return self.client_without_login() };
        let named = self.base_urls()?;
        if !named.is_empty() {
            login.addrs = named;
            login.peers.clear();
        }
        login.ca_mark = self.ca_mark()?.or(login.ca_mark);
        login.client(self.ca)
    }

    fn client_without_login(self) -> Result<Client, Failure> {
        Client::with_ca(self.addrs, self.token.unwrap_or_default(), self.ca)
    }

    /// Returns the login for the given addresses, or the last login if none are given.
    pub fn saved_login(self) -> Result<Option<SavedLogin>, Failure> {
        Ok(SavedLogins::read()?.find(&self.base_urls()?))
    }

    pub fn ca_mark(self) -> Result<Option<CaMark>, Failure> {
        api_client::ca_mark(self.addrs)
    }

    pub fn base_urls(self) -> Result<Vec<String>, Failure> {
        api_client::base_urls(self.addrs, self.ca)
    }
}
