//! What a search text asks of a run, as a test of one run and as a condition for the index. A test keeps both the same.

use std::cell::OnceCell;
use std::ops::RangeInclusive;

use cluster_state::ClusterState;
use domain::{HostRule, RepoId, Run, RunId};
use rusqlite::types::Value;

use super::hosts::{endpoints, run_has_unknown_hosts};
use super::sql::{Conditions, id_value, number, repo_value, text};
use super::texts::{failure_text, job_text, title_text};
use crate::RunFilter;

/// Texts are in lower case, and may be any part of a word.
#[derive(Debug, Clone)]
pub enum Term {
    All(Vec<Term>),
    Any(Vec<Term>),
    /// Text in the run's title, workflow or branch.
    Title(String),
    /// Text in the names of its jobs.
    Job(String),
    /// Text in its errors, or in the names of its failed tests.
    Failure(String),
    Filter(Box<RunFilter>),
    Repo(RepoId),
    Ids(RangeInclusive<RunId>),
    GitHubRunId(u64),
    GitHubRunNumber(u64),
    /// One of its jobs has contacted such a host, or has tried to.
    Host(HostRule),
    /// The network record of one of its jobs is missing or incomplete.
    UnknownHosts,
}

/// A run whose texts are put together once, and only if a term asks for them.
struct Candidate<'a> {
    state: &'a ClusterState,
    id: RunId,
    run: &'a Run,
    title: OnceCell<String>,
    jobs: OnceCell<String>,
    failures: OnceCell<String>,
}

impl Candidate<'_> {
    fn meets(&self, term: &Term) -> bool {
        let Self { state, id, run, .. } = *self;
        match term {
            Term::All(terms) => terms.iter().all(|term| self.meets(term)),
            Term::Any(terms) => terms.iter().any(|term| self.meets(term)),
            Term::Title(part) => self.title.get_or_init(|| title_text(run)).contains(part),
            Term::Job(part) => self.jobs.get_or_init(|| job_text(state, id)).contains(part),
            Term::Failure(part) => self.failures.get_or_init(|| failure_text(state, id, run)).contains(part),
            Term::Host(rule) => endpoints(state, id).any(|(host, port)| rule.matches(host, port)),
            Term::UnknownHosts => run_has_unknown_hosts(state, id),
            Term::Filter(filter) => filter.passes(run),
            Term::Repo(repo) => run.repo == Some(*repo),
            Term::Ids(ids) => ids.contains(&id),
            Term::GitHubRunId(wanted) => state.first_run_id(id).numeric() == Some(*wanted),
            Term::GitHubRunNumber(wanted) => state.github_run_number(id, run) == Some(*wanted),
        }
    }
}

impl Term {
    pub(super) fn holds(&self, state: &ClusterState, id: RunId, run: &Run) -> bool {
        Candidate { state, id, run, title: OnceCell::new(), jobs: OnceCell::new(), failures: OnceCell::new() }
            .meets(self)
    }

    /// Returns a condition for a row of `runs`, and appends its parameters to `values`.
    pub(super) fn to_sql(&self, values: &mut Vec<Value>) -> String {
        let mut join = |terms: &[Self], first: &str, operator: &str| {
            let rest = terms.iter().map(|term| format!(" {operator} ({})", term.to_sql(values)));
            format!("{first}{}", String::from_iter(rest))
        };
        let (sql, own) = match self {
            Self::All(terms) => return join(terms, "TRUE", "AND"),
            Self::Any(terms) => return join(terms, "FALSE", "OR"),
            Self::Filter(filter) => {
                let mut conditions = Conditions::default();
                filter.add_to(&mut conditions);
                values.extend(conditions.values);
                return format!("TRUE{}", conditions.sql);
            }
            Self::Title(part) => ("instr(words_key, ?)", vec![text(part)]),
            Self::Job(part) => {
                ("SELECT instr(jobs_key, ?) FROM details WHERE details.id = runs.detail", vec![text(part)])
            }
            Self::Failure(part) => (
                "SELECT instr(failures_key, ?) FROM details WHERE details.id = runs.detail",
                vec![text(part)],
            ),
            Self::Host(rule) => (
                "SELECT has_host(hosts, ?) FROM details WHERE details.id = runs.detail",
                vec![text(&rule.to_string())],
            ),
            Self::UnknownHosts => {
                ("SELECT has_unknown_hosts FROM details WHERE details.id = runs.detail", Vec::new())
            }
            Self::Repo(repo) => ("repo = ?", vec![repo_value(Some(*repo))]),
            Self::Ids(ids) => ("id BETWEEN ? AND ?", vec![id_value(ids.start().0), id_value(ids.end().0)]),
            Self::GitHubRunId(wanted) => ("github_id = ?", vec![number(*wanted)]),
            Self::GitHubRunNumber(wanted) => ("github_run_number = ?", vec![number(*wanted)]),
        };
        values.extend(own);
        sql.to_owned()
    }
}

impl From<RunFilter> for Term {
    fn from(filter: RunFilter) -> Self {
        Self::Filter(Box::new(filter))
    }
}
