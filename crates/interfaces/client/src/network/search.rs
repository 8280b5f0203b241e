//! `troupe network search`.

use api_model::dto::network_records::NetworkRecordView;
use api_model::operations::network_records::SearchHosts;
use domain::HostRule;

use super::hosts;
use crate::pagination::{self, Limit, ListFormat};
use crate::{Client, Failure, output, table, times};

#[derive(Debug, clap::Args)]
pub struct Args {
    /// A name, wildcard, address or range, such as example.com, '*.example.com:443' or 10.0.0.0/8.
    #[arg(required_unless_present = "incomplete")]
    host: Option<HostRule>,
    /// Search only the jobs of this repository.
    #[arg(long, short = 'R')]
    repo: Option<String>,
    /// List the jobs that a search can miss, because their record is missing or incomplete.
    #[arg(long, conflicts_with = "host")]
    incomplete: bool,
    #[command(flatten)]
    limit: Limit,
}

pub(super) async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    let request = |limit, cursor| SearchHosts {
        limit,
        cursor,
        host: args.host.as_ref().map(ToString::to_string),
        repo: args.repo.clone(),
        incomplete: args.incomplete.then_some(true),
    };
    let answer = pagination::fetch(client, args.limit, &request).await?;
    let page = answer.parse()?;
    let code = u8::from(page.items.is_empty());
    let Some(host) = &args.host else {
        let format =
            ListFormat { noun: "such jobs", columns: &["job", "started", "why"], row: &incomplete_row };
        return format.print(&answer, json).map(|()| code);
    };
    if json {
        output::print_json(&answer)?;
    } else if !page.items.is_empty() {
        table::print(
            &[&hosts::COLUMNS[..], &["started"]].concat(),
            page.items.iter().flat_map(contact_rows),
        )?;
    }
    if page.next.is_some() {
        pagination::report_more(page.items.len());
    }
    if page.items.is_empty() {
        output::notice(&format!("no record has {host}"));
    }
    output::notice(
        "searched the jobs that have ended, in the runs that are still kept and that you may read",
    );
    output::warn(host.is_address().then_some("contacts that used a name are found only by that name"));
    let incomplete = SearchHosts { host: None, incomplete: Some(true), ..request(Some(1), None) };
    output::warn(client.get(&incomplete).await?.items.first().map(|newest| {
        format!(
            "some jobs have no whole record, most recently {} ({}); `troupe network search --incomplete` lists them",
            full_name(newest),
            times::relative(newest.started_at)
        )
    }));
    Ok(code)
}

/// Returns a name that `troupe network hosts` and `troupe logs` take.
fn full_name(record: &NetworkRecordView) -> String {
    format!("{}/{}/{}", record.run_name, record.job_key, record.attempt)
}

fn contact_rows(record: &NetworkRecordView) -> impl Iterator<Item = Vec<String>> {
    record.contacts.iter().map(move |contact| {
        let mut row = hosts::row(full_name(record), contact);
        row.push(times::relative(record.started_at));
        row
    })
}

fn incomplete_row(record: NetworkRecordView) -> Vec<String> {
    let why = record.caveats().first().copied().unwrap_or("A secret masks the name of a host.");
    vec![full_name(&record), times::relative(record.started_at), why.to_owned()]
}
