//! The pages on which maintainers manage the settings of a repository, of its environments, or of a name prefix.

mod dialogs;
pub(super) mod fields;
mod notifications;
mod options;
mod overview;
mod repository;
mod save;

use std::collections::BTreeMap;

use api::dto::{EnvironmentView, RepoView, SecretNames, VariableView};
use api::operations::secrets::ListSecrets;
use api::operations::variables::ListVariables;
use api::query::Queries;
use api::{Answer, Code, OrProblem as _, Problem, auth};
use cluster_state::ValueScope;
use domain::{RepoId, RepoName, Right, Subject};
use serde_json::json;

pub(super) use self::repository::workflow_switch;
use self::save::Saved;
use crate::forms::{Fields, warn_or_redirect};
use crate::html::{Page, Section};
use crate::reply::{self, no_page};
use crate::visit::{Form, Visit, form_value, non_empty, parse, url};

/// The dialog that the query parameter `form` selects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dialog {
    Secret,
    Variable,
    Environment,
    RemoveSecret,
    RemoveVariable,
    RemoveEnvironment,
    RemoveCaches,
}

const DIALOGS: [(Dialog, &str); 7] = [
    (Dialog::Secret, "secret"),
    (Dialog::Variable, "variable"),
    (Dialog::Environment, "environment"),
    (Dialog::RemoveSecret, "remove-secret"),
    (Dialog::RemoveVariable, "remove-variable"),
    (Dialog::RemoveEnvironment, "remove-environment"),
    (Dialog::RemoveCaches, "remove-caches"),
];

/// The current settings of a repository, of one of its environments, or of a name prefix.
struct Settings {
    /// The repository's name, or the prefix followed by `*`.
    owner: String,
    /// None for a prefix.
    repo: Option<Repository>,
    /// The environment that the query selects. `secrets` and `variables` are then its own.
    environment: Option<EnvironmentView>,
    secrets: SecretNames,
    variables: Vec<VariableView>,
}

struct Repository {
    id: RepoId,
    name: RepoName,
    view: RepoView,
}

impl Repository {
    fn read(visit: &Visit, name: &str) -> Result<Self, Problem> {
        let name = parse("repository", name)?;
        let queries = visit.queries();
        let id = queries.resolve_repo(&name)?;
        visit.require(Right::Admin, Subject::Repo(id))?;
        Ok(Self { id, view: queries.repo_view(&name)?, name })
    }

    fn settings_url(&self) -> String {
        format!("/settings/{}", self.name)
    }

    /// `name` is empty unless the form is about a notification rule that exists.
    fn form_url(&self, form: &str, name: &str) -> String {
        url(&self.settings_url(), [("form", form), ("name", name)])
    }
}

impl Settings {
    async fn read(visit: &Visit, owner: &str) -> Result<Self, Problem> {
        visit.require(Right::Admin, Subject::Own)?;
        // A form that starts from old settings would undo the changes since then.
        visit.api.store.linearizable().await.or_problem()?;
        // For a prefix, listing its secrets checks its spelling and the right.
        let repo = if owner.ends_with('*') { None } else { Some(Repository::read(visit, owner)?) };
        let owner = owner.to_owned();
        let selected = non_empty(exact_query(visit, "environment"));
        let secrets = visit.get(ListSecrets { repo: owner.clone(), environment: selected.clone() }).await?;
        let variables =
            visit.get(ListVariables { repo: owner.clone(), environment: selected.clone() }).await?.items;
        let queries = visit.queries();
        let find = |name| {
            let found = repo.as_ref().and_then(|repo| Some((repo.id, queries.environment(repo.id, name)?)));
            found
                .map(|(repo, one)| queries.environment_view(repo, one))
                .ok_or_else(|| Problem::not_found("environment", &name))
        };
        let environment = selected.as_deref().map(find).transpose()?;
        Ok(Self { owner, repo, environment, secrets, variables })
    }

    /// Fails for a prefix, which has only secrets and variables.
    fn repository(&self) -> Result<&Repository, Problem> {
        self.repo.as_ref().ok_or_else(no_page)
    }

    fn environment_name(&self) -> Option<&str> {
        self.environment.as_ref().map(|environment| environment.name.as_str())
    }

    fn scope(&self) -> ValueScope {
        match &self.repo {
            Some(repo) => ValueScope::in_repo(repo.id, self.environment_name().map(str::to_owned)),
            None => ValueScope::Prefix(self.owner.trim_end_matches('*').to_owned()),
        }
    }

    /// Returns the variables that jobs get unless they are overridden here, each with its value and where it is set.
    fn inherited_variables(&self, queries: &Queries) -> BTreeMap<String, (String, String)> {
        let Some(repo) = &self.repo else { return BTreeMap::new() };
        let scope = ValueScope::Repo(repo.id);

        // Longer prefixes come later, and override shorter ones. The repository overrides them all.
        let of_prefixes = queries.inherited_variables(&scope).into_iter();
        let mut all = BTreeMap::from_iter(of_prefixes.map(|(one, prefix)| (one.name, (one.value, prefix))));
        for (name, value) in queries.variables_in(&scope).into_iter().filter(|_| self.environment.is_some()) {
            all.insert(name.to_owned(), (value.to_owned(), self.owner.clone()));
        }
        all
    }

    /// Like [`Self::inherited_variables`], with only the place of each secret.
    fn inherited_secrets(&self, queries: &Queries) -> BTreeMap<String, String> {
        let Some(repo) = self.repo.as_ref().filter(|_| self.environment.is_some()) else {
            return self.secrets.inherited.clone();
        };

        let scope = ValueScope::Repo(repo.id);
        let of_repo = queries.secret_names(&scope).into_iter().map(|name| (name, self.owner.clone()));
        queries.inherited_secrets(&scope).into_iter().chain(of_repo).collect()
    }

    /// Returns the repository's variables if an environment is selected, which may override them.
    fn repo_variables<'a>(&self, queries: &'a Queries) -> BTreeMap<&'a str, &'a str> {
        let repo = self.repo.as_ref().filter(|_| self.environment.is_some());
        repo.map(|repo| queries.variables_in(&ValueScope::Repo(repo.id))).unwrap_or_default()
    }

    fn variable(&self, name: &str) -> Option<&VariableView> {
        self.variables.iter().find(|variable| variable.name == name)
    }

    /// Returns a variable's value here, or in an environment that lacks it, that of the repository.
    fn value_for_jobs<'a>(&'a self, queries: &'a Queries, name: &str) -> Option<&'a str> {
        let own = self.variable(name).map(|one| one.value.as_str());
        own.or_else(|| self.repo_variables(queries).get(name).copied())
    }

    /// Returns a hash of the setting that a dialog changes. The form sends it back, so that a change by somebody
    /// else is noticed.
    fn version(&self, dialog: Dialog, name: &str) -> String {
        let stored = match dialog {
            Dialog::Secret => json!([self.has_secret(name), self.secrets.limits.get(name)]),
            Dialog::Variable => json!(self.variable(name)),
            // The warnings change with people and tokens, which is no change of the setting.
            Dialog::Environment => {
                json!(self.environment.clone().map(|view| EnvironmentView { warnings: Vec::new(), ..view }))
            }
            _ => return String::new(),
        };
        hex::encode(&auth::hash(&stored.to_string())[..8])
    }

    fn has_secret(&self, name: &str) -> bool {
        self.secrets.names.iter().any(|known| known == name)
    }

    fn title(&self) -> String {
        match self.environment_name() {
            Some(name) => format!("environment {name} of {}", self.owner),
            None if self.owner == "*" => "all repositories".to_owned(),
            None => self.owner.clone(),
        }
    }

    /// Returns the URL of the repository's settings, or those of one of its environments.
    fn url_of(&self, environment: Option<&str>) -> String {
        url(&format!("/settings/{}", self.owner), [("environment", environment.unwrap_or_default())])
    }

    /// `name` is empty for a dialog that adds something.
    fn dialog_url(&self, dialog: Dialog, name: &str) -> String {
        self.dialog_url_in(self.environment_name().unwrap_or_default(), dialog, name)
    }

    fn dialog_url_in(&self, environment: &str, dialog: Dialog, name: &str) -> String {
        let form = DIALOGS.iter().find(|(known, _)| *known == dialog).map_or("", |(_, form)| form);
        let query = [("environment", environment), ("form", form), ("name", name)];
        url(&format!("/settings/{}", self.owner), query)
    }
}

/// Does not trim, because spaces can be part of an environment's name.
fn exact_query<'a>(visit: &'a Visit, name: &str) -> &'a str {
    form_value(&visit.request.query, name)
}

fn selected_dialog(visit: &Visit, settings: &Settings) -> Result<Dialog, Problem> {
    let (dialog, _) =
        DIALOGS.into_iter().find(|(_, form)| *form == visit.query("form")).ok_or_else(no_page)?;
    if matches!(dialog, Dialog::Environment | Dialog::RemoveEnvironment | Dialog::RemoveCaches) {
        settings.repository()?;
    }
    Ok(dialog)
}

pub(super) async fn page(visit: &Visit, owner: &str) -> Result<Page, Problem> {
    let settings = Settings::read(visit, owner).await?;
    match visit.query("form") {
        "" => overview::page(visit, &settings).await,
        notifications::EDIT => notifications::dialog(visit, settings.repository()?, Fields::STORED).await,
        notifications::REMOVE => Ok(notifications::remove_dialog(visit, settings.repository()?)),
        options::EDIT => options::dialog(visit, settings.repository()?, Fields::STORED),
        repository::VISIBILITY => Ok(repository::visibility_dialog(visit, settings.repository()?)),
        repository::DISABLE => repository::disable_dialog(visit, settings.repository()?),
        _ => dialogs::page(visit, &settings, selected_dialog(visit, &settings)?, Fields::STORED),
    }
}

pub(super) async fn submit(visit: &Visit, owner: &str, form: &Form) -> Answer {
    let settings = Settings::read(visit, owner).await?;
    let repo = settings.repository();
    match visit.query("form") {
        notifications::EDIT => notifications::save(visit, repo?, form).await,
        notifications::REMOVE => notifications::remove(visit, repo?, form).await,
        notifications::TEST => notifications::test(visit, repo?, form).await,
        options::EDIT => Box::pin(options::save(visit, repo?, form)).await,
        repository::VISIBILITY => repository::set_visibility(visit, repo?, form).await,
        repository::DISABLE => repository::disable(visit, repo?, form).await,
        repository::ENABLE_WORKFLOW => repository::switch_workflow(visit, repo?, form, true).await,
        repository::DISABLE_WORKFLOW => repository::switch_workflow(visit, repo?, form, false).await,
        repository::CHECK_CREDENTIALS => repository::check_credentials(visit, repo?, form).await,
        repository::REPAIR_WEBHOOK => repository::repair_webhook(visit, repo?, form).await,
        _ => submit_dialog(visit, &settings, form).await,
    }
}

/// Applies a posted dialog. If its input is invalid, shows the dialog again with what was typed.
async fn submit_dialog(visit: &Visit, settings: &Settings, form: &Form) -> Answer {
    let dialog = selected_dialog(visit, settings)?;
    if form.get("version") != settings.version(dialog, exact_query(visit, "name")) {
        return Err(Problem::new(
            Code::Conflict,
            "this setting has changed since the form was opened; open it again",
        ));
    }
    match save::apply(visit, settings, dialog, form).await {
        Ok(Saved { next_page, warnings }) if !warnings.is_empty() => {
            Ok(warn_or_redirect(visit, Section::Repos, "The environment is saved", &warnings, &next_page))
        }
        // The list may look as if nothing had happened.
        Ok(Saved { next_page, .. })
            if matches!(dialog, Dialog::Secret | Dialog::Variable)
                || dialog == Dialog::Environment && settings.environment.is_some() =>
        {
            Ok(reply::redirect(&format!("{next_page}#saved")))
        }
        Ok(Saved { next_page, .. }) => Ok(reply::redirect(&next_page)),
        Err(problem) if matches!(problem.code, Code::Invalid | Code::LiftsProtection) => {
            let page = dialogs::page(visit, settings, dialog, Fields::refused(form, &problem))?;
            Ok(visit.show_refusal(&page, &problem))
        }
        Err(problem) => Err(problem),
    }
}
