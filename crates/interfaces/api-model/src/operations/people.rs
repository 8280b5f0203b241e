//! Declares the operations for people.

use crate::declaration::operation;
use crate::declaration::parameters::{LIMIT, RUN_CURSOR, any_text};
use crate::dto::{self, PersonRemoved, PersonView, PutRoleReply, RoleRemoved, RoleView};
use crate::page::Page;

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
}

operation! {
    /// List the roles that administrators have given
    ///
    /// The roles that come from a forge are not listed.
    ListRoles: GET "/v1/roles",
    access: Admin,
    tag: "people",
    answer: Page<RoleView> { 200 => "All roles; `next` is null." },
}

operation! {
    /// Give a role to a person or group, or replace its repositories
    PutRole: PUT "/v1/roles/{role}/{who}" { role: String, who: String },
    access: Admin,
    tag: "people",
    body: dto::PutRole,
    answer: PutRoleReply { 200 => "The role applies from now on." },
    errors: [NotFound],
}

operation! {
    /// Take a role from a person or group
    RemoveRole: DELETE "/v1/roles/{role}/{who}" { role: String, who: String },
    access: Admin,
    tag: "people",
    answer: RoleRemoved { 200 => "The role was taken away." },
    errors: [NotFound],
}
