//! `troupe run watch`: follows a run until it ends, as lines or as JSON.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use domain::RunId;

use super::event_stream::{ReconnectPolicy, to_stderr};
use super::hints::WhyHint;
use super::live_view::LiveView;
use super::run_stream::RunStream;
use super::target::job_status;
use super::{Client, Failure, colour, failed_jobs, output, run_view, table};
use api_model::dto::RunView;

/// Follows the run until it is finished. Returns the exit code: 1 if it did not succeed.
pub async fn run(client: &Client, id: RunId, json: bool) -> Result<u8, Failure> {
    Ok(run_view::exit_code(follow(client, id, json).await?.outcome.as_deref()))
}

/// Shows the run until it is finished, and returns it.
pub async fn follow(client: &Client, id: RunId, json: bool) -> Result<RunView, Failure> {
    // Fail at once if the run is unknown or the node is unreachable. Only later failures are retried.
    run_view::fetch(client, id).await?;
    let run = if !json && std::io::stdout().is_terminal() {
        LiveView::new(client).follow(id).await?
    } else {
        print_until_finished(client, id, json).await?
    };
    if !json {
        let outcome = run.outcome.as_deref().unwrap_or_default();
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

async fn print_until_finished(client: &Client, id: RunId, json: bool) -> Result<RunView, Failure> {
    let mut events = RunStream::new(client, id, ReconnectPolicy::default(), to_stderr());
    let (mut shown, mut last, mut hint) = (BTreeMap::new(), None, WhyHint::default());
    loop {
        let run = events.next().await?;
        // After a broken connection, the first event may repeat what was already printed.
        if json && last.as_ref() != Some(&run) {
            output::print_json_line(&run)?;
        } else if !json {
            print_changes(&run, &mut shown)?;
            if let Some(hint) = hint.next(&run.jobs) {
                output::notice(&hint);
            }
        }
        if run.outcome.is_some() {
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
