//! Answers what a job asks GitHub's API about the runs, jobs and artifacts of its repository (docs/reference/jobs.md).
//! Pure.

mod objects;
mod old_runs;
mod readers;
mod removed;

use std::ops::Bound;

use cluster_state::{ClusterState, MissingPermission};
use domain::{Repo, RepoId, Resource, Run, RunId, RunKey};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use url::form_urlencoded;

pub(crate) use objects::runner_name;
pub use objects::{conclusion, head_branch, job_id, workflow_id};
pub use old_runs::old_runs_needed;
pub use readers::{RunReadSigns, text_reads_runs};

use self::objects::Objects;
use self::removed::ListedRun;
use crate::contexts::repository_facts;

/// Lists and searches cover this many of the repository's newest runs.
const MAX_SEARCHED_RUNS: usize = 10_000;
const DEFAULT_PAGE_SIZE: usize = 30;
const MAX_PAGE_SIZE: usize = 100;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunRequest {
    pub method: String,
    /// The API's URL as the job sees it.
    pub api_url: String,
    /// The path below that URL, percent-encoded.
    pub path: String,
    pub query: String,
}

impl RunRequest {
    fn parameter(&self, name: &str) -> Option<String> {
        let mut all = form_urlencoded::parse(self.query.as_bytes());
        all.find(|(known, value)| known == name && !value.is_empty()).map(|(_, value)| value.into_owned())
    }

    fn page_and_size(&self) -> (usize, usize) {
        let number = |name| {
            self.parameter(name).and_then(|text| text.parse::<usize>().ok()).filter(|number| *number > 0)
        };
        (number("page").unwrap_or(1), number("per_page").unwrap_or(DEFAULT_PAGE_SIZE).min(MAX_PAGE_SIZE))
    }

    fn page_url(&self, page: usize) -> String {
        let others = form_urlencoded::parse(self.query.as_bytes()).filter(|(name, _)| name != "page");
        let mut query = form_urlencoded::Serializer::new(String::new());
        query.extend_pairs(others).append_pair("page", &page.to_string());
        format!("{}{}?{}", self.api_url, self.path, query.finish())
    }

    /// Returns the header `Link` for an answer. None unless that is one of several pages.
    #[must_use]
    pub fn page_links(&self, answer: &str) -> Option<String> {
        #[derive(Deserialize)]
        struct List {
            total_count: usize,
        }
        let (page, size) = self.page_and_size();
        let last = serde_json::from_str::<List>(answer).ok()?.total_count.div_ceil(size);
        let all = [
            ("prev", page - 1, page > 1),
            ("next", page.saturating_add(1), page < last),
            ("last", last, page < last),
            ("first", 1, page > 1),
        ];
        let existing = all.into_iter().filter(|(_, _, exists)| *exists);
        let links = Vec::from_iter(
            existing.map(|(name, page, _)| format!("<{}>; rel=\"{name}\"", self.page_url(page))),
        );
        (!links.is_empty()).then(|| links.join(", "))
    }
}

/// The variant order is part of the format of workers' links.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunAnswer {
    /// The request is about nothing that Troupe has.
    PassOn,
    Json {
        body: String,
        /// Always None. Nobody reads it, but it is part of the encoding that workers of release 0.6 expect.
        next: Option<String>,
    },
    /// The job asks for the content of an artifact.
    Artifact {
        run: RunId,
        id: u64,
    },
    Refused {
        why: String,
    },
    /// A workflow has no such runs here yet. The forge may have some from before the move, at this path.
    NoRuns {
        path: String,
    },
}

impl RunAnswer {
    /// Replaces Troupe's own answer with the refusal, if there is one. The forge checks the requests that are passed on.
    #[must_use]
    pub fn unless_refused(self, refusal: Option<MissingPermission>) -> Self {
        match refusal {
            Some(missing) if self != Self::PassOn => Self::Refused { why: missing.to_string() },
            _ => self,
        }
    }
}

/// Returns false if [`answer`] would pass the request on whatever the state is.
#[must_use]
pub fn may_answer(path: &str) -> bool {
    path.starts_with("/repos/") && path.contains("/actions/")
}

/// Answers a request from a job of the run `reader`. `pages_url` is where people reach the cluster.
#[must_use]
pub fn answer(state: &ClusterState, reader: RunId, request: &RunRequest, pages_url: &str) -> RunAnswer {
    let found = || {
        let own = state.runs.get(&reader)?;
        let (id, repo) = own.repo.and_then(|id| Some((id, state.repos.get(&id)?)))?;
        let (name, rest) = split_path(id, repo, &request.path)?;
        let actions_url = format!("{}/repos/{name}/actions", request.api_url);
        let objects = Objects { state, id, repo, name, actions_url, pages_url };
        Reader { objects, reader, own, request }.route(&Vec::from_iter(rest.trim_end_matches('/').split('/')))
    };
    found().unwrap_or(RunAnswer::PassOn)
}

/// Returns the repository's name as the path has it, and what follows `actions/`. None for another repository.
fn split_path<'a>(id: RepoId, repo: &Repo, path: &'a str) -> Option<(&'a str, &'a str)> {
    let facts = repository_facts(id, repo);
    let path = path.strip_prefix("/repos/")?;
    facts.other_names.iter().chain([&facts.repository]).find_map(|known| {
        let (name, rest) = path.split_at_checked(known.len())?;
        Some((name, rest.strip_prefix("/actions/")?)).filter(|_| name.eq_ignore_ascii_case(known))
    })
}

struct Reader<'a> {
    objects: Objects<'a>,
    reader: RunId,
    own: &'a Run,
    request: &'a RunRequest,
}

impl<'a> Reader<'a> {
    /// Returns None for what the forge must answer, such as a run from before the move.
    fn route(&self, path: &[&str]) -> Option<RunAnswer> {
        let objects = &self.objects;
        let state = self.objects.state;
        Some(match (self.request.method.as_str(), path) {
            ("GET", ["runs"]) => self.list_runs(None),
            ("GET", ["workflows", key, "runs"]) => self.list_runs(Some(self.find_workflow(key)?)),
            ("GET", ["workflows", key]) if key.parse::<u64>().is_ok() => {
                one(&objects.workflow(self.find_workflow(key)?))
            }
            (method, ["runs", key, rest @ ..]) => self.about_run(method, key, rest)?,
            (method, ["jobs", key, rest @ ..]) => {
                let key: u64 = key.parse().ok()?;
                let mut jobs = self.all_runs().flat_map(|(id, _)| state.jobs_of(id));
                let job = objects.job(jobs.find(|(id, _)| job_id(*id) == key)?.0)?;
                if method == "GET" && rest.is_empty() { one(&job) } else { unsupported() }
            }
            (_, ["caches" | "cache", ..]) => {
                let why = "cannot list or delete Troupe's caches here; use Troupe's API";
                RunAnswer::Refused { why: why.to_owned() }
            }
            ("GET", ["artifacts"]) => self.list_artifacts(self.latest_runs().map(|(id, _)| id)),
            (method, ["artifacts", key, rest @ ..]) => {
                let key: u64 = key.parse().ok()?;
                let (run, name, entry) = self.all_runs().find_map(|(run, _)| {
                    let mut all = state.artifacts_of_run(run).into_iter();
                    all.find_map(|(name, (_, entry))| (entry.id == key).then_some((run, name, entry)))
                })?;
                match (method, rest) {
                    ("GET", []) => one(&objects.artifact(run, name, entry)?),
                    ("GET", ["zip"]) => RunAnswer::Artifact { run, id: key },
                    _ => unsupported(),
                }
            }
            _ => return None,
        })
    }

    fn about_run(&self, method: &str, key: &str, rest: &[&str]) -> Option<RunAnswer> {
        let objects = &self.objects;
        let state = self.objects.state;
        let (attempt, rest) = match rest {
            ["attempts", number, rest @ ..] => (Some(number.parse::<u32>().ok()?), rest),
            rest => (None, rest),
        };
        let number = key.parse().ok()?;
        let is_wanted = |(id, run): &(RunId, &Run)| {
            run.github_id(*id, state.first_runs.get(id)) == key
                && attempt.is_none_or(|wanted| state.github_run_attempt(*id) == wanted)
        };
        // The job's own run comes first, also if somebody has started a later attempt.
        let own = state.purpose(self.reader).repeated_job().map_or(self.reader, |job| job.run);
        let own = state.runs.get(&own).map(|run| (own, run));
        let latest = || self.all_runs().filter(is_wanted).max_by_key(|(_, run)| run.number);
        let Some((id, run)) = own.filter(is_wanted).or_else(latest) else {
            let is_hidden =
                state.find_run(RunKey::Number(number)).and_then(|id| state.repo_of(id)) == Some(objects.id);
            let why = "cannot find this run among those that the job may read".to_owned();
            return is_hidden
                .then_some(RunAnswer::Refused { why })
                .or_else(|| self.about_removed_run(number, attempt, rest));
        };
        Some(match (method, rest) {
            ("GET", []) => one(&objects.run(id, run)),
            ("GET", ["jobs"]) => {
                let jobs = Vec::from_iter(state.jobs_of(id).filter_map(|(id, _)| objects.job(id)));
                self.page("jobs", jobs, |job| job)
            }
            ("GET", ["artifacts"]) => self.list_artifacts([id].into_iter()),
            _ => unsupported(),
        })
    }

    /// Returns the runs that the job may read, newest first. A fork's job reads only its own run and the one it follows.
    fn all_runs(&self) -> impl Iterator<Item = (RunId, &'a Run)> {
        let state = self.objects.state;
        let event = &self.own.event;
        let all = state.runs_of([self.objects.id], Bound::Unbounded).take(MAX_SEARCHED_RUNS);
        all.filter(move |(id, run)| {
            let is_near = *id == self.reader || event.cause == Some(*id);
            let may_read = event.may_use(Resource::OtherArtifacts) && event.may_read_run(&run.event);
            is_near || may_read && state.purpose(*id).starts_workflows()
        })
    }

    /// Lists each run once, as GitHub does: with its latest attempt, in the place of its first.
    fn latest_runs(&self) -> impl Iterator<Item = (RunId, &'a Run)> {
        self.objects.state.latest_attempts(self.all_runs()).into_iter()
    }

    /// Returns the path of a workflow that runs here. `key` is its id or its file's name.
    fn find_workflow(&self, key: &str) -> Option<&'a str> {
        let state = self.objects.state;
        let repo = self.objects.id;
        let key = percent_encoding::percent_decode_str(key).decode_utf8_lossy();
        let is_named = |path: &&str| {
            key.parse() == Ok(workflow_id(path)) || *path == key || path.rsplit('/').next() == Some(&key)
        };
        let listed = state.triggers.get(&repo).into_iter().flat_map(|triggers| triggers.workflows.iter());
        let mut paths =
            listed.map(|workflow| workflow.path.as_str()).chain(self.all_runs().map(|(_, run)| &*run.path));
        let of_removed_run = || {
            let failure = self.removed_failures(|failure| is_named(&&*failure.result.path)).pop()?;
            Some(&*failure.result.path)
        };
        paths.find(is_named).or_else(of_removed_run).filter(|path| !state.is_workflow_disabled(repo, path))
    }

    fn list_runs(&self, path: Option<&str>) -> RunAnswer {
        if let Some(name) =
            ["created", "check_suite_id"].into_iter().find(|name| self.request.parameter(name).is_some())
        {
            return RunAnswer::Refused { why: format!("cannot filter Troupe's runs by `{name}`") };
        }
        let [actor, branch, event, status, commit] =
            ["actor", "branch", "event", "status", "head_sha"].map(|name| self.request.parameter(name));
        let runs = self.latest_runs().filter(|(id, run)| {
            let has_status = |wanted: &str| {
                self.objects.run_status(*id, run) == wanted || run.outcome.map(conclusion) == Some(wanted)
            };
            path.is_none_or(|path| *run.path == *path)
                && actor.as_ref().is_none_or(|actor| run.event.sender.eq_ignore_ascii_case(actor))
                && event.as_ref().is_none_or(|event| run.event.kind.as_str() == event)
                && commit.as_ref().is_none_or(|commit| run.event.commit == *commit)
                && status.as_deref().is_none_or(has_status)
                && branch.as_ref().is_none_or(|branch| head_branch(&run.event) == *branch)
        });
        let runs = self.with_removed_runs(runs.collect(), path);
        // Actions look for the last green run. The forge's other runs are not those that they mean.
        match path
            .filter(|_| runs.is_empty() && status.as_deref() == Some("success"))
            .and_then(|path| path.rsplit('/').next())
        {
            Some(file) => {
                let file = forge::status::encode_segment(file);
                RunAnswer::NoRuns {
                    path: format!("/repos/{}/actions/workflows/{file}/runs", self.objects.name),
                }
            }
            None => self.page("workflow_runs", runs, |listed| match listed {
                ListedRun::Kept(id, run) => self.objects.run(id, run),
                ListedRun::Removed(run) => run,
            }),
        }
    }

    fn list_artifacts(&self, runs: impl Iterator<Item = RunId>) -> RunAnswer {
        let state = self.objects.state;
        let wanted = self.request.parameter("name");
        let all = runs.flat_map(|run| {
            state.artifacts_of_run(run).into_iter().map(move |(name, (_, entry))| (run, name, entry))
        });
        let all = all.filter(|(_, name, _)| wanted.as_deref().is_none_or(|wanted| wanted == *name));
        self.page("artifacts", all.collect(), |(run, name, entry)| {
            self.objects.artifact(run, name, entry).into()
        })
    }

    fn page<T>(&self, field: &str, all: Vec<T>, describe: impl Fn(T) -> Value) -> RunAnswer {
        let (page, size) = self.request.page_and_size();
        let total = all.len();
        let entries =
            Vec::from_iter(all.into_iter().skip((page - 1).saturating_mul(size)).take(size).map(describe));
        RunAnswer::Json { body: json!({ "total_count": total, field: entries }).to_string(), next: None }
    }
}

fn one(object: &Value) -> RunAnswer {
    RunAnswer::Json { body: object.to_string(), next: None }
}

fn unsupported() -> RunAnswer {
    let why = "cannot do this with a run of Troupe: here, jobs can only read runs, jobs and artifacts; use Troupe's API";
    RunAnswer::Refused { why: why.to_owned() }
}
