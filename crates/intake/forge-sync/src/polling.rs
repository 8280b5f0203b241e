//! Asks the git server of a repository without webhooks for its changes.

use std::collections::BTreeMap;

use cluster_state::ClusterState;
use domain::{ContactKind, RepoId};
use git::{CredentialCheckError, Mirrors};

use crate::comparison::{found_push, has_many_tags};
use crate::deliveries::hold_tags;
use crate::{Connector, Error};

impl Connector {
    /// Builds each branch and tag that has changed since the last call. Shows the result on the repository's page.
    pub async fn poll(&self, mirrors: &Mirrors, id: RepoId) -> Result<(), Error> {
        let polled = self.try_to_poll(mirrors, id).await;
        let error = match &polled {
            Ok(()) => None,
            // Another node was faster, or the cluster is between leaders.
            Err(Error::Refused(_) | Error::Propose(_)) => return polled,
            Err(error) => Some(format!("cannot poll the repository: {error}")),
        };
        let last = self.state().contacts.get(&(id, ContactKind::Fetch)).cloned();
        match error {
            Some(why) => self.report_own_failure(id, ContactKind::Fetch, why).await,
            None if last.is_none_or(|last| last.is_of_connection) => {
                self.report_contact(id, ContactKind::Fetch, None).await
            }
            None => {}
        }
        polled
    }

    async fn try_to_poll(&self, mirrors: &Mirrors, id: RepoId) -> Result<(), Error> {
        let state = self.state();
        let status = state.repo_status(id);
        let is_due = status.inactivity.is_none() && status.link.is_none();
        let Some(repo) = state.repos.get(&id).filter(|_| is_due) else { return Ok(()) };
        let url = mirrors.clone_url(repo).map_err(CredentialCheckError::Access)?;
        let listed = mirrors.list_remote_refs(url.clone()).await.map_err(CredentialCheckError::Git)?;
        if !state.has_seen_all_refs(id) {
            let default_ref = mirrors.remote_default_ref(url).await.map_err(CredentialCheckError::Git)?;
            if let Some((git_ref, commit)) = default_ref.and_then(|name| listed.get_key_value(&name)) {
                self.read_triggers(id, git_ref.clone(), commit.clone()).await?;
            }
        }
        self.poll_list(id, &listed, &state).await
    }

    /// Builds what a list of branches and tags shows to have changed. `earlier` is the state from before the list was
    /// asked for.
    pub async fn poll_list(
        &self,
        id: RepoId,
        listed: &BTreeMap<String, String>,
        earlier: &ClusterState,
    ) -> Result<(), Error> {
        let (gone, pushed): (Vec<_>, Vec<_>) =
            self.compare(id, listed, earlier).await?.into_iter().partition(|one| one.to.is_none());
        self.record_moves(id, &gone).await?;
        let holds_tags = has_many_tags(earlier, id, &pushed);
        for change in pushed {
            let mut push = found_push(&change, None);
            if holds_tags {
                hold_tags(&mut push);
            }
            self.build_move(id, change, push).await?;
        }
        self.end_catching_up(id).await
    }
}
