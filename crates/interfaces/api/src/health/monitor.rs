//! Runs the health checks, periodically and on request, and keeps the latest report.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use actors::checkup::{CaStatus, Checkup, TaskReport, TraceStatus, WorkerTroubles};
use actors::fitness::{Fitness, Obstacle};
use actors::gateway::{Answer, CallError, Gateway, Request};
use common::tasks::{PROOF_INTERVAL, Task, TaskBoard};
use domain::{Capability, LogIndex, NodeId, Timestamp};
use futures::future::join_all;
use raft_store::{Leadership, Member, Role, Store};
use replication::ClusterStorage;
use tokio::sync::{Mutex, watch};
use tokio::time::{Instant, timeout};

use super::assessment::{Assessment, Facts, MemberFacts};
use super::obstacles::SharedFaults;
use super::{leadership, metrics};

/// Minimum delay between two rounds of health checks. In a large cluster, `INTERVAL_PER_MEMBER` lengthens the
/// delay, so that a node sends at most about ten checkup requests per second.
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
const INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
const CHECKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// A node counts as lagging if it lacks a log entry that another node applied this long ago.
const MAX_LAG: Duration = Duration::from_secs(10);
/// Minimum delay between two tries to give up the leadership. The next leader may be no better.
const HANDOVER_INTERVAL: Duration = Duration::from_secs(30);
const REMINDER_INTERVAL: Duration = Duration::from_secs(600);

/// The services of this node that report its status in a checkup.
#[derive(Clone)]
pub struct LocalNode {
    pub node: NodeId,
    pub store: Store,
    pub fitness: Fitness,
    pub tasks: TaskBoard,
    pub shared_faults: SharedFaults,
    pub actors: actors::health::StatusBoard,
    pub identity: transport::Identity,
    pub https: Option<transport::HttpsCertificate>,
    /// None if the export of traces is off.
    pub traces: Option<watch::Receiver<TraceStatus>>,
}

impl LocalNode {
    pub fn checkup(&self, workers: WorkerTroubles) -> Checkup {
        let expiry = self.identity.expiry();
        let is_silent =
            |member: &Member| member.silent.is_some_and(|silent| silent >= self.store.silent_after());
        // Peers of an earlier release cannot read the tasks.
        let has_tasks = self.store.state().release.has(Capability::TaskReports);
        let has_proofs = self.store.state().release.has(Capability::Proofs);
        Checkup {
            workers,
            tasks: if has_tasks { TaskReport::list(&self.tasks, clock::now()) } else { Vec::new() }.into(),
            link_faults: if has_proofs { self.store.link_faults() } else { Vec::new() }.into(),
            sync_millis: if has_proofs { self.store.sync_time().as_millis() as u64 } else { 0 }.into(),
            ca: Some(CaStatus::from_identity(&self.identity)).into(),
            refused_copies: self.store.refused_copies().into(),
            clock_error_millis: self.store.clock().error_millis().into(),
            traces: self.traces.as_ref().map(|status| status.borrow().clone()).into(),
            obstacles: self.fitness.report(self.store.state().release),
            quarantine: self.store.quarantine(),
            actors: self.actors.worst_problem().map(|trouble| trouble.to_string()),
            certificate_expires: timestamp(expiry.own),
            ca_expires: timestamp(expiry.ca),
            https_expires: self.https.as_ref().map(|https| timestamp(https.expires())),
            leads: self.store.is_leader(),
            hashes: self.store.view().hashes(),
            silent: self
                .store
                .known_members()
                .into_iter()
                .filter(is_silent)
                .map(|member| member.id)
                .collect(),
        }
    }
}

fn timestamp(time: SystemTime) -> Timestamp {
    Timestamp(time.duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64)
}

/// The result of one round of health checks.
#[derive(Debug)]
pub struct Report {
    pub facts: Facts,
    pub assessment: Assessment,
    started_at: Instant,
    /// The peers to which this node had links at that time.
    linked: BTreeSet<String>,
}

/// Data that is kept from one round of health checks to the next.
#[derive(Default)]
struct History {
    /// The time and the highest applied log index of each recent round, oldest first.
    applied: VecDeque<(Instant, LogIndex)>,
    copies_missing_since: Option<Timestamp>,
}

impl History {
    /// Returns the highest index that some node had applied [`MAX_LAG`] ago.
    fn overdue_index(&mut self, now: Instant, highest: LogIndex) -> LogIndex {
        if self.applied.back().is_none_or(|(at, _)| now >= *at + ROUND_INTERVAL / 2) {
            self.applied.push_back((now, highest));
        }
        let is_old = |(at, _): &&(Instant, LogIndex)| now >= *at + MAX_LAG;
        while self.applied.get(1).filter(is_old).is_some() {
            self.applied.pop_front();
        }
        self.applied.front().filter(is_old).map_or(0, |(_, index)| *index)
    }
}

/// A node's health as seen from this node. It is not part of the replicated state.
#[derive(Debug, Default)]
pub struct Condition {
    pub is_unreachable: bool,
    pub obstacles: Vec<Obstacle>,
}

impl MemberFacts {
    fn condition_of_worker(&self, id: NodeId) -> Condition {
        let troubles = self.checkup.iter().map(|checkup| &checkup.workers);
        let is_unreachable =
            !self.answers || troubles.clone().any(|troubles| troubles.unlinked.contains(&id));
        let own = troubles
            .flat_map(|troubles| &troubles.obstacles)
            .filter(|(of, obstacle)| *of == id && obstacle.makes_unfit());
        Condition { is_unreachable, obstacles: own.map(|(_, obstacle)| obstacle.clone()).collect() }
    }
}

/// Runs the cluster's health checks. Clones share the latest report.
#[derive(Clone)]
pub struct Monitor {
    own: LocalNode,
    gateway: Gateway,
    storage: ClusterStorage,
    /// Locked during a round of checks, so that concurrent requests share the result of a single round.
    history: Arc<Mutex<History>>,
    last: watch::Sender<Option<Arc<Report>>>,
}

impl Monitor {
    pub fn new(own: LocalNode, gateway: Gateway, storage: ClusterStorage) -> Self {
        Self { own, gateway, storage, history: Arc::default(), last: watch::Sender::new(None) }
    }

    /// Returns whether this node has not caught up with a leader for at least `time`.
    pub fn is_stale_for(&self, time: Duration) -> bool {
        self.time_until_stale(time).is_zero()
    }

    /// Resolves once [`Self::is_stale_for`] is true.
    pub async fn until_stale_for(&self, time: Duration) {
        while !self.is_stale_for(time) {
            tokio::time::sleep(self.time_until_stale(time)).await;
        }
    }

    fn time_until_stale(&self, time: Duration) -> Duration {
        // An idle node catches up only once in each interval.
        time.max(PROOF_INTERVAL * 2).saturating_sub(self.own.tasks.success_age(Task::ApplyProof))
    }

    /// Returns why a load balancer should prefer the other peers.
    pub fn obstacle_to_readiness(&self) -> Option<Obstacle> {
        // Some peer must take the webhooks, even if none can start a job.
        let lacks_any_engine = self.own.shared_faults.borrow().contains(&Task::EngineProof);
        let is_excused =
            |obstacle: &Obstacle| lacks_any_engine && obstacle.proof() == Some(Task::EngineProof);
        self.obstacles().into_iter().find(|obstacle| !is_excused(obstacle))
    }

    /// Returns an overdue proof that other peers do not share, and that keeps this one from serving workers.
    pub fn stall(&self) -> Option<Obstacle> {
        let shared = self.own.shared_faults.borrow().clone();
        let is_own = |proof| proof != Task::EngineProof && !shared.contains(&proof);
        self.obstacles().into_iter().find(|obstacle| obstacle.proof().is_some_and(is_own))
    }

    /// Returns the problems that currently prevent this node from taking work.
    pub fn obstacles(&self) -> Vec<Obstacle> {
        self.own.fitness.obstacles()
    }

    /// Returns a report whose facts were gathered after this call began.
    pub async fn fresh_report(&self) -> Arc<Report> {
        let asked = Instant::now();
        let mut history = self.history.lock().await;
        if let Some(last) = self.last().filter(|last| last.started_at >= asked) {
            return last;
        }
        let started_at = Instant::now();
        let linked = self.linked_peers();
        let facts = self.gather_facts(&mut history).await;
        self.own.shared_faults.send_replace(facts.shared_faults());
        self.own.store.set_stalled_members(facts.stalled_members());
        let report =
            Arc::new(Report { assessment: Assessment::from_facts(&facts), facts, started_at, linked });
        metrics::record(&report.assessment, self.obstacles().is_empty());
        metrics::record_backup(super::last_backup_at(&report.facts));
        self.last.send_replace(Some(Arc::clone(&report)));
        report
    }

    /// Returns the latest report. Gathers a fresh report if this node has lost or found its leader or a peer since,
    /// or if the release has risen.
    pub async fn recent_report(&self) -> Arc<Report> {
        let release = self.own.store.state().release;
        match self.last() {
            Some(last)
                if last.facts.has_leader == self.has_leader()
                    && last.facts.state.release == release
                    && last.linked == self.linked_peers() =>
            {
                last
            }
            _ => self.fresh_report().await,
        }
    }

    /// Returns the condition of every registered node, based on the latest report. Sends no requests.
    pub fn conditions(&self) -> BTreeMap<NodeId, Condition> {
        let last = self.last();
        let has_leader = self.has_leader();
        let members = last.iter().flat_map(|last| &last.facts.members);
        let members: BTreeMap<_, _> = members.map(|member| (member.id, member)).collect();
        let state = self.own.store.state();
        let linked = self.linked_peers();
        let conditions = state.nodes.iter().map(|(id, node)| {
            if *id == self.own.node {
                return (*id, Condition { is_unreachable: false, obstacles: self.obstacles() });
            }
            if let Some(peer) = state.peer_of(*id) {
                return (
                    *id,
                    members.get(&peer).map(|peer| peer.condition_of_worker(*id)).unwrap_or_default(),
                );
            }
            let member = members.get(id);
            // A missing gateway session is not enough: a node that has just registered has no session yet.
            let is_missed = !has_leader || member.is_some_and(|member| !member.answers);
            let checkup = member.and_then(|member| member.checkup.as_ref());
            let mut obstacles = checkup.map(|checkup| checkup.obstacles.clone()).unwrap_or_default();
            obstacles.retain(Obstacle::makes_unfit);
            (*id, Condition { is_unreachable: is_missed && !linked.contains(node.name.as_str()), obstacles })
        });
        conditions.collect()
    }

    /// Keeps the assessment up to date, logs its changes, and makes an unfit leader step down. Never returns.
    pub async fn run(self) {
        let mut log = ProblemLog::default();
        let mut handed_over = None::<Instant>;
        loop {
            let report = self.fresh_report().await;
            log.update(&report.assessment);

            if handed_over.is_none_or(|at| at.elapsed() >= HANDOVER_INTERVAL)
                && self.step_down_if_unfit(&report.facts).await
            {
                handed_over = Some(Instant::now());
            }

            tokio::time::sleep(ROUND_INTERVAL.max(INTERVAL_PER_MEMBER * report.facts.members.len() as u32))
                .await;
        }
    }

    /// Returns whether this node has tried to give up its leadership.
    async fn step_down_if_unfit(&self, facts: &Facts) -> bool {
        let reason = leadership::reason_to_step_down(&self.obstacles(), self.own.actors.stalled_again());
        let Some(why) = reason.filter(|_| self.own.store.is_leader()) else { return false };

        match self.own.store.step_down(&leadership::unfit_to_lead(facts)).await {
            Ok(()) => tracing::warn!(why, "this node has given up its leadership"),
            Err(error) => tracing::warn!(why, %error, "this node should not lead"),
        }
        true
    }

    fn last(&self) -> Option<Arc<Report>> {
        self.last.borrow().clone()
    }

    fn linked_peers(&self) -> BTreeSet<String> {
        BTreeSet::from_iter(self.gateway.peers_up())
    }

    fn has_leader(&self) -> bool {
        self.own.store.live_leader().is_some()
    }

    async fn gather_facts(&self, history: &mut History) -> Facts {
        let Leadership { term, leader, .. } = self.own.store.leadership().borrow().clone();
        let known = self.own.store.known_members().into_iter().filter(|member| !member.leaving);
        let mut members = join_all(known.map(|member| self.fetch_member_facts(member))).await;
        members.sort_by(|a, b| a.name.cmp(&b.name));
        let leader = members.iter().find(|member| leader.as_ref().is_some_and(|(id, _)| member.id.0 == *id));
        let is_powerless = leader.and_then(|leader| leader.checkup.as_ref()).is_some_and(|it| !it.leads);
        self.own.store.set_quorumless_term(is_powerless.then_some(term));
        let checkups = members.iter().filter_map(|member| member.checkup.as_ref());
        let silent: BTreeSet<_> = checkups.flat_map(|checkup| checkup.silent.clone()).collect();
        members.iter_mut().for_each(|member| member.answers &= !silent.contains(&member.id));
        let highest = members.iter().filter_map(MemberFacts::applied).max().unwrap_or(0);
        let now = clock::now();
        let blobs = self.storage.surveyed_health();
        let since = history.copies_missing_since.or(Some(now));
        history.copies_missing_since = since.filter(|_| blobs.under_replicated > 0);
        Facts {
            now,
            state: self.own.store.state(),
            has_leader: self.has_leader(),
            has_moved: self.own.store.has_moved(),
            members,
            overdue: history.overdue_index(Instant::now(), highest),
            blobs,
            copies_missing_since: history.copies_missing_since,
        }
    }

    async fn fetch_member_facts(&self, Member { id, name, role, .. }: Member) -> MemberFacts {
        let (answers, mut checkup) =
            match timeout(CHECKUP_TIMEOUT, self.gateway.call(id, Request::Checkup)).await {
                Ok(Ok(Answer::Checkup(checkup))) => (true, Some(*checkup)),
                // The node is reachable but gave no checkup: it is busy, or has just started.
                Ok(Ok(_) | Err(CallError::InFlight(_) | CallError::Rejected { .. })) => (true, None),
                Ok(Err(_)) | Err(_) => (false, None),
            };
        // Checkups have no tasks until all peers can read them, but a node always knows its own.
        if let Some(own) = checkup.as_mut().filter(|_| id == self.own.node) {
            own.tasks = TaskReport::list(&self.own.tasks, clock::now()).into();
        }
        let refusal = self.own.store.refusal_by(id).filter(|_| !answers);
        MemberFacts { id, name, votes: role <= Role::Voter, answers, refusal, checkup }
    }
}

/// Logs each health problem once, and a critical one again now and then. A problem must last two rounds to be logged, so that brief problems such as
/// a node restart are ignored.
#[derive(Default)]
struct ProblemLog {
    /// The checks that had problems in the last round, and the nodes concerned.
    seen: BTreeSet<(&'static str, Vec<String>)>,
    logged: BTreeSet<(&'static str, Vec<String>)>,
    logged_at: Option<Instant>,
}

impl ProblemLog {
    fn update(&mut self, assessment: &Assessment) {
        let mut seen = BTreeSet::new();
        let mut logged = BTreeSet::new();
        let is_reminder_due = self.logged_at.is_some_and(|at| at.elapsed() >= REMINDER_INTERVAL);
        for (check, finding) in assessment.problems() {
            let key = (*check, finding.nodes.clone());
            if self.seen.contains(&key) {
                if !self.logged.contains(&key)
                    || is_reminder_due && finding.severity == super::Severity::Critical
                {
                    self.logged_at = Some(Instant::now());
                    tracing::warn!(
                        check,
                        problem = finding.problem,
                        advice = finding.advice,
                        "the cluster is unwell"
                    );
                }
                logged.insert(key.clone());
            }
            seen.insert(key);
        }
        for (check, nodes) in self.logged.difference(&logged) {
            tracing::info!(check, ?nodes, "a problem of the cluster is gone");
        }
        *self = Self { seen, logged, logged_at: self.logged_at };
    }
}
