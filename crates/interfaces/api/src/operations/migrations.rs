//! Plans and makes the move of a repository from its forge's own Actions.

use domain::{ConnectionKind, RepoId, Shadow};
use forge_api::ForgeRepo;
use forge_sync::{Enabling, Server};
use state_machine::SetShadow;
use workflow::prerequisites::Prerequisite;

use super::forge_repos::{enable, open_repo};
use crate::call::Call;
use crate::context::Context;
use crate::dto::{MigrationState, MigrationView};
use crate::endpoint::endpoint;
use crate::migration::comparison;
use crate::migration::copies::{Copier, Copy};
use crate::migration::facts::Facts;
use crate::migration::readiness::{self, Destination};
use crate::problem::{Code, OrProblem as _, Problem};
pub use api_model::operations::migrations::{GetMigration, PutMigration};

endpoint!(GetMigration => get_migration);

async fn get_migration(call: &Call<'_, GetMigration>) -> Result<MigrationView, Problem> {
    let mut migration = Box::pin(Migration::open(call)).await?;
    let copies = migration.plan_copies().into_iter().map(|copy| copy.what).collect();
    migration.into_view(copies).await
}

endpoint!(PutMigration => put_migration);

async fn put_migration(call: &mut Call<'_, PutMigration>) -> Result<MigrationView, Problem> {
    let wanted = call.body().await?;
    if wanted.secrets && !wanted.shadow {
        return Err(Problem::invalid("secrets", "only runs in shadow can go without them"));
    }
    let mut migration = Box::pin(Migration::open(call)).await?;
    let copied =
        Box::pin(migration.apply(wanted.shadow.then_some(Shadow { has_secrets: wanted.secrets }))).await?;
    migration.into_view(copied).await
}

struct Migration<'a, 'b> {
    call: &'a Context<'b>,
    server: Server,
    repo: ForgeRepo,
    facts: Facts,
}

impl<'a, 'b> Migration<'a, 'b> {
    async fn open(call: &'a Context<'b>) -> Result<Self, Problem> {
        let (server, repo) = open_repo(call).await?;
        let token = server.token_for(&repo.full_name).await.or_problem()?;
        let facts = Facts::read(call.api, &server, server.api(&token).or_problem()?, &repo).await?;
        Ok(Self { call, server, repo, facts })
    }

    fn id(&self) -> Option<RepoId> {
        self.call.queries().linked_repo(&self.server.name, self.repo.id)
    }

    fn plan_copies(&mut self) -> Vec<Copy> {
        let queries = self.call.queries();
        let id = self.id().unwrap_or(RepoId(0));
        let mut copier = Copier {
            queries: &queries,
            rules: self.server.rule_copier(id, &self.repo),
            id,
            copies: Vec::new(),
            warnings: Vec::new(),
        };
        if self.call.caller.permissions == cluster_state::Permissions::EVERYTHING {
            copier.plan_labels(&self.facts);
        }
        copier.plan(&self.facts);
        self.facts.warnings.extend(copier.warnings);
        copier.copies
    }

    /// Returns what was copied. A new repository begins in shadow, so that nothing deploys before its rules are here.
    async fn apply(&mut self, wanted: Option<Shadow>) -> Result<Vec<String>, Problem> {
        let call = self.call;
        let active = self.id().filter(|id| call.queries().inactivity(*id).is_none());
        if wanted.is_some() && active.is_some_and(|id| call.queries().shadow(id).is_none()) {
            let why = "it reports from here already, and goes on doing so; to run it in shadow, first `troupe repo disable` it";
            self.facts.warnings.push(why.to_owned());
            return Ok(Vec::new());
        }
        if active.is_none() {
            let how = Enabling::ForMigration(wanted.unwrap_or_default());
            let enabled = enable(call, &self.server, &self.repo, how).await?;
            self.facts.warnings.extend(enabled.warnings);
        }
        let id = self.id().ok_or_else(|| Problem::not_found("repository", &self.repo.full_name))?;
        let shadow = || call.queries().shadow(id);
        if wanted.is_some() && shadow() != wanted {
            call.commit(SetShadow { repo: id, shadow: wanted }.into()).await?;
        }
        let mut copied = Vec::new();
        let mut lacks_rules = self.has_unknown_environments(id);
        for Copy { what, command } in self.plan_copies() {
            let has_rules = matches!(command, state_machine::Command::PutEnvironment(_));
            match call.commit(command).await {
                Ok(()) => copied.push(what),
                Err(problem) if problem.code == Code::Invalid || problem.code == Code::NotFound => {
                    lacks_rules |= has_rules;
                    self.facts.warnings.push(format!("cannot copy {what}: {}", problem.detail));
                }
                Err(problem) => return Err(problem),
            }
        }
        if wanted.is_none() && shadow().is_some() {
            if lacks_rules {
                let why = "it stays in shadow, because its environments lack their rules; add those with `troupe environment set`, and migrate again";
                self.facts.warnings.push(why.to_owned());
            } else {
                call.commit(SetShadow { repo: id, shadow: None }.into()).await?;
                let on_github =
                    "GitHub runs its workflows too, and so deploys twice, until you disable them there";
                let notice = if self.is_on_github() {
                    Some(on_github.to_owned())
                } else {
                    self.server.take_over(id, &self.repo).await
                };
                self.facts.warnings.extend(notice);
            }
        }
        Ok(copied)
    }

    /// Returns whether a workflow names an environment whose rules are neither here nor readable in the forge.
    fn has_unknown_environments(&self, id: RepoId) -> bool {
        let queries = self.call.queries();
        let mut all = self.facts.workflows.iter().flat_map(|workflow| &workflow.prerequisites);
        self.facts.environments.is_none()
            && all.any(|(one, _)| matches!(one, Prerequisite::Environment(name) if queries.environment(id, name).is_none()))
    }

    fn is_on_github(&self) -> bool {
        self.server.settings.kind == ConnectionKind::GitHub
    }

    async fn into_view(mut self, copies: Vec<String>) -> Result<MigrationView, Problem> {
        // The forge has confirmed the caller's right. Their roles here may not cover the repository yet.
        let queries = self.call.api.queries(None);
        let id = self.id();
        let mut compared = Vec::new();
        if let Some(id) = id
            && let in_shadow = queries.runs(self.call.api).shadow_runs(id).await
            && !in_shadow.ids.is_empty()
        {
            let token = self.server.token_for(&self.repo.full_name).await.or_problem()?;
            let of_forge = self.server.api(&token).or_problem()?.recent_runs(&self.repo).await;
            compared =
                comparison::compare(&in_shadow, &self.facts.unless_refused(of_forge)?.unwrap_or_default());
        }
        let to = Destination {
            queries: &queries,
            id,
            name: &self.repo.full_name,
            is_on_github: self.is_on_github(),
            issues_identity_tokens: queries.issuer_url(&self.call.api.issuer).is_ok(),
        };
        let secrets = readiness::missing_secrets(&to, &self.facts);
        Ok(MigrationView {
            repo: self.repo.full_name.clone(),
            state: match id.filter(|id| queries.inactivity(*id).is_none()) {
                None => MigrationState::NotEnabled,
                Some(id) if queries.shadow(id).is_some() => MigrationState::Shadow,
                Some(_) => MigrationState::Enabled,
            },
            workflows: self
                .facts
                .workflows
                .iter()
                .map(|one| readiness::judge(&to, &self.facts, &secrets, one))
                .collect(),
            copies,
            secrets,
            comparison: compared,
            warnings: self.facts.warnings,
        })
    }
}
