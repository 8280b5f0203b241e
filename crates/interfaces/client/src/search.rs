//! `troupe search`.

use std::io::{IsTerminal as _, stderr, stdin};
use std::path::Path;

use api_model::dto::log_search::{LogSearch, LogSearchView, SearchedLogView};
use api_model::operations::log_search::SearchLogs;
use api_model::page::MAX_LIMIT;

use crate::failure::EXIT_UNAVAILABLE;
use crate::reference::RunName;
use crate::{Client, Failure, input, output, resolve, runs};

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Find runs by title, pull request, number, commit, person, job, failed test, error or date.
    Runs(Box<RunsArgs>),
    /// Find a text in the logs of many runs, newest first.
    ///
    /// Reads all attempts, in all repositories that you may read. Exits with 1 if no log has the text, and with 5 if
    /// some log could not be read.
    Logs(LogsArgs),
}

#[derive(Debug, clap::Args)]
pub struct RunsArgs {
    /// Words that a run must all match, such as 'PR 12', TestGateway or yesterday.
    #[arg(required = true, value_name = "TEXT")]
    words: Vec<String>,
    #[command(flatten)]
    list: runs::ListArgs,
}

#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Text within one line, ignoring case. `-` reads it from standard input, which keeps a password out of the shell's
    /// history.
    #[arg(required = true)]
    text: Vec<String>,
    /// Read only runs of this repository.
    #[arg(long, short = 'R')]
    repo: Option<String>,
    /// Read only this run and its reruns.
    #[arg(long)]
    run: Option<RunName>,
    /// Read only the runs that `troupe search runs` finds for these words.
    #[arg(long, value_name = "WORDS")]
    search: Option<String>,
    /// Stop after this many logs with the text.
    #[arg(long, short = 'L', value_name = "N", default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Go on where an earlier search has stopped.
    #[arg(long)]
    cursor: Option<String>,
}

pub async fn run(client: &Client, command: Command, json: bool) -> Result<u8, Failure> {
    match command {
        Command::Runs(args) => {
            let RunsArgs { mut words, mut list } = *args;
            words.extend(list.search.take());
            list.search = Some(words.join(" "));
            runs::list(client, &list, json).await
        }
        Command::Logs(args) => search_logs(client, args, json).await,
    }
}

async fn search_logs(client: &Client, args: LogsArgs, json: bool) -> Result<u8, Failure> {
    let LogsArgs { text, repo, run, search, limit, cursor } = args;
    let run = match run {
        Some(name) => Some(resolve::run(client, &name).await?.to_string()),
        None => None,
    };
    let request = LogSearch { text: read_text(text.join(" "))?, repo, run, search, ..LogSearch::default() };
    let mut all = LogSearchView { next: cursor, ..LogSearchView::default() };
    let result = read_until(client, request, limit as usize, &mut all, json).await;
    if let Some(cursor) = &all.next {
        output::notice(&format!("stopped before the oldest run; to go on, add --cursor {cursor}"));
    }
    // What was found before an error must not get lost, because the cursor leads past it.
    if json && (result.is_ok() || all.progress.reached_at.is_some()) {
        output::print_json(&all)?;
    }
    result?;
    output::notice(&format!("found in {}", all.progress));
    if all.matches.is_empty() {
        output::notice("only the runs that you may read were searched");
    }
    Ok(if all.unread.is_empty() { u8::from(all.matches.is_empty()) } else { EXIT_UNAVAILABLE })
}

fn read_text(argument: String) -> Result<String, Failure> {
    if argument != "-" {
        return Ok(argument);
    }
    if stdin().is_terminal() {
        output::notice("type the text, then end the input with Ctrl-D");
    }
    input::read_text(Path::new("-"))
}

/// Adds answers to `all` until it has `limit` matches, or no run is left.
async fn read_until(
    client: &Client,
    mut request: LogSearch,
    limit: usize,
    all: &mut LogSearchView,
    json: bool,
) -> Result<(), Failure> {
    loop {
        request.cursor.clone_from(&all.next);
        request.limit = Some(MAX_LIMIT.min(limit - all.matches.len()));
        let part = client.call_with(&SearchLogs {}, &request).await?.parse()?;
        if !json {
            print_part(&part)?;
        }
        all.progress.include(part.progress);
        all.matches.extend(part.matches);
        all.unread.extend(part.unread);
        all.next = part.next;
        let Some(cursor) = all.next.as_ref().filter(|_| all.matches.len() < limit && !output::is_closed())
        else {
            return Ok(());
        };
        if stderr().is_terminal() {
            output::notice(&format!("so far in {} (--cursor {cursor})", all.progress));
        }
    }
}

fn print_part(part: &LogSearchView) -> Result<(), Failure> {
    for found in &part.matches {
        let name = log_name(&found.log);
        for line in &found.lines {
            let place = line.number.map_or_else(|| "stored error".to_owned(), |number| number.to_string());
            output::print(&format!("{name}:{place}: {}{}{}", line.before, line.text, line.after))?;
        }
        if found.has_more_lines {
            output::notice(&format!("{name} has more such lines; `troupe logs --grep` shows them"));
        }
    }
    output::warn(
        part.unread.iter().map(|one| format!("did not search {}: {}", log_name(&one.log), one.reason)),
    );
    Ok(())
}

/// Returns a name that `troupe logs` takes.
fn log_name(log: &SearchedLogView) -> String {
    format!("{}/{}/{}", log.run_name, log.job_key, log.attempt)
}
