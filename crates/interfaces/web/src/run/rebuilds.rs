//! The statements about a run's artifacts, and the rebuilds of its jobs.

use api::dto::{RebuildResult, RunArtifactView};
use domain::AttemptId;
use maud::{Markup, html};

use super::RunPage;
use crate::fragments::statement_link;
use crate::html::Status;
use crate::html::widgets::table_card;

impl RunPage<'_> {
    pub(super) fn provenance(&self, artifact: &RunArtifactView) -> Markup {
        let Ok(attempt) = artifact.attempt.parse::<AttemptId>() else { return html! {} };
        html! {
            @if let Some(why) = self.queries.why_unsigned(attempt) { span.muted { "No statement: " (why) } }
            @else { (statement_link(&artifact.attempt, &artifact.name)) }
            @if self.queries.check_rebuildable(attempt.job).is_ok() { " " (self.job_button(attempt.job, "rebuild", "Rebuild")) }
        }
    }

    pub(super) fn rebuilds(&self) -> Markup {
        let rows = html! {
            @for one in &self.view.rebuilds {
                @let (status, is_compared) = match one.result {
                    RebuildResult::Pending => (Status::Running, false),
                    RebuildResult::Reproduced => (Status::Succeeded, true),
                    RebuildResult::Differs => (Status::Failed, true),
                    RebuildResult::Failed => (Status::Failed, false),
                };
                tr {
                    td { a href={ "/runs/" (one.id) } { (one.job) } }
                    td.prose { (status.icon()) " " @if is_compared { a href={ "/compare/" (one.id) } { (one.describe()) } } @else { (one.describe()) } }
                }
            }
        };
        html! { @if !self.view.rebuilds.is_empty() { (table_card("Rebuilds", &["Job", "Result"], "", rows)) } }
    }
}
