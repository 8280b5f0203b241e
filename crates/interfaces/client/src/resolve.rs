//! Resolves a command-line reference to a run or job id. A full id is resolved without an API request.

use std::cmp::Reverse;

use domain::{JobId, RepoName, RunId};

use super::reference::{self, JobName, NEWEST, Reference, RunName};
use super::target::{MAX_CANDIDATES, Target, list_candidates, list_jobs};
use super::{Client, Failure, checkout_repo, gh, output, run_view};
use api_model::dto::{JobView, RunView};
use api_model::operations::run_list::ListRuns;
use api_model::operations::runs::GetRun;
use api_model::{Problem, page};

pub const RUN_HELP: &str = "Run: its id or the beginning of it, NUMBER, REPO#NUMBER, REPO#WORKFLOW:BUILD, the URL of its page, or `newest` for the newest run of the checked-out branch";

pub const RUN_REPO_HELP: &str =
    "Repository of a run that is named by its number [default: that of the current checkout]";

#[derive(Debug, clap::Args)]
pub struct NamedRun {
    #[arg(help = RUN_HELP, default_value = NEWEST)]
    run: RunName,
    #[arg(long, short = 'R', help = RUN_REPO_HELP)]
    repo: Option<RepoName>,
}

impl NamedRun {
    pub async fn into_name(self, client: &Client) -> Result<RunName, Failure> {
        in_repo(client, self.run, self.repo.as_ref()).await
    }
}

/// Applies `--repo` to a run's name, and fails if the run belongs to another repository.
pub async fn in_repo(
    client: &Client,
    mut name: RunName,
    given: Option<&RepoName>,
) -> Result<RunName, Failure> {
    let Some(given) = given else { return Ok(name) };
    if let RunName::BareNumber(number) = name {
        return Ok(RunName::Number(Some(given.clone()), number));
    }
    let own = match &mut name {
        RunName::Newest => {
            let why = format!("needs a run; to choose one: troupe run list -R {given}");
            return Err(Problem::invalid("--repo", why).into());
        }
        RunName::Number(repo, _) | RunName::Build { repo, .. } => {
            repo.get_or_insert_with(|| given.clone()).to_string()
        }
        by_id => match run_view::fetch(client, run(client, by_id).await?).await {
            // `run watch` also takes the id of a delivery.
            Err(failure) if failure.is_not_found() => given.to_string(),
            view => view?.repo.unwrap_or_default(),
        },
    };
    if !own.eq_ignore_ascii_case(given.as_str()) {
        return Err(Problem::invalid("--repo", "the run belongs to another repository").into());
    }
    Ok(name)
}

#[derive(Debug, clap::Args)]
pub struct TargetArgs {
    /// Run (its id or an id prefix, or REPO#NUMBER), job (RUN/NAME or RUN.INDEX), or the URL of its page
    /// [default: `newest`, the newest run of the checked-out branch].
    target: Option<Reference>,
    /// Select the run's job with this key, name or databaseId.
    #[arg(long, short, value_name = "NAME")]
    job: Option<String>,
    #[arg(long, short = 'R', help = RUN_REPO_HELP)]
    pub repo: Option<RepoName>,
}

/// Takes the default from the target of a command. Nobody should approve whatever run happens to be the newest.
pub fn required(target: clap::Arg) -> clap::Arg {
    target.required(true).help(
        "Run (its id or an id prefix, or REPO#NUMBER), job (RUN/NAME or RUN.INDEX), or the URL of its page",
    )
}

impl TargetArgs {
    pub fn is_default(&self) -> bool {
        self.target.is_none() && self.job.is_none()
    }

    /// Like [`Self::resolve`]. If no run is named and the newest does not fit, takes another of its commit that does.
    pub async fn resolve_preferring(
        &self,
        client: &Client,
        fits: impl Fn(&RunView) -> bool,
    ) -> Result<(Target, Option<u16>), Failure> {
        if !self.is_default() || self.repo.is_some() {
            return self.resolve(client).await;
        }

        let mut run = checkout_repo::find_newest_run(client).await?;
        if !fits(&run) && !run.trial && !run.commit.is_empty() {
            let filter =
                ListRuns { repo: run.repo.clone(), commit: Some(run.commit.clone()), ..ListRuns::default() };
            let mut of_commit = find_runs(client, &filter, page::MAX_LIMIT).await?;
            of_commit.retain(|other| other.git_ref == run.git_ref && !other.trial && !other.shadow);
            let fitting = latest_of_each_file(of_commit).into_iter().filter(|other| fits(other));
            run = fitting.max_by_key(|other| other.number).unwrap_or(run);
        }

        checkout_repo::announce(&run);
        Ok((Target::Run(client.parse_id(&run.id)?), None))
    }

    /// Resolves the arguments to a run or job, plus an attempt number if one was given.
    pub async fn resolve(&self, client: &Client) -> Result<(Target, Option<u16>), Failure> {
        let newest = Reference { run: RunName::Newest, job: None, attempt: None };
        let mut reference = self.target.clone().unwrap_or(newest).with_job(self.job.as_deref())?;
        reference.run = in_repo(client, reference.run, self.repo.as_ref()).await?;
        target(client, &reference).await
    }
}

pub async fn run(client: &Client, name: &RunName) -> Result<RunId, Failure> {
    let filter = match name {
        RunName::Id(id) => return Ok(*id),
        RunName::Newest => return client.parse_id(&checkout_repo::newest_run(client).await?.id),
        RunName::Numeric(number) => {
            return client.parse_id(&client.get(&GetRun { run: number.to_string() }).await?.id);
        }
        RunName::Prefix(prefix) => ListRuns { id: Some(prefix.clone()), ..ListRuns::default() },
        RunName::Number(repo, number) => {
            let repo = checkout_repo::name_or_default(client, repo.as_ref()).await?;
            ListRuns { repo: Some(repo), number: Some(*number), ..ListRuns::default() }
        }
        RunName::BareNumber(number) => match checkout_repo::name_or_default(client, None::<&str>).await {
            Err(Failure::NoDefault { why, .. }) => {
                output::notice(&format!("name the run as REPO#NUMBER, because {why}"));
                return Err(Failure::UnknownRun { name: name.clone() });
            }
            repo => ListRuns { repo: Some(repo?), number: Some(*number), ..ListRuns::default() },
        },
        RunName::Build { repo, workflow, number } => ListRuns {
            repo: Some(checkout_repo::name_or_default(client, repo.as_ref()).await?),
            workflow: Some(workflow.clone()),
            github_run_number: Some(*number),
            ..ListRuns::default()
        },
    };
    let found = if matches!(name, RunName::Build { .. }) {
        latest_of_each_file(find_runs(client, &filter, page::MAX_LIMIT).await?)
    } else {
        // Fetch one extra run, so that the error can say whether there are more candidates.
        find_runs(client, &filter, MAX_CANDIDATES + 1).await?
    };
    match found.as_slice() {
        [] => Err(Failure::UnknownRun { name: name.clone() }),
        [run] => client.parse_id(&run.id),
        several => {
            let line = |run: &RunView| format!("{}  {}", run.id, run_view::summary(run));
            let candidates = list_candidates(several.iter().map(line));
            Err(Failure::Ambiguous { name: name.to_string(), kind: "runs", candidates })
        }
    }
}

/// Keeps the latest attempt for each workflow file. Several files can have workflows of one name.
fn latest_of_each_file(mut attempts: Vec<RunView>) -> Vec<RunView> {
    attempts.sort_by_key(|run| (run.path.clone(), Reverse(run.number)));
    attempts.dedup_by(|one, other| one.path == other.path);
    attempts
}

/// Fetches the newest runs that match `filter`.
pub async fn find_runs(client: &Client, filter: &ListRuns, limit: usize) -> Result<Vec<RunView>, Failure> {
    Ok(client.get(&ListRuns { limit: Some(limit), ..filter.clone() }).await?.items)
}

/// Resolves a reference to a run or job, plus an attempt number if the reference has one.
pub async fn target(client: &Client, reference: &Reference) -> Result<(Target, Option<u16>), Failure> {
    let run = run(client, &reference.run).await?;
    match &reference.job {
        None => Ok((Target::Run(run), None)),
        Some(JobName::Index(index)) => Ok((Target::Job(JobId { run, index: *index }), reference.attempt)),
        Some(JobName::Text(name)) => {
            let view = run_view::fetch(client, run).await?;
            let (job, attempt) = find_job(&view, name.trim())?;
            Ok((Target::Job(client.parse_id(&job.id)?), attempt))
        }
    }
}

/// Finds a job by `NAME`. If no job matches, tries to read the text as `NAME/ATTEMPT`.
pub fn find_job<'a>(run: &'a RunView, name: &str) -> Result<(&'a JobView, Option<u16>), Failure> {
    let mut found = matching_jobs(run, name);
    let mut attempt = None;
    if found.is_empty()
        && let Some((job, number)) = name.rsplit_once('/')
        && let Ok(number) = reference::attempt(number)
    {
        found = matching_jobs(run, job);
        attempt = Some(number);
    }
    if found.is_empty() {
        let index = (0..run.jobs.len()).find(|index| name.parse() == Ok(gh::runs::job_number(run, *index)));
        found.extend(index.map(|index| &run.jobs[index]));
    }
    let name = name.to_owned();
    match found.as_slice() {
        [job] => Ok((job, attempt)),
        [] => Err(Failure::UnknownJob { run: run_view::label(run), name, candidates: list_jobs(&run.jobs) }),
        _ => Err(Failure::Ambiguous { name, kind: "jobs", candidates: list_jobs(found) }),
    }
}

/// Finds jobs by exact key, else by exact name, else by key, name or id ignoring case. Keys come first
/// because they are unique. Prefixes never match, so that approving `deploy` cannot approve
/// `deploy-production`.
fn matching_jobs<'a>(run: &'a RunView, name: &str) -> Vec<&'a JobView> {
    let lower = name.to_lowercase();
    let tests: [&dyn Fn(&JobView) -> bool; 3] = [&|job| job.key == name, &|job| job.name == name, &|job| {
        [&job.key, &job.name, &job.id].iter().any(|text| text.to_lowercase() == lower)
    }];
    let mut matches = tests.iter().map(|test| run.jobs.iter().filter(|job| test(job)).collect::<Vec<_>>());
    matches.find(|jobs| !jobs.is_empty() && !name.is_empty()).unwrap_or_default()
}
