//! Shows the editions of the cluster and its repositories, and switches them.

use cluster_state::options::changes_in_edition;
use domain::{Edition, names};

use crate::call::Call;
use crate::dto::{self, EditionChangesView, EditionSwitchView, EditionsView};
use crate::endpoint::endpoint;
use crate::problem::{Code, OrProblem as _, Problem};
pub use api_model::operations::editions::{GetEditions, SwitchEdition};

endpoint!(GetEditions => get_editions);

async fn get_editions(call: &Call<'_, GetEditions>) -> Result<EditionsView, Problem> {
    call.queries().scan(|queries| queries.editions_view()).await
}

endpoint!(SwitchEdition => switch_edition);

async fn switch_edition(call: &mut Call<'_, SwitchEdition>) -> Result<EditionSwitchView, Problem> {
    let input: dto::SwitchEdition = call.body().await?;
    let to =
        input.to.as_deref().map(str::parse).transpose().map_err(|error| Problem::invalid("to", error))?;
    if to.is_some_and(|to: Edition| to < Edition::V0_3) {
        return Err(Problem::invalid("to", "nothing goes back to 0.2, because that would lift protections"));
    }
    call.api.store.linearizable().await.or_problem()?;
    let queries = call.queries();
    let to = to.unwrap_or(Edition::newest_in(queries.release()));
    let needed = to.release();
    if queries.release() < needed {
        let why = format!(
            "cannot switch to edition {to} until every node runs release {needed}; see `troupe nodes`"
        );
        return Err(Problem::new(Code::Conflict, why));
    }
    let is_unknown =
        |pattern: &&String| !queries.repo_names().any(|(name, _)| names::matches(pattern, name.as_str()));
    if let Some(unknown) = input.repos.iter().find(is_unknown) {
        return Err(Problem::not_found("repository", unknown));
    }
    let mut ids = Vec::new();
    let mut repos = Vec::new();
    for (name, id) in queries.repo_names() {
        let is_chosen =
            input.repos.is_empty() || input.repos.iter().any(|one| names::matches(one, name.as_str()));
        let differs = |repo: &domain::Repo| repo.edition() != to || !changes_in_edition(repo, to).is_empty();
        if let Some(repo) = queries.repo(*id).filter(|repo| is_chosen && differs(repo)) {
            ids.push(*id);
            repos.push(EditionChangesView::new(repo, to));
        }
    }
    let includes_cluster = input.repos.is_empty() && (queries.edition() != to || queries.has_kept_release());
    let cluster_from = includes_cluster.then(|| queries.edition().to_string());
    if !input.dry_run && (includes_cluster || !ids.is_empty()) {
        call.commit(state_machine::SwitchEdition { to, includes_cluster, repos: ids }.into()).await?;
    }
    Ok(EditionSwitchView { to: to.to_string(), cluster_from, repos })
}
