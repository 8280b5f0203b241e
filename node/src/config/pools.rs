//! The providers of elastic pools. They are settings of the machine, so that no API token can run a command on a peer.

use std::collections::BTreeMap;
use std::path::PathBuf;

use actors::providers;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Error;

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Pools {
    /// What creates, lists and deletes machines, by the name that `troupe pool set --provider` uses:
    /// `{ local = { command = ["/usr/lib/troupe/providers/containers"] } }`, or
    /// `{ cloud = { url = "https://example.com/machines", secret_file = "/etc/troupe/cloud.secret" } }`.
    /// The leader calls them, so every peer needs them.
    pub providers: BTreeMap<String, Provider>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct Provider {
    pub command: Vec<String>,
    pub url: String,
    pub secret_file: PathBuf,
}

impl Provider {
    fn parse(&self) -> Option<providers::Provider> {
        let Self { command, url, secret_file } = self.clone();
        let is_webhook = (url.starts_with("https://") || url.starts_with("http://"))
            && !secret_file.as_os_str().is_empty();
        match command.split_first() {
            Some((program, rest)) => url
                .is_empty()
                .then(|| providers::Provider::Command { program: program.clone(), arguments: rest.to_vec() }),
            None => is_webhook.then_some(providers::Provider::Webhook { url, secret_file }),
        }
    }
}

impl Pools {
    pub(super) fn check(&self) -> Result<(), Error> {
        let Some((name, _)) = self.providers.iter().find(|(_, provider)| provider.parse().is_none()) else {
            return Ok(());
        };
        let source = "set either command, or secret_file and a url with http or https".into();
        Err(Error::Table { table: format!("pools.providers.{}", name.escape_debug()), source })
    }

    pub(crate) fn parsed(&self) -> providers::Providers {
        let all =
            self.providers.iter().filter_map(|(name, provider)| Some((name.clone(), provider.parse()?)));
        providers::Providers { by_name: BTreeMap::from_iter(all).into(), identity: None }
    }
}
