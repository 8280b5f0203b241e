//! `troupe run watch`: follows a run until it ends, as lines or as JSON.
//!
//! Must not depend on how the server produces events.

use std::collections::BTreeMap;
use std::io::{IsTerminal as _, Write as _};

use domain::RunId;

use super::events::Events;
use super::follow::{Patience, to_stderr};
use super::hints::WhyHint;
use super::live::Live;
use super::table::{self, plain};
use super::target::standing;
use super::{Client, Failure, colour, runs};
use crate::api::dto::RunView;

/// Follows the run until it is finished. Returns the exit code: 1 if it did not succeed.
pub async fn run(client: &Client, id: RunId, json: bool) -> Result<u8, Failure> {
    // Fail at once if the run or the node does not exist; retry only what breaks later.
    runs::fetch(client, id).await?;
    let run = if !json && std::io::stdout().is_terminal() {
        Live::new(client).follow(id).await?
    } else {
        lines(client, id, json).await?
    };
    if !json {
        let outcome = run.outcome.as_deref().unwrap_or_default();
        if let Some(error) = &run.error {
            table::say(error);
        }
        writeln!(std::io::stdout(), "run {} {}", plain(&run.id), colour::state(&plain(outcome)))?;
        runs::suggest_next(&run);
    }
    Ok(runs::exit_code(run.outcome.as_deref()))
}

async fn lines(client: &Client, id: RunId, json: bool) -> Result<RunView, Failure> {
    let mut events = Events::of(client, id, Patience::default(), to_stderr());
    let (mut shown, mut last, mut hint) = (BTreeMap::new(), None, WhyHint::default());
    loop {
        let run = events.next().await?;
        // After a broken connection, the first event may repeat what was already printed.
        if json && last.as_ref() != Some(&run) {
            table::line(&run)?;
        } else if !json {
            changes(&run, &mut shown)?;
            if let Some(hint) = hint.next(&run.jobs) {
                table::say(&hint);
            }
        }
        if run.outcome.is_some() {
            return Ok(run);
        }
        last = Some(run);
    }
}

fn changes(run: &RunView, shown: &mut BTreeMap<String, String>) -> Result<(), Failure> {
    let mut out = std::io::stdout();
    for job in &run.jobs {
        // Print the reason only once the job has ended: why a job waits changes often.
        let why = job.reason.as_deref().filter(|_| job.outcome.is_some());
        let now = format!("{}{}", standing(job), why.map(|why| format!(": {why}")).unwrap_or_default());
        if shown.insert(job.id.clone(), now.clone()).as_ref() != Some(&now) {
            writeln!(out, "{} {} {}", plain(&job.id), plain(&job.key), plain(&now))?;
        }
    }
    Ok(())
}
