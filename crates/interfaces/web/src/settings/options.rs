//! Shows and changes a repository's options, with a card and a form for each of their groups.

use api::operations::stored_settings::PutRepoOptions;
use api::settings::{Editor, Key, Values, catalog};
use api::{Answer, Code, Problem};
use cluster_state::options::PROTECTED_REFS;
use domain::{Right, Subject};
use maud::{Markup, html};

use super::Repository;
use super::fields::{SettingForm, facts};
use crate::admin::stored::remove_url;
use crate::forms::{Fields, FormPage, Submit, warn_or_redirect};
use crate::html::widgets::card;
use crate::html::{Page, Section};
use crate::reply::no_page;
use crate::visit::{Form, Visit};

/// The value of the query parameter `form`. The parameter `name` selects the group.
pub(super) const EDIT: &str = "options";

fn is_administrator(visit: &Visit) -> bool {
    visit.has_right(Right::Admin, Subject::Cluster)
}

fn key(repo: &Repository) -> Key {
    Key::new(&catalog::REPO, &[repo.name.as_str()])
}

fn stored(visit: &Visit, repo: &Repository) -> Values {
    visit.queries().repo_options(repo.id).into_values().next().unwrap_or_default()
}

fn setting_form(visit: &Visit, repo: &Repository, group: &str) -> Result<SettingForm, Problem> {
    let may_change_all = is_administrator(visit);
    let form = SettingForm::new(&catalog::REPO, stored(visit, repo), |heading, field| {
        heading == group && (may_change_all || field.editor == Editor::Maintainer)
    });
    if form.is_empty() { Err(no_page()) } else { Ok(form) }
}

pub(super) fn cards(visit: &Visit, repo: &Repository) -> Markup {
    let mut values = stored(visit, repo);
    // Show what applies, also if nobody has chosen it.
    values.extend(repo.view.options.0.clone().into_iter().filter(|(_, value)| !value.is_null()));
    let protected = ["the default branch".to_owned()].into_iter().chain(repo.view.other_protected_refs());
    values.insert(PROTECTED_REFS.row.key().to_owned(), protected.collect());

    // A connection's repository has no values for its registration.
    let groups = catalog::REPO.groups().filter(|(heading, fields)| {
        !heading.is_empty() && fields.iter().any(|field| values.contains_key(field.name))
    });
    html! {
        div.columns #options {
            @for (heading, fields) in groups {
                (card(heading, html! {
                    dl.facts { (facts(&fields, &values)) }
                    div.more.actions {
                        @if setting_form(visit, repo, heading).is_ok() {
                            a.button href=(repo.form_url(EDIT, heading)) aria-label={ "Change " (heading) } { "Change" }
                        } @else { "An administrator of the cluster can change these." }
                    }
                }))
            }
        }
    }
}

pub(super) fn remove_button(visit: &Visit, repo: &Repository) -> Markup {
    html! { @if is_administrator(visit) { a.button data-dialog href=(remove_url(&key(repo))) { "Remove repository" } } }
}

pub(super) fn dialog(visit: &Visit, repo: &Repository, fields: Fields<'_>) -> Result<Page, Problem> {
    let group = visit.query("name");
    let page = FormPage {
        section: Some(Section::Repos),
        title: format!("Options of {}: {group}", repo.name),
        body: setting_form(visit, repo, group)?.render(fields),
        submit: Submit::Primary("Save"),
        back: &repo.settings_url(),
    };
    Ok(page.render(visit, fields))
}

pub(super) async fn save(visit: &Visit, repo: &Repository, form: &Form) -> Answer {
    let edits = setting_form(visit, repo, visit.query("name"))?.read(form)?;
    let saved = if is_administrator(visit) {
        edits.save(visit, form, &key(repo)).await
    } else {
        save_as_maintainer(visit, repo, form, edits.values).await.map(|()| Vec::new())
    };
    Ok(match saved {
        Ok(warnings) => warn_or_redirect(visit, Section::Repos, "Saved", &warnings, &repo.settings_url()),
        Err(problem) => visit.show_refusal(&dialog(visit, repo, Fields::refused(form, &problem))?, &problem),
    })
}

async fn save_as_maintainer(
    visit: &Visit,
    repo: &Repository,
    form: &Form,
    values: Values,
) -> Result<(), Problem> {
    let options = serde_json::from_value(values.into())
        .map_err(|error| Problem::new(Code::Invalid, error.to_string()))?;
    visit.post(PutRepoOptions { repo: repo.name.to_string() }, form, &options).await.map(drop)
}
