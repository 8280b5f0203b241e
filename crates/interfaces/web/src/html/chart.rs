//! Bar charts, and the bars of a timeline.

use std::ops::Range;

use maud::{Markup, html};

use crate::html::Status;

#[derive(Debug, Clone)]
pub struct Column {
    /// The segments of the column from bottom to top. Each is drawn in the colour of its status.
    pub parts: Vec<(Status, u64)>,
    pub tooltip: String,
}

impl Column {
    fn height(&self) -> u64 {
        self.parts.iter().map(|(_, value)| value).sum()
    }
}

/// Decides which values count as round on a chart's axis.
#[derive(Debug, Clone, Copy)]
pub enum Scale {
    Decimal,
    /// For sizes.
    Binary,
    /// The number is how many of the chart's units make a second.
    Time(u64),
    /// The axis always ends at this value, such as 100 %.
    Fixed(u64),
}

/// The seconds between two labels of a time axis. Above these, it counts days.
const TIME_STEPS: [u64; 16] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 900, 1800, 3600, 7200, 18_000, 43_200];
const DAY_SECONDS: u64 = 86_400;

impl Scale {
    /// Returns the end of an axis that has room for `highest`, and whose middle is a round value.
    #[must_use]
    pub fn top(self, highest: u64) -> u64 {
        let half = highest.div_ceil(2).max(1);
        let step = match self {
            Self::Fixed(top) => return top.max(highest),
            Self::Decimal => round_up(half),
            Self::Binary => half.next_power_of_two(),
            Self::Time(per_second) if half < per_second => round_up(half),
            Self::Time(per_second) => {
                let seconds = half.div_ceil(per_second);
                let step = TIME_STEPS.into_iter().find(|step| *step >= seconds);
                per_second * step.unwrap_or_else(|| DAY_SECONDS * round_up(seconds.div_ceil(DAY_SECONDS)))
            }
        };
        2 * step
    }
}

/// Rounds up to 1, 2 or 5 times a power of ten.
fn round_up(value: u64) -> u64 {
    let power = 10_u64.pow(value.ilog10());
    [power, 2 * power, 5 * power].into_iter().find(|round| *round >= value).unwrap_or(10 * power)
}

/// A bar chart over a period of time.
#[derive(Debug, Clone)]
pub struct Chart<'a> {
    pub caption: &'a str,
    /// Label for the left end of the time axis, such as "1 hour ago".
    pub since: &'a str,
    /// Label for its right end.
    pub until: &'a str,
    pub unit: fn(u64) -> String,
    pub scale: Scale,
    pub columns: &'a [Column],
}

fn percent(part: u64, whole: u64) -> String {
    format!("{:.2}%", part as f64 * 100.0 / whole.max(1) as f64)
}

impl Chart<'_> {
    #[must_use]
    pub fn draw(&self) -> Markup {
        let top = self.scale.top(self.columns.iter().map(Column::height).max().unwrap_or(0));
        let count = self.columns.len() as u64;
        html! {
            figure.chart {
                figcaption { (self.caption) }
                div.scale aria-hidden="true" { @for value in [top, top / 2] { span { ((self.unit)(value)) } } span { "0" } }
                svg aria-hidden="true" {
                    @for (at, column) in (0..).zip(self.columns).filter(|(_, column)| column.height() > 0) {
                        svg x=(percent(at, count)) width=(percent(1, count)) {
                            title { (column.tooltip) }
                            @for (status, value, sum) in stacked(&column.parts) {
                                rect.(status.class()) width="80%" y=(percent(top - sum, top)) height=(percent(value, top)) {}
                            }
                        }
                    }
                }
                div.axis aria-hidden="true" { span { (self.since) } span { (self.until) } }
            }
        }
    }
}

/// Returns each non-zero segment as its status, its value, and the running total including that value.
fn stacked(parts: &[(Status, u64)]) -> impl Iterator<Item = (Status, u64, u64)> {
    parts.iter().filter(|(_, value)| *value > 0).scan(0, |sum, (status, value)| {
        *sum += value;
        Some((*status, *value, *sum))
    })
}

/// One segment of a job's timeline bar, such as "queued" or "running".
#[derive(Debug, Clone)]
pub struct Phase {
    pub name: &'static str,
    pub colour: Status,
    pub time: Range<u64>,
}

/// Draws a job's phases on a bar that spans the whole run. The times come from different nodes' clocks, so
/// they are clamped to `whole`.
#[must_use]
pub fn timeline(whole: &Range<u64>, phases: &[Phase]) -> Markup {
    let length = whole.end.saturating_sub(whole.start);
    let offset = |at: u64| at.saturating_sub(whole.start).min(length);
    let phases = || phases.iter().filter(|phase| !phase.time.is_empty());
    let words = |phase: &Phase| {
        format!("{} {}", phase.name, common::duration::format(phase.time.end - phase.time.start))
    };
    let words = phases().map(words).collect::<Vec<_>>().join(", ");
    html! {
        @if !words.is_empty() {
            svg.timeline role="img" {
                title { (words) }
                @for phase in phases() {
                    @let from = offset(phase.time.start);
                    @let to = offset(phase.time.end);
                    rect.(phase.colour.class()) x=(percent(from, length)) width=(percent(to - from, length)) height="100%" {}
                }
            }
        }
    }
}
