//! Replaces a job's token for its forge before it expires, also in the job's checkouts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use traced::blocking;
use tracing::Instrument;

use crate::attempt_state::RunningAttempt;
use crate::builtin::git_logins::GitLogin;
use crate::inputs::forge_tokens::{self, ForgeTokens};
use crate::node::peer::{IssuedToken, TokenAnswer};

/// The time between two tries while no peer answers.
const PEER_RETRY_DELAY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct TokenRenewal {
    /// Empty once the forge has refused a token, and for a job without one.
    request: JoinSet<TokenAnswer>,
    has_announced_wait: bool,
}

impl TokenRenewal {
    pub(super) fn begin(running: &RunningAttempt) -> Self {
        let mut renewal = Self::default();
        let Some(delay) = running.inputs.forge_tokens.as_ref().map(ForgeTokens::time_until_renewal) else {
            return renewal;
        };
        let node = Arc::clone(&running.node);
        let attempt = running.task.attempt;
        let request = async move {
            tokio::time::sleep(delay).await;
            loop {
                match forge_tokens::request(&*node.peer, attempt, forge_tokens::MAX_WAIT).await {
                    Ok((answer, _)) => return answer,
                    Err(error) => {
                        tracing::warn!(%attempt, %error, "cannot renew the token of a job; trying again")
                    }
                }
                tokio::time::sleep(PEER_RETRY_DELAY).await;
            }
        };
        renewal.request.spawn(request.in_current_span());
        renewal
    }

    /// Returns None if no token is being renewed.
    pub(super) async fn next(&mut self) -> Option<TokenAnswer> {
        self.request.join_next().await?.ok()
    }

    /// Returns whether the next step must wait, because it would begin with a token that is about to expire.
    pub(super) async fn holds_steps(&mut self, running: &mut RunningAttempt) -> bool {
        let is_expiring = running.inputs.forge_tokens.as_ref().is_some_and(ForgeTokens::is_expiring);
        let has_steps = running.log.driver().is_some_and(|driver| driver.end.is_none());
        let holds = is_expiring && has_steps && !self.request.is_empty();
        if holds && !std::mem::replace(&mut self.has_announced_wait, true) {
            running
                .log
                .write_message(0, "github.token is about to expire; the next step waits for a new one")
                .await;
        }
        holds
    }

    pub(super) async fn finish(&mut self, running: &mut RunningAttempt, answer: TokenAnswer) {
        let why = match answer {
            TokenAnswer::Issued(issued) => match adopt(running, issued).await {
                Ok(()) => return *self = Self::begin(running),
                Err(error) => error.to_string(),
            },
            TokenAnswer::NoApp => "the GitHub App is no longer installed".to_owned(),
            TokenAnswer::Later { why, .. }
            | TokenAnswer::Refused { why }
            | TokenAnswer::NotAllowed { why } => why,
        };
        running.log.write_message(0, &format!("cannot renew github.token, which will expire: {why}")).await;
    }
}

async fn adopt(running: &mut RunningAttempt, issued: IssuedToken) -> io::Result<()> {
    running.log.add_secret(issued.token.clone()).await.map_err(io::Error::other)?;
    let Some(tokens) = &mut running.inputs.forge_tokens else { return Ok(()) };
    tokens.add(&running.directories.root, issued).await?;
    let tokens = tokens.clone();
    let root = running.directories.root.clone();
    let machine = Arc::clone(&running.machine);
    let workspace = running.inputs.workspace.clone();
    blocking(move || {
        for login in GitLogin::read_all(&root)? {
            // The job may have removed the checkout, or changed its credentials.
            let renew = |text: &mut String| tokens.renew_in(text, |token| login.encode(token));
            if let Err(error) = machine.edit(&workspace, &login.file(), &renew) {
                tracing::debug!(%error, "cannot renew the token in a checkout");
            }
        }
        Ok(())
    })
    .await
}
