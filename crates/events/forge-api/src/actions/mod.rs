//! Reads what the forge's own Actions know about a repository, so that it can move here. GitLab has no Actions.

mod environments;
mod policies;
mod runs;

use std::collections::{BTreeMap, BTreeSet};

use forge::status::encode_segment;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

pub use self::environments::{ForgeEnvironment, RefRule, Reviewer};
pub use self::policies::{ActionsLimits, ActionsPolicy};
pub use self::runs::ForgeRun;
use crate::conventions::OwnCi;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

/// The variables and the names of the secrets of a repository or an environment.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ActionsValues {
    pub variables: BTreeMap<String, String>,
    pub secrets: BTreeSet<String>,
    /// Those of the secrets that the organisation has.
    pub shared_secrets: BTreeSet<String>,
    /// Whether the forge has refused to list the organisation's.
    pub lacks_organization: bool,
}

/// How Gitea's or Forgejo's own Actions stand in a repository. They read the same files as Troupe.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OwnActions {
    Off,
    /// They are on, but no runner has ever taken a job. So their statuses stay pending.
    WithoutRunner,
    Running,
}

#[derive(Deserialize)]
struct Named {
    name: String,
    /// Missing for a secret.
    #[serde(default, alias = "data")]
    value: String,
}

impl ForgeApi<'_> {
    fn own_ci(&self) -> Result<OwnCi, Error> {
        Ok(self.conventions()?.own_ci)
    }

    /// Returns a repository's values, with those that its organization gives it.
    pub async fn actions_values(&self, repo: &ForgeRepo) -> Result<ActionsValues, Error> {
        let own = format!("{}/actions/", self.repo_path(&repo.full_name)?);
        let mut values = ActionsValues::default();
        let owner = encode_segment(repo.full_name.split('/').next().unwrap_or_default());
        let own_ci = self.own_ci()?;
        let of_organization = match own_ci {
            OwnCi::Other => return Ok(values),
            OwnCi::GitHubActions => format!("{own}organization-"),
            OwnCi::GiteaActions => format!("/orgs/{owner}/actions/"),
        };
        match self.add_values(&of_organization, &mut values).await {
            // GitHub answers 422 for the repository of a person.
            Err(Error::NotFound(_) | Error::Invalid(_)) => {}
            // Gitea shows them only to the organisation's owners.
            Err(Error::Forbidden(_)) if own_ci == OwnCi::GiteaActions => values.lacks_organization = true,
            added => added?,
        }
        values.shared_secrets = std::mem::take(&mut values.secrets);
        if_found(self.add_values(&own, &mut values).await)?;
        values.shared_secrets.retain(|name| !values.secrets.contains(name));
        values.secrets.extend(values.shared_secrets.iter().cloned());
        Ok(values)
    }

    async fn add_values(&self, path_prefix: &str, values: &mut ActionsValues) -> Result<(), Error> {
        let variables: Vec<Named> = self.actions_list(path_prefix, "variables").await?;
        values.variables.extend(variables.into_iter().map(|one| (one.name.to_ascii_uppercase(), one.value)));
        let secrets: Vec<Named> = self.actions_list(path_prefix, "secrets").await?;
        values.secrets.extend(secrets.into_iter().map(|one| one.name.to_ascii_uppercase()));
        Ok(())
    }

    /// GitHub wraps the list in an object, and Gitea does not.
    async fn actions_list<T: DeserializeOwned>(
        &self,
        path_prefix: &str,
        name: &str,
    ) -> Result<Vec<T>, Error> {
        let purpose = format!("list the {name}");
        let path = format!("{path_prefix}{name}");
        let pages = self.pages(&purpose, &path);
        if self.own_ci()? == OwnCi::GitHubActions { pages.in_field(name) } else { pages }.all().await
    }

    /// Returns [`OwnActions::Off`] on GitHub and GitLab, where nothing waits for a runner that is not there.
    pub async fn own_actions(&self, repo: &ForgeRepo) -> Result<OwnActions, Error> {
        let purpose = "find out whether the forge's own Actions are on";
        let path = self.repo_path(&repo.full_name)?;
        if self.own_ci()? != OwnCi::GiteaActions
            || self.json::<Value>(Call::get(purpose, &path)).await?["has_actions"] != true
        {
            return Ok(OwnActions::Off);
        }
        let tasks: Option<Value> =
            if_found(self.json(Call::get(purpose, &format!("{path}/actions/tasks?limit=1"))).await)?;
        Ok(if tasks.is_some_and(|tasks| tasks["total_count"] == 0) {
            OwnActions::WithoutRunner
        } else {
            OwnActions::Running
        })
    }

    /// Only for Gitea and Forgejo.
    pub async fn switch_off_own_actions(&self, repo: &ForgeRepo) -> Result<(), Error> {
        let path = self.repo_path(&repo.full_name)?;
        let body = json!({ "has_actions": false });
        self.send(Call { method: "PATCH", ..Call::post("switch off the forge's own Actions", &path, &body) })
            .await
            .map(drop)
    }
}
