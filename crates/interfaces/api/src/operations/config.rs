//! Lists and stores the settings that concern all nodes.

use std::io::ErrorKind;
use std::time::Duration;

use domain::settings::PUBLIC_URL;
use state_machine::StoreConfig;
use tokio::net::TcpStream;
use url::Url;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{ConfigChanges, ConfigView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{OrProblem, Problem};
pub use api_model::operations::config::{ChangeConfig, ListConfig};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// What only the node knows about its configuration.
pub trait NodeConfig: Send + Sync {
    fn list(&self) -> Vec<ConfigView>;

    /// Checks the changes as a start would check a file, and seals their secrets.
    fn prepare(&self, changes: &ConfigChanges) -> Result<StoreConfig, Problem>;
}

endpoint!(ListConfig => list_config);

async fn list_config(call: &Call<'_, ListConfig>) -> Result<Page<ConfigView>, Problem> {
    Ok(Page::complete(call.api.config.list()))
}

/// Refuses an address on a peer's machine at which nothing listens, such as one without its port. The forge would
/// get it in place of those that work. A load balancer elsewhere may be out of the peers' reach, so it is not tried.
pub(crate) async fn check_public_url(call: &Context<'_>, changes: &ConfigChanges) -> Result<(), Problem> {
    let Some(text) = changes.set.get(PUBLIC_URL.name).map(|text| text.trim()) else { return Ok(()) };
    let Ok(url) = Url::parse(text) else { return Ok(()) };
    let queries = call.queries();
    let has_same_host = |peer: &String| Url::parse(peer).is_ok_and(|peer| peer.host() == url.host());
    if queries.peer_at(text.trim_end_matches('/')).is_some() || !queries.peer_urls().iter().any(has_same_host)
    {
        return Ok(());
    }

    let address =
        format!("{}:{}", url.host_str().unwrap_or_default(), url.port_or_known_default().unwrap_or_default());
    match tokio::time::timeout(CONNECT_TIMEOUT, TcpStream::connect(&address)).await {
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
            let why = format!("nothing listens at {address}; add the peer's port, or start the proxy first");
            Err(Problem::invalid(PUBLIC_URL.name, why))
        }
        _ => Ok(()),
    }
}

endpoint!(ChangeConfig => change_config);

async fn change_config(call: &mut Call<'_, ChangeConfig>) -> Result<Page<ConfigView>, Problem> {
    let changes = call.body().await?;
    call.api.store.linearizable().await.or_problem()?;
    call.api.check_can_seal()?;

    let command = call.api.config.prepare(&changes)?;
    check_public_url(call, &changes).await?;
    let names = Vec::from_iter(command.changes.iter().map(|(name, _)| name.to_string()));
    call.commit(command.into()).await?;

    let mut all = call.api.config.list();
    all.retain(|setting| names.contains(&setting.name));
    Ok(Page::complete(all))
}
