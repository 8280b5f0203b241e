//! Finds the hosts that a job has not contacted in earlier runs of the default branch.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use domain::{AttemptId, Outcome, RunId};
use history::{Condition, Term};

use super::{exact_rule, protected_runs};
use crate::query::{RunList, Runs};

const BASELINE_DAYS: u64 = 90;
/// The first search reads the newest runs. Each further one reads older runs that have a host which still seems new.
const SEARCHES: usize = 3;
const RUNS_PER_SEARCH: usize = 20;
/// Lowers the number of runs for large workflows.
const JOBS_PER_SEARCH: usize = 1000;
/// A cold build that has some of the hosts usually has the others too.
const HOSTS_PER_SEARCH: usize = 8;

#[derive(Debug, Default)]
pub struct NewHosts {
    /// The default branch.
    pub git_ref: String,
    /// Has the key of each job that could be compared, and for each new host whether the job has reached it.
    pub by_job: BTreeMap<Arc<str>, BTreeMap<String, bool>>,
}

impl NewHosts {
    /// Returns the keys of the jobs that have a whole record of a success in these runs.
    fn remove_known(&mut self, earlier: &RunList) -> BTreeSet<Arc<str>> {
        let queries = &earlier.queries;
        let mut compared = BTreeSet::new();
        for (job_id, job) in earlier.ids.iter().flat_map(|run| queries.jobs_of(*run)) {
            let Some(hosts) = self.by_job.get_mut(&job.key) else { continue };
            for (id, attempt) in queries.attempts_of(job_id).filter(|(id, _)| queries.has_kept_trust(**id)) {
                let Some(record) = queries.network_record(*id) else { continue };
                for (host, was_reached) in record.hosts() {
                    // An earlier refusal or lookup must not hide the first real connection.
                    if was_reached || hosts.get(host) == Some(&false) {
                        hosts.remove(host);
                    }
                }
                if attempt.outcome == Some(Outcome::Succeeded)
                    && record.gaps.is_empty()
                    && !queries.state.purpose(job_id.run).builds_snapshot()
                {
                    compared.insert(Arc::clone(&job.key));
                }
            }
        }
        compared
    }

    fn search_term(&self) -> Option<Term> {
        let hosts = BTreeSet::from_iter(self.by_job.values().flat_map(BTreeMap::keys));
        let rules = hosts.into_iter().filter_map(|host| exact_rule(host, 0));
        let terms = Vec::from_iter(rules.take(HOSTS_PER_SEARCH).map(Term::Host));
        (!terms.is_empty()).then_some(Term::Any(terms))
    }
}

impl Runs<'_> {
    /// Takes the old runs that are available. The snapshot must have the run.
    pub async fn new_hosts(&self, run: RunId) -> NewHosts {
        let attempts = Vec::from_iter(self.known.state.attempts_of_run(run));
        self.new_hosts_of(&attempts).await.unwrap_or_default()
    }

    /// Takes attempts of one run. Returns None if there is nothing to compare.
    pub(super) async fn new_hosts_of(&self, attempts: &[AttemptId]) -> Option<NewHosts> {
        let known = &self.known;
        let id = attempts.first()?.job.run;
        let run = known.run(id)?;
        let mut new =
            NewHosts { git_ref: run.event.verified.as_ref()?.default_ref.clone(), ..NewHosts::default() };
        for attempt in attempts {
            let Some(record) = known.network_record(*attempt) else { continue };
            let hosts = new.by_job.entry(Arc::clone(&known.job(attempt.job)?.key)).or_default();
            for (host, is_reached) in record.hosts() {
                *hosts.entry(host.to_owned()).or_default() |= is_reached;
            }
        }
        if new.by_job.is_empty() {
            return None;
        }
        let limit = (JOBS_PER_SEARCH / usize::from(run.jobs.max(1))).clamp(3, RUNS_PER_SEARCH);
        // A rerun must not take its own first run for the baseline.
        let first = known.first_run_id(id);
        let baseline = protected_runs(run.repo?, limit, BASELINE_DAYS, first.timestamp())
            .with(Condition::Path(run.path.to_string()))
            .with(Condition::Ref(new.git_ref.clone()));
        let mut earlier = Box::pin(self.search_available(&[baseline.clone().before(first)])).await;
        let compared = new.remove_known(&earlier);
        new.by_job.retain(|key, _| compared.contains(key));
        for _ in 1..SEARCHES {
            let Some((oldest, term)) = earlier.ids.get(limit - 1).zip(new.search_term()) else { break };
            let search = baseline.clone().before(*oldest).with(Condition::Text(term));
            earlier = Box::pin(self.search_available(&[search])).await;
            new.remove_known(&earlier);
        }
        Some(new)
    }
}
