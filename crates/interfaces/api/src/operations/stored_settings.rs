//! Exports and applies the stored settings, and changes a repository's options.

use cluster_state::options;
use state_machine::SetRepoOptions;

use crate::call::Call;
use crate::dto::PutRepoReply;
use crate::dto::RepoOptions;
use crate::dto::stored_settings::{SettingsExport, SettingsReport, WantedSettings};
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
use crate::query::Queries;
use crate::request;
use crate::settings::{self, Entries, Topic};
pub use api_model::operations::stored_settings::{ApplySettings, ExportSettings, PutRepoOptions};

/// One request holds all settings of a cluster, so it has larger limits than others. Only administrators can send it.
const MAX_REQUEST_BYTES: usize = 64 << 20;
const VALUE_LIMIT_FACTOR: usize = 32;

endpoint!(ExportSettings => export_settings);

async fn export_settings(call: &Call<'_, ExportSettings>) -> Result<SettingsExport, Problem> {
    let names_secrets = call.params().secret_names.is_true()?;
    call.api.store.linearizable().await.or_problem()?;
    // The agreement may migrate the settings.
    call.api.wait_for_supported_release().await?;
    let queries = call.queries();

    let mut entries = Entries::new();
    let mut unnamed_secrets = 0;
    let mut warnings = Vec::new();
    for (key, stored) in queries.scan(Queries::stored_settings).await?? {
        if !names_secrets && key.kind().topic == Topic::Secret {
            unnamed_secrets += 1;
            continue;
        }
        let exported = queries.exported_values(&key, &stored);
        if exported.as_ref() != Some(&stored) {
            warnings.push(format!(
                "{key}: left out what has no effect since a repository was removed or renamed"
            ));
        }
        entries.extend(exported.map(|values| (key, values)));
    }

    let wanted = WantedSettings { settings: settings::to_document(entries), ..WantedSettings::default() };
    check_fits_request(&wanted)?;
    Ok(SettingsExport { settings: wanted.settings, unnamed_secrets, warnings })
}

/// A file that cannot be applied would be found out only when it is needed.
fn check_fits_request(wanted: &WantedSettings) -> Result<(), Problem> {
    let body = serde_json::to_vec(wanted).map_err(Problem::internal)?;
    if body.len() > MAX_REQUEST_BYTES || request::check_value_count(&body, VALUE_LIMIT_FACTOR).is_err() {
        let why = "the settings are too large for one file; to keep or move them, take a backup";
        return Err(Problem::new(Code::Conflict, why));
    }
    Ok(())
}

endpoint!(ApplySettings => apply_settings);

async fn apply_settings(call: &mut Call<'_, ApplySettings>) -> Result<SettingsReport, Problem> {
    let body = call.read_body(MAX_REQUEST_BYTES as u64).await?;
    let wanted = request::json_within(&body, VALUE_LIMIT_FACTOR)?;
    call.api.store.linearizable().await.or_problem()?;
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
    // A new option's default needs no command, and so no agreement on the option's release.
    let changes = entries.filter(|(key, entry)| entry.is_some() || record.options.contains_key(key));
    let command = SetRepoOptions::new(repo, changes.collect());
    call.commit(command.into()).await?;

    let name = call.request.path_param("repo")?;
    Ok(PutRepoReply { name, existed: true, dropped_secrets: Vec::new(), replaced: false })
}
