//! Lists and removes the people who have signed in, and manages the roles that administrators give.

use std::sync::Arc;

use clap::ValueEnum;
use domain::{Grant, PersonId, Principal};

use crate::call::Call;
use crate::context::Context;
use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, RUN_CURSOR, any_text};
use crate::dto::{self, PersonRemoved, PersonView, PutRoleReply, RoleName, RoleRemoved, RoleView};
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

operation! {
    /// List the people who have signed in
    ListPeople: GET "/v1/people",
    access: Admin,
    tag: "people",
    query: {
        limit: usize = LIMIT,
        cursor: String = RUN_CURSOR,
        search: String = any_text("Only people whose name contains this text. Case does not matter.", "ada"),
    },
    answer: Page<PersonView> { 200 => "One page of people, in the order of their ids." },
    handler: list_people,
}

async fn list_people(call: &Call<'_, ListPeople>) -> Result<Page<PersonView>, Problem> {
    let search: String = call.request.param("search")?.unwrap_or_default();
    Ok(call.queries().people_page(PageRequest::<PersonId>::from_request(call.request)?, search.trim()))
}

operation! {
    /// Remove a person with their tokens, sessions and roles
    ///
    /// The person can sign in again as long as the forge or identity provider admits them.
    RemovePerson: DELETE "/v1/people/{who}" { who: String },
    access: Admin,
    tag: "people",
    answer: PersonRemoved { 200 => "The person was removed." },
    errors: [NotFound],
    handler: remove_person,
}

async fn remove_person(call: &Call<'_, RemovePerson>) -> Result<PersonRemoved, Problem> {
    let (Principal::Person(person), removed) = path_principal(call).await? else {
        return Err(Problem::invalid("who", "expected a person"));
    };
    call.commit(domain::RemovePerson { person }.into()).await?;
    Ok(PersonRemoved { removed })
}

/// Returns the principal in the path, with its full name. The person may have signed in through another node a
/// moment ago.
async fn path_principal(call: &Context<'_>) -> Result<(Principal, String), Problem> {
    call.api.store.linearizable().await?;
    let queries = call.queries();
    let principal = queries.resolve_principal("who", call.request.path_values.get("who"))?;
    let name = queries.principal_name(&principal);
    Ok((principal, name))
}

fn path_role(call: &Context<'_>) -> Result<RoleName, Problem> {
    RoleName::from_str(call.request.path_values.get("role"), false)
        .map_err(|_| Problem::invalid("role", format!("expected one of {}", dto::ROLES.join(", "))))
}

operation! {
    /// List the roles that administrators have given
    ///
    /// The roles that come from a forge are not listed.
    ListRoles: GET "/v1/roles",
    access: Admin,
    tag: "people",
    answer: Page<RoleView> { 200 => "All roles; `next` is null." },
    handler: list_roles,
}

async fn list_roles(call: &Call<'_, ListRoles>) -> Result<Page<RoleView>, Problem> {
    Ok(Page::complete(call.queries().role_views()))
}

operation! {
    /// Give a role to a person or group, or replace its repositories
    PutRole: PUT "/v1/roles/{role}/{who}" { role: String, who: String },
    access: Admin,
    tag: "people",
    body: dto::PutRole,
    answer: PutRoleReply { 200 => "The role applies from now on." },
    errors: [NotFound],
    handler: put_role,
}

async fn put_role(call: &mut Call<'_, PutRole>) -> Result<PutRoleReply, Problem> {
    let dto::PutRole { repos, ad_hoc } = call.body().await?;
    let (role, (principal, who)) = (path_role(call)?.into(), path_principal(call).await?);
    let mut warnings = call.queries().unmatched_patterns(&repos);
    if !call.queries().has_members(&principal) {
        warnings.push(format!("nobody who has signed in is in {who}"));
    }
    call.commit(domain::PutRole { principal, role, grant: Arc::new(Grant { repos, ad_hoc }) }.into()).await?;
    Ok(PutRoleReply { who, warnings })
}

operation! {
    /// Take a role from a person or group
    RemoveRole: DELETE "/v1/roles/{role}/{who}" { role: String, who: String },
    access: Admin,
    tag: "people",
    answer: RoleRemoved { 200 => "The role was taken away." },
    errors: [NotFound],
    handler: remove_role,
}

async fn remove_role(call: &Call<'_, RemoveRole>) -> Result<RoleRemoved, Problem> {
    let (role, (principal, who)) = (path_role(call)?, path_principal(call).await?);
    call.commit(domain::RemoveRole { principal, role: role.into() }.into()).await?;
    Ok(RoleRemoved { who, role })
}
