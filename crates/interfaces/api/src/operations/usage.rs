//! Reports what builds have cost, as JSON and as CSV.

use std::ops::Range;

use chrono::{Months, NaiveDate, NaiveTime};
use domain::{RepoId, RepoName, Timestamp};
use warp::http::header;
use warp::reply::Response;

use crate::call::Call;
use crate::context::Context;
use crate::declaration::QueryParam;
use crate::dto::{UsageRow, UsageView};
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::Problem;
use crate::response;
use api_model::operations::usage::CSV;
pub use api_model::operations::usage::{GetUsage, GetUsageCsv};

const DAY_MS: u64 = 24 * 3_600_000;
/// Without a month, the runs of this many days are searched for waste.
const RECENT_DAYS: u64 = 30;

struct Filters {
    repo: Option<RepoId>,
    /// A month, a year, or empty.
    month: String,
    period: Range<Timestamp>,
}

endpoint!(GetUsage => get_usage);

async fn get_usage(call: &Call<'_, GetUsage>) -> Result<UsageView, Problem> {
    let params = call.params();
    let Filters { repo, month, period } = filters(call, &params.repo, &params.month)?;
    let wants_waste = params.waste.is_true()?;
    let items = call.queries().scan(move |queries| queries.usage_rows(repo, &month)).await?;
    let runs = call.runs();
    let sizes = runs.size_advice(repo).await?;
    let waste = if wants_waste { Some(Box::pin(runs.waste(repo, period)).await) } else { None };
    Ok(UsageView { items, sizes, waste })
}

endpoint!(GetUsageCsv => get_usage_csv);

async fn get_usage_csv(call: &Call<'_, GetUsageCsv>) -> Result<RawResponse, Problem> {
    let params = call.params();
    let Filters { repo, month, .. } = filters(call, &params.repo, &params.month)?;
    let table = call.queries().scan(move |queries| to_csv(queries.usage_rows(repo, &month))).await?;
    let mut answer =
        response::with_content_type(Response::new(table.map_err(Problem::internal)?.into()), CSV);
    response::set_header(&mut answer, header::CONTENT_DISPOSITION, "attachment; filename=\"usage.csv\"");
    Ok(RawResponse(answer))
}

fn filters(
    call: &Context<'_>,
    repo: &QueryParam<'_, String>,
    month: &QueryParam<'_, String>,
) -> Result<Filters, Problem> {
    let repo = repo.parse::<RepoName>()?.map(|name| call.repo(&name)).transpose()?;
    let month = month.text().unwrap_or_default().trim().to_owned();
    let period = parse_period(&month, clock::now())
        .ok_or_else(|| Problem::invalid("month", "expected a month such as 2026-03, or a year"))?;
    Ok(Filters { repo, month, period })
}

#[doc(hidden)]
pub fn parse_period(month: &str, now: Timestamp) -> Option<Range<Timestamp>> {
    if month.is_empty() {
        // The id of a new run can be ahead of this node's clock.
        return Some(Timestamp(now.0.saturating_sub(RECENT_DAYS * DAY_MS))..now.plus_millis(DAY_MS));
    }
    let is_year = month.len() == 4;
    let day = if is_year { format!("{month}-01-01") } else { format!("{month}-01") };
    let first = day.parse::<NaiveDate>().ok().filter(|date| date.to_string() == day)?;
    let end = first.checked_add_months(Months::new(if is_year { 12 } else { 1 }))?;
    let midnight = |date: NaiveDate| {
        Timestamp(u64::try_from(date.and_time(NaiveTime::MIN).and_utc().timestamp_millis()).unwrap_or(0))
    };
    Some(midnight(first)..midnight(end))
}

#[doc(hidden)]
pub fn to_csv(rows: Vec<UsageRow>) -> csv::Result<Vec<u8>> {
    let mut table = csv::WriterBuilder::new().has_headers(false).from_writer(Vec::new());
    table.write_record([
        "month",
        "repo",
        "workflow",
        "attempts",
        "machine_seconds",
        "waiting_seconds",
        "processor_seconds",
    ])?;
    for row in rows {
        let seconds = [row.machine_seconds, row.waiting_seconds, row.processor_seconds];
        table.serialize((row.month, as_text(row.repo), as_text(row.workflow), row.attempts, seconds))?;
    }
    table.into_inner().map_err(|error| error.into_error().into())
}

fn as_text(name: String) -> String {
    // In some languages, a spreadsheet begins a new cell after a semicolon.
    let name = name.replace(|c: char| c == ';' || c.is_control(), " ");
    let begins_with_letter = name.trim_start_matches('.').chars().next().is_none_or(char::is_alphabetic);
    if begins_with_letter { name } else { format!("'{name}") }
}
