//! `troupe network hosts`.

use std::collections::{BTreeMap, BTreeSet};

use api_model::Problem;
use api_model::dto::network_records::{NetworkContactView, NetworkRecordView};
use api_model::operations::network_records::ListRunHosts;
use api_model::page::Page;
use common::text::shorten;

use crate::pagination::{self, Limit};
use crate::resolve::TargetArgs;
use crate::target::Target;
use crate::{Client, Failure, output, table};

const MAX_JOB_LIST_CHARS: usize = 200;

pub(super) async fn run(client: &Client, args: &TargetArgs, json: bool) -> Result<u8, Failure> {
    let (target, number) = args.resolve(client).await?;
    let job = if let Target::Job(job) = target { Some(job.to_string()) } else { None };
    let request =
        |limit, cursor| ListRunHosts { run: target.run().to_string(), job: job.clone(), limit, cursor };
    let mut records = pagination::fetch(client, Limit::ALL, request).await?.parse()?.items;
    records.retain(|record| number.is_none_or(|number| record.attempt == number));
    if let Some(number) = number.filter(|_| records.is_empty()) {
        return Err(Problem::not_found("attempt", &number).into());
    }
    if json {
        return output::print_json(&Page::complete(records)).map(|()| 0);
    }
    if records.is_empty() {
        output::notice("no job has started");
    } else if records.iter().any(|record| !record.contacts.is_empty()) {
        let rows = records
            .iter()
            .flat_map(|record| record.contacts.iter().map(move |one| row(job_name(record), one)));
        table::print(&COLUMNS, rows)?;
    }
    print_notes(&records);
    Ok(0)
}

pub(super) const COLUMNS: [&str; 6] = ["job", "from", "host", "protocol", "count", "result"];

pub(super) fn row(job: String, contact: &NetworkContactView) -> Vec<String> {
    let result = format!("{}{}", contact.result.as_str(), if contact.is_new { ", new" } else { "" });
    vec![
        job,
        table::one_line(&contact.origin()),
        contact.endpoint(),
        contact.protocol.clone(),
        contact.count.to_string(),
        result,
    ]
}

fn job_name(record: &NetworkRecordView) -> String {
    match record.attempt {
        1 => record.job_key.clone(),
        number => format!("{}/{number}", record.job_key),
    }
}

/// Says each thing once, because the jobs of a matrix are alike.
fn print_notes(records: &[NetworkRecordView]) {
    let mut jobs_by_caveat = BTreeMap::<_, Vec<_>>::new();
    let mut notes = BTreeSet::new();
    for record in records {
        let mut caveats = record.caveats();
        if caveats.is_empty() && record.contacts.is_empty() {
            caveats.push("No host was contacted.");
        }
        for caveat in caveats {
            jobs_by_caveat.entry(caveat).or_default().push(job_name(record));
        }
        for contact in &record.contacts {
            notes.extend(contact.objection().map(|words| format!("{}: {words}", contact.endpoint())));
            let git_ref = record.compared_with.as_ref().filter(|_| contact.is_new);
            notes.extend(git_ref.map(|name| {
                format!("a new host is one that its job has not contacted in earlier runs of {name}")
            }));
        }
    }
    for (caveat, jobs) in jobs_by_caveat {
        output::notice(&format!("{}: {caveat}", shorten(&jobs.join(", "), MAX_JOB_LIST_CHARS)));
    }
    notes.iter().for_each(|note| output::notice(note));
}
