//! Reads the runs of the forge's own Actions.

use chrono::DateTime;
use forge::status::encode_segment;
use serde::Deserialize;
use serde_json::Value;

use crate::conventions::OwnCi;
use crate::request::{Call, if_found};
use crate::{Error, ForgeApi, ForgeRepo};

const MAX_PAGES: usize = 5;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ForgeRun {
    /// The name of its workflow's file.
    pub file: String,
    pub event: String,
    pub commit: String,
    /// None until it has ended.
    pub conclusion: Option<String>,
    /// From the start of its last attempt to its end.
    pub millis: u64,
    pub url: String,
}

/// Gitea's fields differ a little from GitHub's.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Listed {
    path: String,
    event: String,
    head_sha: String,
    conclusion: Option<String>,
    #[serde(alias = "started_at")]
    run_started_at: String,
    #[serde(alias = "completed_at")]
    updated_at: String,
    html_url: String,
}

#[derive(Deserialize)]
struct ListedByForgejo {
    /// The name of the workflow's file.
    workflow_id: String,
    event: String,
    commit_sha: String,
    status: String,
    started: Option<String>,
    stopped: Option<String>,
    html_url: String,
}

/// A connection of the kind Gitea may lead to a Forgejo.
#[derive(Deserialize)]
#[serde(untagged)]
enum AnyListed {
    Forgejo(ListedByForgejo),
    Other(Listed),
}

impl From<AnyListed> for Listed {
    fn from(any: AnyListed) -> Self {
        match any {
            AnyListed::Other(run) => run,
            AnyListed::Forgejo(run) => Self {
                path: run.workflow_id,
                event: run.event,
                head_sha: run.commit_sha,
                conclusion: Some(run.status).filter(|status| {
                    ["success", "failure", "cancelled", "skipped"].contains(&status.as_str())
                }),
                run_started_at: run.started.unwrap_or_default(),
                updated_at: run.stopped.unwrap_or_default(),
                html_url: run.html_url,
            },
        }
    }
}

impl From<Listed> for ForgeRun {
    fn from(run: Listed) -> Self {
        let time = |text| DateTime::parse_from_rfc3339(text).ok();
        let took = time(&run.updated_at).zip(time(&run.run_started_at)).map(|(end, start)| end - start);
        Self {
            file: file_name(run.path.split('@').next().unwrap_or_default()).to_owned(),
            event: run.event.replace("pull_request_sync", "pull_request"),
            commit: run.head_sha,
            conclusion: run.conclusion.filter(|conclusion| !conclusion.is_empty()),
            millis: took.and_then(|took| took.num_milliseconds().try_into().ok()).unwrap_or(0),
            url: run.html_url,
        }
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

impl ForgeApi<'_> {
    /// Returns up to five pages of the newest runs, newest first.
    pub async fn recent_runs(&self, repo: &ForgeRepo) -> Result<Vec<ForgeRun>, Error> {
        let path = format!("{}/actions/runs", self.repo_path(&repo.full_name)?);
        let mut pages = self.pages("list the forge's own runs", &path).in_field("workflow_runs");
        let mut all = Vec::new();
        for _ in 0..MAX_PAGES {
            let Some(page) = if_found(pages.next::<AnyListed>().await)?.flatten() else { break };
            all.extend(page.into_iter().map(Listed::from).map(ForgeRun::from));
        }
        Ok(all)
    }

    /// Returns the number of each workflow's last run, by the workflow's path.
    pub async fn last_run_numbers(
        &self,
        repo: &ForgeRepo,
        paths: &[String],
    ) -> Result<Vec<(String, u64)>, Error> {
        let base = self.repo_path(&repo.full_name)?;
        let mut all = Vec::new();
        match self.own_ci()? {
            OwnCi::GitHubActions => {
                for path in paths {
                    let file = encode_segment(file_name(path));
                    let runs = format!("{base}/actions/workflows/{file}/runs?per_page=5");
                    all.extend(self.highest_run_number(&runs).await?.map(|last| (path.clone(), last)));
                }
            }
            // They count the runs of all workflows together.
            OwnCi::GiteaActions => {
                let last = self.highest_run_number(&format!("{base}/actions/runs?limit=5&page=1")).await?;
                all.extend(paths.iter().filter_map(|path| Some((path.clone(), last?))));
            }
            OwnCi::Other => {}
        }
        Ok(all)
    }

    async fn highest_run_number(&self, path: &str) -> Result<Option<u64>, Error> {
        let newest: Option<Value> = if_found(self.json(Call::get("read the last run number", path)).await)?;
        let runs = newest.as_ref().and_then(|newest| newest["workflow_runs"].as_array());
        Ok(runs
            .into_iter()
            .flatten()
            .filter_map(|run| run["run_number"].as_u64().or(run["index_in_repo"].as_u64()))
            .max())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_forge_describes_the_same_run() -> Result<(), serde_json::Error> {
        let start = "2026-01-01T10:00:00Z";
        let end = "2026-01-01T10:00:02Z";
        for mut fields in [
            json!({ "path": ".github/workflows/ci.yml", "workflow_id": 3, "head_sha": "c", "conclusion": "failure", "run_started_at": start, "updated_at": end }),
            json!({ "path": "ci.yml@refs/heads/main", "head_sha": "c", "conclusion": "failure", "started_at": start, "completed_at": end }),
            json!({ "workflow_id": "ci.yml", "commit_sha": "c", "status": "failure", "started": start, "stopped": end }),
        ] {
            fields["event"] = "push".into();
            fields["html_url"] = "".into();
            let run = ForgeRun::from(Listed::from(serde_json::from_value::<AnyListed>(fields)?));
            assert_eq!(
                (&*run.file, &*run.commit, run.conclusion.as_deref(), run.millis),
                ("ci.yml", "c", Some("failure"), 2000)
            );
        }
        Ok(())
    }
}
