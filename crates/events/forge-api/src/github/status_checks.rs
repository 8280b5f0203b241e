//! Reports a run or job to GitHub as a check, which has annotations and a button to run it again.

use domain::Annotation;
use forge::status::{RetryDecision, Status};

use super::{AnnotationLevel, CheckAnnotation, CheckRun, KnownCheck};
use crate::{Error, FailedCall, ForgeApi, ForgeClient, ForgeResponse};

/// What a check has beyond a commit status.
#[derive(Debug)]
pub struct CheckDetails<'a> {
    /// The id of the run or job. The forge sends it back when somebody presses the check's rerun button.
    pub external_id: &'a str,
    pub annotations: &'a [Annotation],
    /// What earlier calls have learnt about this check on GitHub. The call updates it.
    pub known: &'a mut KnownCheck,
}

pub(crate) async fn send(
    client: &ForgeClient,
    status: &Status<'_>,
    details: CheckDetails<'_>,
) -> ForgeResponse {
    let CheckDetails { external_id, annotations, known } = details;
    let annotations: Vec<_> = annotations.iter().map(convert).collect();
    let check = CheckRun {
        repository: status.repository,
        commit: status.commit,
        name: status.context,
        external_id,
        state: status.state,
        summary: status.description,
        details_url: status.target_url,
        annotations: &annotations,
    };
    let api = ForgeApi { client, forge: status.forge, api_url: status.api_url, token: status.token };
    let Err(FailedCall { error, response }) = api.put_check_run(&check, known).await else {
        return ForgeResponse { code: 200, ..ForgeResponse::unanswered(RetryDecision::Done, String::new()) };
    };
    let retry = RetryDecision::Retry { after_seconds: 0 };
    let mut response = response.map_or_else(|| ForgeResponse::unanswered(retry, String::new()), |sent| *sent);
    match error {
        Error::Unavailable(_) | Error::RateLimited(_) => response.why = error.to_string(),
        refusal => response.next = RetryDecision::GiveUp { why: refusal.to_string() },
    }
    response
}

fn convert(annotation: &Annotation) -> CheckAnnotation {
    let level = match annotation.level {
        domain::AnnotationLevel::Notice => AnnotationLevel::Notice,
        domain::AnnotationLevel::Warning => AnnotationLevel::Warning,
        domain::AnnotationLevel::Error => AnnotationLevel::Failure,
    };
    let line = annotation.line.max(1);
    let Annotation { file, title, message, .. } = annotation.clone();
    CheckAnnotation { path: file, start_line: line, end_line: line, level, title, message }
}
