//! Reads what is special to an App from a webhook whose signature was checked.

use serde::Deserialize;

/// Somebody pressed the rerun button of a check. GitHub offers it to those who may write to the repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RerunRequest {
    pub target: RerunTarget,
    /// The login.
    pub sender: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RerunTarget {
    Check {
        external_id: String,
    },
    /// The button "Re-run all checks".
    AllChecks {
        commit: String,
        /// Of the App that owns the checks. Older versions of GitHub Enterprise Server leave it out.
        client_id: Option<String>,
    },
}

impl RerunRequest {
    /// Returns false if the request names the checks of an App with another client id.
    #[must_use]
    pub fn is_for_app(&self, own: &str) -> bool {
        !matches!(&self.target, RerunTarget::AllChecks { client_id: Some(id), .. } if id != own)
    }
}

/// None for webhooks that concern no single repository, such as `ping` and `installation`.
#[must_use]
pub fn repository_id(json: &[u8]) -> Option<u64> {
    #[derive(Deserialize)]
    struct Body {
        repository: Repository,
    }
    #[derive(Deserialize)]
    struct Repository {
        id: u64,
    }
    serde_json::from_slice::<Body>(json).ok().map(|body| body.repository.id)
}

#[must_use]
pub fn rerun_request(event_name: &str, json: &[u8]) -> Option<RerunRequest> {
    #[derive(Deserialize)]
    struct Body {
        action: String,
        check_run: Option<CheckRun>,
        check_suite: Option<CheckSuite>,
        sender: Sender,
    }
    #[derive(Deserialize)]
    struct CheckRun {
        external_id: String,
    }
    #[derive(Deserialize)]
    struct CheckSuite {
        head_sha: String,
        app: Option<App>,
    }
    #[derive(Deserialize)]
    struct App {
        client_id: Option<String>,
    }
    #[derive(Deserialize)]
    struct Sender {
        login: String,
    }
    if !matches!(event_name, "check_run" | "check_suite") {
        return None;
    }
    let body = serde_json::from_slice::<Body>(json).ok().filter(|body| body.action == "rerequested")?;
    let target = if event_name == "check_run" {
        RerunTarget::Check {
            external_id: body.check_run.filter(|run| !run.external_id.is_empty())?.external_id,
        }
    } else {
        let CheckSuite { head_sha, app } = body.check_suite?;
        let client_id = app.and_then(|app| app.client_id);
        (!head_sha.is_empty()).then_some(RerunTarget::AllChecks { commit: head_sha, client_id })?
    };
    Some(RerunRequest { target, sender: body.sender.login })
}
