//! Counts what happened. A simulation in which something never happens proves nothing about it.

use std::collections::BTreeMap;

macro_rules! facts {
    ($($fact:ident)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fact { $($fact),* }

        const ALL: &[Fact] = &[$(Fact::$fact),*];
    };
}

facts! {
    Entry Placement PlacementWithDevice LaterAttempt Reservation OutOfTurn Preemption SlotFreed BackoffEnded
    Plan PlanDelayed PlanLate PlanDropped PlacementRefused ReservationRefused EffectLost Correction
    LeaderChange ClockJump Reload LeaseFromDeposedLeader DeposedLeaderRefused ExpiredLeaseRefused
    PlanPremature ReservationEnded PreemptionWithReservation
    Crash Partition SelfFenced NodeLost Abandoned TakenBack Rest Join Removal Drain
    TraitsChanged ContentsChanged CacheSaved PolicyChanged RepoRemoved Cancel Pause RunReplaced RunPrioritized
    AtClusterLimit AtGroupLimit AtRepoLimit AtLabelLimit AtRateLimit AtOpenLimit AtPreemptionBudget
    OvertakenBeforeDue OvertakenAtLimit OvertakenByReservation OvertakenBesideReservation ReservationServed
    WaitsForNode WaitsForLimit WaitsForRoom WaitsWithReservation WaitsForCandidate
    HiddenPlacement Displacement
}

#[derive(Debug, Default)]
pub struct Seen(BTreeMap<Fact, u64>);

impl Seen {
    pub fn note(&mut self, fact: Fact) {
        *self.0.entry(fact).or_default() += 1;
    }

    pub fn note_if(&mut self, happened: bool, fact: Fact) {
        if happened {
            self.note(fact);
        }
    }

    pub fn count(&self, fact: Fact) -> u64 {
        self.0.get(&fact).copied().unwrap_or(0)
    }

    pub fn add(&mut self, other: &Self) {
        for (fact, count) in &other.0 {
            *self.0.entry(*fact).or_default() += count;
        }
    }

    pub fn assert_all_happened(&self) {
        let missing: Vec<_> = ALL.iter().filter(|fact| self.count(**fact) == 0).collect();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
}
