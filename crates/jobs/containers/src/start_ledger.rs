//! Tells from an engine's answers whether it still starts containers (docs/adr/0101). Pure.
//!
//! A slow or failed request only raises a doubt, because the job or the load may be the cause. The node then starts a
//! *trial* container. A container that starts ends the doubt, and giving up a request does not.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// After this wait, a trial is due.
const DOUBT_AFTER: Duration = Duration::from_secs(5);
/// After this wait for a query or a start, without the start of any container, the engine is at fault. A loaded
/// machine needs some seconds even for the trial.
const FAULT_AFTER: Duration = Duration::from_secs(18);
/// One start may not take longer, even if others succeed. Its node is then unfit before the request times out.
const LONGEST_START: Duration = Duration::from_secs(90);
/// Takes the place of `FAULT_AFTER` for a creation. With overlay2 it waits for all writes to the disk, also those of jobs (moby#47630).
const SLOW_CREATION_FAULT_AFTER: Duration = LONGEST_START;

/// The evidence that an engine starts no containers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartFault {
    #[error("it answers pings, but has left a request to start a container unanswered for {} s", .0.as_secs())]
    Unanswered(Duration),
    #[error("it answers pings, but cannot start even an empty container: {0}")]
    TrialFailed(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RequestKind {
    /// A question that precedes a start, and that Docker may pass on to containerd.
    Query,
    Creation,
    Start,
}

impl RequestKind {
    fn fault_after(self) -> Duration {
        if self == Self::Creation { SLOW_CREATION_FAULT_AFTER } else { FAULT_AFTER }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestEnd {
    Succeeded,
    /// The engine has answered that the request is wrong.
    Refused,
    /// The engine has reported an error of its own, or the connection has failed.
    Failed,
    /// The node has stopped waiting.
    Abandoned,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct RequestId(u64);

#[derive(Debug, Default)]
pub(crate) struct StartLedger {
    /// The requests that wait for an answer, and when they were sent.
    open: BTreeMap<RequestId, (RequestKind, Instant)>,
    requests_sent: u64,
    last_start: Option<Instant>,
    /// When the first request of each kind was sent that has come to nothing since the last start.
    unresolved: BTreeMap<RequestKind, Instant>,
    trial_failure: Option<String>,
}

impl StartLedger {
    pub(crate) fn begin(&mut self, kind: RequestKind, now: Instant) -> RequestId {
        self.requests_sent += 1;
        let id = RequestId(self.requests_sent);
        self.open.insert(id, (kind, now));
        id
    }

    pub(crate) fn end(&mut self, id: RequestId, end: RequestEnd, now: Instant) {
        let Some((kind, sent)) = self.open.remove(&id) else { return };

        let raises_doubt = match end {
            RequestEnd::Succeeded | RequestEnd::Refused => false,
            RequestEnd::Failed if kind != RequestKind::Query => true,
            RequestEnd::Failed | RequestEnd::Abandoned => now - sent >= DOUBT_AFTER,
        };
        if raises_doubt {
            let first = self.unresolved.entry(kind).or_insert(sent);
            *first = sent.min(*first);
        }

        if kind == RequestKind::Start && end == RequestEnd::Succeeded {
            self.last_start = Some(now);
            self.forget_failures();
        }
    }

    pub(crate) fn record_trial_failure(&mut self, why: String) {
        self.trial_failure = Some(why);
    }

    pub(crate) fn forget_failures(&mut self) {
        self.unresolved.clear();
        self.trial_failure = None;
    }

    pub(crate) fn needs_trial(&self, now: Instant) -> bool {
        self.trial_failure.is_some() || self.waits(now).any(|(_, waited)| waited >= DOUBT_AFTER)
    }

    pub(crate) fn check(&self, now: Instant) -> Result<(), StartFault> {
        if let Some(why) = &self.trial_failure {
            return Err(StartFault::TrialFailed(why.clone()));
        }

        let overdue = self.waits(now).filter(|(kind, waited)| *waited >= kind.fault_after());
        if let Some(waited) = overdue.map(|(_, waited)| waited).max() {
            return Err(StartFault::Unanswered(waited));
        }

        let oldest_start = self.open.values().find(|(kind, _)| *kind == RequestKind::Start);
        match oldest_start.map(|(_, sent)| now - *sent) {
            Some(waited) if waited >= LONGEST_START => Err(StartFault::Unanswered(waited)),
            _ => Ok(()),
        }
    }

    /// Returns for how long the node has waited for each request, during which no container has started.
    fn waits(&self, now: Instant) -> impl Iterator<Item = (RequestKind, Duration)> {
        let unresolved = self.unresolved.iter().map(|(kind, sent)| (*kind, *sent));
        let requests = self.open.values().copied().chain(unresolved);

        requests
            .map(move |(kind, sent)| (kind, now - self.last_start.map_or(sent, |started| started.max(sent))))
    }
}

#[cfg(test)]
mod tests {
    use super::RequestEnd::{Abandoned, Failed, Refused, Succeeded};
    use super::RequestKind::{Creation, Query, Start};
    use super::*;

    /// Returns a function that gives the time some seconds after a fixed moment.
    fn clock() -> impl Fn(u64) -> Instant {
        let zero = Instant::now();
        move |seconds| zero + Duration::from_secs(seconds)
    }

    fn answer(ledger: &mut StartLedger, kind: RequestKind, end: RequestEnd, now: Instant) {
        let id = ledger.begin(kind, now);
        ledger.end(id, end, now);
    }

    #[test]
    fn unanswered_request_is_a_fault_until_a_container_starts() {
        for (kind, limit) in [(Query, 18), (Creation, 90), (Start, 18)] {
            let at = clock();
            let mut ledger = StartLedger::default();
            let request = ledger.begin(kind, at(0));
            assert!(!ledger.needs_trial(at(4)) && ledger.needs_trial(at(5)));
            assert_eq!(ledger.check(at(limit - 1)), Ok(()));
            assert_eq!(ledger.check(at(limit)), Err(StartFault::Unanswered(Duration::from_secs(limit))));

            ledger.end(request, Abandoned, at(100));
            answer(&mut ledger, Creation, Succeeded, at(101));
            assert!(ledger.check(at(102)).is_err() && ledger.needs_trial(at(102)), "{kind:?}");

            answer(&mut ledger, Start, Succeeded, at(103));
            assert!(ledger.check(at(999)).is_ok() && !ledger.needs_trial(at(999)), "{kind:?}");
        }
    }

    #[test]
    fn slow_request_is_no_fault_while_other_containers_start() {
        for (kind, is_ever_too_slow) in [(Creation, false), (Start, true)] {
            let at = clock();
            let mut ledger = StartLedger::default();
            ledger.begin(kind, at(0));
            for second in (15..90).step_by(15) {
                assert_eq!(ledger.check(at(second)), Ok(()));
                answer(&mut ledger, Start, Succeeded, at(second));
            }

            assert_eq!(ledger.check(at(90)).is_err(), is_ever_too_slow, "{kind:?}");
        }
    }

    #[test]
    fn only_an_error_of_the_engine_at_a_creation_or_start_asks_for_a_trial() {
        for (kind, end, needs_trial) in [
            (Start, Failed, true),
            (Creation, Failed, true),
            (Query, Failed, false),
            (Start, Refused, false),
            (Start, Abandoned, false),
        ] {
            let at = clock();
            let mut ledger = StartLedger::default();
            answer(&mut ledger, kind, end, at(0));
            assert_eq!(ledger.needs_trial(at(5)), needs_trial, "{kind:?} {end:?}");
        }
    }
}
