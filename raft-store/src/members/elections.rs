//! Starts an election when the leader has been silent for too long (docs/adr/0102).
//!
//! Openraft's own timer is fixed when a node starts. This one follows the network, the disk and the load.

use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use rand::RngExt as _;
use tokio::time::Instant;

use super::Members;
use crate::options::Timings;
use crate::quarantine::Quarantine;
use crate::random::Random;

/// A vote or a heartbeat on a new link takes four round trips.
const ROUND_TRIPS: u32 = 5;
/// The candidate and the voter each sync their vote.
const SYNCS_PER_ELECTION: u32 = 2;
/// A leader that is still connected gets this many times its longest recent silence.
const SILENCE_FACTOR: u32 = 3;
/// Limits that allowance, in election timeouts.
const MAX_SILENT_ELECTIONS: u32 = 5;
/// A remembered silence loses half of its weight in this time.
const SILENCE_HALF_LIFE: Duration = Duration::from_secs(60);
const MAX_COUNTED_FAILURES: u64 = 8;

/// What a node is waiting for.
#[derive(Debug, Clone, Copy)]
pub enum Awaited {
    /// The next heartbeat. `usual_silence` is the longest recent time between two, or zero if the leader has
    /// closed its links.
    Heartbeat { usual_silence: Duration },
    /// The end of an election. `sync` is how long a sync takes here, and `failed_terms` have passed without a
    /// leader.
    Election { sync: Duration, failed_terms: u64 },
}

/// Returns how long a node waits before it starts an election. `random` is from 0 to 1, and keeps two nodes
/// from starting at once.
pub fn patience(timings: Timings, round_trip: Duration, awaited: Awaited, random: f64) -> Duration {
    let for_network = round_trip * ROUND_TRIPS;

    match awaited {
        Awaited::Heartbeat { usual_silence } => {
            let for_load = (usual_silence * SILENCE_FACTOR).min(timings.election * MAX_SILENT_ELECTIONS);
            timings.election.max(for_network).max(for_load).mul_f64(1.0 + random / 5.0)
        }
        Awaited::Election { sync, failed_terms } => {
            let shortest = (timings.election / 2).max(for_network) + sync * SYNCS_PER_ELECTION;
            let spread = failed_terms.clamp(1, MAX_COUNTED_FAILURES) as f64 / 2.0;
            shortest.mul_f64(1.0 + random * spread)
        }
    }
}

/// Counts the open links on which a leader has sent entries or heartbeats. A process that dies closes its links.
#[derive(Debug, Default)]
pub(crate) struct LeaderLinks(Arc<()>);

impl LeaderLinks {
    /// Counts one link until the returned value is dropped.
    pub(crate) fn count_one(&self) -> Arc<()> {
        Arc::clone(&self.0)
    }

    fn is_any_open(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }
}

/// What the timer sees of Raft at one moment.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Look {
    term: u64,
    /// The node that has this node's vote in that term.
    chosen: u64,
    /// Whether that node has won.
    has_leader: bool,
    is_leader: bool,
    is_sole_voter: bool,
}

/// The wait since the last heartbeat, vote or candidacy.
struct Wait {
    since: Instant,
    random: f64,
    follows_candidacy: bool,
    /// How long the wait had lasted at the last look.
    length: Duration,
}

impl Wait {
    fn new(since: Instant) -> Self {
        Self { since, random: Random.random(), follows_candidacy: false, length: Duration::ZERO }
    }
}

/// The longest recent time between two heartbeats of one leader.
struct UsualSilence {
    length: Duration,
    as_of: Instant,
}

impl UsualSilence {
    fn get(&self) -> Duration {
        self.length.mul_f64(0.5_f64.powf(self.as_of.elapsed().div_duration_f64(SILENCE_HALF_LIFE)))
    }

    fn record(&mut self, silence: Duration) {
        *self = Self { length: self.get().max(silence), as_of: Instant::now() };
    }
}

struct Timer {
    members: Arc<Members>,
    last_look: Look,
    last_term_with_leader: u64,
    wait: Wait,
    usual_silence: UsualSilence,
}

/// Runs the election timer until Raft stops.
pub(crate) async fn run(members: Arc<Members>, quarantine: Quarantine) {
    let heartbeat = members.timings.heartbeat;
    let mut timer = Timer::new(members);
    let mut has_stood = false;
    let mut must_listen_first = false;

    loop {
        let look = timer.look();
        let left = if look.is_sole_voter && !has_stood { Duration::ZERO } else { timer.time_left(look) };

        let may_stand = !look.is_leader && !quarantine.is_on() && !must_listen_first;
        if may_stand && left.is_zero() {
            if timer.members.raft.trigger().elect(true).await.is_err() {
                return;
            }
            timer.wait_after_candidacy();
            has_stood = true;
            continue;
        }

        let wake_at = Instant::now() + if left.is_zero() { heartbeat } else { left.min(heartbeat) };
        tokio::time::sleep_until(wake_at).await;

        // If this process has stood still, the leader's heartbeat may be waiting in a socket. So the node listens
        // for one more round, but not for two in a row: a node that is always late must get its turn too.
        let has_overslept = wake_at.elapsed() > heartbeat;
        must_listen_first = has_overslept && !must_listen_first;
    }
}

impl Timer {
    fn new(members: Arc<Members>) -> Self {
        let last_look = Look { is_leader: false, ..look_at(&members) };
        let now = Instant::now();

        Self {
            members,
            last_look,
            last_term_with_leader: last_look.term,
            wait: Wait::new(now),
            usual_silence: UsualSilence { length: Duration::ZERO, as_of: now },
        }
    }

    /// Looks at Raft, and begins a new wait if something has happened since the last look.
    fn look(&mut self) -> Look {
        let look = look_at(&self.members);
        let heard_at = *self.members.leader_contact.borrow();

        if look != self.last_look || look.is_leader {
            self.wait = Wait::new(Instant::now());
        } else if heard_at > self.wait.since {
            self.usual_silence.record(self.wait.length);
            self.wait = Wait::new(heard_at);
        }
        self.wait.length = self.wait.since.elapsed();

        if look.has_leader {
            self.last_term_with_leader = look.term;
        }
        // A leader whose hand-over has failed gets out of it only through openraft's own timer.
        if look.is_leader != self.last_look.is_leader {
            self.members.raft.runtime_config().elect(look.is_leader);
        }

        self.last_look = look;
        look
    }

    fn wait_after_candidacy(&mut self) {
        // The next leader's machine may be just as busy as that of a leader who is silent, but still connected.
        if self.members.leader_links.is_any_open() {
            self.usual_silence.record(self.wait.length);
        }
        self.wait = Wait { follows_candidacy: true, ..Wait::new(Instant::now()) };
    }

    fn time_left(&self, look: Look) -> Duration {
        let members = &self.members;
        let (round_trip, awaited) = if look.has_leader && !self.wait.follows_candidacy {
            let is_connected = members.leader_links.is_any_open();
            let usual_silence = if is_connected { self.usual_silence.get() } else { Duration::ZERO };
            (members.links.round_trip(look.chosen), Awaited::Heartbeat { usual_silence })
        } else {
            let failed_terms = look.term.saturating_sub(self.last_term_with_leader);
            let sync = *members.sync_time.lock();
            (members.links.longest_round_trip(), Awaited::Election { sync, failed_terms })
        };

        patience(members.timings, round_trip, awaited, self.wait.random).saturating_sub(self.wait.length)
    }
}

fn look_at(members: &Members) -> Look {
    let metrics = members.metrics();
    Look {
        term: metrics.vote.leader_id.term,
        chosen: metrics.vote.leader_id.voted_for,
        has_leader: metrics.vote.committed,
        is_leader: metrics.state == ServerState::Leader,
        is_sole_voter: metrics.membership_config.voter_ids().eq([members.id()]),
    }
}
