//! Asks the git server of a repository without webhooks for its changes.

use domain::{Capability, ContactKind, RepoId};
use git::{CredentialCheckError, Mirrors};

use crate::comparison::found_push;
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
        let is_due = state.release.has(Capability::RefComparison)
            && status.inactivity.is_none()
            && status.link.is_none();
        let Some(repo) = state.repos.get(&id).filter(|_| is_due) else { return Ok(()) };
        let url = mirrors.clone_url(repo).map_err(CredentialCheckError::Access)?;
        let listed = mirrors.list_remote_refs(url.clone()).await.map_err(CredentialCheckError::Git)?;
        if !state.has_seen_all_refs(id) {
            let default_ref = mirrors.remote_default_ref(url).await.map_err(CredentialCheckError::Git)?;
            if let Some((git_ref, commit)) = default_ref.and_then(|name| listed.get_key_value(&name)) {
                self.read_triggers(id, git_ref.clone(), commit.clone()).await?;
            }
        }
        let (gone, pushed): (Vec<_>, Vec<_>) =
            self.compare(id, &listed).await?.into_iter().partition(|one| one.to.is_none());
        self.record_moves(id, &gone).await?;
        for change in pushed {
            let push = found_push(&change, None);
            self.build_move(id, change, push).await?;
        }
        self.end_catching_up(id).await
    }
}
