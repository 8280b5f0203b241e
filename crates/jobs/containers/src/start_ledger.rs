//! Tells from an engine's answers whether it still starts containers (docs/adr/0101). Pure.
//!
//! A slow or failed request only raises a doubt, because the job or the load may be the cause. The node then starts a
//! *trial* container. A container that starts ends the doubt, and giving up a request does not.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

/// After this wait, a trial is due.
const DOUBT_AFTER: Duration = Duration::from_secs(5);
/// After this wait without the start of any container, the engine is at fault. A loaded machine needs some seconds
/// even for the trial.
const FAULT_AFTER: Duration = Duration::from_secs(18);
/// One start may not take longer, even if others succeed. Its node is then unfit before the request times out.
const LONGEST_START: Duration = Duration::from_secs(90);

/// The evidence that an engine starts no containers.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StartFault {
    #[error("it answers pings, but has not started a container that was asked for {} s ago", .0.as_secs())]
    Unanswered(Duration),
    #[error("it answers pings, but cannot start even an empty container: {0}")]
    TrialFailed(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A question that precedes a start, and that Docker may pass on to containerd.
    Query,
    Creation,
    Start,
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
    /// When the first request was sent that has come to nothing since the last start.
    unresolved_since: Option<Instant>,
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
            self.unresolved_since = Some(self.unresolved_since.map_or(sent, |earlier| earlier.min(sent)));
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
        self.unresolved_since = None;
        self.trial_failure = None;
    }

    pub(crate) fn needs_trial(&self, now: Instant) -> bool {
        self.trial_failure.is_some() || self.time_without_start(now) >= DOUBT_AFTER
    }

    pub(crate) fn check(&self, now: Instant) -> Result<(), StartFault> {
        if let Some(why) = &self.trial_failure {
            return Err(StartFault::TrialFailed(why.clone()));
        }

        let waited = self.time_without_start(now);
        if waited >= FAULT_AFTER {
            return Err(StartFault::Unanswered(waited));
        }

        let oldest_start = self.open.values().find(|(kind, _)| *kind == RequestKind::Start);
        match oldest_start.map(|(_, sent)| now - *sent) {
            Some(waited) if waited >= LONGEST_START => Err(StartFault::Unanswered(waited)),
            _ => Ok(()),
        }
    }

    /// Returns for how long the node has waited for the engine, during which no container has started.
    fn time_without_start(&self, now: Instant) -> Duration {
        let first_sent = self.open.values().map(|(_, sent)| *sent).chain(self.unresolved_since).min();
        let Some(first_sent) = first_sent else { return Duration::ZERO };

        now - self.last_start.map_or(first_sent, |started| started.max(first_sent))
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
        for kind in [Query, Creation, Start] {
            let at = clock();
            let mut ledger = StartLedger::default();
            let request = ledger.begin(kind, at(0));
            assert!(!ledger.needs_trial(at(4)) && ledger.needs_trial(at(5)));
            assert_eq!(ledger.check(at(17)), Ok(()));
            assert_eq!(ledger.check(at(18)), Err(StartFault::Unanswered(FAULT_AFTER)));

            ledger.end(request, Abandoned, at(40));
            answer(&mut ledger, Creation, Succeeded, at(41));
            assert!(ledger.check(at(42)).is_err() && ledger.needs_trial(at(42)), "{kind:?}");

            answer(&mut ledger, Start, Succeeded, at(43));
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
