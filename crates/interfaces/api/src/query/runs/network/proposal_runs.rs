//! Selects the runs and attempts from which an allow-list is proposed.

use common::text::rfc3339;
use domain::{Attempt, AttemptId, MaterialKind, Outcome, RepoId, RunId};
use history::{Condition, RunSearch};

use super::proposal::Proposal;
use super::protected_runs;
use crate::dto::network_records::NetworkProposalView;
use crate::problem::Problem;
use crate::query::{RunList, RunQueries, Runs};

const RUNS_PER_BATCH: usize = 50;
const MAX_BATCHES: usize = 40;
/// After those batches, this many workflows get one each. A busy workflow would otherwise hide a monthly release.
const MAX_WORKFLOWS: usize = 40;

struct ProposalReader<'a> {
    runs: &'a Runs<'a>,
    /// In lower case.
    environment: Option<String>,
    proposal: Proposal,
}

impl ProposalReader<'_> {
    /// Returns the oldest run that it has read, unless none is left.
    async fn read_batch(&mut self, search: RunSearch) -> Result<Option<RunId>, Problem> {
        let RunList { ids, queries } = Box::pin(self.runs.search(search)).await?;
        let oldest = ids.get(RUNS_PER_BATCH - 1).copied();
        let environment = self.environment.clone();
        let mut proposal = std::mem::take(&mut self.proposal);
        let add = move |queries: &RunQueries| {
            for id in ids {
                queries.add_run_to(&mut proposal, id, environment.as_deref());
            }
            proposal
        };
        self.proposal = queries.scan(add).await?;
        Ok(oldest)
    }
}

impl Runs<'_> {
    pub(crate) async fn propose_hosts(
        &self,
        repo: RepoId,
        environment: Option<String>,
        days: u64,
    ) -> Result<NetworkProposalView, Problem> {
        let environment = environment.map(|name| name.to_lowercase());
        let mut reader = ProposalReader { runs: self, environment, proposal: Proposal::default() };
        let name = self.known.repo(repo).map(|repo| repo.name.to_string()).unwrap_or_default();
        let mut search = protected_runs(repo, RUNS_PER_BATCH, days, clock::now());
        search.filter.outcome = Some(Outcome::Succeeded.as_str());
        for _ in 0..MAX_BATCHES {
            match reader.read_batch(search.clone()).await? {
                Some(oldest) => search = search.before(oldest),
                None => return Ok(reader.proposal.to_view(name)),
            }
        }
        let workflows = self.known.triggers(repo).into_iter().flat_map(|triggers| triggers.workflows.iter());
        let paths = Vec::from_iter(workflows.take(MAX_WORKFLOWS).map(|one| one.path.to_string()));
        for path in paths {
            reader.read_batch(search.clone().with(Condition::Path(path))).await?;
        }
        let mut view = reader.proposal.to_view(name);
        let cut = rfc3339(search.ids.end().timestamp().0);
        view.warnings
            .push(format!("of the runs before {cut}, read at most {RUNS_PER_BATCH} for each workflow"));
        Ok(view)
    }
}

impl RunQueries {
    fn add_run_to(&self, proposal: &mut Proposal, id: RunId, environment: Option<&str>) {
        let Some(run) = self.run(id) else { return };
        let records_before = proposal.records;
        for (job_id, job) in self.jobs_of(id) {
            let own = job.environment.as_deref().map(str::to_lowercase);
            if environment.is_none() || own.as_deref() == environment {
                for (id, attempt) in self.attempts_of(job_id) {
                    self.add_attempt_to(proposal, *id, attempt, format!("{} in {}", job.key, run.path));
                }
            }
        }
        if proposal.records > records_before {
            proposal.runs += 1;
            proposal.oldest_at = Some(proposal.oldest_at.map_or(run.created_at, |at| at.min(run.created_at)));
        }
    }

    fn add_attempt_to(&self, proposal: &mut Proposal, id: AttemptId, attempt: &Attempt, job: String) {
        if !self.has_kept_trust(id) {
            proposal.untrusted += 1;
            return;
        }
        let Some(record) = self.network_record(id) else {
            proposal.unrecorded += usize::from(attempt.started_at.0 > 0);
            return;
        };
        proposal.records += 1;
        proposal.with_gaps += usize::from(!record.gaps.is_empty());
        record.contacts().for_each(|contact| proposal.add(contact));
        if attempt.outcome == Some(Outcome::Succeeded) {
            let has_used =
                |kind| self.state.materials(id).is_some_and(|all| all.of_kind(kind).next().is_some());
            let is_cold = !has_used(MaterialKind::Cache) && !has_used(MaterialKind::Volume);
            let cold = proposal.cold_parts.entry(job).or_default();
            cold.setup |= is_cold && !has_used(MaterialKind::Snapshot);
            cold.other_steps |= is_cold && !self.state.purpose(id.job.run).builds_snapshot();
        }
    }
}
