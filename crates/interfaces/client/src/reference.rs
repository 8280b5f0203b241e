//! Parses command-line references to runs, jobs and attempts, such as `demo#12/test`, an id or a page URL.

use std::fmt;
use std::str::FromStr;

use api_model::Problem;
use domain::{JobId, ParseIdError, RepoName, RunId, RunKey};

const ID_LENGTH: usize = 26;
pub const NEWEST: &str = "newest";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error(
        "expected a run's id or its beginning, REPO#NUMBER, or the URL of its page; list runs with `troupe runs`"
    )]
    Run,
    #[error(transparent)]
    Repo(#[from] ParseIdError),
    #[error(
        "expected the run's number after #, as in demo#12, or a workflow and its build number, as in demo#ci.yml:7"
    )]
    Number,
    #[error("expected a job as RUN/NAME or RUN.INDEX, as in demo#12/test")]
    Job,
    #[error("expected an attempt number from 1 to 65535")]
    Attempt,
    #[error("expected the URL of a run's or a job's page, with /runs/RUN or /jobs/JOB")]
    Url,
    #[error("this names a job, but the command acts on a whole run; use {0}")]
    NotRun(RunName),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunName {
    Id(RunId),
    /// The numeric run id that jobs see as `github.run_id`.
    Numeric(u64),
    /// A prefix of a run id, in upper case.
    Prefix(String),
    /// Without a repository, that of the checkout counts.
    Number(Option<RepoName>, u64),
    /// A number without `#`. Without a repository, it names no run.
    BareNumber(u64),
    /// The latest attempt of the workflow's run with this `github.run_number`.
    Build {
        repo: Option<RepoName>,
        workflow: String,
        number: u64,
    },
    /// The newest run of the branch that is checked out.
    Newest,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum JobName {
    Index(u16),
    /// A job's key or display name, possibly followed by `/ATTEMPT`. Names can contain `/` too, so the text
    /// is split only once the run's jobs are known.
    Text(String),
}

/// A run, one of its jobs, or one of that job's attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reference {
    pub run: RunName,
    pub job: Option<JobName>,
    pub attempt: Option<u16>,
}

impl Reference {
    /// Applies `--job`. A job's id or number needs no run.
    pub fn with_job(self, name: Option<&str>) -> Result<Self, Problem> {
        let Some(name) = name else { return Ok(self) };
        if self.job.is_some() {
            return Err(Problem::invalid("--job", "the target already names a job"));
        }
        let (run, job) = match (self.run, name.parse::<JobId>(), run_of_job_number(name)) {
            (RunName::Newest, Ok(id), _) => (RunName::Id(id.run), JobName::Index(id.index)),
            (RunName::Newest, _, Some(run)) => (RunName::Number(None, run), JobName::Text(name.to_owned())),
            (run, ..) => (run, JobName::Text(name.to_owned())),
        };
        Ok(Self { run, job: Some(job), attempt: None })
    }
}

impl FromStr for Reference {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let text = text.trim();
        match url::Url::parse(text) {
            Ok(url) if url.has_host() => from_url(&url),
            _ => from_name(text),
        }
    }
}

impl FromStr for RunName {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        match text.parse()? {
            Reference { run, job: None, .. } => Ok(run),
            Reference { run, .. } => Err(Error::NotRun(run)),
        }
    }
}

impl fmt::Display for RunName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Id(id) => write!(f, "{id}"),
            Self::Numeric(number) => write!(f, "{number}"),
            Self::Prefix(prefix) => f.write_str(prefix),
            Self::Number(repo, number) => {
                write!(f, "{}#{number}", repo.as_ref().map_or("", RepoName::as_str))
            }
            Self::BareNumber(number) => write!(f, "#{number}"),
            Self::Build { repo, workflow, number } => {
                write!(f, "{}#{workflow}:{number}", repo.as_ref().map_or("", RepoName::as_str))
            }
            Self::Newest => f.write_str(NEWEST),
        }
    }
}

/// Parses the URL of a run's or job's page. Ignores the host, so that a pasted link cannot redirect the API
/// token to another server.
fn from_url(url: &url::Url) -> Result<Reference, Error> {
    let segments: Vec<_> = url.path().split('/').collect();
    let mut pairs = segments.windows(2).filter(|pair| matches!(pair[0], "runs" | "jobs"));
    let mut reference = pairs.find_map(|pair| from_name(pair[1]).ok()).ok_or(Error::Url)?;
    if reference.job.is_some() {
        let number = url.query_pairs().find(|(name, _)| name == "attempt");
        reference.attempt = number.map(|(_, number)| attempt(&number)).transpose()?;
    }
    Ok(reference)
}

fn from_name(text: &str) -> Result<Reference, Error> {
    let (run, rest) = split_run(text)?;
    let (job, attempt) = match rest.split_at_checked(1) {
        None | Some(("/", "")) => (None, None),
        Some(("/", name)) => (Some(JobName::Text(name.to_owned())), None),
        Some((_, rest)) => {
            let (index, number) = rest.split_once('/').map_or((rest, None), |(job, n)| (job, Some(n)));
            let index = index.parse().map_err(|_| Error::Job)?;
            (Some(JobName::Index(index)), number.map(attempt).transpose()?)
        }
    };
    Ok(Reference { run, job, attempt })
}

/// Splits off the run's name. The remainder is empty or starts with `.` or `/`.
fn split_run(text: &str) -> Result<(RunName, &str), Error> {
    let (id, rest) = first_part(text);
    match id.parse() {
        Ok(RunKey::Id(id)) => return Ok((RunName::Id(id), rest)),
        Ok(RunKey::Number(number)) => return Ok((RunName::Numeric(number), rest)),
        Err(_) => {}
    }
    // A `#` may also be part of a job's name.
    let parse_repo = |name: &str| (!name.is_empty()).then(|| name.parse::<RepoName>()).transpose();
    match text.split_once('#').map(|(repo, after)| (parse_repo(repo), after)) {
        Some((Ok(repo), after)) => split_number(repo, after),
        _ if id == NEWEST => Ok((RunName::Newest, rest)),
        // Ids begin with 0 until the year 3084.
        _ if !id.starts_with('0') && id.parse::<u64>().is_ok() => {
            Ok((RunName::BareNumber(id.parse().map_err(|_| Error::Number)?), rest))
        }
        _ if is_run_id_prefix(id) => Ok((RunName::Prefix(id.to_ascii_uppercase()), rest)),
        Some((Err(error), _)) => Err(error.into()),
        None => Err(Error::Run),
    }
}

/// Splits off the `NUMBER` or `WORKFLOW:NUMBER` that follows `#`.
fn split_number(repo: Option<RepoName>, text: &str) -> Result<(RunName, &str), Error> {
    // A `:` after the first `/` is part of a job's name.
    let before_job = text.split_once('/').map_or(text, |(before, _)| before);
    let workflow = before_job.rsplit_once(':').map(|(workflow, _)| workflow);
    let (digits, rest) = first_part(&text[workflow.map_or(0, |name| name.len() + 1)..]);
    let number = digits.parse().map_err(|_| Error::Number)?;
    match workflow.map(str::trim) {
        None => Ok((RunName::Number(repo, number), rest)),
        Some("") => Err(Error::Number),
        Some(workflow) => Ok((RunName::Build { repo, workflow: workflow.to_owned(), number }, rest)),
    }
}

fn first_part(text: &str) -> (&str, &str) {
    text.split_at(text.find(['.', '/']).unwrap_or(text.len()))
}

fn is_run_id_prefix(text: &str) -> bool {
    text.starts_with(|c| matches!(c, '0'..='7')) && format!("{text:0<ID_LENGTH$}").parse::<RunId>().is_ok()
}

/// Parses an attempt number. Attempts are numbered from 1.
pub fn attempt(text: &str) -> Result<u16, Error> {
    text.parse().ok().filter(|number| *number > 0).ok_or(Error::Attempt)
}

/// A job's number, as the spellings of `gh` print it, begins with its run's number times this.
pub(crate) const JOB_NUMBERS_PER_RUN: u64 = 1_000_000_000;

/// Returns the run's number in a job's number.
pub fn run_of_job_number(text: &str) -> Option<u64> {
    Some(text.parse::<u64>().ok()? / JOB_NUMBERS_PER_RUN).filter(|run| *run > 0)
}
