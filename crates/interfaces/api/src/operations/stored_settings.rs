//! Exports and applies the stored settings, and changes a repository's options.

use state_machine::SetRepoOptions;

use crate::call::Call;
use crate::dto::PutRepoReply;
use crate::dto::stored_settings::{RepoOptions, SettingsExport, SettingsReport};
use crate::endpoint::endpoint;
use crate::problem::{OrProblem as _, Problem};
use crate::query::Queries;
use crate::settings::{self, Topic};
pub use api_model::operations::stored_settings::{ApplySettings, ExportSettings, PutRepoOptions};

endpoint!(ExportSettings => export_settings);

async fn export_settings(call: &Call<'_, ExportSettings>) -> Result<SettingsExport, Problem> {
    let names_secrets = call.params().secret_names.is_true()?;
    call.api.store.linearizable().await.or_problem()?;
    // A new cluster has no edition before the agreement.
    call.api.wait_for_supported_release().await?;
    let mut entries = call.queries().scan(Queries::stored_settings).await??;
    let count = entries.len();
    entries.retain(|key, _| names_secrets || key.kind().topic != Topic::Secret);
    let unnamed_secrets = (count - entries.len()) as u64;
    Ok(SettingsExport { settings: settings::to_document(entries), unnamed_secrets })
}

endpoint!(ApplySettings => apply_settings);

async fn apply_settings(call: &mut Call<'_, ApplySettings>) -> Result<SettingsReport, Problem> {
    let wanted = call.body().await?;
    call.api.store.linearizable().await.or_problem()?;
    Box::pin(settings::apply(call, &wanted)).await
}

endpoint!(PutRepoOptions => put_repo_options);

async fn put_repo_options(call: &mut Call<'_, PutRepoOptions>) -> Result<PutRepoReply, Problem> {
    let repo = call.path_repo()?;
    let RepoOptions { reuse_setup, retry_flaky, cancel_replaced } = call.body().await?;
    let command = SetRepoOptions {
        repo,
        reuses_setup: reuse_setup,
        retries_flaky: retry_flaky,
        cancels_replaced: cancel_replaced,
    };
    call.commit(command.into()).await?;
    let name = call.request.path_param("repo")?;
    Ok(PutRepoReply { name, existed: true, dropped_secrets: Vec::new(), replaced: false })
}
