//! The leader's regular work for one connection: tries its credentials, enables organisations, follows renames,
//! finds missed changes and renews people who are away.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use clock::now;
use cluster_state::ClusterState;
use common::Backoff;
use common::live::Live;
use common::tasks::{Task, TaskBoard};
use domain::{ContactKind, Fence, RepoId, Timestamp};
use forge::Forge;
use forge_api::Error::{RateLimited, Unavailable};
use forge_api::ForgeRepo;
use state_machine::{ReportConnection, SetPublic, UpdateLinkedRepo};
use tokio::time::Instant;

use self::absences::Absences;
use crate::addresses::AddressKeeper;
use crate::missed_changes::{Findings, MissedChanges};
use crate::missed_deliveries::MissedDeliveries;
use crate::organizations::OrganizationSync;
use crate::{Connector, Error, Server};

mod absences;
#[cfg(test)]
mod tests;

/// People who send no requests are renewed this rarely. That keeps their roles from expiring, so they can still
/// work if they return while the forge is down.
const IDLE_RENEWAL: Duration = Duration::from_secs(6 * 3600);
const MAX_IDLE_RENEWALS_PER_ROUND: usize = 100;
/// The forge gets at most one regular check of a repository in this time, to stay within its rate limit.
const TIME_PER_REPO: Duration = Duration::from_secs(3);
/// The same while webhooks do not arrive. It holds for forges other than GitHub.
const QUICK_TIME_PER_REPO: Duration = Duration::from_secs(1);
/// A page of a list counts as much as a check.
const REFS_PER_PAGE: usize = 100;
/// Creating a webhook again does not help behind a firewall.
const WEBHOOK_REPAIR_PAUSE: Duration = Duration::from_secs(3600);
/// A provider logs each check of the client as a failed sign-in. So this many rounds leave it out, which is an hour.
const QUIET_CHECKS: u32 = 59;
const MAX_REPOS_PER_TICK: usize = 5;
/// A new leader checks this many repositories of an App at once, and spreads the rest because of the rate limit.
const MAX_REPOS_CHECKED_AT_START: usize = 100;
const MAX_PROBLEMS_SHOWN: usize = 3;

/// All delays are fractions of the interval between two checks of a repository, which is five minutes.
#[derive(Clone, Copy)]
struct Pace(Duration);

impl Pace {
    fn tick(self) -> Duration {
        self.0 / 300
    }

    /// The time between two checks of the connection itself.
    fn round(self) -> Duration {
        self.0 / 5
    }

    /// The time between two fetches of an App's webhooks, while none arrive.
    fn poll(self) -> Duration {
        self.0 / 60
    }

    /// The least time between two checks of a repository whose webhooks do not arrive.
    fn quick(self) -> Duration {
        self.0 / 30
    }

    /// How long a push's webhook may take. Also how soon a repository with a failing fetch is checked again.
    fn grace(self) -> Duration {
        self.0 / 20
    }
}

struct Watcher {
    connector: Connector,
    tasks: TaskBoard,
    name: Arc<str>,
    version: Fence,
    pace: Pace,
    next_round: Instant,
    /// When each repository was last checked, and when it is due again.
    checked: HashMap<RepoId, (Timestamp, Instant)>,
    /// The last delay of each repository whose check has failed, and is tried again early.
    retry_delays: HashMap<RepoId, Duration>,
    /// Repositories whose webhook is missing or did not bring a push.
    lacks_webhook: HashSet<RepoId>,
    /// When each repository's webhook was last created again.
    repaired: HashMap<RepoId, Instant>,
    missed_changes: HashMap<RepoId, MissedChanges>,
    organizations: HashMap<String, OrganizationSync>,
    missed_deliveries: MissedDeliveries,
    next_fetch: Instant,
    /// Why the last try to fetch missed deliveries has failed.
    fetch_problem: Option<String>,
    /// The problem that was last committed. The state may hold it shortened.
    reported: Option<String>,
    /// The rounds until the provider is asked again whether it accepts the client.
    quiet_checks_left: u32,
    /// The problems of the listed organisations that the forge did not know when it was last asked.
    missing_owners: Vec<String>,
    /// Why the rules of each of these repositories' environments could not be copied.
    rule_problems: BTreeMap<RepoId, String>,
    addresses: AddressKeeper,
    absences: Absences,
}

impl Connector {
    /// Watches one version of a connection until the future is dropped. Only the leader may call it.
    pub async fn watch(
        self,
        name: Arc<str>,
        version: Fence,
        interval: Duration,
        tasks: TaskBoard,
        linked_peers: Live<Vec<String>>,
    ) -> Infallible {
        let pace = Pace(interval);
        let next_round = Instant::now();
        let mut watcher = Watcher {
            connector: self,
            tasks,
            name,
            version,
            pace,
            next_round,
            checked: HashMap::new(),
            retry_delays: HashMap::new(),
            lacks_webhook: HashSet::new(),
            repaired: HashMap::new(),
            missed_changes: HashMap::new(),
            organizations: HashMap::new(),
            missed_deliveries: MissedDeliveries::default(),
            next_fetch: next_round,
            fetch_problem: None,
            reported: None,
            quiet_checks_left: 0,
            missing_owners: Vec::new(),
            rule_problems: BTreeMap::new(),
            addresses: AddressKeeper::new(version),
            absences: Absences::new(linked_peers),
        };
        watcher.spread_first_checks();
        loop {
            watcher.tick().await;
            tokio::time::sleep(pace.tick()).await;
        }
    }
}

impl Watcher {
    fn spread_first_checks(&mut self) {
        let state = self.connector.state();
        if !self.is_app(&state) {
            return;
        }
        let mut repos = Vec::from_iter(state.repos_of_connection(&self.name).map(|(_, id)| id));
        // A random order, so that frequent changes of the leader do not always leave out the same ones. But a first
        // list must not wait.
        repos.sort_by_cached_key(|id| (state.has_seen_all_refs(*id), rand::random::<u32>()));
        for (id, turn) in repos.into_iter().skip(MAX_REPOS_CHECKED_AT_START).zip(1..) {
            self.checked.insert(id, (now(), Instant::now() + TIME_PER_REPO * turn));
        }
    }

    async fn fetch_missed_deliveries(&mut self) {
        let fetch = async {
            let server = self.connector.server(&self.name).await?;
            if server.is_app() { self.missed_deliveries.fetch(&server).await } else { Ok(()) }
        };
        self.fetch_problem =
            fetch.await.err().map(|error| format!("webhooks that do not arrive cannot be fetched: {error}"));
        let is_urgent = (self.missed_deliveries.is_cut_off || self.absences.is_in_doubt())
            && self.fetch_problem.is_none();
        self.next_fetch = Instant::now() + if is_urgent { self.pace.poll() } else { self.pace.grace() };
    }

    async fn tick(&mut self) {
        self.notice_absences();
        self.addresses.step(&self.connector, &self.name, &self.absences.peers).await;

        // A leader may have enabled a repository, and ended before its first list. That list builds nothing, so it
        // must not wait until all other repositories are enabled.
        self.check_due_repos(|state, id| !state.has_seen_all_refs(id)).await;
        if self.next_fetch <= Instant::now() {
            self.fetch_missed_deliveries().await;
        }
        if self.next_round <= Instant::now() {
            let (problems, is_down) = match self.check_connection().await {
                Ok(found) => found,
                Err(error) => (vec![format!("the check failed: {error}")], true),
            };
            // Trying again soon costs little, and clears the problem soon after it is fixed.
            self.next_round = Instant::now() + if is_down { self.pace.grace() } else { self.pace.round() };
            self.report(summarize(&problems), is_down).await;
            self.renew_idle_people().await;
        }
        self.check_due_repos(|_, _| true).await;
    }

    async fn check_due_repos(&mut self, is_wanted: fn(&ClusterState, RepoId) -> bool) {
        let state = self.connector.state();
        let count = state.repos_of_connection(&self.name).count() as u32;
        let interval = self.pace.0.max(TIME_PER_REPO * count.saturating_sub(1));
        let due = state
            .repos_of_connection(&self.name)
            .filter(|(_, id)| is_wanted(&state, *id) && self.is_due(&state, *id));
        for (forge_id, id) in Vec::from_iter(due.take(MAX_REPOS_PER_TICK)) {
            let is_cut_off = self.is_cut_off(&state, id);
            let is_in_doubt = self.absences.is_in_doubt() && !self.is_app(&state);
            let patience = match (is_cut_off, is_in_doubt) {
                (true, _) => self.pace.tick(),
                (false, true) => self.pace.poll(),
                (false, false) => self.pace.grace(),
            };
            let began = now();
            let checked = self.check_repo(forge_id, id, patience).await;
            // A failure during a check may have a cause that the check has missed. The check's own failure has not.
            let covers_until = checked.is_ok().then_some(began);
            // A repository that the forge no longer shows says so on its page, and is no fault of the cluster.
            let is_shown = self.connector.state().repo_status(id).link.is_some_and(|link| !link.is_missing);
            if let Some(repo) = state.repos.get(&id).filter(|_| is_shown) {
                self.tasks.record_for(Task::RepoChecks, &repo.name, &checked);
            }
            let last_retry_delay = self.retry_delays.remove(&id);
            let delay = match checked {
                Ok(Findings { has_recent_change: true, .. }) => patience,
                Ok(Findings { listed_refs, .. }) => {
                    let quick = self.pace.quick().max(QUICK_TIME_PER_REPO * count);
                    let pause = if is_in_doubt || self.is_cut_off(&self.connector.state(), id) {
                        quick.min(interval)
                    } else {
                        interval
                    };
                    pause + TIME_PER_REPO * (listed_refs / REFS_PER_PAGE) as u32
                }
                Err(error) => {
                    let why = format!("cannot check the repository in the forge: {error}");
                    self.connector.report_own_failure(id, ContactKind::Fetch, why).await;
                    let usual = if is_cut_off { self.pace.round() } else { interval };
                    if self.needs_early_retry(id, &error) {
                        let delay = Backoff::new(self.pace.grace(), usual).next(last_retry_delay);
                        self.retry_delays.insert(id, delay);
                        delay
                    } else {
                        usual
                    }
                }
            };
            self.checked.insert(id, (covers_until.unwrap_or_else(now), Instant::now() + delay));
        }
    }

    /// Returns whether a failed check may have left a change unbuilt. Others keep their pace, because all repositories
    /// fail at once while the forge is down, and their retries would use up its rate limit.
    fn needs_early_retry(&self, id: RepoId, error: &Error) -> bool {
        match error {
            Error::Propose(_) | Error::Refused(_) => true,
            Error::Server(Unavailable(_)) => {
                !self.connector.state().has_seen_all_refs(id)
                    || self.missed_changes.get(&id).is_some_and(MissedChanges::has_waiting_moves)
            }
            _ => false,
        }
    }

    /// Returns whether a repository's changes must be asked for, because its webhooks do not arrive. For one that has
    /// never had any, the others of the connection tell. An App's webhooks are fetched instead.
    fn is_cut_off(&self, state: &ClusterState, id: RepoId) -> bool {
        let has_arrived =
            |id| state.contacts.get(&(id, ContactKind::Webhook)).map(|last| last.error.is_none());
        let has_any_arrived =
            || state.repos_of_connection(&self.name).any(|(_, id)| has_arrived(id) == Some(true));
        !self.is_app(state) && !has_arrived(id).unwrap_or_else(has_any_arrived)
    }

    fn is_app(&self, state: &ClusterState) -> bool {
        let forge =
            state.connections.get(&self.name).and_then(|one| Forge::from_connection(one.settings.kind));
        forge.is_some_and(Forge::connects_as_app)
    }

    /// A failed fetch or status makes a repository due early, because it may have been renamed.
    fn is_due(&self, state: &ClusterState, id: RepoId) -> bool {
        let Some(&(last, next)) = self.checked.get(&id) else { return true };
        let mut contacts = [ContactKind::Fetch, ContactKind::Status]
            .into_iter()
            .filter_map(|kind| state.contacts.get(&(id, kind)));
        let has_failed = contacts.any(|contact| contact.error.is_some() && contact.at > last);
        next <= Instant::now()
            || has_failed && u128::from(now().millis_since(last)) >= self.pace.grace().as_millis()
    }

    async fn report(&mut self, problem: Option<String>, is_down: bool) {
        self.tasks.record_for(Task::Connections, &self.name, &problem.as_ref().map_or(Ok(()), Err));
        let known =
            self.connector.state().connections.get(&self.name).and_then(|known| known.problem.clone());
        let is_shortened = known.is_some() && problem.is_some() && problem == self.reported;
        if is_shortened || known.as_ref().map(|(_, why)| &**why) == problem.as_deref() {
            return;
        }
        let report = ReportConnection {
            name: Arc::clone(&self.name),
            version: self.version,
            problem: problem.clone(),
            is_down,
        };
        match self.connector.commit(report).await {
            Ok(_) => self.reported = problem,
            Err(error) => tracing::debug!(%error, "cannot record the state of a connection"),
        }
    }

    /// Fails if the connection's credentials do not work. Otherwise returns the problems of its parts, and whether
    /// sign-ins are among them.
    async fn check_connection(&mut self) -> Result<(Vec<String>, bool), Error> {
        let server = self.connector.server(&self.name).await?;
        server.check().await?;
        let state = self.connector.state();
        let mut problems = Vec::new();
        // An error here means that the forge has just stopped answering. The next round's check above reports that.
        if (self.quiet_checks_left == 0 || !self.missing_owners.is_empty())
            && let Ok(missing) = server.missing_owners().await
        {
            self.missing_owners = missing;
        }

        let provider = server.provider();
        let checked = match self.quiet_checks_left {
            0 => provider.check().await.map(|()| QUIET_CHECKS),
            left => provider.check_quietly().await.map(|()| left - 1),
        };
        self.quiet_checks_left = *checked.as_ref().unwrap_or(&0);
        if let Err(error) = checked {
            problems.push(format!("nobody can sign in, and roles are not renewed: {error}"));
        }
        let is_down = !problems.is_empty();
        problems.extend(self.addresses.problems());
        self.addresses.retry(is_down);
        self.checked.retain(|id, _| state.repos.contains(id));
        self.retry_delays.retain(|id, _| state.repos.contains(id));
        self.missed_changes.retain(|id, _| state.repos.contains(id));
        self.repaired.retain(|_, at| at.elapsed() < WEBHOOK_REPAIR_PAUSE);
        problems.extend(server.update_access().await);
        problems.extend(self.fetch_problem.clone());
        problems.extend(self.missing_owners.clone());
        self.rule_problems.retain(|id, _| state.repo_links.contains(id) && server.lacks_forge_rules(*id));
        problems.extend(self.rule_problems.values().cloned());
        for organization in &server.settings.enable_all {
            let sync = self.organizations.entry(organization.clone()).or_default();
            sync.enable_new_repos(&server, organization, self.pace.round(), &mut self.lacks_webhook).await;
            problems.extend(sync.problems());
        }
        Ok((problems, is_down))
    }

    async fn check_repo(&mut self, forge_id: u64, id: RepoId, patience: Duration) -> Result<Findings, Error> {
        let server = self.connector.server(&self.name).await?;
        let state = self.connector.state();
        let Some((record, link)) = state.repos.get(&id).zip(state.repo_status(id).link) else {
            return Ok(Findings::default());
        };
        let repo = self.look_up(&server, id, record.name.as_str(), forge_id).await?;
        let facts = server.facts(&repo)?;
        let name = facts.name.clone();
        let is_renamed = facts.name != record.name;
        let stored = (&record.name, &record.clone_url, record.trust.forge_owner_id, link.is_public);
        if link.is_missing
            || link.is_archived != facts.is_archived
            || stored != (&facts.name, &facts.clone_url, Some(facts.owner_id), facts.is_public)
        {
            let update = UpdateLinkedRepo {
                repo: id,
                facts: Some(facts),
                is_missing: false,
                access: None,
                pushes_checked_until: None,
            };
            self.connector.commit(update).await?;
        }
        let state = self.connector.state();
        if state.repo_status(id).link.is_none()
            || state.repos.get(&id).is_none_or(|record| record.name != name)
        {
            // The update has recorded why the repository was unlinked or keeps its old name.
            return Ok(Findings::default());
        }
        if state.repo_status(id).inactivity.is_some() {
            return Ok(Findings::default());
        }
        if let Err(error) = server.copy_rules_once(id, &repo).await {
            self.rule_problems
                .insert(id, format!("the environments of {name} may lack their rules: {error}"));
        }
        let fetch = state.contacts.get(&(id, ContactKind::Fetch));
        // An error from before a rename is about the old name.
        if fetch.is_some_and(|fetch| fetch.error.is_some() && (is_renamed || fetch.is_of_connection)) {
            self.connector.report_contact(id, ContactKind::Fetch, None).await;
        }
        if state
            .triggers
            .get(&id)
            .is_none_or(|triggers| triggers.git_ref != format!("refs/heads/{}", repo.default_branch))
        {
            server.read_workflows(id, &repo).await?;
        }
        let findings = self.missed_changes.entry(id).or_default().find(&server, id, &repo, patience).await?;
        if let Some(git_ref) = &findings.built {
            tracing::info!(repository = %name, git_ref, "found a change that no webhook has brought");
            // Where none has ever arrived, asking is the normal way.
            if state.contacts.contains(&(id, ContactKind::Webhook)) {
                let why = format!(
                    "no webhook arrived for a push to {git_ref}; it was found in the forge and built anyway"
                );
                self.connector.report_contact(id, ContactKind::Webhook, Some(why)).await;
            }
            if !self.repaired.contains_key(&id) {
                self.lacks_webhook.insert(id);
            }
        }
        if self.lacks_webhook.contains(&id) || server.has_failed_to_create_webhook(id) {
            server.create_webhooks(id, &repo.full_name).await?;
            self.lacks_webhook.remove(&id);
            self.repaired.insert(id, Instant::now());
        }
        Ok(findings)
    }

    /// Reads a repository from the forge. Stops publishing the runs of one that the forge no longer shows, because
    /// it may have become private.
    async fn look_up(
        &self,
        server: &Server,
        id: RepoId,
        name: &str,
        forge_id: u64,
    ) -> Result<ForgeRepo, Error> {
        let read = async {
            let token = server.token_for(name).await?;
            let api = server.api(&token)?;
            // GitHub documents the path with the id only as where an old name redirects to.
            match if server.is_app() { Some(api.repo_by_name(name).await) } else { None } {
                Some(Ok(repo)) if repo.id == forge_id => Ok(repo),
                Some(Err(error @ (Unavailable(_) | RateLimited(_)))) => Err(error.into()),
                _ => Ok(api.repo_by_id(forge_id).await?),
            }
        };
        let result = read.await;
        match &result {
            Err(Error::Server(forge_api::Error::Rejected(_))) => server.forget_installation_tokens(),
            Err(Error::Server(forge_api::Error::NotFound(_))) => self.mark_missing(id).await?,
            _ => {}
        }
        result
    }

    async fn mark_missing(&self, repo: RepoId) -> Result<(), Error> {
        let state = self.connector.state();
        if state.repo_status(repo).is_public {
            self.connector.commit(SetPublic { repo, is_public: false }).await?;
        }
        if state.repo_status(repo).link.is_some_and(|link| !link.is_missing) {
            let update = UpdateLinkedRepo {
                repo,
                facts: None,
                is_missing: true,
                access: None,
                pushes_checked_until: None,
            };
            self.connector.commit(update).await?;
        }
        Ok(())
    }

    async fn renew_idle_people(&self) {
        let state = self.connector.state();
        let time = now();
        let has_token = |id| state.tokens_of(Some(id)).any(|(_, token)| token.expires_at > Some(time));
        let is_idle = |renewed_at| u128::from(time.millis_since(renewed_at)) >= IDLE_RENEWAL.as_millis();
        let people = state
            .people
            .iter()
            .filter(|(_, person)| person.connection == self.name && !person.credentials.is_empty());
        let mut due: Vec<_> = people
            .filter(|(id, person)| is_idle(person.renewed_at) && has_token(**id))
            .map(|(id, _)| *id)
            .collect();
        // A random order, so that people whose renewal always fails do not take the turns of the others.
        due.sort_by_cached_key(|_| rand::random::<u32>());
        let deadline = Instant::now() + self.pace.grace();
        for id in due.into_iter().take(MAX_IDLE_RENEWALS_PER_ROUND).take_while(|_| Instant::now() < deadline)
        {
            self.connector.renew_if_due(id, IDLE_RENEWAL).await;
        }
    }
}

fn summarize(problems: &[String]) -> Option<String> {
    let shown = problems[..problems.len().min(MAX_PROBLEMS_SHOWN)].join(". Also: ");
    match problems.len() {
        0 => None,
        1..=MAX_PROBLEMS_SHOWN => Some(shown),
        // The count comes first, because a long text is cut off.
        count => Some(format!("{count} problems, among them: {shown}")),
    }
}
