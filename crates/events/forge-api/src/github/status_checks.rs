//! Reports a run or job to GitHub as a check, which has annotations and a button to run it again.

use domain::Annotation;
use forge::status::Status;

use super::{AnnotationLevel, CheckAnnotation, CheckRun, CommitChecks};
use crate::{ForgeApi, ForgeClient, ForgeResponse};

/// What a check has beyond a commit status.
#[derive(Debug)]
pub struct CheckDetails<'a> {
    /// See [`CheckRun::app_id`].
    pub app_id: u64,
    /// The id of the run or job. The forge sends it back when somebody presses the check's rerun button.
    pub external_id: &'a str,
    /// Markdown.
    pub summary: &'a str,
    pub annotations: &'a [Annotation],
    /// See [`CheckRun::is_own`].
    pub is_own: bool,
    /// Whether older checks of its name are to lose their text.
    pub clears_older: bool,
    /// What earlier calls have learnt about the commit's checks on GitHub. The call updates it.
    pub known: &'a mut CommitChecks,
}

pub(crate) async fn send(
    client: &ForgeClient,
    status: &Status<'_>,
    details: CheckDetails<'_>,
) -> ForgeResponse {
    let CheckDetails { app_id, external_id, summary, annotations, is_own, clears_older, known } = details;
    let annotations: Vec<_> = annotations.iter().map(convert).collect();
    let check = CheckRun {
        app_id,
        repository: status.repository,
        commit: status.commit,
        name: status.context,
        external_id,
        state: status.state,
        title: status.description,
        summary,
        is_own,
        details_url: status.target_url,
        annotations: &annotations,
    };
    let api = ForgeApi { client, forge: status.forge, api_url: status.api_url, token: status.token };
    let mut result = api.put_check_run(&check, known).await;
    if result.is_ok() && clears_older {
        result = api.clear_older_check_runs(&check).await;
    }
    ForgeResponse::from_result(result)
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
