//! What builds cost: the page of all workflows, and the charts of one attempt.

mod trends;

use api::Problem;
use api::dto::{UsageRow, UsageView};
use api::operations::usage::GetUsage;
use common::{duration, size};
use domain::{Attempt, Resources};
use maud::{Markup, html};

use crate::fragments::short_workflow;
use crate::html::chart::{Chart, Column, Scale};
use crate::html::widgets::{card, fact, omitted_count, options, table_card};
use crate::html::{Page, Section, Status};
use crate::visit::{Visit, non_empty, parse, url};

const MAX_MONTHS: usize = 3;
const MAX_ROWS: usize = 200;

pub(super) async fn page(visit: &Visit) -> Result<Page, Problem> {
    let repo = visit.query("repo");
    let month = visit.query("month");
    let queries = visit.queries();
    let UsageView { items, sizes, waste } =
        visit.get(GetUsage { repo: non_empty(repo), month: non_empty(month), waste: Some(true) }).await?;
    let only = non_empty(repo).map(|name| queries.resolve_repo(&parse("repository", &name)?)).transpose()?;
    // The filter offers all months, whichever one is chosen.
    let totals = if month.is_empty() {
        trends::monthly_totals(&items)
    } else {
        queries.scan(move |queries| trends::monthly_totals(&queries.usage_rows(only, ""))).await?
    };
    let waste = waste.unwrap_or_default();
    let charts = trends::cards(visit.now, month, &totals, &waste);
    let periods = trends::periods(&totals, month);
    let months = Vec::from_iter(items.chunk_by(|one, other| one.month == other.month));
    let shown = if month.is_empty() && repo.is_empty() { MAX_MONTHS } else { months.len() };
    let repos = queries.repo_names().map(|(name, _)| (name.as_str(), name.as_str()));
    let advice = html! {
        @for one in sizes.iter().take(MAX_ROWS) {
            tr { td { (one.repo) } td { (short_workflow(&one.workflow)) } td { a href={ "/jobs/" (one.job) } { (one.key) } } td { (one.advice) } }
        }
    };
    let findings = waste.describe();
    let waste_title = format!("Waste in {}", if month.is_empty() { "the last 30 days" } else { month });
    let waste_list = html! {
        ul.rows { @for line in findings.iter().take(MAX_ROWS) { li.row { div.grow { (line) } } } }
        (omitted_count(findings.len(), MAX_ROWS))
    };
    let body = html! {
        div.heading {
            h1 { "Usage" }
            div.actions {
                a.button href=(url("/usage.csv", [("repo", repo), ("month", month)])) { "Download CSV" }
            }
        }
        form.filters role="search" {
            label.field { "Repository" select name="repo" { (options([("", "Any")].into_iter().chain(repos), repo)) } }
            label.field { "Period" select name="month" { (options([("", "Latest")].into_iter().chain(periods.iter().map(|one| (*one, *one))), month)) } }
            button { "Filter" }
        }
        (charts)
        @if !findings.is_empty() { (card(&waste_title, waste_list)) }
        @if !sizes.is_empty() { (table_card("Jobs whose size is far from their need", &["Repository", "Workflow", "Job", "Finding"], "", advice)) }
        (omitted_count(sizes.len(), MAX_ROWS))
        @if months.is_empty() { div.card { p.empty { (visit.unless_roleless("No job has ended in this time.")) } } }
        @for rows in months.iter().take(shown) { (month_card(rows)) }
        @if months.len() > shown { p.muted { "To see earlier months, choose a period." } }
    };
    Ok(Page::new(Section::Usage, "Usage", body))
}

fn month_card(rows: &[UsageRow]) -> Markup {
    let body = html! {
        ul.rows {
            @if rows.len() > 1 { @for total in trends::monthly_totals(rows) { (usage_row("Total", &total)) } }
            @for row in rows.iter().take(MAX_ROWS) { (usage_row(if row.repo.is_empty() { "Ad hoc jobs" } else { &row.repo }, row)) }
        }
        (omitted_count(rows.len(), MAX_ROWS))
    };
    card(&rows[0].month, body)
}

/// Not a row of a table, so that the figures wrap on a phone.
fn usage_row(name: &str, row: &UsageRow) -> Markup {
    html! {
        li.row.usage-row {
            div.grow { b { (name) } " " span title=(row.workflow) { (short_workflow(&row.workflow)) } }
            dl.facts {
                (fact("Machine time", trends::seconds(row.machine_seconds)))
                (fact("Waiting time", trends::seconds(row.waiting_seconds)))
                (fact("Processor time", trends::seconds(row.processor_seconds)))
                (fact("Attempts", row.attempts))
                (fact("Failure rate", trends::failure_rate(row.failed, row.succeeded).map_or_else(|| "unknown".to_owned(), trends::percent)))
            }
        }
    }
}

/// Plots the processor and the memory over an attempt's time. Empty if they were not measured.
pub(super) fn charts(attempt: &Attempt) -> Markup {
    let Some(used) = attempt.resource_use() else {
        return Markup::default();
    };
    let until = &duration::format(used.millis);
    let chart = |caption: String, value: fn(&Resources) -> u32, unit: fn(u64) -> String, scale| {
        let column = |sample| Column {
            parts: vec![(Status::Running, value(sample).into())],
            tooltip: unit(value(sample).into()),
        };
        let columns = &Vec::from_iter(used.samples.iter().map(column));
        // One column shows nothing that the caption does not say.
        if columns.len() > 1 {
            Chart { caption: &caption, since: "start", until, unit, scale, columns }.draw()
        } else {
            html! { p.padded { (caption) } }
        }
    };
    let cpus: fn(u64) -> String = |millis| format!("{:.2} CPUs", millis as f64 / 1000.0);
    let memory: fn(u64) -> String = |mib| size::format(mib << 20);
    let limit = |value: u32, unit: fn(u64) -> String| {
        if value == 0 { String::new() } else { format!("; the limit is {}", unit(value.into())) }
    };
    let processor = format!(
        "{} of processor time{}",
        duration::format(used.processor_millis),
        limit(used.limits.cpu_millis, cpus)
    );
    let peak =
        format!("At most {}{}", memory(used.peak().memory_mib.into()), limit(used.limits.memory_mib, memory));
    html! {
        div #used .columns {
            (card("Processor", chart(processor, |sample| sample.cpu_millis, cpus, Scale::Decimal)))
            (card("Memory", chart(peak, |sample| sample.memory_mib, memory, Scale::Binary)))
        }
    }
}
