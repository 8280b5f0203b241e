//! Reports what builds have cost, as JSON and as CSV.

use domain::{RepoId, RepoName};
use warp::http::header;
use warp::reply::Response;

use crate::call::Call;
use crate::context::Context;
use crate::dto::{UsageRow, UsageView};
use crate::endpoint::{RawResponse, endpoint};
use crate::problem::Problem;
use crate::response;
use api_model::operations::usage::CSV;
pub use api_model::operations::usage::{GetUsage, GetUsageCsv};

endpoint!(GetUsage => get_usage);

async fn get_usage(call: &Call<'_, GetUsage>) -> Result<UsageView, Problem> {
    let (repo, month) = filters(call)?;
    let items = call.queries().scan(move |queries| queries.usage_rows(repo, &month)).await?;
    Ok(UsageView { items, sizes: call.runs().size_advice(repo).await? })
}

endpoint!(GetUsageCsv => get_usage_csv);

async fn get_usage_csv(call: &Call<'_, GetUsageCsv>) -> Result<RawResponse, Problem> {
    let (repo, month) = filters(call)?;
    let table = call.queries().scan(move |queries| to_csv(queries.usage_rows(repo, &month))).await?;
    let mut answer =
        response::with_content_type(Response::new(table.map_err(Problem::internal)?.into()), CSV);
    response::set_header(&mut answer, header::CONTENT_DISPOSITION, "attachment; filename=\"usage.csv\"");
    Ok(RawResponse(answer))
}

fn filters(call: &Context<'_>) -> Result<(Option<RepoId>, String), Problem> {
    let repo = call.request.param::<RepoName>("repo")?.map(|name| call.repo(&name)).transpose()?;
    let month = call.request.param::<String>("month")?.unwrap_or_default().trim().to_owned();
    let day = match month.len() {
        0 => return Ok((repo, month)),
        4 => format!("{month}-01-01"),
        _ => format!("{month}-01"),
    };
    match day.parse::<chrono::NaiveDate>() {
        Ok(date) if date.to_string() == day => Ok((repo, month)),
        _ => Err(Problem::invalid("month", "expected a month such as 2026-03, or a year")),
    }
}

fn to_csv(rows: Vec<UsageRow>) -> csv::Result<Vec<u8>> {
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
        table.serialize(UsageRow { repo: as_text(row.repo), workflow: as_text(row.workflow), ..row })?;
    }
    table.into_inner().map_err(|error| error.into_error().into())
}

fn as_text(name: String) -> String {
    // In some languages, a spreadsheet begins a new cell after a semicolon.
    let name = name.replace(|c: char| c == ';' || c.is_control(), " ");
    let begins_with_letter = name.trim_start_matches('.').chars().next().is_none_or(char::is_alphabetic);
    if begins_with_letter { name } else { format!("'{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_text_in_a_spreadsheet() {
        let row = |repo: &str, workflow: &str| UsageRow {
            month: "2026-03".to_owned(),
            repo: repo.to_owned(),
            workflow: workflow.to_owned(),
            attempts: 1,
            machine_seconds: 2,
            waiting_seconds: 3,
            processor_seconds: 4,
        };
        let table =
            to_csv(vec![row("1/2", "=A1"), row("a/b", ".github/a,\"b\";=1\n.yml"), row("", "")]).unwrap();
        let lines = Vec::from_iter(str::from_utf8(&table).unwrap().lines().skip(1));
        let expected = [
            "2026-03,'1/2,'=A1,1,2,3,4",
            "2026-03,a/b,\".github/a,\"\"b\"\" =1 .yml\",1,2,3,4",
            "2026-03,,,1,2,3,4",
        ];
        assert_eq!(lines, expected);
    }
}
