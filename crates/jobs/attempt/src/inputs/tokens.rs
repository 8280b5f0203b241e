//! The tokens that a job gets from its forge and its node. They are stored, so that a restarted node reuses
//! them.

use std::io;
use std::path::Path;

use domain::AttemptId;
use job_context::contexts::TOKEN;
use job_context::job_secrets::JobSecrets;
use job_services::Access;
use traced::blocking;

use super::api_route;
use super::forge_tokens::{self, ForgeTokens};
use crate::disk::directories::AttemptDirectory;
use crate::disk::stored;
use crate::node::peer::{ForgeToken, TokenAnswer};
use crate::node::services::NodeServices;
use crate::node::{secrets, toolkit};

pub struct Tokens {
    /// The first token, which expressions see.
    pub(crate) forge: ForgeToken,
    /// None if the job has no token that can be renewed.
    pub(crate) renewed: Option<ForgeTokens>,
    /// Lines for the job's log.
    pub(crate) notices: Vec<String>,
    pub(crate) toolkit: Option<Access>,
    /// Never stored.
    pub(crate) secrets: JobSecrets,
}

async fn read_stored_token(root: &Path) -> io::Result<Option<ForgeToken>> {
    let root = root.to_owned();
    blocking(move || stored::read(&root, stored::TOKEN)).await
}

/// Returns the tokens stored in the attempt's directory `root`. Creates the forge token on first use.
pub async fn obtain(node: &NodeServices, attempt: AttemptId, root: &Path) -> io::Result<Tokens> {
    let toolkit = toolkit::read_access(AttemptDirectory::new(root.to_owned()));
    let (mut toolkit, secrets) = tokio::try_join!(toolkit, secrets(node, attempt))?;
    let has_own = secrets.all().contains_key(TOKEN);
    let (forge, mut notices) = forge_token(node, attempt, root, has_own).await?;
    let renewed = if matches!(forge, Some(Ok(_))) { ForgeTokens::read(root).await? } else { None };
    if let Some(access) = &mut toolkit {
        notices.extend(api_route::settle(node, attempt, root, access).await?);
        notices.extend(api_route::permission_notice(node, attempt, root).await?);
    }
    Ok(Tokens { forge, renewed, notices, toolkit, secrets })
}

async fn secrets(node: &NodeServices, attempt: AttemptId) -> io::Result<JobSecrets> {
    if secrets::origin(&node.replica.view(), attempt.job).is_none() {
        return Ok(JobSecrets::default());
    }
    node.peer.secrets(attempt).await.map_err(io::Error::other)
}

async fn forge_token(
    node: &NodeServices,
    attempt: AttemptId,
    root: &Path,
    has_stored_secret: bool,
) -> io::Result<(ForgeToken, Vec<String>)> {
    if let Some(stored_token) = read_stored_token(root).await? {
        return Ok((stored_token, Vec::new()));
    }
    let state = node.replica.view();
    // Storing an answer takes a sync, which most jobs can do without.
    let is_offered = !has_stored_secret && node.peer.may_have_forge_token(attempt);
    let patience = is_offered.then(|| forge_tokens::patience(&state, attempt.job)).flatten();
    let Some((repo, patience)) = state.repo_of(attempt.job.run).zip(patience) else {
        return Ok((None, Vec::new()));
    };
    drop(state);
    let (answer, waited_for) =
        forge_tokens::request(&*node.peer, attempt, patience).await.map_err(io::Error::other)?;
    let mut notices =
        Vec::from_iter(waited_for.map(|why| format!("the job has waited for its token: {why}")));
    if let TokenAnswer::Issued(issued) = &answer {
        let denied = |name: &String| {
            let why = match name.as_str() {
                "packages" => "the forge's registries need a personal access token in a secret",
                _ => "the App lacks that permission, or the forge cannot give it",
            };
            format!("github.token cannot write {name}: {why}")
        };
        notices.extend(issued.denied_writes.iter().map(denied));
        ForgeTokens::new(repo).add(root, issued.clone()).await?;
    }
    // A job that only checks out does not miss its token.
    if let (TokenAnswer::NotAllowed { why }, forge_tokens::MAX_WAIT) = (&answer, patience) {
        notices.push(format!("github.token is empty: {why}"));
    }
    let root = root.to_owned();
    let token = ForgeToken::from(answer);
    blocking(move || stored::write(&root, stored::TOKEN, &token).map(|()| (token, notices))).await
}

/// Revokes the forge tokens stored in the attempt's directory `root`.
pub async fn revoke(node: &NodeServices, root: &Path) {
    if let Ok(Some(tokens)) = ForgeTokens::read(root).await {
        tokens.revoke(&*node.peer).await;
    }
}
