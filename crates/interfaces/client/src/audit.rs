//! `troupe audit`: prints audit records as JSON lines, newest first.

use common::duration;
use serde_json::Value;

use super::{Client, Failure, output, table, times};
use api_model::operations::audit::ListAudit;
use api_model::page;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// Print only records that are at most this old, such as 30m, 24h or 7d.
    #[arg(long, value_name = "TIME", value_parser = duration::parse_seconds::<u64>)]
    since: Option<u64>,
    /// Print only records of this person, or of token:NAME.
    #[arg(long, value_name = "WHO")]
    actor: Option<String>,
    /// Print only records of this repository, or of a prefix such as 'acme/*'.
    #[arg(long)]
    repo: Option<String>,
    /// Print only actions that begin with this text, such as secret or secret.put.
    #[arg(long, value_name = "TEXT")]
    action: Option<String>,
    /// Print at most this many records [default: all].
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    limit: Option<u32>,
}

pub async fn run(client: &Client, args: Args) -> Result<u8, Failure> {
    let Args { since, actor, repo, action, limit } = args;
    let since = since.map(|seconds| times::now().saturating_sub(seconds.saturating_mul(1000)));
    let mut request = ListAudit { since, actor, repo, action, ..ListAudit::default() };
    let mut remaining = limit.map_or(usize::MAX, |limit| limit as usize);
    loop {
        request.limit = Some(remaining.min(page::MAX_LIMIT));
        let page = client.call(&request).await?.raw_page()?;
        for record in page.items.iter().take(remaining) {
            output::write_json(&mut std::io::stdout(), &to_line(record))?;
        }
        remaining = remaining.saturating_sub(page.items.len());
        // An empty page is not the end: the node searches only a few archives per request.
        if remaining == 0 || page.next.is_none() {
            return Ok(0);
        }
        request.cursor = page.next;
    }
}

/// Formats a record as JSON. Escapes the terminal controls that JSON allows in strings, so that the line is both
/// safe to show and exact.
pub fn to_line(record: &Value) -> String {
    let mut line = String::new();
    for c in record.to_string().chars() {
        if table::is_terminal_control(c) {
            line.push_str(&format!("\\u{:04x}", u32::from(c)));
        } else {
            line.push(c);
        }
    }
    line
}
