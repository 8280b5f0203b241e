//! Links to a run's commit and files on its forge.

use api::query::Queries;
use domain::Run;
use url::Url;

use crate::visit::encode;

pub struct SourceLinks {
    pub commit: String,
    /// URL prefix for the number of a pull request.
    pub(crate) pull_requests: String,
    /// URL prefix for the files at the commit.
    files: String,
    /// URL fragment prefix for a line number, such as `#L`.
    anchor: &'static str,
}

impl SourceLinks {
    /// Returns `None` if the kind of forge is unknown. It is known only for repositories that report commit
    /// statuses.
    pub(crate) fn from_state(queries: &Queries, run: &Run) -> Option<Self> {
        let repo =
            queries.repo(run.repo?).filter(|_| !run.event.commit.is_empty() && !run.event.is_trial())?;
        Self::on_forge(&repo.access.status.as_ref()?.forge, &repo.clone_url, &encode(&run.event.commit))
    }

    pub fn on_forge(forge: &str, clone_url: &str, commit: &str) -> Option<Self> {
        let (commits, files, anchor, pulls) = match forge {
            "github" => ("commit", "blob", "#L", "pull"),
            "gitea" | "forgejo" => ("commit", "src/commit", "#L", "pulls"),
            "gitlab" => ("-/commit", "-/blob", "#L", "-/merge_requests"),
            "bitbucket" => ("commits", "src", "#lines-", "pull-requests"),
            _ => return None,
        };
        let repo_url = repo_url(clone_url)?;
        Some(Self {
            commit: format!("{repo_url}/{commits}/{commit}"),
            pull_requests: format!("{repo_url}/{pulls}/"),
            files: format!("{repo_url}/{files}/{commit}"),
            anchor,
        })
    }

    /// Returns the URL of a file, optionally at a line. Returns `None` for a path outside the repository.
    pub fn line(&self, file: &str, line: Option<u32>) -> Option<String> {
        let parts: Vec<_> = file.split('/').filter(|part| *part != ".").map(encode).collect();
        let anchor = line.map(|line| format!("{}{line}", self.anchor)).unwrap_or_default();
        let is_inside = parts.iter().all(|part| !part.is_empty() && part != "..");
        is_inside.then(|| format!("{}/{}{anchor}", self.files, parts.join("/")))
    }
}

/// Derives the URL of the repository's web page from its clone URL, without credentials.
fn repo_url(clone_url: &str) -> Option<String> {
    let full = if clone_url.contains("://") {
        clone_url.to_owned()
    } else {
        format!("ssh://{}", clone_url.replacen(':', "/", 1))
    };
    let url = Url::parse(&full).ok()?;
    let origin = match url.scheme() {
        "http" | "https" => url.origin().ascii_serialization(),
        "ssh" => format!("https://{}", url.host_str()?),
        _ => return None,
    };
    Some(origin + url.path().trim_end_matches('/').trim_end_matches(".git"))
}
