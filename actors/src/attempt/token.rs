//! The tokens that a job gets from its forge and its node. A restarted node goes on with those that the job began with.

use std::io;
use std::path::Path;

use domain::{AttemptId, Event, Resource};
use forge::app::Permissions;
use serde_json::Value as Json;
use toolkit::Access;

use super::control::Directories;
use super::{Parts, kept};
use crate::app::App;
use crate::contexts::urls;

/// A token made for one job, or why making it failed. None if the forge gives this cluster no tokens for the repository.
pub(super) type MadeToken = Option<Result<String, String>>;

pub(super) struct Tokens {
    pub(super) forge: MadeToken,
    pub(super) toolkit: Option<Access>,
}

async fn known(root: &Path) -> io::Result<Option<MadeToken>> {
    let root = root.to_owned();
    let known = tokio::task::spawn_blocking(move || kept::read(&root, kept::TOKEN)).await;
    known.unwrap_or_else(|join| Err(io::Error::other(join)))
}

impl Parts {
    /// The tokens of the attempt with this directory.
    pub(super) async fn token(&self, attempt: AttemptId, root: &Path) -> io::Result<Tokens> {
        let toolkit = super::toolkit::access(Directories::of(root.to_owned()));
        let (forge, toolkit) = tokio::join!(self.forge_token(attempt, root), toolkit);
        Ok(Tokens { forge: forge?, toolkit: toolkit? })
    }

    async fn forge_token(&self, attempt: AttemptId, root: &Path) -> io::Result<MadeToken> {
        if let Some(known) = known(root).await? {
            return Ok(known);
        }
        let Some((app, repository, wanted)) = self.asked_token(attempt) else { return Ok(None) };
        let made = app.token(&repository, &wanted).await.transpose();
        let (root, copy) = (root.to_owned(), made.clone());
        let stored = tokio::task::spawn_blocking(move || kept::write(&root, kept::TOKEN, &copy)).await;
        stored.unwrap_or_else(|join| Err(io::Error::other(join)))?;
        Ok(made)
    }

    /// Revokes the token of the attempt with this directory.
    pub(super) async fn end_token(&self, root: &Path) {
        if let (Some(app), Ok(Some(Some(Ok(token))))) = (self.app.get(), known(root).await) {
            app.revoke(&token);
        }
    }

    fn asked_token(&self, attempt: AttemptId) -> Option<(&App, String, Permissions)> {
        let (app, state) = (self.app.get()?, self.replica.state());
        let run = state.runs.get(&attempt.job.run)?;
        let repo = state.repos.get(&run.repo?).filter(|repo| app.serves(repo))?;
        let contexts = state.contexts.get(&attempt.job).map(|text| &**text).unwrap_or_default();
        Some((app, urls::repository(repo), permissions(contexts, &run.event)))
    }
}

/// The permissions in a job's contexts. Some levels can only read.
fn permissions(contexts: &str, event: &Event) -> Permissions {
    let contexts: Json = serde_json::from_str(contexts).unwrap_or_default();
    let mut permissions: Permissions = match contexts.get("permissions") {
        Some(stated) => serde_json::from_value(stated.clone()).unwrap_or_default(),
        None => {
            let limited = workflow::model::Permissions::limited();
            limited
                .levels()
                .into_iter()
                .map(|(name, level)| (name.to_owned(), level.as_str().to_owned()))
                .collect()
        }
    };
    if !event.may_use(Resource::WritingToken) {
        permissions.values_mut().for_each(|level| "read".clone_into(level));
    }
    permissions
}

#[cfg(test)]
mod tests {
    use domain::EventKind;

    use super::*;

    #[test]
    fn forks_only_read_and_files_decide_otherwise() {
        let push = Event::of(EventKind::Push);
        let fork = Event { from_fork: true, ..Event::of(EventKind::PullRequest) };
        let of = |contexts, event: &Event| {
            permissions(contexts, event)
                .into_iter()
                .map(|(name, level)| format!("{name}:{level}"))
                .collect::<Vec<_>>()
        };
        assert_eq!(of("", &push), ["contents:read", "packages:read"]);
        assert_eq!(of(r#"{"matrix": {}}"#, &fork), ["contents:read", "packages:read"]);
        let stated = r#"{"permissions": {"contents": "write"}}"#;
        assert_eq!(
            (of(stated, &push), of(stated, &fork)),
            (vec!["contents:write".to_owned()], vec!["contents:read".to_owned()])
        );
        assert!(of(r#"{"permissions": {}}"#, &push).is_empty());
    }
}
