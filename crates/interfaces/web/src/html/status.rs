//! The status of a run, job or step. Each status has an icon and a label, so that pages never rely on colour
//! alone.

use maud::{Markup, html};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    Waiting,
    Queued,
    Held,
    Paused,
    Running,
    /// Has not ended, but can no longer succeed.
    Failing,
    Succeeded,
    /// Has succeeded, but jobs were skipped because no node has their labels.
    Partial,
    Failed,
    TimedOut,
    Lost,
    /// A reviewer has said no. For programs and forges, that is a failure.
    Rejected,
    Cancelled,
    Skipped,
}

impl Status {
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Self::Waiting => "Waiting",
            Self::Queued => "Queued",
            Self::Held => "Waiting for approval",
            Self::Paused => "Paused",
            Self::Running => "Running",
            Self::Failing => "Failing",
            Self::Succeeded => "Succeeded",
            Self::Partial => "Succeeded in part",
            Self::Failed => "Failed",
            Self::TimedOut => "Timed out",
            Self::Lost => "Lost",
            Self::Rejected => "Rejected",
            Self::Cancelled => "Cancelled",
            Self::Skipped => "Skipped",
        }
    }

    /// Returns the CSS class that sets `--tone`. The same name selects the icon in symbols.svg.
    #[must_use]
    pub fn class(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Queued => "queued",
            Self::Held | Self::Paused | Self::Partial => "held",
            Self::Running => "running",
            Self::Succeeded => "succeeded",
            Self::Failing | Self::Failed | Self::TimedOut | Self::Lost => "failed",
            Self::Rejected | Self::Cancelled => "cancelled",
            Self::Skipped => "skipped",
        }
    }

    #[must_use]
    pub fn is_failure(self) -> bool {
        matches!(self, Self::Failing | Self::Failed | Self::TimedOut | Self::Lost)
    }

    #[must_use]
    pub fn icon(self) -> Markup {
        html! {
            svg.icon.(self.class()) role="img" aria-label=(self.label()) { use href={ "#icon-" (self.class()) } {} }
        }
    }

    #[must_use]
    pub fn pill(self) -> Markup {
        self.pill_with(self.label())
    }

    /// Renders a pill with custom text in this status's colour.
    #[must_use]
    pub fn pill_with(self, words: &str) -> Markup {
        html! { span.pill.(self.class()) { (words) } }
    }
}
