//! Chooses the edition of a local run, so that the run predicts the result on the user's cluster.

use std::time::Duration;

use client::workflow_run::checkout::Checkout;
use cluster_state::options::ROOTLESS_DOCKER;
use domain::{Edition, Release, UnknownEdition};

use crate::cli::{Client, Failure, output, table};
use api::dto::RepoView;

/// Short, because a laptop is often away from its cluster.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(3);

/// The defaults of a local run.
#[derive(Default)]
pub(super) struct Defaults {
    /// None means the newest.
    pub edition: Option<Edition>,
    /// Set if the repository's jobs get a Docker engine, which its edition alone may not give them.
    pub rootless_docker: Option<String>,
}

#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error(transparent)]
    Request(#[from] Failure),
    #[error("the cluster has not answered within {} s", LOOKUP_TIMEOUT.as_secs())]
    Timeout,
    #[error("the cluster names {name:?}, but this command {source}")]
    Unknown { name: String, source: UnknownEdition },
}

/// Takes the first of these: the option, the edition of the checkout's repository, the configuration, and the newest.
/// The configuration comes late, because a node's file says only how its cluster has begun.
pub(super) async fn choose(
    option: Option<Edition>,
    configured: Option<Edition>,
    client: impl FnOnce() -> Result<Client, Failure>,
    checkout: &Checkout,
) -> Defaults {
    let announce = |edition: Edition, reason: &str| {
        let is_expected = edition == Edition::newest_in(Release::current())
            && configured.is_none_or(|other| other == edition);
        if !is_expected {
            output::notice(&table::sanitize(&format!("using edition {edition}, {reason}")));
        }
        Defaults { edition: Some(edition), rootless_docker: None }
    };

    if let Some(edition) = option {
        return announce(edition, "as --edition says");
    }

    match find_repo_edition(client, checkout).await {
        Ok(Some((repo, edition))) => {
            let rootless_docker = Some(repo.options.get(&ROOTLESS_DOCKER)).filter(|runs| runs != "off");
            let (edition, reason) = with_kept_release(&repo, edition);
            return Defaults { rootless_docker, ..announce(edition, &reason) };
        }
        Ok(None) => {}
        Err(error) => output::notice(&format!(
            "cannot learn the repository's edition, so the run may differ from one on the cluster: {error}\n\
             hint: name an edition with --edition"
        )),
    }

    configured.map_or_else(Defaults::default, |edition| announce(edition, "as cluster.edition says"))
}

/// Returns the edition in which a local run behaves like the repository, and the reason.
///
/// Of the defaults that a repository can keep from a release, only the size of jobs shows in a local run. It came with
/// edition 0.3, whose other defaults concern forges, stored credentials and other runs.
fn with_kept_release(repo: &RepoView, edition: Edition) -> (Edition, String) {
    let name = &repo.name;
    match &repo.kept_release {
        Some(release) if edition == Edition::V0_2 => (
            Edition::V0_3,
            format!("because {name} has edition {edition} and the job sizes of release {release}"),
        ),
        _ => (edition, format!("as {name} does on the cluster")),
    }
}

/// Returns None if the user is not signed in, or if the cluster has no repository for this checkout.
async fn find_repo_edition(
    client: impl FnOnce() -> Result<Client, Failure>,
    checkout: &Checkout,
) -> Result<Option<(RepoView, Edition)>, LookupError> {
    let client = client()?;
    if client.token().is_empty() {
        return Ok(None);
    }

    let found = tokio::time::timeout(LOOKUP_TIMEOUT, Box::pin(checkout.find_registered_repo(&client))).await;
    let Some(repo) = found.map_err(|_| LookupError::Timeout)?? else { return Ok(None) };

    // Releases before 0.4 name no edition.
    if repo.edition.is_empty() {
        return Ok(Some((repo, Edition::V0_3)));
    }
    let edition =
        repo.edition.parse().map_err(|source| LookupError::Unknown { name: repo.edition.clone(), source })?;
    Ok(Some((repo, edition)))
}
