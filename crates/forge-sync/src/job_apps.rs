//! Finds the GitHub App that gives a repository's jobs their tokens, and recognizes what those tokens cause.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use domain::{ClusterState, ConnectionKind, Repo, RepoId};
use forge_api::Error::{RateLimited, Unavailable};
use forge_api::github::App;
use job_context::contexts::urls;

use crate::connector::lock;
use crate::{Connector, Error};

/// The login of an App's bot changes when the App is renamed.
const LOGIN_LIFETIME: Duration = Duration::from_secs(60);

/// The login of each App's bot with the time when it was read, by the App's server and id.
pub(crate) type BotLogins = Mutex<HashMap<(String, String), (String, Instant)>>;

fn is_on_server_of(app: &App, repo: &Repo) -> bool {
    let is_same_host = |host| urls::host_of_api(app.api_url()) == Some(host);
    urls::forge_urls(repo).api == app.api_url() || urls::host(&repo.clone_url).is_some_and(is_same_host)
}

fn app_connection(state: &ClusterState, repo: RepoId) -> Option<Arc<str>> {
    let name = &state.repo_links.get(&repo)?.connection;
    (state.connections.get(name)?.settings.kind == ConnectionKind::GitHub).then(|| Arc::clone(name))
}

impl Connector {
    #[must_use]
    pub fn has_job_app(&self, repo: RepoId) -> bool {
        self.configured_app_for(repo).is_some() || app_connection(&self.state(), repo).is_some()
    }

    /// Returns the Apps that may give the repository's jobs their tokens. The first that is installed there does.
    pub async fn job_apps(&self, repo: RepoId) -> Result<Vec<App>, Error> {
        let mut apps = Vec::from_iter(self.configured_app_for(repo).cloned());
        if let Some(name) = app_connection(&self.state(), repo) {
            apps.push(self.server(&name).await?.app()?);
        }
        Ok(apps)
    }

    /// Revokes a token in the background. If that fails, it still expires within an hour. Before release 0.4 a
    /// worker names no repository, and its token goes to a server only if there is no choice.
    pub fn revoke_job_token(&self, repo: Option<RepoId>, token: String) {
        let connector = self.clone();
        self.0.tasks.spawn(async move {
            let revoke = async {
                let apps = match repo {
                    Some(repo) => connector.job_apps(repo).await?,
                    None => connector.apps_of_only_server().await?,
                };
                // The token itself is the credential, so any App of its server will do.
                if let Some(app) = apps.first() {
                    app.revoke_token(&token).await?;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = revoke.await {
                tracing::info!(%error, "cannot revoke the token of a job; it will expire");
            }
        });
    }

    async fn apps_of_only_server(&self) -> Result<Vec<App>, Error> {
        let mut apps = Vec::from_iter(self.0.configured_app.clone());
        for (name, _) in
            self.state().connections.iter().filter(|(_, one)| one.settings.kind == ConnectionKind::GitHub)
        {
            apps.push(self.server(name).await?.app()?);
        }
        let is_one_server = apps.iter().all(|app| app.api_url() == apps[0].api_url());
        Ok(if is_one_server { apps } else { Vec::new() })
    }

    fn configured_app_for(&self, repo: RepoId) -> Option<&App> {
        let state = self.state();
        self.0
            .configured_app
            .as_ref()
            .filter(|app| state.repos.get(&repo).is_some_and(|repo| is_on_server_of(app, repo)))
    }

    /// Goes on with the last answer while GitHub gives none.
    async fn bot_login(&self, app: &App) -> Result<String, forge_api::Error> {
        let key = (app.api_url().to_owned(), app.id().to_owned());
        let known = lock(&self.0.bot_logins).get(&key).cloned();
        let login = match known {
            Some((login, at)) if at.elapsed() < LOGIN_LIFETIME => return Ok(login),
            Some((login, _)) => app.bot_login().await.unwrap_or(login),
            None => app.bot_login().await?,
        };
        lock(&self.0.bot_logins).insert(key, (login.clone(), Instant::now()));
        Ok(login)
    }

    /// Returns whether the forge names this sender for what a token of the repository's jobs has done.
    pub(crate) async fn is_job_sender(&self, repo: RepoId, sender: &str) -> Result<bool, Error> {
        if !sender.ends_with("[bot]") {
            return Ok(false);
        }
        for app in self.job_apps(repo).await? {
            match self.bot_login(&app).await {
                Ok(login) if login.eq_ignore_ascii_case(sender) => return Ok(true),
                Err(error @ (Unavailable(_) | RateLimited(_))) => return Err(error.into()),
                // An App that GitHub refuses has given no tokens.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(false)
    }
}
