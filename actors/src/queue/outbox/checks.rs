//! Reports a run or job to GitHub as a check, which has annotations and a button to run it again.

use connections::{AnnotationLevel, CheckAnnotation, CheckRun, Error, ForgeApi, ForgeClient, ForgeResponse};
use domain::Annotation;
use forge::status::{RetryDecision, Status};

/// `external_id` is the id of the run or job. GitHub sends it back when somebody presses the button.
pub(super) async fn send(
    client: &ForgeClient,
    status: &Status<'_>,
    external_id: &str,
    annotations: &[Annotation],
) -> ForgeResponse {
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
    let (next, why, code) = match api.put_check_run(&check).await {
        Ok(()) => (RetryDecision::Done, String::new(), 200),
        Err(Error::Unavailable(why)) => (RetryDecision::Retry { after_seconds: 0 }, why, 0),
        Err(Error::Invalid(why)) => (RetryDecision::GiveUp { why }, String::new(), 422),
        Err(Error::Rejected(why) | Error::Forbidden(why) | Error::NotFound(why)) => {
            (RetryDecision::GiveUp { why }, String::new(), 403)
        }
    };
    ForgeResponse { next, why, code, link: None, total: None }
}

fn convert(annotation: &Annotation) -> CheckAnnotation {
    let level = match annotation.level {
        domain::AnnotationLevel::Notice => AnnotationLevel::Notice,
        domain::AnnotationLevel::Warning => AnnotationLevel::Warning,
        domain::AnnotationLevel::Error => AnnotationLevel::Failure,
    };
    let (line, Annotation { file, title, message, .. }) = (annotation.line.max(1), annotation.clone());
    CheckAnnotation { path: file, start_line: line, end_line: line, level, title, message }
}
