//! Lists and stores the settings that concern all nodes.

use state_machine::StoreConfig;

use crate::call::Call;
use crate::dto::{ConfigChanges, ConfigView};
use crate::endpoint::endpoint;
use crate::page::Page;
use crate::problem::{OrProblem, Problem};
pub use api_model::operations::config::{ChangeConfig, ListConfig};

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

endpoint!(ChangeConfig => change_config);

async fn change_config(call: &mut Call<'_, ChangeConfig>) -> Result<Page<ConfigView>, Problem> {
    let changes = call.body().await?;
    call.api.store.linearizable().await.or_problem()?;
    call.api.check_can_seal()?;

    let command = call.api.config.prepare(&changes)?;
    let names = Vec::from_iter(command.changes.iter().map(|(name, _)| name.to_string()));
    call.commit(command.into()).await?;

    let mut all = call.api.config.list();
    all.retain(|setting| names.contains(&setting.name));
    Ok(Page::complete(all))
}
