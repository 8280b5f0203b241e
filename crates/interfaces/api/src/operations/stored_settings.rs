//! Exports and applies the stored settings, and changes a repository's options.

use cluster_state::options;
use state_machine::SetRepoOptions;

use crate::call::Call;
use crate::dto::PutRepoReply;
use crate::dto::RepoOptions;
use crate::dto::stored_settings::{SettingsExport, SettingsReport};
use crate::endpoint::endpoint;
use crate::problem::{OrProblem as _, Problem};
use crate::query::Queries;
use crate::settings::{self, Topic};
pub use api_model::operations::stored_settings::{ApplySettings, ExportSettings, PutRepoOptions};

endpoint!(ExportSettings => export_settings);

async fn export_settings(call: &Call<'_, ExportSettings>) -> Result<SettingsExport, Problem> {
    let names_secrets = call.params().secret_names.is_true()?;
    call.api.store.linearizable().await.or_problem()?;
    super::repos::wait_for_agreed_release(call).await;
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
    super::repos::wait_for_agreed_release(call).await;
    Box::pin(settings::apply(call, &wanted)).await
}

endpoint!(PutRepoOptions => put_repo_options);

async fn put_repo_options(call: &mut Call<'_, PutRepoOptions>) -> Result<PutRepoReply, Problem> {
    let repo = call.path_repo()?;
    let RepoOptions(chosen) = call.body().await?;
    let queries = call.queries();
    let record = queries.repo(repo).ok_or_else(|| Problem::not_found("repository", &repo))?;

    let entries =
        chosen.values().map(|(row, value)| (row.key().to_owned(), options::encode(row, record, value)));
    let command = SetRepoOptions::new(repo, entries.collect());
    call.commit(command.into()).await?;

    let name = call.request.path_param("repo")?;
    Ok(PutRepoReply { name, existed: true, dropped_secrets: Vec::new(), replaced: false })
}
