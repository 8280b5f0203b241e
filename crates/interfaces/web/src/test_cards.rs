//! The cards of a repository's page with its flakiest and slowest tests, and the times of its workflows.

use api::dto::{RepoTestsView, WorkflowTimesView, format_millis};
use common::text::count;
use maud::{Markup, html};

use crate::html::widgets::table_card;
use crate::test_history;

const CHART_HEIGHT: u64 = 24;
const BAR_STEP: usize = 5;

pub(super) fn render(view: &RepoTestsView) -> Markup {
    let flaky = html! {
        @for test in &view.flaky {
            tr { td.long { a href=(test_history::url(&view.repo, &test.name)) { (test.name) } } td { (test.commits) } td { a href={ "/runs/" (test.run) } { (test.job) } } }
        }
    };
    let slowest = html! {
        @for test in &view.slowest {
            tr { td.long { a href=(test_history::url(&view.repo, &test.name)) { (test.name) } } td.number { (format_millis(test.millis.into())) } td { (test.job) } }
        }
    };
    let times = html! {
        @for one in &view.workflows {
            tr {
                td { (crate::fragments::short_workflow(&one.path)) }
                td.number { (format_millis(one.median())) }
                td.number { (one.describe_change().unwrap_or_default()) }
                td { (chart(one)) }
            }
        }
    };
    html! {
        div #tests {
            div.columns {
                (table_card("Flakiest tests", &["Test", "Flaky commits", "Latest job"], "No test has both passed and failed on one commit.", flaky))
                (table_card("Slowest tests", &["Test", "Time", "Job"], "No job has left a JUnit report.", slowest))
            }
            @if !view.workflows.is_empty() { (table_card("Workflow times", &["Workflow", "Median", "Change", "Successful runs"], "", times)) }
            @if view.unread > 0 { p.muted { "The test results of " (count(view.unread as usize, "attempt")) " are left out." } }
        }
    }
}

fn chart(times: &WorkflowTimesView) -> Markup {
    let longest = times.millis.iter().copied().max().unwrap_or(0).max(1);
    let label = format!("{}, the longest {}", count(times.millis.len(), "run"), format_millis(longest));
    html! {
        svg.trend role="img" aria-label=(label) width=(times.millis.len() * BAR_STEP) height=(CHART_HEIGHT) {
            @for (at, millis) in times.millis.iter().enumerate() {
                @let height = (millis * CHART_HEIGHT / longest).max(1);
                rect x=(at * BAR_STEP) y=(CHART_HEIGHT - height) width=(BAR_STEP - 1) height=(height) { title { (format_millis(*millis)) } }
            }
        }
    }
}
