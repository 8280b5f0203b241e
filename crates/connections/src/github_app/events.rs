//! Reads what is special to an App from a webhook whose signature was checked.

use serde::Deserialize;

/// Somebody pressed the rerun button of a check. GitHub offers it to those who may write to the repository.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RerunRequest {
    pub external_id: String,
    /// The login.
    pub sender: String,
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
        check_run: CheckRun,
        sender: Sender,
    }
    #[derive(Deserialize)]
    struct CheckRun {
        external_id: String,
    }
    #[derive(Deserialize)]
    struct Sender {
        login: String,
    }
    if event_name != "check_run" {
        return None;
    }
    let Body { action, check_run, sender } = serde_json::from_slice(json).ok()?;
    let is_request = action == "rerequested" && !check_run.external_id.is_empty();
    is_request.then_some(RerunRequest { external_id: check_run.external_id, sender: sender.login })
}
