//! `troupe run watch`: follows a run until it ends, as lines or as JSON.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{IsTerminal as _, Write as _};

use domain::RunId;

use super::event_stream::{ReconnectPolicy, to_stderr};
use super::hints::WhyHint;
use super::live_view::LiveView;
use super::run_stream::RunStream;
use super::target::job_status;
use super::{Client, Failure, colour, failed_jobs, output, run_view, table};
use api_model::dto::RunView;

#[derive(Debug, Clone, Copy)]
pub struct WatchOptions {
    pub json: bool,
    pub fail_fast: bool,
}

impl WatchOptions {
    fn stops_at(self, run: &RunView) -> bool {
        run.outcome.is_some() || self.fail_fast && run.failing
    }
}

/// Follows the run, and returns the exit code: 1 if it did not succeed.
pub async fn run(client: &Client, id: RunId, options: WatchOptions) -> Result<u8, Failure> {
    Ok(u8::from(follow(client, id, options).await?.outcome.as_deref() != Some("succeeded")))
}

/// Shows the run until it is finished, or with `fail_fast` until it can no longer succeed. Returns its last state.
pub async fn follow(client: &Client, id: RunId, options: WatchOptions) -> Result<RunView, Failure> {
    let json = options.json;
    // Fail at once if the run is unknown or the node is unreachable. Only later failures are retried.
    let first = run_view::fetch(client, id).await?;
    if !json {
        run_view::print_warnings(&first);
    }

    let run = if !json && std::io::stdout().is_terminal() {
        LiveView::new(client).follow(id, |run| options.stops_at(run)).await?
    } else {
        print_events(client, id, options).await?
    };
    if !json {
        let outcome = run.outcome.as_deref().unwrap_or("failing");
        if let Some(error) = &run.error {
            output::notice(error);
        }
        failed_jobs::explain(client, id, &run).await;
        writeln!(
            std::io::stdout(),
            "run {} {}",
            table::sanitize(&run.id),
            colour::paint_state(&table::sanitize(outcome))
        )?;
        run_view::suggest_next(id, &run, true);
    }
    Ok(run)
}

async fn print_events(client: &Client, id: RunId, options: WatchOptions) -> Result<RunView, Failure> {
    let mut events = RunStream::new(client, id, ReconnectPolicy::default(), to_stderr());
    let mut shown = BTreeMap::new();
    let mut last = None;
    let mut hint = WhyHint::default();
    let mut slow_attempts = BTreeSet::new();
    loop {
        let run = events.next().await?;
        // After a broken connection, the first event may repeat what was already printed.
        if options.json && last.as_ref() != Some(&run) {
            output::print_json_line(&run)?;
        } else if !options.json {
            print_changes(&run, &mut shown)?;
            for job in &run.jobs {
                if let Some(overrun) = job.overrun
                    && slow_attempts.insert((job.id.clone(), job.attempts))
                {
                    output::notice(&format!("job {} is {}", table::one_line(&job.key), overrun.describe()));
                }
            }
            if let Some(hint) = hint.next(&run.jobs) {
                output::notice(&hint);
            }
        }
        if options.stops_at(&run) {
            return Ok(run);
        }
        last = Some(run);
    }
}

fn print_changes(run: &RunView, shown: &mut BTreeMap<String, String>) -> Result<(), Failure> {
    let mut out = std::io::stdout();
    for job in &run.jobs {
        // Print the reason only once the job has ended: why a job waits changes often.
        let why = job.reason.as_deref().filter(|_| job.outcome.is_some());
        let now = format!("{}{}", job_status(job), why.map(|why| format!(": {why}")).unwrap_or_default());
        if shown.insert(job.id.clone(), now.clone()).as_ref() != Some(&now) {
            writeln!(
                out,
                "{} {} {}",
                table::sanitize(&job.id),
                table::sanitize(&job.key),
                table::sanitize(&now)
            )?;
        }
    }
    Ok(())
}
