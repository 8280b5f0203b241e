//! `troupe shell` and `troupe job release`: enter a running job, and let a kept one finish.

pub(crate) mod input;

use std::io::{IsTerminal as _, Write as _};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use domain::JobId;
use futures::StreamExt;
use futures::stream::BoxStream;

use super::api_client::ApiRequest;
use super::interrupts::Interrupts;
use super::resolve::TargetArgs;
use super::{Client, Failure, output, run_view, sse, system, times};
use api_model::Problem;
use api_model::dto::{JobView, NewShell, ShellEventView};
use api_model::operations::shells::{OpenShell, ReleaseJob};

/// The exit code after a signal or the escape sequence, as shells have it for Ctrl-C.
const EXIT_INTERRUPTED: u8 = 130;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetArgs,
    /// Program to run, with its arguments [default: bash, or else sh].
    #[arg(last = true)]
    command: Vec<String>,
}

pub async fn run(client: &Client, args: Args, json: bool) -> Result<u8, Failure> {
    if json {
        return Err(Problem::invalid("--json", "a shell prints only what its program does").into());
    }
    let job = select_jobs(client, &args.target, false).await?[0];
    let has_terminal = std::io::stdin().is_terminal() && std::io::stdout().is_terminal();
    let is_interactive = has_terminal && args.command.is_empty();
    let size = has_terminal.then(input::window_size).transpose()?;
    let body = NewShell {
        command: args.command,
        terminal: size,
        term: std::env::var("TERM").unwrap_or_else(|_| system::DEFAULT_TERM.to_owned()),
    };
    let response = client.send(&ApiRequest::with_body(&OpenShell { job: job.to_string() }, &body)?).await?;
    // Input may move on to another node. The events cannot.
    let mut events = Events {
        client: client.pinned_to_current(),
        body: response.bytes_stream().boxed(),
        parser: Default::default(),
    };
    let ShellEventView::Opened { shell, step, kept_until } = events.next().await? else {
        return Err(client.bad_answer("the shell did not begin with its id"));
    };
    if is_interactive {
        let end = kept_until.map_or("with it".to_owned(), |_| times::relative(kept_until));
        output::notice(&format!(
            "in job {job}, with the directory and variables of step {step}; the shell ends {end}"
        ));
        output::notice("to leave: exit, or Enter ~ . if nothing answers");
    }
    let interrupts = Interrupts::listen()?;
    let raw_mode = has_terminal.then(system::RawMode::enable).transpose()?;
    let ended = tokio::select! {
        // Only the events know how a shell has ended, so they come before input.
        biased;
        () = interrupts.wait_for(1) => Ok(None),
        ended = events.print_until_exit() => ended.map(Some),
        left = input::forward(client, job, &shell, size) => left.map(|()| None),
    };
    drop(raw_mode);
    if has_terminal && !matches!(ended, Ok(Some(_))) {
        // The cursor is still behind the prompt.
        let _closed = writeln!(std::io::stdout());
    }
    let code = ended?.unwrap_or(EXIT_INTERRUPTED);
    if is_interactive && kept_until.is_some() {
        output::notice(&format!("the job is still kept; to let it finish: troupe job release {job}"));
    }
    Ok(code)
}

/// Of a run or a matrix, releases every kept job.
pub async fn release(client: &Client, target: &TargetArgs, json: bool) -> Result<u8, Failure> {
    for job in select_jobs(client, target, true).await? {
        let answer = client.call(&ReleaseJob { job: job.to_string() }).await?;
        output::print_result(&answer, &format!("job {job} is released"), json)?;
    }
    Ok(0)
}

/// Finds the jobs that are meant, at least one. Of a run or a matrix, those are the kept jobs, or else the running ones.
/// Without any, the cluster's refusal for the first job says why.
async fn select_jobs(client: &Client, target: &TargetArgs, takes_many: bool) -> Result<Vec<JobId>, Failure> {
    let (target, attempt) = target.resolve_preferring(client, |run| run.outcome.is_none()).await?;
    let run = run_view::fetch(client, target.run()).await?;
    let mut jobs = target.jobs(&run)?;
    let is_kept = |job: &JobView| job.kept_until.is_some();
    let is_running = |job: &JobView| job.state == "running";
    if jobs.iter().any(|(_, job)| is_kept(job)) {
        jobs.retain(|(_, job)| is_kept(job));
    } else if jobs.iter().any(|(_, job)| is_running(job)) {
        jobs.retain(|(_, job)| is_running(job));
    } else {
        jobs.truncate(1);
    }
    if jobs.is_empty() || jobs.len() > 1 && !takes_many {
        jobs = vec![target.job(&run)?];
    }
    match attempt.filter(|number| jobs.iter().any(|(_, job)| job.attempts != *number)) {
        Some(number) => {
            Err(Problem::invalid("target", format!("attempt {number} is not the current one")).into())
        }
        None => Ok(jobs.into_iter().map(|(id, _)| id).collect()),
    }
}

struct Events {
    client: Client,
    body: BoxStream<'static, reqwest::Result<Bytes>>,
    parser: sse::Parser,
}

impl Events {
    async fn next(&mut self) -> Result<ShellEventView, Failure> {
        loop {
            if let Some(event) = self.parser.next_event().map_err(|error| self.client.bad_answer(error))? {
                return self.client.parse_reply(event.data.as_bytes())?.parse();
            }
            let bytes = self.client.next_bytes(&mut self.body).await?;
            let why =
                || Failure::ShellCutOff { why: format!("{} closed the connection", self.client.addr()) };
            self.parser.push(&bytes.ok_or_else(why)?);
        }
    }

    /// Returns the program's exit code.
    async fn print_until_exit(&mut self) -> Result<u8, Failure> {
        // A console of Windows refuses bytes that are not UTF-8, which would end the shell.
        let mut repairs = [std::io::stdout().is_terminal(), std::io::stderr().is_terminal()]
            .map(|is_terminal| (cfg!(windows) && is_terminal).then(common::encoding::Utf8Pieces::default));
        loop {
            let (data, is_error) = match self.next().await? {
                ShellEventView::Opened { .. } => continue,
                ShellEventView::Stdout { data } => (data, false),
                ShellEventView::Stderr { data } => (data, true),
                ShellEventView::Exit { code } => return Ok(code),
                ShellEventView::Error { detail } => return Err(Failure::ShellCutOff { why: detail }),
            };
            let mut bytes = STANDARD.decode(data).map_err(|error| self.client.bad_answer(error))?;
            if let Some(repair) = &mut repairs[usize::from(is_error)] {
                bytes = repair.push(&bytes).into_bytes();
            }
            // A slow reader must not hold up input and signals.
            let written = tokio::task::spawn_blocking(move || match is_error {
                true => std::io::stderr().write_all(&bytes),
                false => std::io::stdout().write_all(&bytes).and_then(|()| std::io::stdout().flush()),
            });
            written.await.map_err(std::io::Error::other)??;
        }
    }
}
