//! The live view of a run on a terminal: one line per job, redrawn as the job changes and as time passes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use common::duration;
use domain::RunId;
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::event_stream::{Notifier, ReconnectPolicy};
use super::hints::WhyHint;
use super::run_stream::RunStream;

use super::target::job_status;
use super::{Client, Failure, colour, jobs, table, times};
use api_model::dto::{JobView, RunView};

/// How often to redraw between events, to keep the spinners and elapsed times moving.
const REDRAW_INTERVAL: Duration = Duration::from_millis(200);

pub struct LiveView {
    client: Client,
    terminal: MultiProgress,
    lines: BTreeMap<String, ProgressBar>,
}

impl LiveView {
    #[must_use]
    pub fn new(client: &Client) -> Self {
        let terminal = MultiProgress::with_draw_target(ProgressDrawTarget::stdout());
        Self { client: client.clone(), terminal, lines: BTreeMap::new() }
    }

    /// Redraws the view until `is_last` accepts the run, and leaves the final lines on the terminal.
    pub async fn follow(mut self, id: RunId, is_last: impl Fn(&RunView) -> bool) -> Result<RunView, Failure> {
        let terminal = self.terminal.clone();
        let notify: Notifier = Arc::new(move |text: &str| {
            // Ignore write errors: if the terminal is gone, there is nowhere to report them.
            drop(terminal.println(format!("troupe: {}", table::sanitize(text))));
        });
        let mut events = RunStream::new(&self.client, id, ReconnectPolicy::default(), Arc::clone(&notify));
        let mut hint = WhyHint::default();
        let mut clock = tokio::time::interval(REDRAW_INTERVAL);
        let mut run: Option<RunView> = None;
        loop {
            let mut next = pin!(events.next());
            let now = loop {
                tokio::select! {
                    changed = &mut next => break changed?,
                    _ = clock.tick() => if let Some(run) = &run { self.draw(run) },
                }
            };
            if let Some(hint) = hint.next(&now.jobs) {
                notify(&hint);
            }
            self.draw(&now);
            if is_last(&now) {
                // A line that is dropped unfinished would be erased.
                self.lines.values().filter(|line| !line.is_finished()).for_each(ProgressBar::abandon);
                // The last line has no newline yet.
                println!();
                return Ok(now);
            }
            run = Some(now);
        }
    }

    fn draw(&mut self, run: &RunView) {
        let width = run.jobs.iter().map(|job| table::sanitize(&job.key).chars().count()).max().unwrap_or(0);
        let now = times::now();
        for job in &run.jobs {
            let line = self.lines.entry(job.id.clone()).or_insert_with(|| {
                self.terminal.add(ProgressBar::new_spinner().with_style(style("{spinner} {wide_msg}")))
            });
            if line.is_finished() {
                continue;
            }
            let text = job_line(job, width, now, colour::paint_state);
            if job.outcome.is_some() {
                line.set_style(style("  {wide_msg}"));
                line.finish_with_message(text);
            } else {
                line.set_message(text);
                line.tick();
            }
        }
    }
}

/// Builds a progress bar style, falling back to the default spinner if the template is invalid.
fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_spinner())
}

/// Formats one job's line: key, state, node, elapsed time, and the reason for waiting or failing. The time is
/// that spent in the current state or, for a finished job, its run time.
pub fn job_line(job: &JobView, width: usize, now: u64, paint: fn(&str) -> String) -> String {
    let since = match job.state.as_str() {
        "running" | "finished" => job.started_at,
        "placed" => job.placed_at,
        _ => job.queued_at,
    };
    let until = job.finished_at.unwrap_or(now);
    let elapsed = since.map_or_else(|| "-".to_owned(), |since| duration::format(until.saturating_sub(since)));
    let again = if job.attempts > 1 { format!("  attempt {}", job.attempts) } else { String::new() };
    let why = jobs::reason(job).map(|why| format!("  {}", table::sanitize(&why))).unwrap_or_default();
    let key = table::sanitize(&job.key);
    let node = table::sanitize(jobs::current_node(job).unwrap_or("-"));
    let state = paint(&format!("{:<9}", table::sanitize(everyday_status(job))));
    format!("{key:width$}  {state}  {node:<12}  {elapsed:<6}{again}{why}")
}

/// Avoids the scheduler's names for a job's states. The line's reason says what the job waits for.
fn everyday_status(job: &JobView) -> &str {
    match job_status(job) {
        "held" | "deciding" => "waiting",
        "placed" => "starting",
        other => other,
    }
}
