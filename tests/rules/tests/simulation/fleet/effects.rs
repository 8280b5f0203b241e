//! Jobs with effects, and histories in which most faults hit them.

use domain::{Concurrency, NewJob, Retry, Rule, lift_rule};

use super::faults::OWN;
use super::ledger::Steps;
use super::log::Log;
use super::{LEASE, World};
use crate::scheduling::for_seeds;
use crate::support::workers::job_for;

const SECONDS: u64 = 200;
const MAX_OPEN_JOBS: usize = 8;
/// The search for a planted bug ends at the first seed that shows it.
const MAX_SEEDS_PER_BUG: u64 = 100;

impl World {
    /// Submits a job that may have an effect, a concurrency group, or a retry on request.
    pub(super) fn submit_for(&mut self, label: &str) {
        let id = u128::from(self.new_number());
        // A job that no pool can serve would hold a shared group for good. Peers serve the label `OWN`.
        let name = if label == OWN { "shared".to_owned() } else { id.to_string() };
        let group = |group, cancel_in_progress: bool| {
            Some(Concurrency {
                group,
                cancel_in_progress,
                queue_all: !cancel_in_progress,
                may_cancel: false.into(),
            })
        };

        let (concurrency, steps) = match self.draw.within(0..=5) {
            0..=1 => (group(name, false), Steps::Effect),
            2 => (
                group(format!("{name}-cancelling"), true),
                self.draw.pick(&[Steps::Check, Steps::CheckAndEffect]),
            ),
            _ => (None, self.draw.pick(&[Steps::Check, Steps::Effect, Steps::CheckAndEffect])),
        };

        let new = job_for(label);
        let retry = Retry { is_explicit: self.draw.one_in(3).into(), ..new.retry };
        self.queue(id, NewJob { concurrency, retry, ..new }, steps);
    }

    fn disturb_effects(&mut self) {
        match self.draw.within(0..=59) {
            0..15 if self.log.open_jobs.len() < MAX_OPEN_JOBS => self.submit_for(OWN),
            15..22 => self.disturb_busy_host(),
            22 => self.take_peers_away(),
            23 => _ = self.depose("between rounds"),
            24 => self.start_copy(),
            _ => {}
        }
    }

    fn disturb_busy_host(&mut self) {
        let busy = self.hosts.values().filter(|host| host.is_busy());
        let names = Vec::from_iter(busy.map(|host| host.facts.name.clone()));
        if names.is_empty() {
            return;
        }

        let name = &names[self.draw.within(0..=names.len() as u64 - 1) as usize];
        let host = self.hosts.get_mut(name).expect("it is there");
        if self.draw.one_in(4) {
            host.restore();
        } else if !self.log.state.is_only_peer(host.facts.node) {
            host.cut_until = self.now + self.draw.within(1..=4 * LEASE);
        }
    }

    fn play_effects(mut self) -> Log {
        self.set_up();
        while self.now < self.faults_end {
            self.disturb_effects();
            self.step();
        }

        self.step_until("all jobs have ended", |world| world.log.open_jobs.is_empty());
        self.log
    }
}

/// Every third cluster has a single peer.
fn world(seed: u64) -> World {
    World { peers: if seed % 3 == 2 { 1 } else { 3 }, ..World::new(seed, SECONDS) }
}

/// Plays histories until the ledger shows a violation of this invariant.
fn assert_found(number: &str, bug: &str, prepare: fn(&mut World)) {
    let shows_bug = |seed: &u64| {
        let mut world = world(*seed);
        // Some invariants of the state would notice the bug first.
        world.log.skips_invariants = true;
        prepare(&mut world);
        world.play_effects().ledger.violations().iter().any(|violation| violation.number == number)
    };

    let seed = (0..MAX_SEEDS_PER_BUG).find(shows_bug);
    println!("{bug}: seed {} breaks {number}", seed.unwrap_or_else(|| panic!("no history shows {bug}")));
}

#[test]
fn effects_happen_once_and_unmarked_jobs_survive() {
    for_seeds(10, |seed| world(seed).play_effects().check_end());
}

#[test]
fn ledger_shows_each_planted_bug() {
    let rules = [
        (Rule::MarkedJobsEnd, "E-1"),
        (Rule::OneMark, "E-1"),
        (Rule::MarkedAttemptsStay, "E-2"),
        (Rule::OnlyPeerKeepsJobs, "E-5"),
    ];
    for (rule, number) in rules {
        lift_rule(Some(rule));
        assert_found(number, &format!("the lack of {rule:?}"), |_| {});
    }
    lift_rule(None);

    assert_found("E-2", "a permit that stays long after the mark", |world| world.keeps_long_permits = true);
}
