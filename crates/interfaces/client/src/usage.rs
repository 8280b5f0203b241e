//! `troupe usage`: shows what builds cost.

use std::io::Write as _;

use common::duration;

use super::api_client::ApiRequest;
use super::{Client, Failure, output, table};
use api_model::dto::{UsageRow, UsageView, WasteView};
use api_model::operations::usage::{GetUsage, GetUsageCsv};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Count only this repository.
    #[arg(long)]
    repo: Option<String>,
    /// Count only this month or year, in UTC: 2026-03 or 2026.
    #[arg(long)]
    month: Option<String>,
    /// Print CSV for a spreadsheet, with the times in seconds.
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    /// Search for waste with --json too. The table always comes with that search.
    #[arg(long, conflicts_with = "csv")]
    waste: bool,
}

pub async fn run(client: &Client, Args { repo, month, csv, waste }: Args, json: bool) -> Result<u8, Failure> {
    if csv {
        let mut body = client.send(&ApiRequest::new(&GetUsageCsv { repo, month })).await?.bytes_stream();
        while let Some(bytes) = client.next_bytes(&mut body).await? {
            output::Results.write_all(&bytes)?;
        }
        return Ok(0);
    }
    let answer = client.call(&GetUsage { repo, month, waste: (waste || !json).then_some(true) }).await?;
    if json {
        return output::print_json(&answer).map(|()| 0);
    }
    let UsageView { items, sizes, waste } = answer.parse()?;
    if items.is_empty() {
        output::notice("no job has ended in this time");
    } else {
        let columns = ["month", "repo", "workflow", "attempts", "machine", "waiting", "processor"];
        table::print(&columns, items.into_iter().map(row))?;
    }
    for one in sizes {
        output::notice(&table::one_line(&format!(
            "job {} of {} in {}: {}",
            one.key, one.workflow, one.repo, one.advice
        )));
    }
    for line in waste.iter().flat_map(WasteView::describe) {
        output::notice(&table::one_line(&line));
    }
    Ok(0)
}

fn row(usage: UsageRow) -> Vec<String> {
    let time = |seconds: u64| duration::format(seconds.saturating_mul(1000));
    vec![
        usage.month,
        table::or_dash(Some(&usage.repo)),
        table::or_dash(Some(&usage.workflow)),
        usage.attempts.to_string(),
        time(usage.machine_seconds),
        time(usage.waiting_seconds),
        time(usage.processor_seconds),
    ]
}
