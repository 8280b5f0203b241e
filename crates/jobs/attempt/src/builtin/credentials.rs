//! Leaves a checkout's credentials where the published action does, so that later steps can push.

use std::io;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use git::CloneUrl;
use storage::snapshots::CREDENTIALS_PREFIX;

use super::error::CheckoutError;
use super::git_logins::GitLogin;
use crate::job_files::JobFiles;
use crate::machine::step::StepContext;

/// From this version on, the published action keeps its token out of the workspace.
const FIRST_WITH_TOKEN_FILE: u16 = 6;

/// The token and SSH inputs of a checkout step.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Credentials {
    pub token: String,
    /// A private SSH key. Takes precedence over `token`.
    pub(super) key: String,
    /// The user for SSH. Empty for `git`.
    pub(super) user: String,
    /// Lines in `known_hosts` format.
    pub(super) known_hosts: String,
    /// Whether the job's own configuration of SSH decides about unknown hosts.
    pub(super) is_lenient: bool,
}

/// What a checkout needs so that later steps can push.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct PushConfig {
    /// URL of `origin`.
    pub(super) origin: String,
    /// Text for git's configuration file.
    pub(super) config: String,
}

impl Credentials {
    /// Returns `url` with the SSH key attached, or `None` if there is no key. An HTTP URL is converted to an
    /// SSH URL first.
    fn with_key(&self, url: &CloneUrl) -> Result<Option<CloneUrl>, CheckoutError> {
        if self.key.is_empty() {
            return Ok(None);
        }
        let url =
            CloneUrl::parse(&to_ssh_url(&url.redacted(), &self.user)).and_then(|url| url.with_key(&self.key));
        url.map(Some).map_err(CheckoutError::SshUrl)
    }

    /// Returns `url` with these credentials attached, or `None` if no credential suits the URL.
    pub(super) fn fetch_url(&self, url: &CloneUrl) -> Result<Option<CloneUrl>, CheckoutError> {
        if !self.key.is_empty() || self.token.is_empty() || !url.is_http() {
            return self.with_key(url);
        }
        url.clone()
            .with_token(&self.token)
            .map(Some)
            .map_err(|source| CheckoutError::Url { input: "token", source })
    }

    /// Prepares the credentials for a checkout of `url` at `path` in the workspace.
    pub(super) async fn prepare(
        self,
        ctx: &StepContext,
        files: &JobFiles,
        version: u16,
        url: &CloneUrl,
        path: &str,
    ) -> Result<PushConfig, CheckoutError> {
        if let Some(url) = self.with_key(url)? {
            let command = self.store(ctx, files, &url).await.map_err(CheckoutError::SshKey)?;
            return Ok(PushConfig {
                origin: url.redacted(),
                config: git_config("core", "sshCommand", &command),
            });
        }
        let origin = url.redacted();
        if self.token.is_empty() {
            return Ok(PushConfig { origin, config: String::new() });
        }
        let Some(login) = url.clone().with_token(&self.token).ok().and_then(|url| url.embedded_token())
        else {
            let why = "later steps cannot push with the token: the repository has no URL with http or https";
            ctx.output.write_line(why).await;
            return Ok(PushConfig { origin, config: String::new() });
        };
        let token_file = (version >= FIRST_WITH_TOKEN_FILE).then(|| file_name(ctx, "config"));
        if let Some(prefix) = login.strip_suffix(&self.token).filter(|_| ctx.renews_token) {
            let stored = GitLogin {
                checkout: path.to_owned(),
                token_file: token_file.clone(),
                prefix: prefix.to_owned(),
            };
            let root = ctx.node.attempt_directory(ctx.attempt);
            traced::blocking(move || stored.store(&root)).await.map_err(CheckoutError::Login)?;
        }
        let login = STANDARD.encode(login);
        ctx.output.write_line(&format!("{}{login}", workflow::steps::commands::OWN_MASK)).await;
        let section = format!("http \"{}/\"", server_url(&origin));
        let config = git_config(&section, "extraheader", &format!("Authorization: Basic {login}"));
        let Some(name) = token_file else { return Ok(PushConfig { origin, config }) };

        // git fails on an included file that it may not read, and a Docker action may run as any user.
        let file = files.write_for_all_users(name, config).await.map_err(CheckoutError::Login)?;
        // Other actions look for `includeIf`. The pattern fits each path at which a container sees the checkout.
        Ok(PushConfig { origin, config: git_config("includeIf \"gitdir:**\"", "path", &file) })
    }

    /// Writes the SSH key and known hosts where only the steps can read them. Returns the `ssh` command that
    /// uses both.
    async fn store(&self, ctx: &StepContext, files: &JobFiles, url: &CloneUrl) -> io::Result<String> {
        let known_hosts = format!("{}\n{}", self.known_hosts, ctx.node.mirrors.host_keys(url).await?);

        // ssh refuses a key file whose last line has no line end.
        let text = |text: &str| format!("{}\n", text.trim().replace("\r\n", "\n"));
        let key = files.write_secret(file_name(ctx, "key"), text(&self.key)).await?;
        let known = files.write_secret(file_name(ctx, "hosts"), text(&known_hosts)).await?;
        let checking = if self.is_lenient { "" } else { "-o StrictHostKeyChecking=yes -o CheckHostIP=no " };
        Ok(format!(
            "ssh -i '{key}' -o IdentitiesOnly=yes {checking}-o 'UserKnownHostsFile=\"{known}\" ~/.ssh/known_hosts'"
        ))
    }
}

fn file_name(ctx: &StepContext, extension: &str) -> String {
    format!("{CREDENTIALS_PREFIX}{}.{extension}", ctx.order)
}

/// Formats one setting for git's configuration file.
fn git_config(section: &str, name: &str, value: &str) -> String {
    let value = value.replace('\\', "\\\\").replace('"', "\\\"");
    format!("[{section}]\n\t{name} = \"{value}\"\n")
}

/// Returns the URL without its path.
pub fn server_url(url: &str) -> &str {
    let host = url.find("://").map_or(0, |at| at + 3);
    url[host..].find('/').map_or(url, |end| &url[..host + end])
}

/// Converts an HTTP URL to the SSH URL of the same repository. Drops the port, which belongs to the web
/// server. Other URLs are returned unchanged.
pub fn to_ssh_url(url: &str, user: &str) -> String {
    let Some((_, rest)) = url.split_once("://").filter(|(scheme, _)| scheme.starts_with("http")) else {
        return url.to_owned();
    };
    let (host, path) = rest.split_once('/').unwrap_or((rest, ""));
    let host = host.split(':').next().unwrap_or(host);
    let user = if user.is_empty() { "git" } else { user };
    format!("{user}@{host}:{path}")
}
