//! Reports the state of a run or job to a forge.
//!
//! Every forge takes a commit status: a state, a line of text and a link. A GitHub App can send a check instead, which
//! also has annotations and a button to run it again.

use forge::status::{self, RetryDecision, Status};

use crate::github::status_checks;
use crate::{CheckDetails, ForgeClient, ForgeResponse};

impl ForgeClient {
    /// Sends `status` as a commit status, or as a check if `check` is given. For a check, `status.token` must be that of
    /// a GitHub App.
    ///
    /// Does not retry. The response says whether the caller should.
    pub async fn send_status(&self, status: &Status<'_>, check: Option<CheckDetails<'_>>) -> ForgeResponse {
        // A check does not use this request. It is built anyway, because that validates the status.
        let request = match status::request(status) {
            Ok(request) => request,
            Err(invalid) => {
                let give_up = RetryDecision::GiveUp { why: invalid.to_string() };
                return ForgeResponse::unanswered(give_up, String::new());
            }
        };

        match check {
            Some(details) => status_checks::send(self, status, details).await,
            None => self.send(status.forge, request).await,
        }
    }
}
