//! `troupe cluster forget-lost`, and the list of lost logs and artifacts that other commands print.

use reqwest::Method;
use serde_json::{Value, json};

use super::failure::REFUSED;
use super::{Client, Failure, storage, table};
use crate::api::dto::{LostItem, LostOutputView};

const PATH: &str = "/v1/storage/lost";
/// A table lists at most this many logs and artifacts.
const ROWS: usize = 20;

/// Lists what has no copy any more. With `yes`, forgets it.
pub(super) async fn run(client: &Client, yes: bool, json: bool) -> Result<u8, Failure> {
    let answer: Value =
        if yes { client.call(Method::DELETE, PATH, &json!({})).await? } else { client.get(PATH).await? };
    let lost: LostOutputView = client.take(answer.clone())?;
    let Some(summary) = summary(&lost) else {
        client.print_result(&answer, "no log, artifact or cache is lost", json)?;
        return Ok(0);
    };
    if yes {
        client.print_result(&answer, &format!("forgot {summary}"), json)?;
        return Ok(0);
    }
    if json { table::pretty(&answer) } else { list(&lost) }?;
    table::say(&format!(
        "no member has a copy of {summary}; nothing was changed. If the disk of a removed node has survived, run \
         `troupe cluster reseed --config FILE` there and start it. Otherwise run this again with --yes"
    ));
    Ok(REFUSED)
}

/// Counts what is lost in words. None if nothing is.
pub(super) fn summary(lost: &LostOutputView) -> Option<String> {
    storage::counted_output(lost.logs, lost.artifacts, lost.caches)
}

/// Prints the newest logs and artifacts that are lost.
pub(super) fn list(lost: &LostOutputView) -> Result<(), Failure> {
    if lost.items.is_empty() {
        return Ok(());
    }
    let row = |item: &LostItem| {
        let what = match item.artifact.as_deref() {
            None => "log".to_owned(),
            Some("") => "files".to_owned(),
            Some(name) => format!("artifact {}", table::plain(name)),
        };
        vec![item.attempt.clone(), what]
    };
    table::table(&["attempt", "lost"], lost.items.iter().take(ROWS).map(row))?;
    match (lost.logs + lost.artifacts).saturating_sub(ROWS as u64) {
        0 => Ok(()),
        more => table::print(&format!("and {more} more; see --json")),
    }
}

/// Says what a new cluster lacks, and what to do about it.
pub(super) fn advise(lost: &LostOutputView) {
    if let Some(summary) = summary(lost) {
        table::say(&format!(
            "the new cluster will lack {summary}. To get them from another disk that has survived, run `troupe \
             cluster reseed --config FILE` on its machine once the new cluster runs. To give up the rest, run \
             `troupe cluster forget-lost`"
        ));
    }
}
