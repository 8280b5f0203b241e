//! A job's tokens for its forge. One lasts an hour, so a long job gets several (docs/adr/0063).
//!
//! Expressions always see the first token, so that a restarted node computes the same steps. The node puts the newest in
//! its place when it hands a step over.

use std::cell::LazyCell;
use std::io;
use std::path::Path;
use std::time::Duration;

use cluster_state::JobView;
use common::Backoff;
use domain::{Action, AttemptId, BuiltinAction, JobId, JobSpec, RepoId, Timestamp};
use job_context::contexts::TOKEN;
use job_protocol::wire;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use traced::blocking;
use workflow::steps::{Args, StepWork};

use super::plan::may_have_action;
use crate::disk::stored;
use crate::node::peer::{IssuedToken, PeerError, PeerServices, TokenAnswer};
use crate::node::permissions::JobPermissions;
use crate::node::reads::job_reads;

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// GitHub's longest rate limit ends after an hour.
pub(crate) const MAX_WAIT: Duration = Duration::from_secs(65 * 60);
/// Most builds only check out, which the node does with its own credentials. An outage of the API must not stop them.
const SHORT_WAIT: Duration = Duration::from_secs(4);

#[derive(Debug, Clone, Serialize, Deserialize)]
struct HeldToken {
    token: String,
    issued_at: Timestamp,
    lifetime_millis: u64,
}

impl HeldToken {
    fn age_millis(&self) -> u64 {
        clock::now().millis_since(self.issued_at)
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ForgeTokens {
    repo: RepoId,
    /// Oldest first.
    all: Vec<HeldToken>,
}

/// Returns how long a job waits for its token during an outage. None if no step can get the token.
pub(super) fn patience(state: &JobView, own: JobId) -> Option<Duration> {
    let job = state.purpose(own.run).repeated_job().unwrap_or(own);
    let spec = state.job_spec::<JobSpec>(job).ok()??;
    let is_foreign =
        |action: &Action| !matches!(action, Action::Run { .. } | Action::Wait { .. } | Action::Native { .. });
    let is_checkout =
        |action: &Action| matches!(action, Action::Native { what: BuiltinAction::Checkout, .. });
    let reads = LazyCell::new(|| job_reads(state, job));
    if may_have_action(&spec.steps, &is_foreign)
        || reads.may_read("secrets", TOKEN)
        || reads.may_read("github", "token")
    {
        return Some(MAX_WAIT);
    }
    let may_push =
        JobPermissions::of(state, own).granted.get("contents").is_some_and(|level| level == "write");
    may_have_action(&spec.steps, &is_checkout).then_some(if may_push { MAX_WAIT } else { SHORT_WAIT })
}

/// Asks for a token until the forge gives or refuses one, or an outage has lasted too long. Also returns the last reason
/// for which it has waited.
pub async fn request(
    peer: &dyn PeerServices,
    attempt: AttemptId,
    patience: Duration,
) -> Result<(TokenAnswer, Option<String>), PeerError> {
    let give_up_at = Instant::now() + patience;
    let mut delay = None;
    let mut waited_for = None;
    loop {
        match peer.forge_token(attempt).await? {
            TokenAnswer::Later { why, seconds }
                if Instant::now() + Duration::from_secs(seconds) < give_up_at =>
            {
                tracing::warn!(%attempt, why, "a job waits for its token");
                let next = RETRY_BACKOFF.next(delay);
                tokio::time::sleep(next.max(Duration::from_secs(seconds))).await;
                delay = Some(next);
                waited_for = Some(why);
            }
            answer => return Ok((answer, waited_for)),
        }
    }
}

impl ForgeTokens {
    pub(crate) fn new(repo: RepoId) -> Self {
        Self { repo, all: Vec::new() }
    }

    pub(crate) async fn read(root: &Path) -> io::Result<Option<Self>> {
        let root = root.to_owned();
        blocking(move || stored::read(&root, stored::RENEWED_TOKENS)).await
    }

    /// Stores a token in the attempt's directory `root`, and then makes it the newest.
    pub(crate) async fn add(&mut self, root: &Path, issued: IssuedToken) -> io::Result<()> {
        let root = root.to_owned();
        let mut next = self.clone();
        let lifetime_millis = issued.lifetime_seconds.saturating_mul(1000);
        next.all.push(HeldToken { token: issued.token, issued_at: clock::now(), lifetime_millis });
        *self = blocking(move || stored::write(&root, stored::RENEWED_TOKENS, &next).map(|()| next)).await?;
        Ok(())
    }

    /// Returns the tokens, oldest first.
    pub(crate) fn texts(&self) -> impl DoubleEndedIterator<Item = &str> {
        self.all.iter().map(|held| held.token.as_str())
    }

    /// A token is replaced after a quarter of its life, so each step begins with at least 45 minutes.
    pub(crate) fn time_until_renewal(&self) -> Duration {
        let millis =
            self.all.last().map(|newest| (newest.lifetime_millis / 4).saturating_sub(newest.age_millis()));
        Duration::from_millis(millis.unwrap_or_default())
    }

    /// Returns whether the newest token has too little time left to begin a step with it.
    pub(crate) fn is_expiring(&self) -> bool {
        self.all.last().is_some_and(|newest| newest.age_millis() > newest.lifetime_millis / 10 * 9)
    }

    /// Earlier tokens stay valid until now, because a step that was running may still have used them.
    pub(crate) async fn revoke(self, peer: &dyn PeerServices) {
        for held in self.all.into_iter().filter(|held| held.age_millis() < held.lifetime_millis) {
            if let Err(error) = peer.revoke_forge_token(self.repo, held.token).await {
                tracing::info!(%error, "cannot revoke the token of a job; it will expire");
            }
        }
    }

    /// Replaces each earlier token by the newest. `encode` gives the form in which the text holds a token.
    pub(crate) fn renew_in(&self, text: &mut String, encode: impl Fn(&str) -> String) {
        let mut newest_first = self.texts().rev().map(encode);
        let Some(newest) = newest_first.next() else { return };
        for earlier in newest_first {
            if text.contains(&earlier) {
                *text = text.replace(&earlier, &newest);
            }
        }
    }

    fn renew_all<'a>(&self, texts: impl IntoIterator<Item = &'a mut String>) {
        texts.into_iter().for_each(|text| self.renew_in(text, str::to_owned));
    }

    pub(crate) fn renew_order(&self, order: &mut wire::Order) {
        let (wire::Work::Run(run) | wire::Work::Detach(run)) = &mut order.work else { return };
        self.renew_all(run.env.iter_mut().map(|(_, value)| value).chain(&mut run.argv));
        if let Ok(mut script) = String::from_utf8(run.script.clone()) {
            self.renew_all([&mut script]);
            run.script = script.into_bytes();
        }
    }

    /// Like [`Self::renew_order`], for a step that the node runs.
    pub(crate) fn renew_work(&self, work: &mut StepWork) {
        let (StepWork::Native { with, env, .. } | StepWork::Docker { with, env, .. }) = work else { return };
        self.renew_all(with.values_mut().chain(env.iter_mut().map(|(_, value)| value)));
        match work {
            StepWork::Docker { args: Args::Text(text), .. } => self.renew_all([text]),
            StepWork::Docker { args: Args::List(list), .. } => self.renew_all(list),
            StepWork::Native { .. } | StepWork::Run { .. } => {}
        }
    }
}
