//! Queries that return the JSON types of the API.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};

use cluster_state::{UnavailableNodes, ValueScope, WaitExplainer};
use domain::{
    CacheEntry, Environment, NewJob, Node, NodeId, Repo, RepoId, RepoName, Right, Scope, Subject, Timestamp,
};
use raft_store::Status;
use replication::{AtRisk, ClusterStorage, Health};

use super::Queries;
use crate::conversions;
use crate::dto::{
    BackupFolderView, CacheView, ClusterView, Contacts, EnvironmentView, IdentityView, KeySet,
    LostOutputView, NodeStorageView, NodeView, PlanView, PoolView, QueuePolicy, QueueView, RepoView,
    RuleView, SecretLimitsView, SecretNames, StorageView, TokenView, TurnView, VariableList, VariableView,
    WorkflowPolicyView,
};
use crate::health::Condition;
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

    pub(crate) fn backup_views(&self) -> Vec<BackupFolderView> {
        BackupFolderView::all(&self.state)
    }

    pub(crate) fn identity_view(&self, issuer: String) -> IdentityView {
        IdentityView::from_state(&self.state, issuer, clock::now())
    }

    pub(crate) fn identity_key_set(&self) -> KeySet {
        KeySet {
            keys: self.state.published_identity_keys(clock::now()).map(|one| (&one.key).into()).collect(),
        }
    }

    pub(crate) fn workflow_policy_views(&self) -> Vec<WorkflowPolicyView> {
        let all = self.state.workflow_policies.iter();
        all.map(|(repos, policy)| WorkflowPolicyView::new(repos.to_string(), policy)).collect()
    }

    pub(crate) fn token_views(&self) -> Vec<TokenView> {
        let join = self.state.join_tokens.iter().map(|(id, token)| TokenView::from_join_token(*id, token));
        let mut own = Vec::from_iter(self.tokens().map(|(id, token)| TokenView::from_token(id, token)));
        own.sort_by_key(|token| token.created_at);
        own.into_iter().chain(join).collect()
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
    pub fn pool_views(&self, absences: &cluster_state::UnavailableNodes) -> Vec<PoolView> {
        let pools = planner::demand(&self.state, absences, clock::now()).pools;
        pools.into_iter().map(|(name, demand)| PoolView::from_state(&self.state, name, demand)).collect()
    }

    pub(crate) fn storage_view(&self, storage: &ClusterStorage) -> StorageView {
        let Health { blobs, bytes, under_replicated, unavailable, unsealed_logs } =
            storage.health(&self.state);
        let replicas = storage.replicas(&self.state);
        let bucket = storage.uses_bucket(&self.state);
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
            view.contacts = Contacts::default();
            view.clone_url.clear();
            view.statuses = None;
            view.options.hide_texts();
        }
        view
    }

    pub fn environment_view(&self, repo: RepoId, environment: &Environment) -> EnvironmentView {
        let warnings = self.reviewer_warnings(repo, environment);
        let mut view = EnvironmentView::from_state(&self.state, environment, warnings);
        if !self.may_see_reviewers(Subject::Repo(repo)) {
            view.reviewers.clear();
        }
        view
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
    pub fn inherited_secrets(&self, scope: &ValueScope) -> BTreeMap<String, String> {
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
