//! The tabs of a run. All are in its page, and the address's fragment chooses the one that run.css shows.

use domain::RunId;
use maud::{Markup, html};

pub(super) const ARTIFACTS: &str = "artifacts";

/// The id and the title of each tab.
const TABS: [(&str, &str); 5] = [
    ("jobs", "Jobs"),
    ("tests", "Tests"),
    (ARTIFACTS, "Artifacts"),
    ("times", "Timing"),
    ("details", "Details"),
];

/// Renders the row of tabs, with links to the page at `path`.
fn links(path: &str, artifacts: usize) -> Markup {
    html! {
        nav.tabs.run-tabs aria-label="Parts of this run" {
            @for (id, title) in TABS {
                a href={ (path) "#" (id) } {
                    (title)
                    @if id == ARTIFACTS && artifacts > 0 { " " span.count { (artifacts) } }
                }
            }
        }
    }
}

/// Renders the tabs above a job's log.
pub(crate) fn links_to(run: RunId) -> Markup {
    links(&format!("/runs/{run}"), 0)
}

/// Takes what the tabs hold, in their order, and the number of artifacts.
pub(super) fn panels(contents: [Markup; TABS.len()], artifacts: usize) -> Markup {
    html! {
        div #panels {
            (links("", artifacts))
            @for ((id, _), content) in TABS.into_iter().zip(contents) { div.panel id=(id) { (content) } }
        }
    }
}
