//! Fetches the commit of the actions that a workflow names with `$/`.

use std::sync::Arc;

use domain::{ActionSource, Event, Repo, RepoId};
use egress::Trust;
use git::{ActionRepository, Mirrors, Source};
use job_context::contexts::urls;

use super::error::ActionError;
use crate::inputs::job::JobInputs;

pub(super) struct OwnActions {
    pub(super) source: ActionSource,
    mirrors: Mirrors,
    id: RepoId,
    repo: Repo,
    event: Arc<Event>,
}

impl OwnActions {
    /// Returns None if the run has no repository, or does not know the commit of its workflow.
    pub(super) fn new(mirrors: &Mirrors, inputs: &JobInputs) -> Option<Self> {
        let (id, repo) = inputs.repo.clone()?;
        let source = workflow::contexts::own_source(&inputs.event, &urls::repository_name(&repo))?;
        Some(Self { source, mirrors: mirrors.clone(), id, repo, event: Arc::clone(&inputs.event) })
    }

    pub(super) fn repository(&self) -> Result<ActionRepository, ActionError> {
        let url = self.mirrors.clone_url(&self.repo)?;
        Ok(ActionRepository { url, trust: Trust::Registered, own: Some(self.id) })
    }

    /// Makes sure that the mirror has the commit.
    pub(super) async fn fetch(&self) -> Result<(), ActionError> {
        let wanted = Source {
            repo: self.id,
            url: self.mirrors.clone_url(&self.repo)?,
            git_ref: self.event.git_ref.clone(),
            commit: self.source.commit.clone(),
        };
        let fetched = match self.event.merge.as_deref().filter(|merge| merge.commit == wanted.commit) {
            Some(merge) => self.mirrors.ensure_merge(&wanted, merge).await,
            None => self.mirrors.ensure_commit(&wanted).await.map(drop),
        };
        fetched.map_err(|error| ActionError::fetch(&self.source, error))
    }

    pub(super) async fn read_file(&self, path: &str) -> Result<Option<Vec<u8>>, ActionError> {
        self.fetch().await?;
        let read = self.mirrors.read_file(self.id, &self.source.commit, path).await;
        read.map_err(|error| ActionError::fetch(&self.source, error))
    }
}
