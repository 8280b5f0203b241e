//! `troupe cluster forget-lost`, and the list of lost logs and artifacts that other commands print.

use super::failure::EXIT_REFUSED;
use super::{Client, Failure, output, storage, table};
use api_model::dto::{LostItem, LostOutputView};
use api_model::operations::storage::{ForgetLostOutput, GetLostOutput};

/// Maximum number of lost logs and artifacts to list in a table.
const MAX_ROWS: usize = 20;

/// Lists the logs, artifacts and caches that no member has a copy of. With `yes`, makes the cluster forget
/// them.
pub async fn run(client: &Client, yes: bool, json: bool) -> Result<u8, Failure> {
    let answer =
        if yes { client.call(&ForgetLostOutput {}).await? } else { client.call(&GetLostOutput {}).await? };
    let lost = answer.parse()?;
    let Some(summary) = summary(&lost) else {
        output::print_result(&answer, "no log, artifact or cache is lost", json)?;
        return Ok(0);
    };
    if yes {
        output::print_result(&answer, &format!("forgot {summary}"), json)?;
        return Ok(0);
    }
    if json { output::print_json(&answer) } else { list(&lost) }?;
    output::notice(&format!(
        "no member has a copy of {summary}; nothing was changed. If the disk of a removed node has survived, run \
         `troupe cluster reseed --config FILE` there and start it. If a bucket has lost objects, put back what you \
         can. Otherwise run this again with --yes"
    ));
    Ok(EXIT_REFUSED)
}

/// Formats the lost counts, such as "2 logs, 1 cache". Returns `None` if nothing is lost.
pub fn summary(lost: &LostOutputView) -> Option<String> {
    storage::describe_counts(&[
        (lost.runs, "old run"),
        (lost.logs, "log"),
        (lost.artifacts, "artifact"),
        (lost.caches, "cache"),
        (lost.statements, "statement"),
    ])
}

/// Prints a table of the most recent lost logs and artifacts.
pub fn list(lost: &LostOutputView) -> Result<(), Failure> {
    if lost.items.is_empty() {
        return Ok(());
    }
    let row = |item: &LostItem| {
        let what = match item.artifact.as_deref() {
            None => "log".to_owned(),
            Some("") => "files".to_owned(),
            Some(name) => format!("artifact {}", table::sanitize(name)),
        };
        vec![item.attempt.clone(), what]
    };
    table::print(&["attempt", "lost"], lost.items.iter().take(MAX_ROWS).map(row))?;
    match (lost.logs + lost.artifacts).saturating_sub(lost.items.len().min(MAX_ROWS) as u64) {
        0 => Ok(()),
        more => output::print(&format!("and {more} more; see --json")),
    }
}

/// Warns which logs, artifacts and caches a restored or recovered cluster will lack, and what to do about it.
pub fn warn_of_lost_output(lost: &LostOutputView) {
    if let Some(summary) = summary(lost) {
        output::notice(&format!(
            "the new cluster will lack {summary}. To get them from another disk that has survived, run `troupe \
             cluster reseed --config FILE` on its machine once the new cluster runs. To give up the rest, run \
             `troupe cluster forget-lost`"
        ));
    }
}
