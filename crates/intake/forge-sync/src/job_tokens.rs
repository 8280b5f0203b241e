//! Gives a repository's jobs their tokens for the forge, and recognizes what those tokens cause (docs/adr/0063).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use cluster_state::ClusterState;
use domain::{AttemptId, ConnectionKind, Repo, RepoId};
use forge::Person;
use forge::github::Permissions;
use forge_api::Error::{RateLimited, Unavailable};
use forge_api::github::App;
use forge_api::{JobAccount, JobToken, JobTokenRequest};
use job_context::contexts::urls;
use parking_lot::Mutex;
use sha2::{Digest, Sha256};

use crate::{Connector, Error, Server};

const ACCOUNT_PREFIX: &str = "troupe-job-";
/// The login of an App's bot changes when the App is renamed.
const LOGIN_LIFETIME: Duration = Duration::from_secs(60);

/// The login of each App's bot with the time when it was read, by the App's server and id.
pub(crate) type BotLogins = Mutex<HashMap<(String, String), (String, Instant)>>;

fn is_on_server_of(app: &App, repo: &Repo) -> bool {
    let is_same_host = |host| urls::host_of_api(app.api_url()) == Some(host);
    urls::forge_urls(repo).api == app.api_url() || urls::host(&repo.clone_url).is_some_and(is_same_host)
}

/// Why a job gets no token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum NoToken {
    /// No App or connection serves the repository.
    NoSource,
    /// The forge is down or limits its rate. `seconds` is the least time to wait.
    Later { why: String, seconds: u64 },
    /// An App that should give one does not.
    Refused { why: String },
    /// The connection's token, or the forge's plan, does not allow tokens for jobs. Many clusters stay that way.
    NotAllowed { why: String },
}

pub(crate) fn app_connection(state: &ClusterState, repo: RepoId) -> Option<Arc<str>> {
    let name = &state.repo_status(repo).link?.connection;
    (state.connections.get(name)?.settings.kind == ConnectionKind::GitHub).then(|| Arc::clone(name))
}

/// Returns the connection that gives the repository's jobs tokens without an App.
fn token_connection(state: &ClusterState, repo: RepoId) -> Option<Arc<str>> {
    let name = &state.repo_status(repo).link?.connection;
    (state.connections.get(name)?.settings.kind != ConnectionKind::GitHub).then(|| Arc::clone(name))
}

/// An attempt that this node does not know may be newer than its state.
fn has_ended(state: &ClusterState, label: &str) -> bool {
    let Ok(id) = label.parse::<AttemptId>() else { return false };
    let is_forgotten = || {
        state.runs.first().is_some_and(|(oldest, _)| id.job.run < *oldest)
            || Some(id.job.run) <= state.newest_archived_run() && !state.runs.contains(&id.job.run)
    };
    state.attempts.get(&id).map_or_else(is_forgotten, |attempt| attempt.outcome.is_some())
}

impl Server {
    /// The name cannot be guessed, so nobody can register it first. Every peer derives the same.
    fn job_account(&self, id: RepoId) -> Result<JobAccount, Error> {
        let secret = self.webhook_secret(id)?;
        let derive = |parts: [&str; 3]| hex::encode(Sha256::digest(parts.join("\n")));
        Ok(JobAccount {
            name: format!("{ACCOUNT_PREFIX}{}", &derive(["name of jobs", &secret, ""])[..12]),
            // A forge may ask for each class of characters.
            password: format!("Aa1-{}", derive(["password of jobs", &secret, &self.secrets.token])),
        })
    }

    async fn account_token(&self, id: RepoId, label: &str, wanted: &Permissions) -> Result<JobToken, Error> {
        let account = self.job_account(id)?;
        let state = self.connector.state();
        let repository =
            state.repos.get(&id).ok_or_else(|| Error::not_found("repository", id))?.name.as_str();
        let has_ended = |label: &str| has_ended(&state, label);
        let request = JobTokenRequest { repository, account: &account, wanted, label, has_ended: &has_ended };
        Ok(self.api(&self.secrets.token)?.job_token(&request).await?)
    }
}

impl Connector {
    /// Returns false if [`Self::job_token`] has no source.
    #[must_use]
    pub fn has_job_tokens(&self, repo: RepoId) -> bool {
        let state = self.state();
        self.configured_app_for(repo).is_some()
            || app_connection(&state, repo).or_else(|| token_connection(&state, repo)).is_some()
    }

    /// Creates a token for the repository alone. `label` is the id of the attempt that gets it.
    pub async fn job_token(
        &self,
        repo: RepoId,
        label: &str,
        wanted: &Permissions,
    ) -> Result<JobToken, NoToken> {
        let state = self.state();
        if let Some(name) = token_connection(&state, repo) {
            let created = async { self.server(&name).await?.account_token(repo, label, wanted).await };
            return created.await.map_err(|error| match error {
                Error::Server(error @ (Unavailable(_) | RateLimited(_))) => {
                    NoToken::Later { why: error.to_string(), seconds: 0 }
                }
                error => NoToken::NotAllowed { why: error.to_string() },
            });
        }
        let repository = state.repos.get(&repo).map(urls::repository_name).ok_or(NoToken::NoSource)?;
        for app in self.job_apps(repo).await.map_err(|error| NoToken::Refused { why: error.to_string() })? {
            let created =
                app.job_token(&repository, wanted).await.map_err(|failed| match failed.retry_after() {
                    Some(wait) => NoToken::Later { why: failed.to_string(), seconds: wait.as_secs() },
                    None => NoToken::Refused { why: failed.to_string() },
                });
            if let Some(token) = created? {
                return Ok(token);
            }
        }
        Err(NoToken::NoSource)
    }

    /// Returns the Apps that may give the repository's jobs their tokens. The first that is installed there does.
    async fn job_apps(&self, repo: RepoId) -> Result<Vec<App>, Error> {
        let mut apps = Vec::from_iter(self.configured_app_for(repo).cloned());
        if let Some(name) = app_connection(&self.state(), repo) {
            apps.push(self.server(&name).await?.app()?);
        }
        Ok(apps)
    }

    /// Revokes a token in the background. If that fails, it expires, or the next job removes it.
    pub fn revoke_job_token(&self, repo: RepoId, token: String) {
        let connector = self.clone();
        self.0.tasks.spawn(async move {
            let revoke = async {
                if let Some(name) = token_connection(&connector.state(), repo) {
                    let server = connector.server(&name).await?;
                    return Ok(server
                        .api(&server.secrets.token)?
                        .revoke_job_token(&server.job_account(repo)?, &token)
                        .await?);
                }
                // The token itself is the credential, so any App of its server will do.
                if let Some(app) = connector.job_apps(repo).await?.first() {
                    app.revoke_token(&token).await?;
                }
                Ok::<_, Error>(())
            };
            if let Err(error) = revoke.await {
                tracing::info!(%error, "cannot revoke the token of a job");
            }
        });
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
        let known = self.0.bot_logins.lock().get(&key).cloned();
        let login = match known {
            Some((login, at)) if at.elapsed() < LOGIN_LIFETIME => return Ok(login),
            Some((login, _)) => app.bot_login().await.unwrap_or(login),
            None => app.bot_login().await?,
        };
        self.0.bot_logins.lock().insert(key, (login.clone(), Instant::now()));
        Ok(login)
    }

    /// Returns whether the forge names this sender for what a token of the repository's jobs has done.
    pub(crate) async fn is_job_sender(&self, repo: RepoId, sender: &Person) -> Result<bool, Error> {
        // GitLab chooses the login of a token's account itself.
        let name = if sender.login.starts_with("project_") { &sender.name } else { &sender.login };
        if let Some(connection) =
            token_connection(&self.state(), repo).filter(|_| name.starts_with(ACCOUNT_PREFIX))
        {
            return Ok(self.server(&connection).await?.job_account(repo)?.name == *name);
        }
        let sender = sender.login.as_str();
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
