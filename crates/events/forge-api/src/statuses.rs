//! Reports how a run or job stands to any forge: as a commit status, or as an App's check.

use domain::Annotation;
use forge::status::{self, RetryDecision, Status};

use crate::github::{KnownCheck, status_checks};
use crate::{ForgeClient, ForgeResponse};

/// What a check has beyond a commit status.
#[derive(Debug)]
pub struct CheckDetails<'a> {
    /// The id of the run or job. The forge sends it back when somebody presses the check's rerun button.
    pub external_id: &'a str,
    pub annotations: &'a [Annotation],
    pub known: &'a mut KnownCheck,
}

impl ForgeClient {
    /// Sends a status once. With `check`, it becomes a check, and its token must be that of an App.
    pub async fn send_status(&self, status: &Status<'_>, check: Option<CheckDetails<'_>>) -> ForgeResponse {
        // Building the request also validates the status, which a check needs as well.
        match (status::request(status), check) {
            (Ok(_), Some(check)) => status_checks::send(self, status, check).await,
            (Ok(request), None) => self.send(status.forge, request).await,
            (Err(unsendable), _) => ForgeResponse::unanswered(
                RetryDecision::GiveUp { why: unsendable.to_string() },
                String::new(),
            ),
        }
    }
}
