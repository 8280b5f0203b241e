//! Queries that return the JSON types of the API.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use domain::{
    Attempt, AttemptId, CacheEntry, Change, Delivery, DeliveryId, Environment, Job, JobId, NewJob, Node,
    NodeId, Repo, RepoId, RepoName, Right, Run, RunId, Scope, Subject, Timestamp, UnavailableNodes,
    ValueScope, WaitExplainer,
};
use raft_store::Status;
use replication::{AtRisk, ClusterStorage, Health};
use storage::artifacts::catalog;
use storage::artifacts::catalog::ListedArtifact;

use super::Queries;
use crate::conversions;
use crate::dto::{
    AttemptView, CacheView, ClusterView, Contacts, DeliveryView, EnvironmentView, EventView, JobView,
    LostOutputView, NodeStorageView, NodeView, PlanView, PoolView, QueuePolicy, QueueView, RepoView,
    RuleView, RunArtifactView, RunView, SecretLimitsView, SecretNames, StorageView, TokenView, TurnView,
    VariableList, VariableView, WhyView,
};
use crate::health::Condition;
use crate::page::{Page, PageRequest};
use crate::problem::Problem;

fn variable_view((name, value): (&str, &str)) -> VariableView {
    VariableView { name: name.to_owned(), value: value.to_owned() }
}

/// Returns those of a repository's values that come from prefixes, each with its pattern. Other scopes list none.
fn inherited<T>(
    scope: &ValueScope,
    values_for: impl FnOnce(RepoId) -> Vec<(ValueScope, T)>,
) -> impl Iterator<Item = (T, String)> {
    let all = if let ValueScope::Repo(repo) = scope { values_for(*repo) } else { Vec::new() };
    all.into_iter().filter_map(|(from, value)| Some((value, format!("{}*", from.prefix()?))))
}

impl Queries {
    pub(crate) fn cluster_view(&self, applied: u64, status: &Status, has_leader: bool) -> ClusterView {
        conversions::cluster_view(&self.state, applied, status, has_leader)
    }

    pub(crate) fn token_views(&self) -> Vec<TokenView> {
        let join = self.state.join_tokens.iter().map(|(id, token)| TokenView::from_join_token(*id, token));
        self.tokens().map(|(id, token)| TokenView::from_token(id, token)).chain(join).collect()
    }

    /// Returns the rules that belong to a repository, or those that belong to none.
    pub(crate) fn rule_views(&self, owner: Option<RepoId>) -> Vec<RuleView> {
        self.state
            .rules_of(owner)
            .map(|(name, record)| RuleView::from_state(&self.state, name, record))
            .collect()
    }

    /// Returns this node's notification settings, overridden by the values that the cluster has agreed on.
    pub(crate) fn notify_settings(&self, own: &notify::Settings) -> notify::Settings {
        own.with_cluster_settings(&self.state)
    }

    pub fn node_view(&self, id: NodeId, node: &Node, condition: Option<&Condition>) -> NodeView {
        conversions::node_view(&self.state, id, node, condition)
    }

    /// Cost: O(queue + nodes).
    pub fn pool_views(&self, absences: &domain::UnavailableNodes) -> Vec<PoolView> {
        let pools = self.state.demand(absences, clock::now()).pools;
        pools.into_iter().map(|(name, demand)| PoolView::from_state(&self.state, name, demand)).collect()
    }

    pub(crate) fn storage_view(&self, storage: &ClusterStorage) -> StorageView {
        let Health { blobs, bytes, under_replicated, unavailable, unsealed_logs } =
            storage.health(&self.state);
        let (replicas, bucket) = (storage.replicas(&self.state), storage.uses_bucket(&self.state));
        StorageView {
            replicas,
            bucket,
            blobs,
            bytes,
            under_replicated,
            unavailable,
            unsealed_logs,
            old_runs: self.state.count_archived_runs(),
            unindexed_segments: storage.count_unindexed_segments() as u64,
        }
    }

    pub(crate) fn node_storage_view(&self, storage: &ClusterStorage, node: NodeId) -> NodeStorageView {
        let AtRisk { logs, artifacts, caches, statements, to_copy } = storage.at_risk(&self.state, node);
        NodeStorageView { logs, artifacts, caches, statements, to_copy }
    }

    pub(crate) fn lost_output_view(&self, max_items: usize) -> LostOutputView {
        LostOutputView::new(&self.state.lost_output(), max_items)
    }

    pub fn repo_view(&self, name: &RepoName) -> Result<RepoView, Problem> {
        let (id, repo) = self.find_repo(name).ok_or_else(|| Problem::not_found("repository", name))?;
        Ok(self.view_of_repo(id, repo))
    }

    pub fn view_of_repo(&self, id: RepoId, repo: &Repo) -> RepoView {
        let mut view = RepoView::from_state(&self.state, id, repo);
        // These can name servers, accounts and private repositories, so they are not for the public.
        if !self.has_right(Right::Read, Subject::Repo(id)) {
            (view.contacts, view.labels) = (Contacts::default(), Vec::new());
            (view.clone_url, view.statuses, view.protected_refs) = Default::default();
            (view.submodules, view.shares_actions_with) = (Some(Vec::new()), Some(Vec::new()));
        }
        view
    }

    pub fn environment_view(&self, environment: &Environment) -> EnvironmentView {
        EnvironmentView::from_state(&self.state, environment)
    }

    pub(crate) fn secrets_view(&self, scope: &ValueScope) -> Result<SecretNames, Problem> {
        self.require_scope(scope)?;
        let own = self.state.secrets_in(scope);
        let limits = own.iter().filter_map(|secret| {
            Some((secret.name.to_owned(), SecretLimitsView::from_limits(secret.limits?)))
        });
        let names = own.iter().map(|secret| secret.name.to_owned()).collect();
        Ok(SecretNames { names, limits: limits.collect(), inherited: self.inherited_secrets(scope) })
    }

    /// Returns the names of the secrets that a scope gets from prefixes, each with its prefix and a `*`.
    pub(crate) fn inherited_secrets(&self, scope: &ValueScope) -> BTreeMap<String, String> {
        let all = inherited(scope, |repo| self.state.secrets_for(repo, None));
        all.map(|(secret, pattern)| (secret.name.to_owned(), pattern)).collect()
    }

    /// Returns the variables that a scope gets from prefixes, each with its prefix and a `*`.
    pub fn inherited_variables(&self, scope: &ValueScope) -> Vec<(VariableView, String)> {
        let all = inherited(scope, |repo| self.state.variables_for(repo, None));
        all.map(|(variable, pattern)| (variable_view(variable), pattern)).collect()
    }

    pub(crate) fn inherited_variable_names(&self, scope: &ValueScope) -> BTreeMap<String, String> {
        self.inherited_variables(scope)
            .into_iter()
            .map(|(variable, pattern)| (variable.name, pattern))
            .collect()
    }

    pub(crate) fn variable_list(&self, scope: &ValueScope) -> Result<VariableList, Problem> {
        self.require_scope(scope)?;
        let items = self.state.variables_in(scope).into_iter().map(variable_view).collect();
        Ok(VariableList { items, next: None, inherited: self.inherited_variable_names(scope) })
    }

    pub(crate) fn cache_view(&self, entry: &CacheEntry) -> CacheView {
        CacheView::from_state(&self.state, entry)
    }

    pub fn delivery_view(&self, id: DeliveryId, delivery: &Delivery) -> DeliveryView {
        DeliveryView::from_state(&self.state, id, delivery)
    }

    /// Returns the view of a run without its jobs.
    pub(crate) fn brief_run_view(&self, id: RunId, run: &Run) -> RunView {
        RunView::brief(&self.state, id, run)
    }

    pub(crate) fn run_view_without_annotations(&self, id: RunId, run: &Run) -> RunView {
        RunView::without_annotations(&self.state, id, run, clock::now())
    }

    pub fn full_run_view(&self, id: RunId, run: &Run) -> RunView {
        RunView::full(&self.state, id, run, clock::now())
    }

    pub(super) fn run_artifacts(&self, run: RunId) -> impl Iterator<Item = ListedArtifact> {
        let state = &self.state;
        let unnamed = catalog::last_attempts(state, run)
            .flat_map(|attempt| self.artifacts(attempt))
            .filter(|artifact| artifact.name.is_empty());
        unnamed.chain(catalog::run_artifacts(state, run, []).into_values())
    }

    pub(crate) fn run_artifact_views(&self, run: RunId) -> Vec<RunArtifactView> {
        self.run_artifacts(run)
            .map(|artifact| conversions::run_artifact_view(&self.state, artifact))
            .collect()
    }

    /// Returns a function that builds job views. All views share one `WaitExplainer`, which saves repeated
    /// work.
    pub fn job_view_builder(&self, now: Timestamp) -> impl Fn(JobId, &Job) -> JobView {
        let waits = WaitExplainer::new(&self.state, now);
        move |id, job| JobView::from_state(&self.state, &waits, id, job)
    }

    pub(crate) fn job_page(
        &self,
        page: PageRequest<JobId>,
        job_state: Option<&str>,
        only_to_review: bool,
        now: Timestamp,
    ) -> Page<JobView> {
        let view = self.job_view_builder(now);
        let newest_first = self.state.jobs.range((Bound::Unbounded, page.end())).rev();
        let matching = newest_first.filter(|(id, job)| {
            job_state.is_none_or(|name| job.state.as_str() == name)
                && self.can_see_run(id.run)
                && (!only_to_review || self.may_review(**id))
        });
        Page::take(page.limit, matching.map(|(id, job)| (*id, view(*id, job))))
    }

    /// Returns the view of an attempt with empty `artifacts`, because the file lists are not in the state.
    pub(crate) fn attempt_view(&self, id: AttemptId, attempt: &Attempt) -> AttemptView {
        AttemptView::from_state(&self.state, id, attempt)
    }

    pub(crate) fn event_view(&self, change: &Change) -> EventView {
        EventView::from_state(&self.state, change)
    }

    pub(crate) fn policy_view(&self) -> QueuePolicy {
        QueuePolicy::from_policy(self.state.policy())
    }

    pub fn queue_view(&self, now: Timestamp, absences: UnavailableNodes, limit: usize) -> QueueView {
        let shares = LazyCell::new(|| {
            BTreeSet::from_iter(self.repo_names().map(|(_, id)| self.state.share_of(Some(*id))))
        });
        let is_visible = |scope: &Scope| match scope {
            Scope::Cluster | Scope::Label(_) => true,
            Scope::Group(_) => self.can_see(Subject::Cluster) || shares.contains(scope),
            Scope::Repo(repo) => self.can_see(Subject::Cluster) || self.can_see(Subject::owner(*repo)),
        };
        QueueView::from_state(
            &self.state,
            now,
            self.queue_length(),
            is_visible,
            self.next_turns(now, absences, limit),
        )
    }

    pub fn next_turns(&self, now: Timestamp, absences: UnavailableNodes, limit: usize) -> Vec<TurnView> {
        TurnView::next_due(&self.state, now, absences, |run| self.can_see_run(run), limit)
    }

    pub(crate) fn why_view(&self, id: JobId, now: Timestamp, absences: UnavailableNodes) -> Option<WhyView> {
        self.job(id)?;
        WhyView::from_state(&self.state, &WaitExplainer::with_absences(&self.state, now, absences), id)
    }

    pub(crate) fn plan_view(
        &self,
        repo: Option<RepoId>,
        job: &NewJob,
        now: Timestamp,
        absences: UnavailableNodes,
        refusal: Option<String>,
    ) -> PlanView {
        let explanation = WaitExplainer::with_absences(&self.state, now, absences).explain_new(repo, job);
        PlanView::from_state(&self.state, explanation, job.priority, refusal)
    }
}
