//! Reads a repository's environments with their rules. Only GitHub has them.

use forge::status::encode_segment;
use serde::Deserialize;
use serde_json::Value;

use super::ActionsValues;
use crate::conventions::OwnCi;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgeEnvironment {
    pub name: String,
    pub wait_minutes: u32,
    /// None if it needs no review.
    pub reviewers: Option<Vec<Reviewer>>,
    pub prevents_self_review: bool,
    pub refs: RefRule,
    /// Whether an App decides about its deployments.
    pub has_custom_rules: bool,
}

impl ForgeEnvironment {
    #[must_use]
    pub fn needs_approval(&self) -> bool {
        self.reviewers.is_some() || self.has_custom_rules
    }

    #[must_use]
    pub fn has_rules(&self) -> bool {
        self.needs_approval() || self.wait_minutes > 0 || self.refs != RefRule::Any
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reviewer {
    User {
        id: u64,
        login: String,
    },
    /// A team of the repository's organization.
    Team {
        slug: String,
    },
}

/// Which refs may deploy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RefRule {
    Any,
    /// The full refs that are protected now.
    ProtectedBranches(Vec<String>),
    /// Patterns of full refs.
    Listed(Vec<String>),
}

#[derive(Deserialize)]
struct Listed {
    name: String,
    #[serde(default)]
    protection_rules: Vec<Value>,
    #[serde(default)]
    deployment_branch_policy: Value,
}

impl Listed {
    fn needs_protected_branch(&self) -> bool {
        self.deployment_branch_policy["protected_branches"] == true
    }
}

impl ForgeApi<'_> {
    /// Fails unless all rules could be read, because half of them would let too much deploy.
    pub async fn environments(&self, repo: &ForgeRepo) -> Result<Vec<ForgeEnvironment>, Error> {
        if self.own_ci()? != OwnCi::GitHubActions {
            return Ok(Vec::new());
        }
        let base = format!("{}/", self.repo_path(&repo.full_name)?);
        // Private repositories have none on the free plan.
        let listed: Vec<Listed> =
            if_found(self.actions_list(&base, "environments").await)?.unwrap_or_default();

        let mut protected = Vec::new();
        if listed.iter().any(Listed::needs_protected_branch) {
            let refs = self.refs(repo).await?.into_iter();
            protected.extend(refs.filter(|one| one.is_protected).map(|one| one.git_ref));
        }

        let mut all = Vec::new();
        for one in listed {
            all.push(self.environment(repo, one, &protected).await?);
        }
        Ok(all)
    }

    pub async fn environment_values(&self, repo: &ForgeRepo, name: &str) -> Result<ActionsValues, Error> {
        let mut values = ActionsValues::default();
        self.add_values(&self.environment_path(repo, name)?, &mut values).await?;
        Ok(values)
    }

    fn environment_path(&self, repo: &ForgeRepo, name: &str) -> Result<String, Error> {
        Ok(format!("{}/environments/{}/", self.repo_path(&repo.full_name)?, encode_segment(name)))
    }

    async fn environment(
        &self,
        repo: &ForgeRepo,
        listed: Listed,
        protected: &[String],
    ) -> Result<ForgeEnvironment, Error> {
        let base = self.environment_path(repo, &listed.name)?;
        let purpose = format!("read the rules of the environment {:?}", listed.name);
        let rule = |kind: &str| listed.protection_rules.iter().find(|rule| rule["type"] == kind);
        let review = rule("required_reviewers");
        let refs = if listed.needs_protected_branch() {
            RefRule::ProtectedBranches(protected.to_vec())
        } else if listed.deployment_branch_policy["custom_branch_policies"] == true {
            let path = format!("{base}deployment-branch-policies");
            let all: Vec<Value> = self.pages(&purpose, &path).in_field("branch_policies").all().await?;
            let full = |one: &Value| {
                Some(format!(
                    "refs/{}/{}",
                    if one["type"] == "tag" { "tags" } else { "heads" },
                    one["name"].as_str()?
                ))
            };
            RefRule::Listed(all.iter().filter_map(full).collect())
        } else {
            RefRule::Any
        };
        let custom: Option<Value> =
            if_found(self.json(Call::get(&purpose, &format!("{base}deployment_protection_rules"))).await)?;
        Ok(ForgeEnvironment {
            wait_minutes: rule("wait_timer")
                .and_then(|rule| rule["wait_timer"].as_u64()?.try_into().ok())
                .unwrap_or(0),
            reviewers: review.map(|rule| {
                rule["reviewers"].as_array().into_iter().flatten().filter_map(reviewer).collect()
            }),
            prevents_self_review: review.is_some_and(|rule| rule["prevent_self_review"] == true),
            refs,
            has_custom_rules: custom.is_some_and(|rules| rules["total_count"].as_u64() > Some(0)),
            name: listed.name.clone(),
        })
    }
}

fn reviewer(listed: &Value) -> Option<Reviewer> {
    let who = &listed["reviewer"];
    Some(match who["slug"].as_str() {
        Some(slug) => Reviewer::Team { slug: slug.to_owned() },
        None => Reviewer::User { id: who["id"].as_u64()?, login: who["login"].as_str()?.to_owned() },
    })
}
