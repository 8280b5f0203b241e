//! Queries that return domain records from the replicated state.

use cluster_state::ValueScope;
use domain::{
    CacheEntry, CacheId, ClusterId, Environment, Node, NodeId, NodeName, NodeProperties, NotificationRule,
    Release, Repo, RepoId, RepoName, Resources, ScheduleOwner, Subject, Timestamp, Token, TokenId, Triggers,
};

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

    /// Creates a record in which every option has its default.
    pub(crate) fn new_repo(
        &self,
        name: domain::RepoName,
        clone_url: String,
        webhook_secret: domain::Sealed,
    ) -> domain::Repo {
        self.state.new_repo(name, clone_url, webhook_secret)
    }

    pub fn release(&self) -> Release {
        self.state.release
    }

    pub(crate) fn result_on_ref(
        &self,
        repo: domain::RepoId,
        path: &str,
        git_ref: &str,
    ) -> Option<&'static str> {
        Some(match self.state.ref_verdict(repo, path, git_ref)?.result {
            domain::RefResult::Passed => "passed",
            domain::RefResult::PassedInPart => "passed_in_part",
            domain::RefResult::Failed => "failed",
            domain::RefResult::Invalid => "invalid",
        })
    }

    /// Spells labels as the queue's policy does. Nodes match a label in any case, but its limits need that spelling.
    pub(crate) fn spell_like_policy(&self, labels: &mut [String]) {
        let limited = &self.state.policy().labels;
        for label in labels.iter_mut().filter(|label| !limited.contains_key(label.as_str())) {
            if let Some(known) = limited.keys().find(|known| known.eq_ignore_ascii_case(label)) {
                *label = known.to_string();
            }
        }
    }

    pub(crate) fn job_schedule_views(&self) -> Vec<crate::dto::JobScheduleView> {
        self.state.job_schedules.iter().filter_map(|(name, _)| self.job_schedule_view(name)).collect()
    }

    pub(crate) fn has_token(&self, id: TokenId) -> bool {
        self.state.tokens.contains(&id)
    }

    pub(crate) fn schedules_of_token(&self, id: TokenId) -> Vec<String> {
        let own = self.state.job_schedules.iter().filter(|(_, one)| one.owner == ScheduleOwner::Token(id));
        own.map(|(name, _)| name.to_string()).collect()
    }

    pub(crate) fn job_schedule_view(&self, name: &str) -> Option<crate::dto::JobScheduleView> {
        let schedule = self.state.job_schedules.get(&name.into())?;
        let now = clock::now();
        let times = crate::conversions::schedule_view(&schedule.times, now);
        let stop = self.state.check_schedule_owner(schedule.owner, now).err();
        let lacks_node = schedule.job.run.jobs.iter().any(|job| self.state.no_member_has_labels(&job.labels));
        let is_revoked =
            matches!(schedule.owner, ScheduleOwner::Token(id) if !self.state.tokens.contains(&id));
        let stop =
            stop.map(|why| if is_revoked { "its token was revoked or has expired".to_owned() } else { why });
        let error = match &stop {
            Some(why) => Some(format!("{why}; to take it over: troupe schedule set {name}")),
            None if lacks_node => Some("no node has its labels, so its runs wait".to_owned()),
            None => Some(schedule.error.clone()).filter(|error| !error.is_empty()),
        };
        Some(crate::dto::JobScheduleView {
            name: name.to_owned(),
            cron: times.cron,
            zone: times.zone,
            job: serde_json::from_str(&schedule.job.request).ok()?,
            owner: self.state.schedule_owner_name(schedule.owner),
            next_at: times.next_at.filter(|_| stop.is_none()),
            last_run: schedule.last_run.map(|run| run.to_string()),
            error,
        })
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

    pub(crate) fn has_session(&self, key: &domain::Digest) -> bool {
        self.state.sessions.contains(key)
    }

    pub(crate) fn valid_session(&self, key: &domain::Digest) -> Option<&domain::Session> {
        self.state.sessions.get(key).filter(|session| self.state.is_session_valid(session, clock::now()))
    }

    /// Returns the URL of the issuer of identity tokens, or why there is none.
    pub(crate) fn issuer_url(&self, issuer: &job_context::identity::Issuer) -> Result<String, &'static str> {
        issuer.url(&self.state)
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

    /// Finds a worker by name or id.
    pub(crate) fn find_worker(&self, text: &str) -> Option<(NodeId, NodeName)> {
        let id = text.parse().ok().and_then(|name| self.state.find_member(&name)).or(text.parse().ok())?;
        Some((id, self.state.workers.get(&id)?.name.clone()))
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

    pub fn secret_names(&self, scope: &ValueScope) -> Vec<String> {
        self.state.secrets_in(scope).iter().map(|secret| secret.name.to_owned()).collect()
    }

    /// Returns a warning if the scope is a prefix of no repository's name.
    pub(crate) fn scope_warnings(&self, scope: &ValueScope) -> Vec<String> {
        scope.prefix().map(|prefix| self.unmatched_patterns(&[format!("{prefix}*")])).unwrap_or_default()
    }

    pub(crate) fn caches(&self, repo: RepoId) -> impl Iterator<Item = (&CacheId, &CacheEntry)> {
        self.state.caches_of(repo)
    }

    pub(crate) fn check_open_limits(&self, repo: Option<RepoId>, new_jobs: usize) -> Result<(), Problem> {
        Ok(self.state.check_open_limits(repo, new_jobs)?)
    }

    pub(crate) fn is_public_repo(&self, repo: RepoId) -> bool {
        self.state.repo_status(repo).is_public
    }

    pub(crate) fn has_seen_all_refs(&self, repo: RepoId) -> bool {
        self.state.has_seen_all_refs(repo)
    }

    /// See [`job_context::job_secrets::with_binding`].
    pub(crate) fn bind_secret<T>(
        &self,
        scope: &ValueScope,
        name: &str,
        seal: impl FnOnce(&str, secrets::Purpose<'_>) -> T,
    ) -> T {
        job_context::job_secrets::with_binding(&self.state, scope, name, seal)
    }
}
