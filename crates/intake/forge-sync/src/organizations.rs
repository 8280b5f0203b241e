//! Enables the repositories of an organisation, and tries those that fail again after growing delays.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use domain::{Reply, RepoId};
use forge_api::ForgeRepo;
use tokio::time::Instant;

use crate::{Enabling, Error, Server};

/// The longest delay before an organisation or a repository that cannot be enabled is tried again.
const MAX_RETRY_ROUNDS: u32 = 30;

/// A step that failed, and is not tried in every round.
struct Failure {
    why: String,
    delay: Duration,
    retry_at: Instant,
}

impl Failure {
    fn new(why: String, previous: Option<&Self>, round: Duration) -> Self {
        let delay = previous.map_or(round, |previous| previous.delay * 2);
        let delay = delay.min(round * MAX_RETRY_ROUNDS);
        Self { why, delay, retry_at: Instant::now() + delay }
    }

    fn is_waiting(&self) -> bool {
        Instant::now() < self.retry_at
    }
}

/// Remembers what keeps an organisation's repositories from being enabled.
#[derive(Default)]
pub(crate) struct OrganizationSync {
    listing: Option<Failure>,
    /// By the forge's id.
    repos: BTreeMap<u64, Failure>,
}

impl OrganizationSync {
    pub(crate) fn problems(&self) -> impl Iterator<Item = String> {
        self.listing.iter().chain(self.repos.values()).map(|failure| failure.why.clone())
    }

    /// `round` is the time between two calls. A repository that is enabled but not set up is added to `lacks_webhook`.
    pub(crate) async fn enable_new_repos(
        &mut self,
        server: &Server,
        organization: &str,
        round: Duration,
        lacks_webhook: &mut HashSet<RepoId>,
    ) {
        if self.listing.as_ref().is_some_and(Failure::is_waiting) {
            return;
        }
        let previous = self.listing.take();
        let repos = match server.organization_repos(organization).await {
            Ok(repos) => repos,
            Err(error) => {
                self.listing = Some(Failure::new(error.to_string(), previous.as_ref(), round));
                return;
            }
        };
        let mut earlier = std::mem::take(&mut self.repos);
        for repo in repos {
            let state = server.connector.state();
            let known = repo.full_name.parse().ok().and_then(|name| state.find_repo(&name));
            // Only an administrator may enable a repository that was registered by hand.
            if known.is_some_and(|(_, known)| known.trust.forge_id.is_none())
                || state.linked_repos.contains(&(Arc::clone(&server.name), repo.id))
            {
                continue;
            }
            let failure = match earlier.remove(&repo.id) {
                Some(failure) if failure.is_waiting() => failure,
                previous => {
                    let Err(error) = enable(server, &repo, lacks_webhook).await else { continue };
                    Failure::new(
                        format!("cannot enable {}: {error}", repo.full_name),
                        previous.as_ref(),
                        round,
                    )
                }
            };
            self.repos.insert(repo.id, failure);
        }
    }
}

async fn enable(server: &Server, repo: &ForgeRepo, lacks_webhook: &mut HashSet<RepoId>) -> Result<(), Error> {
    let (command, warnings) = server.enable_command(repo, Enabling::WithForgeRules(None)).await?;
    let Reply::Repo { id, existed } = server.connector.commit(command).await? else { return Ok(()) };
    tracing::info!(repository = repo.full_name, "enabled a repository of an organisation");
    for warning in warnings {
        tracing::warn!(repository = repo.full_name, "{warning}");
    }

    lacks_webhook.insert(id);
    server.set_up(id, repo).await?;
    lacks_webhook.remove(&id);
    if !existed && let Some(notice) = server.take_over(id, repo).await {
        tracing::info!(repository = repo.full_name, "{notice}");
    }
    Ok(())
}
