//! Turns a posted settings form into a call of the API.

use api::Problem;
use api::dto::{self, SecretLimitsView};
use api::operations::caches::RemoveCaches;
use api::operations::environments::{PutEnvironment, RemoveEnvironment};
use api::operations::secrets::{PutSecret, RemoveSecret};
use api::operations::variables::{PutVariable, RemoveVariable};
use api::query::Queries;
use common::duration;
use domain::RepoId;

use super::{Dialog, Settings, exact_query};
use crate::forms::new_name;
use crate::visit::{Form, Visit, as_text_area, non_empty};

pub(super) struct Saved {
    /// The URL of the page to show next.
    pub(super) next_page: String,
    /// The warnings that this page does not show.
    pub(super) warnings: Vec<String>,
}

impl Saved {
    fn without_warnings(next_page: String) -> Self {
        Self { next_page, warnings: Vec::new() }
    }
}

pub(super) async fn apply(
    visit: &Visit,
    settings: &Settings,
    dialog: Dialog,
    form: &Form,
) -> Result<Saved, Problem> {
    let repo = settings.owner.clone();
    let environment = settings.environment_name().map(str::to_owned);
    let name = exact_query(visit, "name").to_owned();
    match dialog {
        Dialog::Secret => {
            let secret = name_or_new(name, form, |name| settings.has_secret(name))?;
            if let Some(body) = secret_change(settings, &secret, form)? {
                visit.post(PutSecret { repo, secret, environment }, form, &body).await?;
            }
        }
        Dialog::Variable => {
            let variable = name_or_new(name, form, |name| settings.variable(name).is_some())?;
            let body = dto::PutVariable { value: variable_value(visit, settings, &variable, form) };
            visit.post(PutVariable { repo, variable, environment }, form, &body).await?;
        }
        Dialog::Environment => {
            let id = settings.repository()?.id;
            let exists = |name: &str| visit.queries().environment(id, name).is_some();
            let environment = environment.map_or_else(|| new_name(form.get("name"), exists), Ok)?;
            let stored = visit
                .post(PutEnvironment { repo, environment }, form, &environment_change(settings, form)?)
                .await?;
            let warnings = warnings_beyond_page(&visit.queries(), id, &stored);
            return Ok(Saved { next_page: settings.url_of(Some(&stored.name)), warnings });
        }
        Dialog::RemoveSecret => {
            drop(visit.post(RemoveSecret { repo, secret: name, environment }, form, &()).await?)
        }
        Dialog::RemoveVariable => {
            drop(visit.post(RemoveVariable { repo, variable: name, environment }, form, &()).await?)
        }
        Dialog::RemoveEnvironment => {
            visit.post(RemoveEnvironment { repo, environment: name }, form, &()).await?;
            return Ok(Saved::without_warnings(settings.url_of(None)));
        }
        Dialog::RemoveCaches => {
            let [key, git_ref] = ["prefix", "ref"].map(|field| form.optional(field));
            let scope = git_ref
                .map(|name| if name.starts_with("refs/") { name } else { format!("refs/heads/{name}") });
            if visit.post(RemoveCaches { repo, key, scope }, form, &()).await?.removed == 0 {
                return Err(Problem::invalid("prefix", "no cache matches"));
            }
            return Ok(Saved::without_warnings(format!("/repos/{}", settings.owner)));
        }
    }
    Ok(Saved::without_warnings(settings.url_of(settings.environment_name())))
}

/// The environment's page has the warnings about its reviewers, for as long as they hold.
fn warnings_beyond_page(queries: &Queries, repo: RepoId, reply: &dto::PutEnvironmentReply) -> Vec<String> {
    let view = queries.environment(repo, &reply.name).map(|one| queries.environment_view(repo, one));
    let on_page = view.map(|view| view.warnings).unwrap_or_default();
    reply.warnings.iter().filter(|warning| !on_page.contains(warning)).cloned().collect()
}

/// Returns the name of the secret or variable that is being changed, or else the typed name in capitals.
fn name_or_new(name: String, form: &Form, exists: impl Fn(&str) -> bool) -> Result<String, Problem> {
    if name.is_empty() { new_name(&form.get("name").to_ascii_uppercase(), exists) } else { Ok(name) }
}

/// Browsers send every line break as CR LF, which would break keys and scripts.
fn typed_value(form: &Form) -> String {
    form.get("value").replace("\r\n", "\n")
}

/// Returns the value that the form has shown unless it was edited, because a browser changes its line breaks.
fn variable_value(visit: &Visit, settings: &Settings, name: &str, form: &Form) -> String {
    let typed = typed_value(form);
    let queries = visit.queries();
    let shown = settings.value_for_jobs(&queries, name);
    shown.filter(|shown| as_text_area(shown) == typed).map_or(typed, str::to_owned)
}

/// Returns `None` if nothing changes.
fn secret_change(settings: &Settings, name: &str, form: &Form) -> Result<Option<dto::PutSecret>, Problem> {
    let value = non_empty(typed_value(form).trim_end_matches('\n'));
    if value.is_none() && !(settings.has_secret(name) && form.get("needs_value").is_empty()) {
        return Err(Problem::invalid("value", "must not be empty"));
    }

    let stored = settings.secrets.limits.get(name).cloned().unwrap_or_default();
    let list = |field, stored: &[String]| form.edited_list(field, stored).unwrap_or_else(|| stored.to_vec());
    let typed = SecretLimitsView {
        refs: list("refs", &stored.refs),
        events: list("events", &stored.events),
        workflows: list("workflows", &stored.workflows),
    };

    let limits = (typed != stored).then_some(typed);
    Ok((value.is_some() || limits.is_some()).then_some(dto::PutSecret { value, limits }))
}

/// Sends refs, wait and reviewers only if they were edited.
fn environment_change(settings: &Settings, form: &Form) -> Result<dto::PutEnvironment, Problem> {
    let stored = settings.environment.as_ref();
    let wait_seconds = match form.get("wait").trim() {
        "" => 0,
        text => duration::parse_seconds(text).map_err(|error| Problem::invalid("wait", error))?,
    };
    let stored_refs = stored.map(|known| known.refs.as_slice()).unwrap_or_default();
    let stored_reviewers = stored.map(|known| known.reviewers.as_slice()).unwrap_or_default();
    let reviewers = form.edited_list("reviewers", stored_reviewers);
    Ok(dto::PutEnvironment {
        approval: Some(form.is_checked("approval") || reviewers.as_ref().is_some_and(|new| !new.is_empty())),
        reviewers,
        prevent_self_review: Some(form.is_checked("prevent_self_review")),
        refs: form.edited_list("refs", stored_refs),
        wait_seconds: Some(wait_seconds)
            .filter(|typed| *typed != stored.map_or(0, |known| known.wait_seconds)),
    })
}
