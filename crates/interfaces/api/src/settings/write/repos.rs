//! Registers repositories, enables them through their connections, and stores their options.

use std::collections::BTreeSet;

use clock::now;
use cluster_state::ForgeFacts;
use cluster_state::options::ROOTLESS_DOCKER;
use domain::{ForgeAccess, RepoId, Right, Sealed, Shadow, is_same_source};
use forge_sync::Enabling;
use git::CloneUrl;
use serde_json::Value;
use state_machine::{Command, EnableRepo, SetPublic, SetShadow, SwitchRepo, SwitchWorkflow};

use super::{Destination, NO_SECRET, Writer, repo_name, text, to_request};
use crate::dto::{PutRepo, PutStatuses};
use crate::operations::{forge_repos, registration};
use crate::problem::{Code, OrProblem as _, Problem};
use crate::settings::{Editor, Key, Values, catalog};

impl Writer<'_> {
    pub(super) async fn put_repo(&mut self, key: &Key) -> Result<(), Problem> {
        let values = self.wanted(key);
        match text(&values, "connection") {
            Some(connection) if self.is_skipped(&Key::new(&catalog::CONNECTION, &[connection])) => {
                self.report_missing(key, "connection", &format!("the connection {connection} is missing"));
                return Ok(());
            }
            Some(connection) => Box::pin(self.enable(key, connection, &values)).await?,
            None => self.register(key, &values).await?,
        }
        if self.is_skipped(key) {
            return Ok(());
        }
        let repo = self.repo_id(key)?;
        self.put_registration(key, self.options(key)?).await?;
        self.put_switches(key, repo).await
    }

    /// Returns a request with the wanted options, which keeps the stored URL and credentials.
    fn options(&self, key: &Key) -> Result<PutRepo, Problem> {
        let mut values = self.wanted(key);
        values.retain(|name, _| key.kind().field(name).is_some_and(|field| field.editor != Editor::Nobody));
        for name in ["enabled", "cloned_with", "status_forge", "status_api_url"] {
            values.remove(name);
        }
        if let Some((_, repo)) = self.queries.find_repo(&repo_name(key)?) {
            values.insert("clone_url".to_owned(), repo.clone_url.as_str().into());
        }
        to_request(values)
    }

    async fn put_registration(&mut self, key: &Key, input: PutRepo) -> Result<(), Problem> {
        let name = repo_name(key)?;
        // Here, an unset choice means the default. In a request, it keeps the stored one.
        let is_chosen = input.options.get(&ROOTLESS_DOCKER).is_some();
        let before = self.queries.find_repo(&name).map(|(_, repo)| repo);
        let command = registration::put_command(self.call.api, &name, input, before)?;
        let rootless_docker = command.rootless_docker.filter(|_| is_chosen).into();
        self.commit(state_machine::PutRepo { rootless_docker, ..command }.into()).await
    }

    async fn register(&mut self, key: &Key, values: &Values) -> Result<(), Problem> {
        let invalid = |why: &str| Problem::invalid("clone_url", why);
        let url = text(values, "clone_url").ok_or_else(|| {
            invalid("no repository has this name, and a new one needs clone_url or connection")
        })?;
        if CloneUrl::parse(url).map_err(|error| invalid(&error.to_string()))?.embedded_token().is_some() {
            return Err(invalid("take the user and password out, and give them as the secret `token`"));
        }
        let stored = self.stored.get(key).cloned().unwrap_or_default();
        if text(&stored, "clone_url").is_some_and(|old| !is_same_source(old, url)) {
            return Err(invalid(
                "leads to another repository, which would not get this one's secrets and runs; remove this one first, \
                 or use `troupe repo add --renamed` if it has moved",
            ));
        }
        let mut input = PutRepo { clone_url: url.to_owned(), ..self.options(key)? };
        input.webhook_secret = self.secret(key, "webhook_secret", !stored.is_empty());
        if stored.is_empty() && input.webhook_secret.is_none() && input.poll_seconds.unwrap_or(0) == 0 {
            input.webhook_secret = Some(hex::encode(rand::random::<[u8; 32]>()));
            self.warn(key, ["pushes start no runs until you set its webhook_secret, on its settings page or with --secrets and --replace-secrets"]);
        }
        let wanted_credential = text(values, "cloned_with");
        for (field, credential) in [("token", &mut input.token), ("ssh_key", &mut input.ssh_key)] {
            let is_stored = text(&stored, "cloned_with") == Some(field);
            let is_unwanted = wanted_credential.is_some_and(|wanted| wanted != field);
            match self.secret(key, field, is_stored) {
                Some(_) if is_unwanted => {
                    return Err(Problem::invalid(
                        "cloned_with",
                        format!("set it to {field}, or leave that secret out"),
                    ));
                }
                Some(secret) => *credential = Some(Some(secret)),
                None if wanted_credential == Some("nothing") => *credential = Some(None),
                None if wanted_credential == Some(field) && !is_stored => {
                    self.report_missing(key, field, NO_SECRET)
                }
                None => {}
            }
        }
        input.statuses = self.statuses(key, values, &stored)?;
        self.put_registration(key, input).await
    }

    /// Returns None to keep what is stored.
    fn statuses(
        &mut self,
        key: &Key,
        values: &Values,
        stored: &Values,
    ) -> Result<Option<Option<PutStatuses>>, Problem> {
        let (forge, api_url) = match (text(values, "status_forge"), text(values, "status_api_url")) {
            (Some(forge), Some(api_url)) => (forge, registration::parse_base_url("status_api_url", api_url)?),
            (None, None) if self.secret(key, "status_token", false).is_none() => return Ok(Some(None)),
            _ => {
                return Err(Problem::invalid(
                    "status_forge",
                    "commit statuses need both status_forge and status_api_url",
                ));
            }
        };
        let is_stored =
            text(stored, "status_forge") == Some(forge) && text(stored, "status_api_url") == Some(&api_url);
        let token = self.secret(key, "status_token", is_stored);
        if token.is_none() && !is_stored {
            self.report_missing(key, "status_token", NO_SECRET);
            return Ok(None);
        }
        Ok(Some(Some(PutStatuses { forge: forge.to_owned(), api_url, token })))
    }

    async fn enable(&mut self, key: &Key, connection: &str, values: &Values) -> Result<(), Problem> {
        let given =
            [&self.plan.listed, &self.plan.secrets].into_iter().filter_map(|all| all.get(key)).flatten();
        for (name, value) in Vec::from_iter(given) {
            if !value.is_null() && catalog::REGISTRATION.iter().any(|field| field.name == name) {
                return Err(Problem::invalid(
                    name,
                    format!("leave it out, because the connection {connection} sets it"),
                ));
            }
        }
        let stored = self.stored.get(key).filter(|stored| text(stored, "connection") == Some(connection));
        if stored.is_some_and(|stored| is_on(stored, "enabled") || !is_on(values, "enabled")) {
            return Ok(());
        }
        if self.queries.connection(connection).is_none() {
            return Err(Problem::invalid("connection", format!("there is no connection {connection:.40?}")));
        }
        if !self.servers.contains_key(connection) {
            let server = self.call.api.connector.server(connection).await.or_problem()?;
            self.servers.insert(connection.to_owned(), server);
        }
        let server = &self.servers[connection];
        let name = repo_name(key)?;
        let found = match server.repo(name.as_str()).await.or_problem() {
            // A cluster keeps, and so exports, a repository that was deleted in its forge.
            Err(problem) if problem.code == Code::NotFound && !self.stored.contains_key(key) => {
                self.report_missing(key, "connection", &problem.detail);
                return Ok(());
            }
            found => found?,
        };
        if found.full_name != name.as_str() {
            return Err(Problem::invalid("name", format!("the forge calls it {}", found.full_name)));
        }
        if server.settings.kind != domain::ConnectionKind::GitHub && found.right != Some(Right::Admin) {
            return Err(Problem::invalid("connection", "its token may not add webhooks to this repository"));
        }
        self.call.api.check_can_seal()?;
        if self.destination == Destination::Cluster {
            let how = Enabling::WithForgeRules(shadow(values));
            let enabled = forge_repos::enable(self.call, server, &found, how).await?;
            self.warn(key, enabled.warnings);
            self.advance_to(self.call.queries());
            return Ok(());
        }
        // The copy needs no working credentials.
        let command = EnableRepo {
            id: RepoId::from_parts(now(), rand::random()),
            connection: connection.into(),
            webhook_secret: Sealed([0].into()),
            access: ForgeAccess::default(),
            expected_version: self.queries.find_repo(&name).map(|(_, repo)| repo.version),
            disabled_workflows: Vec::new().into(),
            environments: None.into(),
            shadow: shadow(values).into(),
            facts: ForgeFacts {
                id: found.id,
                owner_id: found.owner_id,
                name,
                clone_url: found.clone_url,
                is_public: found.is_public,
                is_archived: found.is_archived.into(),
            },
        };
        self.commit(command.into()).await
    }

    async fn put_switches(&mut self, key: &Key, repo: RepoId) -> Result<(), Problem> {
        let values = self.wanted(key);
        let stored = self.stored.get(key).cloned().unwrap_or_default();
        let differs = |field: &str| values.get(field) != stored.get(field);
        if differs("public") {
            self.commit(SetPublic { repo, is_public: is_on(&values, "public") }.into()).await?;
        }
        if differs("shadow") {
            self.commit(SetShadow { repo, shadow: shadow(&values) }.into()).await?;
        }
        let disabled = disabled_workflows(&values);
        for path in &disabled ^ &disabled_workflows(&stored) {
            if disabled.contains(path) {
                self.check_workflow_path(key, repo, path)?;
            }
            self.commit(
                SwitchWorkflow { repo, path: path.into(), is_enabled: !disabled.contains(path) }.into(),
            )
            .await?;
        }
        if differs("enabled") {
            // `enable` has switched a connection's repository on, so here it can only go off.
            let command = SwitchRepo { repo, is_enabled: is_on(&values, "enabled") };
            Box::pin(self.commit_and_remove_webhook(key, command.into())).await?;
        }
        Ok(())
    }

    /// Only warns of an unknown path, because the file may exist on another branch.
    fn check_workflow_path(&mut self, key: &Key, repo: RepoId, path: &str) -> Result<(), Problem> {
        let is_known =
            self.queries.triggers(repo).map(|all| all.workflows.iter().any(|one| one.path == path));
        if is_known != Some(true) && !path.contains('/') {
            let why = format!("expected a whole path, such as .github/workflows/{path:.100}");
            return Err(Problem::invalid("disabled_workflows", why));
        }
        if is_known == Some(false) {
            self.warn(key, [format!("the default branch has no workflow {path:.200}")]);
        }
        Ok(())
    }

    pub(super) async fn commit_and_remove_webhook(
        &mut self,
        key: &Key,
        command: Command,
    ) -> Result<(), Problem> {
        let repo = self.repo_id(key)?;
        let link = self.queries.repo_link(repo).cloned();
        self.commit(command).await?;
        if let Some(link) = link.filter(|_| self.destination == Destination::Cluster) {
            let warning = forge_repos::remove_webhook(self.call, &link.connection, repo, key.name()).await;
            self.warn(key, warning);
        }
        Ok(())
    }
}

fn is_on(values: &Values, field: &str) -> bool {
    values.get(field) == Some(&Value::Bool(true))
}

fn shadow(values: &Values) -> Option<Shadow> {
    text(values, "shadow")
        .filter(|mode| *mode != "off")
        .map(|mode| Shadow { has_secrets: mode == "with_secrets" })
}

fn disabled_workflows(values: &Values) -> BTreeSet<&str> {
    values
        .get("disabled_workflows")
        .and_then(Value::as_array)
        .into_iter()
        .flatten()
        .filter_map(Value::as_str)
        .collect()
}
