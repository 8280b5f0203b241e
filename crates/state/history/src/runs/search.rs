//! Answers queries from the index of old runs.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use domain::{Digest, LogIndex, RunId, RunKey};
use rusqlite::types::Value;
use rusqlite::{Connection, OptionalExtension as _, params_from_iter};

use super::signatures::Member;
use super::signatures::read::Block;
use super::sql::{Conditions, id_value, number, repo_value, text};
use super::tokens::Need;
use crate::segment::{self, ArchivedGroup};
use crate::{Condition, Error, Index, Limit, Repos, RunQuery, RunSearch};

/// A shorter beginning fits so many commits that the newest runs are quicker to scan.
const MIN_INDEXED_COMMIT_DIGITS: usize = 3;
/// SQLite's name for the primary key of `runs`.
const PRIMARY_KEY: &str = "sqlite_autoindex_runs_1";

pub(super) type Rows<T> = Result<Vec<T>, Error>;

/// A run or a delivery.
struct Found {
    id: Vec<u8>,
    group: i64,
    jobs: usize,
}

impl Found {
    fn from_row(row: &rusqlite::Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self { id: row.get(0)?, group: row.get(1)?, jobs: row.get::<_, u16>(2)?.into() })
    }
}

impl Index {
    /// Returns the groups that answer any of the queries, each with the key of its segment.
    pub fn find_groups(&self, queries: &[RunQuery]) -> Result<Vec<(LogIndex, ArchivedGroup)>, Error> {
        self.read(|connection| {
            let mut groups = BTreeSet::new();
            for query in queries {
                groups.extend(Searcher(connection).groups(query)?);
            }
            let mut select = connection.prepare_cached(
                "SELECT key, frame FROM groups JOIN sources ON sources.id = source WHERE groups.id = ?",
            )?;
            let mut keys = Vec::new();
            let mut frames = Vec::new();
            for id in groups {
                let row =
                    select.query_row([id], |row| Ok((row.get::<_, i64>(0)?, row.get::<_, Vec<u8>>(1)?)));
                let (key, frame) =
                    row.optional()?.ok_or_else(|| Error::Damaged("a group is missing".into()))?;
                keys.push(key as LogIndex);
                frames.push(frame);
            }
            // The frames were decoded when they were added.
            let found = segment::unpack(&frames).map_err(|error| Error::Damaged(error.into()))?;
            Ok(keys.into_iter().zip(found).collect())
        })
    }

    /// Returns the bytes of a segment's records. None if the index does not have that segment.
    pub fn export_segment(&self, digest: &Digest) -> Result<Option<Vec<u8>>, Error> {
        self.read(|connection| {
            let mut select = connection.prepare_cached(
                "SELECT frame FROM groups WHERE source = (SELECT id FROM sources WHERE digest = ?) ORDER BY id",
            )?;
            let frames: Vec<Vec<u8>> = select.query_map([digest], |row| row.get(0))?.collect::<Result<_, _>>()?;
            Ok((!frames.is_empty()).then(|| segment::join(frames)))
        })
    }
}

#[derive(Clone, Copy)]
pub(super) struct Searcher<'a>(&'a Connection);

impl Searcher<'_> {
    fn groups(self, query: &RunQuery) -> Rows<i64> {
        let groups = |found: Vec<Found>| Vec::from_iter(found.into_iter().map(|one| one.group));
        match query {
            RunQuery::Run(RunKey::Id(id)) => {
                self.column("SELECT grp FROM runs WHERE id = ?", &[id_value(id.0)])
            }
            RunQuery::Run(RunKey::Number(id)) => {
                self.column("SELECT grp FROM runs WHERE github_id = ?", &[number(*id)])
            }
            RunQuery::Delivery(id) => {
                self.column("SELECT grp FROM deliveries WHERE id = ?", &[id_value(id.0)])
            }
            RunQuery::Search(search) => self.search(search).map(groups),
            RunQuery::Deliveries { repos, ids, limit } => {
                let ids = [ids.start(), ids.end()].map(|id| id_value(id.0));
                let repos = self.repos("deliveries", repos)?;
                self.newest("0 FROM deliveries", &repos, ids, &Conditions::default(), *limit).map(groups)
            }
            RunQuery::Deployments { repo, environment, end, limit } => {
                self.deployments(*repo, environment.as_deref(), *end, *limit)
            }
            RunQuery::CurrentDeployment { repo, environment } => {
                self.current_deployments(*repo, [environment.clone()])
            }
            RunQuery::CurrentDeployments { repo, limit } => {
                self.current_deployments(*repo, self.last_deployed_environments(*repo, *limit)?)
            }
            RunQuery::LastResults { repo, git_ref } => {
                self.last_results([repo_value(Some(*repo)), text(git_ref)])
            }
        }
    }

    pub(super) fn column<T: rusqlite::types::FromSql>(self, sql: &str, values: &[Value]) -> Rows<T> {
        let mut select = self.0.prepare_cached(sql)?;
        Ok(select.query_map(params_from_iter(values), |row| row.get(0))?.collect::<Result<_, _>>()?)
    }

    /// Lists the values of an indexed column by skipping from each to the next. `rows` has the table and a condition.
    fn distinct(self, column: &str, rows: &str, values: &[Value]) -> Rows<Value> {
        let next = |sign| format!("SELECT {column} {rows} AND {column} {sign} ? ORDER BY {column} LIMIT 1");
        // Text sorts before all blobs.
        let mut all: Vec<Value> = self.column(&next(">="), &[values, &[text("")]].concat())?;
        while let Some(last) = all.last().cloned()
            && let Some(value) = self.column(&next(">"), &[values, &[last]].concat())?.pop()
        {
            all.push(value);
        }
        Ok(all)
    }

    fn repos(self, table: &str, repos: &Repos) -> Rows<Value> {
        match repos {
            Repos::All => self.distinct("repo", &format!("FROM {table} WHERE TRUE"), &[]),
            Repos::Only(ids) => Ok(ids.iter().copied().map(repo_value).collect()),
        }
    }

    /// Merges the newest rows of each repository. `jobs_from` is the column with the number of jobs, and the table.
    fn newest(
        self,
        jobs_from: &str,
        repos: &[Value],
        [mut first, last]: [Value; 2],
        conditions: &Conditions,
        limit: usize,
    ) -> Rows<Found> {
        let mut select = self.0.prepare_cached(&format!(
            "SELECT id, grp, {jobs_from} WHERE repo = ? AND id >= ? AND id <= ?{} ORDER BY id DESC",
            conditions.sql
        ))?;
        let mut newest = Vec::<Found>::new();
        for repo in repos {
            let values = params_from_iter([repo, &first, &last].into_iter().chain(&conditions.values));
            let rows = select.query_map(values, Found::from_row)?;
            for row in rows.take(limit) {
                newest.push(row?);
            }
            newest.sort_unstable_by(|one, other| other.id.cmp(&one.id));
            newest.truncate(limit);
            if let Some(oldest) = newest.last().filter(|_| newest.len() == limit) {
                first = Value::Blob(oldest.id.clone());
            }
        }
        Ok(newest)
    }

    /// Like [`Self::newest`], but tests only the runs whose signatures have what is needed.
    fn newest_by_signature(
        self,
        mut need: Need,
        repos: &Repos,
        mut ids: RangeInclusive<RunId>,
        conditions: &Conditions,
        limit: usize,
    ) -> Rows<Found> {
        let only = match repos {
            Repos::All => None,
            Repos::Only(repos) => Some(BTreeSet::from_iter(repos)),
        };
        let mut test = self.0.prepare_cached(&format!(
            "SELECT id, grp, jobs FROM runs INDEXED BY {PRIMARY_KEY} WHERE repo = ? AND id = ?{}",
            conditions.sql
        ))?;
        let mut newest = BTreeMap::new();
        for block in Block::list(self.0, &ids)? {
            if block.runs.end() < ids.start() {
                break;
            }
            for Member { id, repo, .. } in block.candidates(&mut need)? {
                if !ids.contains(&id) || only.as_ref().is_some_and(|only| !only.contains(&repo)) {
                    continue;
                }
                let key = [repo_value(repo), id_value(id.0)];
                let values = params_from_iter(key.iter().chain(&conditions.values));
                newest.extend(test.query_row(values, Found::from_row).optional()?.map(|found| (id, found)));
                if newest.len() > limit {
                    newest.pop_first();
                }
                if let Some(oldest) = newest.keys().next().filter(|_| newest.len() == limit) {
                    ids = *oldest..=*ids.end();
                }
            }
        }
        Ok(newest.into_values().rev().collect())
    }

    fn search(self, search: &RunSearch) -> Rows<Found> {
        let mut conditions = Conditions::default();
        let (kind, limit) = match search.limit {
            Limit::Runs(runs) if search.has_side_runs => ("TRUE", runs),
            Limit::Runs(runs) => ("is_listed", runs),
            Limit::Jobs(jobs) => ("jobs > 0", jobs + 1),
        };
        conditions.add(kind, []);
        search.filter.add_to(&mut conditions);
        search.conditions.iter().for_each(|condition| condition.add_to(&mut conditions));
        let ids = self.first_scanned(search)?..=*search.ids.end();
        let mut found = if let Some(need) = needed_tokens(search) {
            self.newest_by_signature(need, &search.repos, ids, &conditions, limit)?
        } else {
            let table = format!("jobs FROM runs INDEXED BY {}", best_index(search).unwrap_or(PRIMARY_KEY));
            let ids = [ids.start(), ids.end()].map(|id| id_value(id.0));
            self.newest(&table, &self.repos("runs", &search.repos)?, ids, &conditions, limit)?
        };
        if let Limit::Jobs(wanted) = search.limit {
            let mut jobs = 0;
            let enough = found.iter().skip(1).position(|run| {
                jobs += run.jobs;
                jobs >= wanted
            });
            found.truncate(enough.map_or(limit, |position| position + 2));
        }
        Ok(found)
    }

    fn first_scanned(self, search: &RunSearch) -> Result<RunId, Error> {
        let first = *search.ids.start();
        let Some(count) = search.max_scanned else { return Ok(first) };
        let offset = number(count.saturating_sub(1) as u64);
        let oldest =
            self.column::<[u8; 16]>("SELECT id FROM runs ORDER BY id DESC LIMIT 1 OFFSET ?", &[offset])?;
        Ok(oldest.first().map_or(first, |id| first.max(RunId(u128::from_be_bytes(*id)))))
    }

    fn last_results(self, repo_and_ref: [Value; 2]) -> Rows<i64> {
        const ROWS: &str =
            "FROM runs INDEXED BY runs_by_ref WHERE counts_for_ref AND repo = ? AND git_ref = ?";
        let last = |only| {
            format!("SELECT grp {ROWS} AND path = ? AND is_listed {only} ORDER BY delivery DESC LIMIT 1")
        };
        let mut groups = Vec::new();
        for path in self.distinct("path", ROWS, &repo_and_ref)? {
            let values = [&repo_and_ref[..], &[path]].concat();
            let result = self.column::<i64>(&last("AND outcome NOT IN ('cancelled', 'skipped')"), &values)?;
            groups.extend(if result.is_empty() { self.column(&last(""), &values)? } else { result });
        }
        Ok(groups)
    }
}

/// SQLite has no statistics here, and would always scan by id to save a sort.
fn best_index(search: &RunSearch) -> Option<&'static str> {
    let has = |is_it: fn(&Condition) -> bool| search.conditions.iter().any(is_it);
    Some(if search.filter.number.is_some() {
        "runs_by_number"
    } else if search.filter.pull_request.is_some() {
        "runs_by_pull_request"
    } else if has(|condition| matches!(condition, Condition::GitHubRunNumber(_))) {
        "runs_by_github_run_number"
    } else if has(|condition| matches!(condition, Condition::StatusCommit(_))) {
        "runs_by_status_commit"
    } else if search.filter.commit.len() >= MIN_INDEXED_COMMIT_DIGITS {
        "runs_by_head"
    } else if has(|condition| matches!(condition, Condition::Path(_))) {
        "runs_by_path"
    } else {
        return None;
    })
}

/// Returns None if an index or a scan is quicker, as for conditions that signatures do not know.
fn needed_tokens(search: &RunSearch) -> Option<Need> {
    let mut needs = Need::from_filter(&search.filter);
    for condition in &search.conditions {
        let Condition::Text(term) = condition else { return None };
        needs.push(Need::from_term(term));
    }
    (!needs.is_empty() && best_index(search).is_none()).then_some(Need::All(needs))
}

impl Condition {
    fn add_to(&self, conditions: &mut Conditions) {
        match self {
            Self::Path(path) => conditions.add("path = ?", [text(path)]),
            Self::Ref(git_ref) => conditions.add("git_ref = ?", [text(git_ref)]),
            Self::StatusCommit(commit) => conditions.add("status_commit = ?", [text(commit)]),
            Self::GitHubRunNumber(wanted) => conditions.add("github_run_number = ?", [number(*wanted)]),
            Self::Text(term) => {
                let mut values = Vec::new();
                conditions.add(&term.to_sql(&mut values), values);
            }
            // Every old run has finished.
            Self::Finished => {}
            Self::NoTrial => conditions.add("NOT is_trial", []),
            Self::CountsForRef => conditions.add("counts_for_ref", []),
            Self::ProtectedRef => conditions.add("is_protected", []),
            Self::AnyArtifact => conditions.add("artifacts != ''", []),
            Self::ArtifactNamed(name) => conditions.add("instr(artifacts, ?)", [text(&format!("/{name}/"))]),
            Self::ArtifactWithId(id) => conditions.add("instr(artifacts, ?)", [text(&format!("/:{id}/"))]),
        }
    }
}
