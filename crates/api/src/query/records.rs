//! Queries that return domain records from the replicated state.

use std::ops::Bound;

use domain::{
    Attempt, AttemptId, CacheEntry, CacheId, ClusterId, Delivery, DeliveryId, Environment, HoldReason, Job,
    JobId, Node, NodeId, NodeName, NodeProperties, NotificationRule, Release, Repo, RepoId, RepoName,
    RerunScope, Resources, Run, RunId, RunKey, StepSpec, Subject, Timestamp, Token, TokenId, Triggers,
    ValueScope,
};
use storage::artifacts::catalog::{self, ListedArtifact};

use super::Queries;
use crate::problem::{Code, Problem};

impl Queries {
    pub fn cluster_id(&self) -> Option<ClusterId> {
        self.state.cluster
    }

    /// Returns the time of the last applied command.
    pub fn cluster_time(&self) -> Timestamp {
        self.state.now
    }

    pub fn release(&self) -> Release {
        self.state.release
    }

    /// Returns the edition that new repositories get.
    pub fn edition(&self) -> domain::Edition {
        self.state.edition()
    }

    /// Only for callers who may see all repositories.
    pub(crate) fn editions_view(&self) -> crate::dto::EditionsView {
        crate::dto::EditionsView::from_state(&self.state)
    }

    /// Spells labels as the queue's policy does. Nodes match a label in any case, but its limits need that spelling.
    pub(crate) fn spell_like_policy(&self, labels: &mut [String]) {
        let limited = &self.state.policy().labels;
        let ignores_case = self.state.release >= Release::FOURTH;
        for label in labels.iter_mut().filter(|label| ignores_case && !limited.contains_key(label.as_str())) {
            if let Some(known) = limited.keys().find(|known| known.eq_ignore_ascii_case(label)) {
                *label = known.to_string();
            }
        }
    }

    pub fn image_views(&self) -> Vec<crate::dto::ImageView> {
        let view = |(key, image)| crate::dto::ImageView::from_state(&self.state, key, image, clock::now());
        self.state.runner_images.iter().map(view).collect()
    }

    /// Returns the name of the caller's person, or else of the token.
    pub fn viewer_name(&self) -> Option<&str> {
        let person = self.state.person_of_token(self.viewer?).map(|(_, person)| &*person.profile.name);
        person.or(Some(&self.state.tokens.get(&self.viewer?)?.name))
    }

    /// Returns the token's name if `sender` is a known `token:ID`. Otherwise returns `sender` unchanged.
    pub fn sender_name<'a>(&'a self, sender: &'a str) -> &'a str {
        self.state.token_of_sender(sender).map_or(sender, |token| &token.name)
    }

    /// Returns the service tokens.
    pub(crate) fn tokens(&self) -> impl Iterator<Item = (TokenId, &Token)> {
        self.state.tokens_of(None)
    }

    pub(crate) fn rule(&self, name: &str) -> Option<&NotificationRule> {
        Some(&self.state.rules.get(&name.into())?.rule)
    }
}

impl Queries {
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.state.nodes.get(&id)
    }

    pub fn nodes(&self) -> impl Iterator<Item = (&NodeId, &Node)> {
        self.state.nodes.iter()
    }

    pub fn peers(&self) -> impl Iterator<Item = (&NodeId, &Node)> {
        self.state.peers()
    }

    pub fn is_worker(&self, node: NodeId) -> bool {
        self.state.is_worker(node)
    }

    pub fn pools(&self) -> impl Iterator<Item = &domain::PoolSettings> {
        self.state.pools.iter().map(|(_, pool)| &*pool.settings)
    }

    pub fn node_named(&self, name: &str) -> Result<(NodeId, &Node), Problem> {
        let found = self.nodes().find(|(_, node)| node.name.as_str() == name);
        found.map(|(id, node)| (*id, node)).ok_or_else(|| Problem::not_found("node", &name))
    }

    /// Finds a node by name or id.
    pub(crate) fn resolve_node(&self, text: &str) -> Result<NodeId, Problem> {
        self.node_named(text).map(|(id, _)| id).or_else(|missing| match text.parse::<NodeId>() {
            Ok(id) => self.node(id).map(|_| id).ok_or(missing),
            Err(_) if text.parse::<NodeName>().is_ok() => Err(missing),
            Err(error) => Err(Problem::invalid("node", format!("not a node's name, and {error}"))),
        })
    }

    pub(crate) fn resolve_removed_node(&self, text: &str) -> Option<NodeId> {
        let mut removed = self.state.removed.iter();
        removed.find(|(id, node)| node.name.as_str() == text || id.to_string() == text).map(|(id, _)| *id)
    }

    pub fn member_name(&self, id: NodeId) -> Option<&NodeName> {
        self.state.member_name(id)
    }

    pub fn last_name_of(&self, id: NodeId) -> Option<&NodeName> {
        self.state.last_name_of(id)
    }

    pub(crate) fn has_pool(&self, name: &String) -> bool {
        self.state.pools.contains(name) || self.nodes().any(|(id, _)| self.node_properties(*id).pool == *name)
    }

    pub fn node_properties(&self, id: NodeId) -> &NodeProperties {
        self.state.node_properties(id)
    }

    /// Returns the resources and the number of slots that jobs have reserved on a node.
    pub fn node_usage(&self, id: NodeId) -> (Resources, u16) {
        self.state.used(id)
    }

    pub fn jobs_on_node(&self, id: NodeId) -> impl Iterator<Item = (JobId, &Job)> {
        self.state.held_jobs(id).filter(|(job, _)| self.can_see_run(job.run))
    }
}

impl Queries {
    pub fn repo(&self, id: RepoId) -> Option<&Repo> {
        self.state.repos.get(&id).filter(|_| self.can_see(Subject::Repo(id)))
    }

    pub fn repo_names(&self) -> impl Iterator<Item = (&RepoName, &RepoId)> {
        self.state.repo_names.iter().filter(|(_, id)| self.can_see(Subject::Repo(**id)))
    }

    /// Returns whether a name, or a prefix followed by `*`, matches a repository.
    fn has_repo_matching(&self, pattern: &str) -> bool {
        self.repo_names().any(|(name, _)| domain::names::matches(pattern, name.as_str()))
    }

    /// Returns a warning for each pattern that matches no repository, and may be misspelled.
    pub(crate) fn unmatched_patterns(&self, patterns: &[String]) -> Vec<String> {
        let unmatched = patterns.iter().filter(|pattern| !self.has_repo_matching(pattern));
        unmatched
            .map(|pattern| format!("no repository matches {pattern:?}{}", self.case_hint(pattern)))
            .collect()
    }

    /// Names a repository that the pattern would match in another case. Forges ignore the case, so people do too.
    fn case_hint(&self, pattern: &str) -> String {
        let pattern = pattern.to_lowercase();
        let mut names = self.repo_names().map(|(name, _)| name);
        let similar = names.find(|name| domain::names::matches(&pattern, &name.as_str().to_lowercase()));
        similar.map(|name| format!("; case matters, as in {name}")).unwrap_or_default()
    }

    pub fn find_repo(&self, name: &RepoName) -> Option<(RepoId, &Repo)> {
        self.state.find_repo(name).filter(|(id, _)| self.can_see(Subject::Repo(*id)))
    }

    pub fn resolve_repo(&self, name: &RepoName) -> Result<RepoId, Problem> {
        self.find_repo(name).map(|(id, _)| id).ok_or_else(|| {
            let mut problem = Problem::not_found("repository", name);
            problem.detail += &self.case_hint(name.as_str());
            problem
        })
    }

    pub fn triggers(&self, repo: RepoId) -> Option<&Triggers> {
        self.state.triggers.get(&repo).map(|triggers| -> &Triggers { triggers })
    }

    pub fn environments(&self, repo: RepoId) -> impl Iterator<Item = &Environment> {
        self.state.environments_of(repo)
    }

    /// Finds an environment by name, ignoring case.
    pub fn environment(&self, repo: RepoId, name: &str) -> Option<&Environment> {
        self.environments(repo).find(|known| known.name.to_lowercase() == name.to_lowercase())
    }

    /// Fails with `NotFound` if the scope is an environment that is not registered.
    pub(crate) fn require_scope(&self, scope: &ValueScope) -> Result<(), Problem> {
        match scope {
            ValueScope::Environment(repo, name) if self.environment(*repo, name).is_none() => {
                let detail =
                    format!("no environment {name:?}; register it first with `troupe environment set`");
                Err(Problem::new(Code::NotFound, detail))
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn secret_names(&self, scope: &ValueScope) -> Vec<String> {
        self.state.secrets_in(scope).iter().map(|secret| secret.name.to_owned()).collect()
    }

    /// Returns a warning if the scope is a prefix of no repository's name.
    pub(crate) fn scope_warnings(&self, scope: &ValueScope) -> Vec<String> {
        scope.prefix().map(|prefix| self.unmatched_patterns(&[format!("{prefix}*")])).unwrap_or_default()
    }

    pub(crate) fn caches(&self, repo: RepoId) -> impl Iterator<Item = (&CacheId, &CacheEntry)> {
        self.state.caches_of(repo)
    }

    pub fn delivery(&self, id: DeliveryId) -> Option<&Delivery> {
        self.state.deliveries.get(&id).filter(|delivery| self.can_see(Subject::Repo(delivery.repo)))
    }

    /// Returns the delivery ids up to `end`, newest first. Includes hidden deliveries, so that a caller that looks
    /// each one up can count its work.
    pub(crate) fn delivery_ids(
        &self,
        end: Bound<DeliveryId>,
        only_pending: bool,
    ) -> Box<dyn Iterator<Item = &DeliveryId> + Send + '_> {
        let range = (Bound::Unbounded, end);
        match only_pending {
            true => Box::new(self.state.pending_deliveries.range(range).rev().map(|(id, ())| id)),
            false => Box::new(self.state.deliveries.range(range).rev().map(|(id, _)| id)),
        }
    }

    /// Returns the deliveries that are not expanded yet, oldest first.
    pub fn pending_deliveries(&self) -> impl Iterator<Item = (DeliveryId, &Delivery)> {
        self.state.pending_deliveries.iter().filter_map(|(id, ())| Some((*id, self.delivery(*id)?)))
    }

    pub fn pending_delivery_count(&self) -> usize {
        if self.sees_everything() {
            self.state.pending_deliveries.len()
        } else {
            self.pending_deliveries().count()
        }
    }
}

impl Queries {
    pub fn run(&self, id: RunId) -> Option<&Run> {
        self.state.runs.get(&id).filter(|run| self.can_see(Subject::owner(run.repo)))
    }

    /// Returns the runs of one repository or of all, newest first. Leaves out side runs.
    pub fn runs(&self, only: Option<RepoId>) -> impl Iterator<Item = (RunId, &Run)> {
        self.runs_until(only, Bound::Unbounded).filter_map(|(id, run)| Some((id, run?)))
    }

    /// Like [`Self::runs`], but starts at `end`. A hidden run may appear as `None`, so that a caller can count its
    /// work.
    pub(crate) fn runs_until(
        &self,
        only: Option<RepoId>,
        end: Bound<RunId>,
    ) -> Box<dyn Iterator<Item = (RunId, Option<&Run>)> + Send + '_> {
        let is_listed = |id| !self.state.purpose(id).is_side_run();
        let repos = match only {
            Some(repo) => vec![repo],
            None if self.can_see(Subject::AdHocJobs) => {
                let runs = self.state.runs.range((Bound::Unbounded, end)).rev();
                return Box::new(runs.map(move |(id, run)| {
                    (*id, (self.can_see(Subject::owner(run.repo)) && is_listed(*id)).then_some(run))
                }));
            }
            None => self.state.repos.iter().map(|(id, _)| *id).collect(),
        };
        let visible = repos.into_iter().filter(|repo| self.can_see(Subject::Repo(*repo)));
        Box::new(self.state.runs_of(visible, end).map(move |(id, run)| (id, is_listed(id).then_some(run))))
    }

    pub fn find_run(&self, key: RunKey) -> Option<RunId> {
        self.state.find_run(key).filter(|id| self.can_see_run(*id))
    }

    pub(crate) fn run_repo(&self, id: RunId) -> Option<RepoId> {
        self.state.repo_of(id)
    }

    /// Returns the id of the run that a rerun goes back to, or else `id`.
    pub(crate) fn first_run_id(&self, id: RunId) -> RunId {
        self.state.first_runs.get(&id).map_or(id, |first| first.id)
    }

    pub fn runs_deleted_with(&self, id: RunId) -> Vec<RunId> {
        self.state.runs_deleted_with(id)
    }

    pub(crate) fn logs_deleted_by(&self, command: &domain::DeleteLogs) -> Vec<AttemptId> {
        self.state.logs_deleted_by(command).unwrap_or_default()
    }

    pub fn is_side_run(&self, id: RunId) -> bool {
        self.state.purpose(id).is_side_run()
    }

    pub fn is_paused(&self, id: RunId) -> bool {
        self.state.paused_runs.contains(&id)
    }

    pub fn jobs_of(&self, run: RunId) -> impl Iterator<Item = (JobId, &Job)> {
        self.can_see_run(run).then(|| self.state.jobs_of(run)).into_iter().flatten()
    }

    /// Returns the jobs that may still run after the run is cancelled.
    pub fn jobs_after_cancel(&self, run: RunId) -> Vec<JobId> {
        self.state.jobs_surviving_cancel(run)
    }

    pub fn jobs_to_rerun(&self, run: RunId, scope: RerunScope) -> Result<Vec<JobId>, Problem> {
        Ok(self.state.jobs_to_rerun(run, scope)?)
    }
}

impl Queries {
    pub fn job(&self, id: JobId) -> Option<&Job> {
        self.state.jobs.get(&id).filter(|_| self.can_see_run(id.run))
    }

    /// Returns all jobs, oldest first.
    pub fn jobs(&self) -> impl Iterator<Item = (&JobId, &Job)> {
        self.state.jobs.iter().filter(|(id, _)| self.can_see_run(id.run))
    }

    /// Parses a job id, `RUN.INDEX`. `RUN` may also be the run's `github.run_id`.
    pub(crate) fn resolve_job(&self, text: &str) -> Result<JobId, Problem> {
        match text.split_once('.').map(|(run, index)| (run.parse(), index.parse())) {
            Some((Ok(key @ RunKey::Number(_)), Ok(index))) => {
                let run = self.find_run(key).ok_or_else(|| Problem::not_found("job", &text))?;
                Ok(JobId { run, index })
            }
            _ => text.parse().map_err(|error| Problem::invalid("job", error)),
        }
    }

    pub fn group_members(&self, group: JobId) -> impl Iterator<Item = (JobId, &Job)> {
        self.state.members(group.run, group.index)
    }

    pub fn hold_reason(&self, id: JobId) -> Option<HoldReason> {
        self.state.hold_reason(id)
    }

    pub(crate) fn is_queued(&self, id: JobId) -> bool {
        self.can_see_run(id.run) && self.state.turn_of(id).is_some()
    }

    /// Cost: O(queued jobs) for a limited token.
    pub fn queue_length(&self) -> usize {
        if self.sees_everything() {
            self.state.queue.len()
        } else {
            self.state.queue.iter().filter(|(key, ())| self.can_see_run(key.job.run)).count()
        }
    }

    pub(crate) fn check_open_limits(&self, repo: Option<RepoId>, new_jobs: usize) -> Result<(), Problem> {
        Ok(self.state.check_open_limits(repo, new_jobs)?)
    }

    /// Returns the job of an earlier run whose results a partial rerun reused for this job.
    pub fn reused_from(&self, id: JobId) -> Option<JobId> {
        self.state.reused.get(&id).copied()
    }

    pub fn step_specs(&self, id: JobId) -> Vec<StepSpec> {
        crate::dto::step_specs(&self.state, id)
    }

    pub fn attempt(&self, id: AttemptId) -> Option<&Attempt> {
        self.state.attempts.get(&id).filter(|_| self.can_see_run(id.job.run))
    }

    pub fn attempts(&self) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.state.attempts.iter().filter(|(id, _)| self.can_see_run(id.job.run))
    }

    pub fn attempts_of(&self, job: JobId) -> impl Iterator<Item = (&AttemptId, &Attempt)> {
        self.can_see_run(job.run).then(|| self.state.attempts_of(job)).into_iter().flatten()
    }

    pub fn has_sealed_log(&self, id: AttemptId) -> bool {
        self.state.logs.contains(&id)
    }

    pub fn log_removal(&self, id: AttemptId) -> Option<domain::LogRemoval> {
        self.state.deleted_logs.get(&id).copied()
    }

    /// Returns the earlier jobs of the same workflow and key that have succeeded, newest first.
    pub(crate) fn earlier_successes(&self, id: JobId) -> Vec<(JobId, &Job)> {
        let Some((run, job)) = self.run(id.run).zip(self.job(id)) else { return Vec::new() };
        domain::EarlierJobs::before(&self.state, id.run, run.repo, &run.path).with_key(&job.key).to_vec()
    }

    pub(crate) fn is_kept(&self, id: AttemptId) -> bool {
        self.state.kept_attempts.contains(&id)
    }

    pub(crate) fn artifacts(&self, id: AttemptId) -> Vec<ListedArtifact> {
        catalog::attempt_artifacts(&self.state, id)
    }
}
