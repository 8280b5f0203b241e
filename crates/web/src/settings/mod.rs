//! The pages on which an admin token manages a repository's secrets, variables, environments and caches.

mod dialogs;
mod overview;
mod save;

use api::dto::{EnvironmentView, SecretNames, VariableView};
use api::operations::environments::ListEnvironments;
use api::operations::secrets::ListSecrets;
use api::operations::variables::ListVariables;
use api::{Answer, Code, Problem, auth};
use domain::{RepoName, Right};
use serde_json::json;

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

/// The current settings of a repository, or of one of its environments.
struct Settings {
    repo: String,
    environments: Vec<EnvironmentView>,
    /// The environment that the query selects. `secrets` and `variables` are then its own.
    environment: Option<EnvironmentView>,
    secrets: SecretNames,
    variables: Vec<VariableView>,
}

impl Settings {
    async fn read(visit: &Visit, repo: &str) -> Result<Self, Problem> {
        if !visit.has_right(Right::Admin) {
            return Err(Problem::new(Code::Forbidden, "sign in with an admin token to change settings"));
        }
        let repo = parse::<RepoName>("repository", repo)?.to_string();
        // A form that starts from old settings would undo the changes since then.
        visit.api.store.linearizable().await?;
        let environments = visit.get(ListEnvironments { repo: repo.clone() }).await?.items;
        let selected = non_empty(exact_query(visit, "environment"));
        let secrets = visit.get(ListSecrets { repo: repo.clone(), environment: selected.clone() }).await?;
        let variables =
            visit.get(ListVariables { repo: repo.clone(), environment: selected.clone() }).await?.items;
        let find = |name| {
            find_environment(&environments, name)
                .cloned()
                .ok_or_else(|| Problem::not_found("environment", &name))
        };
        let environment = selected.as_deref().map(find).transpose()?;
        Ok(Self { repo, environments, environment, secrets, variables })
    }

    fn environment_name(&self) -> Option<&str> {
        self.environment.as_ref().map(|environment| environment.name.as_str())
    }

    fn variable(&self, name: &str) -> Option<&VariableView> {
        self.variables.iter().find(|variable| variable.name == name)
    }

    /// Returns a hash of the setting that a dialog changes. The form sends it back, so that a change by somebody
    /// else is noticed.
    fn version(&self, dialog: Dialog, name: &str) -> String {
        let stored = match dialog {
            Dialog::Secret => json!([self.has_secret(name), self.secrets.limits.get(name)]),
            Dialog::Variable => json!(self.variable(name)),
            Dialog::Environment => json!(self.environment),
            _ => return String::new(),
        };
        hex::encode(&auth::hash(&stored.to_string())[..8])
    }

    fn has_secret(&self, name: &str) -> bool {
        self.secrets.names.iter().any(|known| known == name)
    }

    fn title(&self) -> String {
        match self.environment_name() {
            Some(name) => format!("environment {name} of {}", self.repo),
            None => self.repo.clone(),
        }
    }

    /// Returns the URL of the repository's settings, or those of one of its environments.
    fn url_of(&self, environment: Option<&str>) -> String {
        url(&format!("/settings/{}", self.repo), [("environment", environment.unwrap_or_default())])
    }

    /// `name` is empty for a dialog that adds something.
    fn dialog_url(&self, dialog: Dialog, name: &str) -> String {
        let form = DIALOGS.iter().find(|(known, _)| *known == dialog).map_or("", |(_, form)| form);
        let query =
            [("environment", self.environment_name().unwrap_or_default()), ("form", form), ("name", name)];
        url(&format!("/settings/{}", self.repo), query)
    }
}

/// Ignores case, as the state machine does.
fn find_environment<'a>(all: &'a [EnvironmentView], name: &str) -> Option<&'a EnvironmentView> {
    all.iter().find(|known| known.name.to_lowercase() == name.to_lowercase())
}

/// Does not trim, because spaces can be part of an environment's name.
fn exact_query<'a>(visit: &'a Visit, name: &str) -> &'a str {
    form_value(&visit.request.query, name)
}

fn selected_dialog(visit: &Visit) -> Result<Dialog, Problem> {
    let found = DIALOGS.iter().find(|(_, form)| *form == visit.query("form"));
    found.map(|(dialog, _)| *dialog).ok_or_else(no_page)
}

pub(super) async fn show(visit: &Visit, repo: &str) -> Answer {
    let settings = Settings::read(visit, repo).await?;
    let page = match visit.query("form") {
        "" => overview::page(&settings),
        _ => dialogs::page(visit, &settings, selected_dialog(visit)?, None)?,
    };
    Ok(visit.show(&page))
}

/// Applies a posted dialog. If its input is invalid, shows the dialog again with what was typed.
pub(super) async fn submit(visit: &Visit, repo: &str, form: &Form) -> Answer {
    let (settings, dialog) = (Settings::read(visit, repo).await?, selected_dialog(visit)?);
    if form.get("version") != settings.version(dialog, exact_query(visit, "name")) {
        return Err(Problem::new(
            Code::Conflict,
            "this setting has changed since the form was opened; open it again",
        ));
    }
    match save::apply(visit, &settings, dialog, form).await {
        Ok(next_page) => Ok(reply::redirect(&next_page)),
        Err(problem) if problem.code == Code::Invalid => {
            let page = dialogs::page(visit, &settings, dialog, Some((form, &problem)))?;
            Ok(reply::with_status(visit.show(&page), problem.code.status()))
        }
        Err(problem) => Err(problem),
    }
}
