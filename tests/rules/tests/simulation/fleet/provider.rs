//! A provider whose calls are slow, fail, or fail and still take effect, and whose lists lag.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use domain::NodeName;

use super::host::{FLAWS, Flaw, Host};
use super::leader::Answer;
use super::{ARCHITECTURES, Event, World};

#[derive(Default)]
pub struct Provider {
    /// When lists show each machine. The range has no end until the machine is deleted.
    listed: BTreeMap<NodeName, Range<u64>>,
    asked_for: BTreeSet<NodeName>,
    deleted: BTreeSet<NodeName>,
    /// The pools whose machines have the second architecture.
    switched: BTreeSet<&'static str>,
    /// If set, all new machines have this flaw, or none.
    pub lasting_flaw: Option<Option<Flaw>>,
    /// The machines whose `create` has succeeded.
    pub bought: usize,
}

impl Provider {
    /// Returns an index into [`ARCHITECTURES`].
    pub fn architecture(&self, pool: &str) -> usize {
        usize::from(self.switched.contains(pool))
    }

    pub fn change_architecture(&mut self, pool: &'static str) {
        if !self.switched.remove(pool) {
            self.switched.insert(pool);
        }
    }

    /// The machines that exist, or that lists still show.
    pub fn names(&self, now: u64) -> impl Iterator<Item = &NodeName> {
        self.listed.iter().filter(move |(_, shown)| shown.end > now).map(|(name, _)| name)
    }
}

impl World {
    pub(super) fn answer(&mut self, delay: u64, answer: Answer) {
        self.after(delay, Event::Answer { term: self.leader.term, answer });
    }

    fn latency(&mut self) -> u64 {
        let is_slow = self.fails(5);
        self.log.note_if(is_slow, "slow call");
        self.draw.within(1..=if is_slow { 70 } else { 3 })
    }

    fn listing_lag(&mut self) -> u64 {
        if self.fails(2) { self.draw.within(1..=45) } else { 0 }
    }

    fn call(&mut self, what: &str, effect: Event, answer: impl FnOnce(bool) -> Answer) {
        let delay = self.latency();
        let is_ok = !self.fails(5);
        self.log.note(what);
        if is_ok {
            self.provider.bought += usize::from(matches!(effect, Event::Create(_)));
            self.after(delay, effect);
        } else if self.draw.one_in(2) {
            self.log.note(&format!("{what} half failed"));
            let delay = self.draw.within(1..=delay + 30);
            self.after(delay, effect);
        } else {
            self.log.note(&format!("{what} failed"));
        }
        self.answer(delay, answer(is_ok));
    }

    pub(super) fn call_create(&mut self, host: Host) {
        let name = host.facts.name.clone();
        assert!(self.provider.asked_for.insert(name.clone()), "{name} is created twice");
        self.call("create", Event::Create(host.into()), |is_ok| Answer::Create { name, is_ok });
    }

    pub(super) fn call_delete(&mut self, pool: &'static str, name: NodeName) {
        assert!(name.as_str().starts_with(pool), "{name} is not of the pool {pool}");
        assert!(
            self.provider.asked_for.contains(&name) || self.log.state.machines.contains(&name),
            "{name} is not ours"
        );
        self.call("delete", Event::Delete(name.clone()), |is_ok| Answer::Delete { pool, name, is_ok });
    }

    /// Lists too much: the machines of all pools, and one that is not Troupe's.
    pub(super) fn call_list(&mut self, pool: &'static str) {
        let mut names = BTreeSet::from([format!("{pool}-db").parse().expect("a good name")]);
        for (name, shown) in &self.provider.listed {
            let is_shown = shown.contains(&self.now);
            let exists = shown.end == u64::MAX;
            self.log.note_if(exists && !is_shown, "list lacks a machine");
            self.log.note_if(is_shown && !exists, "list has a deleted machine");
            names.extend(is_shown.then(|| name.clone()));
        }
        let delay = self.latency();
        let is_ok = !self.fails(8);
        self.log.note_if(!is_ok, "list failed");
        self.answer(delay, Answer::List { pool, asked: self.wall_clock(), names: is_ok.then_some(names) });
    }

    pub(super) fn create_now(&mut self, mut host: Host) {
        let name = host.facts.name.clone();
        let shown = self.now + self.listing_lag();
        self.log.note_if(self.provider.deleted.contains(&name), "created after its delete");
        self.provider.listed.insert(name.clone(), shown..u64::MAX);
        host.cut_until = self.now + self.draw.within(0..=8);
        let by_chance = self.fails(3).then(|| self.draw.pick(&FLAWS));
        host.flaw = self.provider.lasting_flaw.unwrap_or(by_chance);
        host.set_architecture(ARCHITECTURES[self.provider.architecture(host.pool())]);
        self.hosts.insert(name, host);
    }

    pub(super) fn delete_now(&mut self, name: &NodeName) {
        let runs_jobs = self.hosts.get(name).is_some_and(|host| host.runs_job_with_lock(self.now));
        assert!(!runs_jobs && !self.holds_jobs(name), "{name} is deleted with a job");
        assert_eq!(self.log.state.find_member(name), None, "{name} is deleted, but may get jobs");
        self.provider.deleted.insert(name.clone());
        self.destroy(name);
    }

    pub(super) fn destroy(&mut self, name: &NodeName) {
        self.hosts.remove(name);
        let end = self.now + self.listing_lag();
        if let Some(shown) = self.provider.listed.get_mut(name) {
            shown.end = shown.end.min(end);
        }
    }

    pub(super) fn holds_jobs(&self, name: &NodeName) -> bool {
        self.log.state.find_member(name).is_some_and(|id| self.log.state.held_jobs(id).next().is_some())
    }
}
