//! Stores connections, roles and environments, which say who may do what.

use std::sync::Arc;

use clap::ValueEnum as _;
use domain::{Grant, PersonId, Principal, Role};
use state_machine::{PutConnection, PutEnvironment, PutRole, REMOVED_CONNECTION};

use super::{Destination, NO_SECRET, Writer, text, to_request};
use crate::dto::{self, RoleName};
use crate::operations::connections;
use crate::problem::Problem;
use crate::settings::plan::has_unknown_connection;
use crate::settings::{Key, Values};

/// Takes the place of a missing reviewer, because an empty list would let everybody approve.
const NOBODY: Principal = Principal::Person(PersonId(0));

impl Writer<'_> {
    pub(super) async fn put_connection(&mut self, key: &Key, mut values: Values) -> Result<(), Problem> {
        let name = key.name();
        domain::check_connection_name(name)?;
        let before = self.queries.connection(name).cloned();
        if before.is_none() || self.plan.replaces_secrets {
            values.extend(self.plan.secrets.get(key).cloned().unwrap_or_default());
        }
        let needed: &[&str] = match text(&values, "kind") {
            _ if before.is_some() => &[],
            Some("github") => &["client_id", "client_secret", "private_key", "webhook_secret"],
            Some("oidc") => &["client_id", "client_secret"],
            _ => &["token"],
        };
        let missing = Vec::from_iter(needed.iter().filter(|field| !values.contains_key(**field)));
        let input = to_request(values)?;
        if !missing.is_empty() {
            connections::merge_settings(&input, None)?;
            missing.iter().for_each(|field| self.report_missing(key, field, NO_SECRET));
            return Ok(());
        }
        let may_change_forge = self.destination == Destination::Cluster;
        let server =
            connections::prepare(self.call.api, name, input, before.as_ref(), may_change_forge).await?;
        let warnings = connections::warnings(self.call.api, &self.queries, &server).await;
        self.warn(key, warnings);
        let settings = Arc::clone(&server.settings);
        self.servers.insert(name.to_owned(), server);
        let expected_version = before.map(|before| before.version);
        self.commit(PutConnection { name: name.into(), settings, expected_version }.into()).await
    }

    pub(super) async fn put_role(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        let role = role_of(key)?;
        let dto::PutRole { repos, ad_hoc, .. } = to_request(values)?;
        let Some(principal) = self.find_principal(key, "", key.name_in("roles").unwrap_or_default()) else {
            return Ok(());
        };
        self.warn(key, self.queries.unmatched_patterns(&repos));
        self.commit(PutRole { principal, role, grant: Arc::new(Grant { repos, ad_hoc }) }.into()).await
    }

    pub(super) async fn put_environment(&mut self, key: &Key, values: Values) -> Result<(), Problem> {
        let repo = self.repo_id(key)?;
        let dto::PutEnvironment { approval, prevent_self_review, refs, wait_seconds, reviewers } =
            to_request(values)?;
        let stored = self
            .queries
            .environment(repo, key.name())
            .map(|stored| stored.reviewers.to_vec())
            .unwrap_or_default();
        let mut principals = Vec::new();
        for who in reviewers.unwrap_or_default() {
            // A stored reviewer may have been removed since.
            let same = stored.iter().find(|one| self.queries.principal_name(one) == who).cloned();
            let found = same
                .or_else(|| self.removed_reviewer(key, &who))
                .or_else(|| self.find_principal(key, "reviewers", &who));
            principals.push(found.unwrap_or(NOBODY));
        }
        let approval = approval.unwrap_or(false);
        if !approval && !principals.is_empty() {
            self.warn(key, ["its reviewers are not asked, because approval is false"]);
        }
        let command = PutEnvironment {
            repo,
            name: key.name().to_owned(),
            approval,
            prevent_self_review: prevent_self_review.into(),
            refs: refs.into(),
            wait_seconds: wait_seconds.into(),
            reviewers: Some(principals).into(),
        };
        self.commit(command.into()).await
    }

    /// Reads what an export writes for a person, a token or a group that is gone. Nobody can supply that reviewer, so
    /// it is not reported as missing.
    fn removed_reviewer(&mut self, key: &Key, who: &str) -> Option<Principal> {
        let removed = if let Some(name) = who.strip_prefix(&format!("group:{REMOVED_CONNECTION}:")) {
            Principal::Group { connection: REMOVED_CONNECTION.into(), name: name.to_owned() }
        } else if self.queries.resolve_principal("who", who).is_ok() {
            return None;
        } else if let Some(id) = who.strip_prefix("token:") {
            Principal::Token(id.parse().ok()?)
        } else {
            Principal::Person(who.parse().ok()?)
        };
        self.warn(key, [format!("the reviewer {who:.100} no longer exists, and cannot approve")]);
        Some(removed)
    }

    /// Reports whom the cluster does not know. In a new cluster, nobody has signed in yet.
    fn find_principal(&mut self, key: &Key, field: &str, who: &str) -> Option<Principal> {
        if has_unknown_connection(who, &self.queries) {
            self.report_missing(key, field, &format!("the connection of {who:.100?} is missing"));
            return None;
        }
        let found = self.queries.resolve_principal("who", who);
        found
            .inspect_err(|problem| {
                self.report_missing(key, field, problem.detail.trim_start_matches("who: "))
            })
            .ok()
    }
}

pub(super) fn role_of(key: &Key) -> Result<Role, Problem> {
    let unknown = |_| Problem::invalid("role", format!("expected one of {}", dto::ROLES.join(", ")));
    RoleName::from_str(key.name(), false).map(Role::from).map_err(unknown)
}
