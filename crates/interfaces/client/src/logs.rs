//! `troupe logs`: prints job output to stdout, and headings and notices to stderr.

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use domain::{AttemptId, JobId, RunId};
use regex::bytes::Regex;

use super::event_stream::{ReconnectPolicy, to_stderr};
use super::failed_jobs::{self, FailedJob};
use super::hints::WhyHint;
use super::resolve::TargetArgs;
use super::run_stream::RunStream;
use super::target::{self, Target, job_status};
use super::{Client, Failure, output, run_view, table};
use api_model::Problem;
use api_model::dto::{AttemptView, JobView, RunView};

mod grep;
pub mod reader;
pub mod screen;
pub(crate) mod selection;
pub mod sink;

use grep::Grep;
use reader::LogReader;
use selection::LogSelection;

#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    target: TargetArgs,
    /// Print this attempt instead of the latest.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    attempt: Option<u16>,
    /// Follow the output, with later attempts, until the job ends; waits for the first attempt. The exit code
    /// is 1 if the job did not succeed.
    #[arg(long, short)]
    follow: bool,
    /// Print only why jobs have failed: their failed tests, or the lines around the error.
    #[arg(long, conflicts_with_all = ["attempt", "follow", "from", "step", "since", "tail", "timestamps", "grep", "raw"])]
    failed: bool,
    /// Start at this byte of the output.
    #[arg(long, value_name = "BYTE", default_value_t = 0)]
    from: u64,
    #[command(flatten)]
    selection: LogSelection,
    /// Print only the lines that match this regular expression; begin it with (?i) to ignore case. Without
    /// --follow, the exit code is 1 if no line matches.
    #[arg(long, value_name = "PATTERN", allow_hyphen_values = true)]
    grep: Option<Regex>,
    /// Do not filter control sequences when writing to a terminal; a job's output can then control the
    /// terminal.
    #[arg(long)]
    raw: bool,
}

/// Prints the logs of one or more jobs in sequence, and tracks whether `--grep` and `--step` matched.
struct Printer {
    reader: LogReader,
    is_search: bool,
    /// Prefix for each line that `--grep` matches. Holds the current job's key when there are several jobs.
    label: Rc<RefCell<String>>,
    found_line: Rc<Cell<bool>>,
    /// True once any job had the step that `--step` selects. Until then, `no_step` holds the error to report.
    found_step: Cell<bool>,
    no_step: Cell<Option<Failure>>,
}

impl Printer {
    fn new(client: &Client, json: bool, raw: bool, selection: LogSelection, pattern: Option<Regex>) -> Self {
        let label = Rc::default();
        let found_line = Rc::default();
        let is_search = pattern.is_some();
        let mut sink = sink::for_stdout(json, raw, Rc::clone(&label));
        if let Some(pattern) = pattern {
            sink = Box::new(Grep::new(pattern, sink, Rc::clone(&found_line)));
        }
        let reader = LogReader::new(client, sink).with_selection(selection);
        Self { reader, is_search, label, found_line, found_step: Cell::default(), no_step: Cell::default() }
    }

    /// Prints a heading before a job's output. With `--grep`, sets the line prefix to the job's key instead.
    fn print_job_header(&self, job: &JobView, job_status: Option<&str>) {
        if self.is_search {
            self.label.replace(table::sanitize(&format!("{} | ", job.key)));
        } else {
            let job_status = job_status.map(|job_status| format!(" ({job_status})")).unwrap_or_default();
            eprintln!("{}", table::sanitize(&format!("==> {} {}{job_status}", job.id, job.key)));
        }
    }

    /// Handles the result of printing one job. With several jobs, a job that lacks the `--step` step causes a
    /// notice instead of an error. `printed` is `Ok(true)` if the job ran.
    fn skip_if_step_missing(&self, printed: Result<bool, Failure>, several: bool) -> Result<(), Failure> {
        match printed {
            Err(Failure::Problem(mut problem)) if several && problem.field.as_deref() == Some("step") => {
                output::notice(&format!("{}{problem}", self.label.borrow()));
                problem.detail = "--step selects no step in any job of the run".to_owned();
                self.no_step.set(Some(problem.into()));
            }
            printed => self.found_step.set(printed? || self.found_step.get()),
        }
        Ok(())
    }

    /// Fails if `--step` matched no step in any job.
    fn ensure_step_found(&self) -> Result<(), Failure> {
        self.no_step.take().filter(|_| !self.found_step.get()).map_or(Ok(()), Err)
    }
}

pub async fn run(client: &Client, args: &Args, json: bool) -> Result<u8, Failure> {
    let (target, attempt) = args.target.resolve(client).await?;
    let attempt = args.attempt.or(attempt);
    let run = run_view::fetch(client, target.run()).await?;
    if args.failed {
        if attempt.is_some() {
            return Err(Problem::invalid("--failed", "name a run or a job, not an attempt").into());
        }
        return print_failed(client, target, &run, json).await;
    }
    if attempt.is_some() || args.from > 0 {
        target.job(&run)?;
    }
    let printer = Printer::new(client, json, args.raw, args.selection.clone(), args.grep.clone());
    let may_be_several = match target {
        Target::Run(_) => true,
        Target::Job(job) => matches!(target::find_job(job, &run)?.form.as_str(), "group" | "undecided"),
    };
    let code = if !args.follow {
        print_jobs(&printer, target.jobs(&run)?, attempt, args.from)
            .await
            .or_else(Failure::ignore_closed_pipe)?
    } else if may_be_several && attempt.is_none() {
        return follow_jobs(client, &printer, target, &run, args.from).await;
    } else {
        let (job, view) = target.job(&run)?;
        let ended = follow_job(client, &printer.reader, job, view, attempt, args.from).await?;
        run_view::exit_code(ended.outcome.as_deref())
    };
    if let Some(error) = &run.error {
        output::notice(error);
    }
    Ok(code)
}

/// Prints all that the target's jobs have printed so far.
pub async fn print_whole(
    client: &Client,
    target: Target,
    attempt: Option<u16>,
    run: &RunView,
    json: bool,
) -> Result<u8, Failure> {
    let printer = Printer::new(client, json, false, LogSelection::default(), None);
    run.error.iter().for_each(|error| output::notice(error));
    print_jobs(&printer, target.jobs(run)?, attempt, 0).await.or_else(Failure::ignore_closed_pipe)
}

pub async fn print_failed(client: &Client, target: Target, run: &RunView, json: bool) -> Result<u8, Failure> {
    let failed = failed_jobs::select(target.jobs(run)?);
    let mut items = Vec::new();
    let mut shown = failed_jobs::ShownCauses::default();
    for (id, job) in &failed {
        let job = FailedJob::fetch(client, *id, job).await?;
        match json {
            true => items.push(job),
            false => job.print(&mut output::Results, &mut shown)?,
        }
    }
    if json {
        return output::print_json(&serde_json::json!({ "items": items, "error": run.error })).map(|()| 0);
    }

    if failed.is_empty() {
        let so_far = if run.outcome.is_none() { " so far" } else { "" };
        output::notice(run.error.as_deref().unwrap_or(&format!("no job has failed{so_far}")));
    } else {
        run_view::print_warnings(run);
        failed_jobs::point_to_rerun(run);
    }
    crate::runs::point_to_other_workflows(client, run).await;
    Ok(0)
}

fn report_reuse(job: &JobView) {
    if let Some(original) = job.reused_from.as_ref().filter(|_| job.attempts > 0) {
        output::notice(&format!("job {} did not run again; this is the output of {original}", job.id));
    }
}

/// Prints the jobs' existing output without following it. Returns the exit code.
async fn print_jobs(
    printer: &Printer,
    jobs: Vec<(JobId, &JobView)>,
    attempt: Option<u16>,
    from: u64,
) -> Result<u8, Failure> {
    let several = jobs.len() > 1;
    let mut code = None;
    for (id, job) in jobs {
        if several {
            printer.print_job_header(job, Some(job_status(job)));
        }
        report_reuse(job);
        match target::select_attempt(id, job, attempt) {
            Ok(attempt) => match printer.reader.print(attempt, from).await {
                // Continue with the other jobs, but report the missing output in the exit code.
                Err(failure) if several && (failure.is_output_unreachable() || failure.is_not_found()) => {
                    output::notice(&format!("attempt {attempt}: {failure}"));
                    code = Some(failure.exit_code());
                }
                printed => printer.skip_if_step_missing(printed.map(|()| true), several)?,
            },
            // Skip a job that has no attempt, so that the other jobs' output is still printed.
            Err(_) if several && printer.is_search => {}
            Err(failure) if several => output::notice(&failure.to_string()),
            Err(failure) => return Err(failure),
        }
        printer.reader.end()?;
    }
    code.map_or_else(
        || printer.ensure_step_found().map(|()| u8::from(printer.is_search && !printer.found_line.get())),
        Ok,
    )
}

/// Follows all jobs of a run in order. Returns the exit code for the run's outcome.
pub async fn follow_run(client: &Client, id: RunId, run: &RunView, json: bool) -> Result<u8, Failure> {
    follow_jobs(
        client,
        &Printer::new(client, json, false, LogSelection::default(), None),
        Target::Run(id),
        run,
        0,
    )
    .await
}

async fn follow_jobs(
    client: &Client,
    printer: &Printer,
    target: Target,
    run: &RunView,
    from: u64,
) -> Result<u8, Failure> {
    let id = target.run();
    let mut run = run.clone();
    let mut followed = BTreeSet::new();
    // Repeat until no more jobs appear. A job can expand into several once its dependencies have finished.
    loop {
        let mut has_new_jobs = false;
        for (job, view) in target.jobs(&run)? {
            if !followed.insert(job) {
                continue;
            }
            has_new_jobs = true;
            if run.jobs.len() > 1 && !matches!(target, Target::Job(only) if only == job) {
                printer.print_job_header(view, None);
            }
            let ended = follow_job(client, &printer.reader, job, view, None, from).await;
            let ran = ended.map(|ended| ended.outcome.as_deref() != Some("skipped"));
            printer.skip_if_step_missing(ran, run.jobs.len() > 1)?;
        }
        if !has_new_jobs {
            break;
        }
        run = run_view::fetch(client, id).await?;
    }
    printer.ensure_step_found()?;
    if let Target::Job(group) = target {
        let run =
            RunStream::new(client, id, ReconnectPolicy::default(), to_stderr()).job_finished(group).await?;
        return Ok(run_view::exit_code(target::find_job(group, &run)?.outcome.as_deref()));
    }
    let run = RunStream::new(client, id, ReconnectPolicy::default(), to_stderr()).finished().await?;
    if let Some(error) = &run.error {
        output::notice(error);
    }
    Ok(run_view::exit_code(run.outcome.as_deref()))
}

struct FinalOutcome {
    outcome: Option<String>,
    reason: String,
}

impl From<AttemptView> for FinalOutcome {
    fn from(attempt: AttemptView) -> Self {
        Self { outcome: attempt.outcome, reason: attempt.reason }
    }
}

impl FinalOutcome {
    /// Prints the outcome and its reason unless it is a success, because the log alone does not show a
    /// failure.
    fn report(self, what: impl std::fmt::Display) -> Self {
        if let Some(outcome) = self.outcome.as_deref().filter(|outcome| *outcome != "succeeded") {
            let colon = if self.reason.is_empty() { "" } else { ": " };
            output::notice(&format!("{what} {}{colon}{}", outcome.replace('_', " "), self.reason));
        }
        self
    }
}

enum JobProgress {
    Attempt(AttemptId),
    Finished(FinalOutcome),
}

/// Waits until the job starts an attempt numbered above `seen`, or finishes. Meanwhile prints why it waits.
async fn wait_for_progress(client: &Client, job: JobId, seen: u16) -> Result<JobProgress, Failure> {
    let mut events = RunStream::new(client, job.run, ReconnectPolicy::default(), to_stderr());
    let mut last_reason = None;
    let mut hint = WhyHint::default();
    loop {
        let run = events.next().await?;
        let view = target::find_job(job, &run)?;
        if view.attempts > seen {
            // Begin with the latest attempt. From then on, follow every attempt in order.
            let number = if seen == 0 { view.attempts } else { seen + 1 };
            return Ok(JobProgress::Attempt(AttemptId { job, number }));
        }
        // The job may have expanded into a group, such as a matrix. The caller then follows its members.
        if view.outcome.is_some() || view.form == "group" {
            let reason = view.reason.clone().unwrap_or_default();
            return Ok(JobProgress::Finished(FinalOutcome { outcome: view.outcome.clone(), reason }));
        }
        if let Some(why) = view.reason.as_ref().filter(|_| view.reason != last_reason) {
            output::notice(&format!(
                "job {job} is {}: {why}\n{}",
                view.state,
                hint.next([view]).unwrap_or_default()
            ));
            last_reason = view.reason.clone();
        }
    }
}

/// Follows a job's output across attempts until the job ends. With `only`, follows just that attempt.
async fn follow_job(
    client: &Client,
    reader: &LogReader,
    job: JobId,
    view: &JobView,
    only: Option<u16>,
    from: u64,
) -> Result<FinalOutcome, Failure> {
    report_reuse(view);
    if let Some(number) = only {
        let attempt = AttemptId { job, number };
        let ended = reader.follow(attempt, from).await?;
        reader.end()?;
        return Ok(FinalOutcome::from(ended).report(format!("attempt {attempt}")));
    }
    let mut seen = 0;
    let mut from = from;
    loop {
        match wait_for_progress(client, job, seen).await? {
            JobProgress::Finished(ended) => return Ok(ended.report(format!("job {job}"))),
            JobProgress::Attempt(attempt) => {
                if seen > 0 {
                    output::notice(&format!("job {job} continues with attempt {}", attempt.number));
                }
                let ended = reader.follow(attempt, from).await?;
                reader.end()?;
                if ended.outcome.as_deref() == Some("lost") {
                    output::notice(&format!("attempt {attempt} was lost: {}", ended.reason));
                }
                seen = attempt.number;
                from = 0;
            }
        }
    }
}
