//! Rate-limits commit statuses: one request at a time per repository, a few at a time per server, and backoff
//! after failures. An error response may concern only one commit, so it mainly delays that commit's statuses.
//! If the server does not answer or asks for a pause, the whole repository waits. This state is kept in the
//! leader's memory and is lost when the leader changes. Pure.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use domain::{RepoId, RunId};
use tokio::time::Instant;

use crate::queue::retry::RetryState;

/// Maximum concurrent requests.
const MAX_REQUESTS: usize = 32;
/// Maximum concurrent requests to one server, so that a server that hangs leaves room for the others.
const MAX_REQUESTS_PER_SERVER: usize = 4;

/// A status that waits to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct QueuedStatus {
    pub(super) run: RunId,
    /// Index of the job that the status describes. None for the status of the whole run.
    pub(super) job: Option<u16>,
    pub(super) repo: RepoId,
    pub(super) commit: String,
    /// The URL of the forge's API.
    pub(super) server: String,
}

/// Tracks in-flight status requests, and the backoff of each repository and run.
#[derive(Debug, Default)]
pub(super) struct Lanes {
    in_flight: HashMap<RepoId, String>,
    repos: HashMap<RepoId, RetryState>,
    runs: HashMap<RunId, RetryState>,
}

/// How a request failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    /// The server answered with an error that may concern only this commit.
    Answered,
    /// The server did not answer, or asked for a pause. Holds the minimum delay before a retry.
    Unanswered(Duration),
}

impl Lanes {
    /// Selects the statuses to send now, in the order given, and marks them as in flight.
    pub(super) fn take_sendable(
        &mut self,
        waiting: impl IntoIterator<Item = QueuedStatus>,
        now: Instant,
    ) -> Vec<QueuedStatus> {
        let mut taken = Vec::new();
        // A forge shows the last status that it received for a commit and name, so each commit's statuses
        // must be sent in order.
        let mut behind = HashSet::new();
        for one in waiting {
            if self.in_flight.len() >= MAX_REQUESTS {
                break;
            }
            let is_paused = |pause: Option<&RetryState>| pause.is_some_and(|pause| pause.until > now);
            if is_paused(self.repos.get(&one.repo)) || self.in_flight.contains_key(&one.repo) {
                continue;
            }
            if is_paused(self.runs.get(&one.run)) {
                behind.insert((one.repo, one.commit));
                continue;
            }
            if behind.contains(&(one.repo, one.commit.clone())) {
                continue;
            }
            let same = self.in_flight.values().filter(|server| **server == one.server).count();
            if same < MAX_REQUESTS_PER_SERVER {
                self.in_flight.insert(one.repo, one.server.clone());
                taken.push(one);
            }
        }
        taken
    }

    /// Records that a status was accepted or permanently refused, and resets the backoff.
    pub(super) fn record_done(&mut self, repo: RepoId, run: RunId) {
        self.in_flight.remove(&repo);
        self.repos.remove(&repo);
        self.runs.remove(&run);
    }

    /// Records a failed request, starts the backoff and returns the delay. `jitter` is between 0 and 1, and
    /// spreads retries over time.
    pub(super) fn record_failure(
        &mut self,
        repo: RepoId,
        run: RunId,
        failure: Failure,
        jitter: f64,
        now: Instant,
    ) -> Duration {
        self.in_flight.remove(&repo);
        let repo_retry = self.repos.entry(repo).or_insert_with(|| RetryState::new(now));
        let pause = repo_retry.next_delay(jitter);
        match failure {
            Failure::Unanswered(retry_after) => {
                let pause = pause.max(retry_after);
                repo_retry.failures += 1;
                repo_retry.until = now + pause;
                pause
            }
            Failure::Answered => {
                let run_retry = self.runs.entry(run).or_insert_with(|| RetryState::new(now));
                // Count only a run's first failure against the repository, so that one failing run cannot
                // keep increasing the backoff for other runs.
                repo_retry.failures += u32::from(run_retry.failures == 0);
                repo_retry.until = now + pause;
                let pause = run_retry.next_delay(jitter);
                run_retry.failures += 1;
                run_retry.until = now + pause;
                pause
            }
        }
    }

    /// Drops the backoff state of runs that have no statuses left to send.
    pub(super) fn retain_runs(&mut self, waits: impl Fn(RunId) -> bool) {
        self.runs.retain(|run, _| waits(*run));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queue::retry::BACKOFF;

    fn waiting(run: u128, repo: u128, server: &str) -> QueuedStatus {
        QueuedStatus {
            run: RunId(run),
            repo: RepoId(repo),
            commit: run.to_string(),
            server: server.to_owned(),
            job: None,
        }
    }

    fn runs(taken: &[QueuedStatus]) -> Vec<u128> {
        taken.iter().map(|one| one.run.0).collect()
    }

    #[test]
    fn statuses_of_one_repository_are_sent_one_at_a_time() {
        let (mut lanes, now) = (Lanes::default(), Instant::now());
        let all = [waiting(1, 1, "a"), waiting(2, 1, "a"), waiting(3, 2, "a")];
        assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [1, 3]);
        assert_eq!(runs(&lanes.take_sendable(all.clone(), now)), [] as [u128; 0]);
        lanes.record_done(RepoId(1), RunId(1));
        assert_eq!(runs(&lanes.take_sendable(all[1..].to_vec(), now)), [2]);
    }

    #[test]
    fn server_that_hangs_does_not_block_others() {
        let (mut lanes, now) = (Lanes::default(), Instant::now());
        let hanging = (0..100).map(|n| waiting(n, n, "hangs"));
        assert_eq!(lanes.take_sendable(hanging.clone(), now).len(), MAX_REQUESTS_PER_SERVER);
        let all = hanging.chain([waiting(500, 500, "answers")]);
        assert_eq!(runs(&lanes.take_sendable(all, now)), [500]);
        let many = (1000..2000).map(|n| waiting(n, n, &n.to_string()));
        assert_eq!(lanes.take_sendable(many, now).len(), MAX_REQUESTS - MAX_REQUESTS_PER_SERVER - 1);
    }

    #[test]
    fn pauses_grow_to_minutes_and_are_never_shorter_than_asked() {
        let (mut lanes, now) = (Lanes::default(), Instant::now());
        let one = || [waiting(1, 1, "a")];
        let seconds = |seconds| Duration::from_secs(seconds);
        let failed = |lanes: &mut Lanes, retry_after, jitter| {
            lanes.record_failure(RepoId(1), RunId(1), Failure::Unanswered(seconds(retry_after)), jitter, now)
        };
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1));
        assert_eq!(failed(&mut lanes, 0, 0.0), seconds(1));
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(4));
        assert_eq!(failed(&mut lanes, 60, 1.0), seconds(60));
        assert!(lanes.take_sendable(one(), now + seconds(59)).is_empty());
        assert_eq!(lanes.take_sendable(one(), now + seconds(60)).len(), 1);
        for _ in 0..40 {
            failed(&mut lanes, 0, 1.0);
        }
        assert_eq!(failed(&mut lanes, 0, 1.0), BACKOFF.limit);
        assert_eq!(failed(&mut lanes, 3600, 1.0), seconds(3600));
        lanes.record_done(RepoId(1), RunId(1));
        assert_eq!(failed(&mut lanes, 0, 1.0), seconds(1), "the pauses start again");
    }

    #[test]
    fn refused_status_blocks_its_commit_and_not_its_repository() {
        let (mut lanes, mut now) = (Lanes::default(), Instant::now());
        let same_commit = QueuedStatus { commit: "1".to_owned(), ..waiting(2, 1, "a") };
        let all = [waiting(1, 1, "a"), same_commit, waiting(3, 1, "a")];
        let mut pauses = Vec::new();
        for _ in 0..4 {
            assert_eq!(runs(&lanes.take_sendable(all[..1].to_vec(), now)), [1]);
            let pause = lanes.record_failure(RepoId(1), RunId(1), Failure::Answered, 1.0, now);
            pauses.push(pause.as_secs());
            now += pause;
        }
        assert_eq!(pauses, [1, 2, 4, 8], "without others, it is retried as usual");
        lanes.take_sendable(all.clone(), now);
        lanes.record_failure(RepoId(1), RunId(1), Failure::Answered, 1.0, now);
        assert!(lanes.take_sendable(all.clone(), now + Duration::from_secs(1)).is_empty());
        now += Duration::from_secs(2);
        assert_eq!(
            runs(&lanes.take_sendable(all.clone(), now)),
            [3],
            "later statuses of the same commit wait"
        );
        lanes.record_done(RepoId(1), RunId(3));
        assert_eq!(runs(&lanes.take_sendable(all[..2].to_vec(), now + Duration::from_secs(14))), [1]);
    }

    #[test]
    fn a_server_that_refuses_everything_is_asked_less_and_less() {
        let (mut lanes, now) = (Lanes::default(), Instant::now());
        let mut later = now;
        for run in 0..12 {
            later += BACKOFF.limit;
            assert_eq!(lanes.take_sendable([waiting(run, 1, "a")], later).len(), 1);
            lanes.record_failure(RepoId(1), RunId(run), Failure::Answered, 1.0, later);
        }
        assert!(lanes.take_sendable([waiting(99, 1, "a")], later + BACKOFF.limit - BACKOFF.first).is_empty());
        lanes.retain_runs(|_| false);
        assert!(lanes.runs.is_empty());
    }
}
