//! Lists and removes the people who have signed in, and manages the roles that administrators give.

use std::sync::Arc;

use clap::ValueEnum;
use domain::{Grant, PersonId, Principal};

use crate::call::Call;
use crate::context::Context;
use crate::dto::{self, PersonRemoved, PersonView, PutRoleReply, RoleName, RoleRemoved, RoleView};
use crate::endpoint::endpoint;
use crate::page::{Page, PageRequest};
use crate::problem::{OrProblem as _, Problem};
pub use api_model::operations::people::{ListPeople, ListRoles, PutRole, RemovePerson, RemoveRole};

endpoint!(ListPeople => list_people);

async fn list_people(call: &Call<'_, ListPeople>) -> Result<Page<PersonView>, Problem> {
    let params = call.params();
    let search = params.search.text().unwrap_or_default();
    let page = PageRequest::<PersonId>::parse(&params.limit, &params.cursor)?;
    Ok(call.queries().people_page(page, search.trim()))
}

endpoint!(RemovePerson => remove_person);

async fn remove_person(call: &Call<'_, RemovePerson>) -> Result<PersonRemoved, Problem> {
    let (Principal::Person(person), removed) = path_principal(call).await? else {
        return Err(Problem::invalid("who", "expected a person"));
    };
    call.commit(state_machine::RemovePerson { person }.into()).await?;
    Ok(PersonRemoved { removed })
}

/// Returns the principal in the path, with its full name. The person may have signed in through another node a
/// moment ago.
async fn path_principal(call: &Context<'_>) -> Result<(Principal, String), Problem> {
    call.api.store.linearizable().await.or_problem()?;
    let queries = call.queries();
    let principal = queries.resolve_principal("who", call.request.path_values.get("who"))?;
    let name = queries.principal_name(&principal);
    Ok((principal, name))
}

fn path_role(call: &Context<'_>) -> Result<RoleName, Problem> {
    RoleName::from_str(call.request.path_values.get("role"), false)
        .map_err(|_| Problem::invalid("role", format!("expected one of {}", dto::ROLES.join(", "))))
}

endpoint!(ListRoles => list_roles);

async fn list_roles(call: &Call<'_, ListRoles>) -> Result<Page<RoleView>, Problem> {
    Ok(Page::complete(call.queries().role_views()))
}

endpoint!(PutRole => put_role);

async fn put_role(call: &mut Call<'_, PutRole>) -> Result<PutRoleReply, Problem> {
    let dto::PutRole { repos, ad_hoc, add, must_exist } = call.body().await?;
    let role = path_role(call)?;
    let (principal, who) = path_principal(call).await?;
    let mut warnings = call.queries().unmatched_patterns(&repos);
    if !call.queries().has_members(&principal) {
        warnings.push(format!("nobody who has signed in is in {who}"));
    }

    let known = call.queries().grant_of_role(&principal, role.into());
    if must_exist && known.is_none() {
        let why = format!(
            "{who} does not have the role {}; to change a role, add the new one and remove the old one",
            role.as_str()
        );
        return Err(Problem::invalid("role", why));
    }

    let mut grant = Grant { repos, ad_hoc };
    if let Some(mut known) = known.filter(|_| add) {
        grant.repos.retain(|repo| !known.repos.contains(repo));
        known.repos.append(&mut grant.repos);
        grant = Grant { repos: known.repos, ad_hoc: ad_hoc || known.ad_hoc };
    }
    call.commit(state_machine::PutRole { principal, role: role.into(), grant: Arc::new(grant) }.into())
        .await?;
    Ok(PutRoleReply { who, warnings })
}

endpoint!(RemoveRole => remove_role);

async fn remove_role(call: &Call<'_, RemoveRole>) -> Result<RoleRemoved, Problem> {
    let role = path_role(call)?;
    let (principal, who) = path_principal(call).await?;
    call.commit(state_machine::RemoveRole { principal, role: role.into() }.into()).await?;
    Ok(RoleRemoved { who, role })
}
