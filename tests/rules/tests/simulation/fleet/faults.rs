//! Draws jobs, settings, the acts of administrators, and the faults of machines.

use domain::{Labels, NewJob, Policy, PoolSettings, Release};
use state_machine::{PutPolicy, PutPool, RaiseRelease, RemoveMember, RemovePool, SetDrain};

use super::host::{Flaw, Host};
use super::ledger::Steps;
use super::{ARCHITECTURES, LEASE, POOLS, World};
use crate::support::workers::{job_requiring, name, pool, worker_token};
use crate::support::{job, run, submit};

const REUSABLE_TOKEN: u64 = 0;
/// The pool of the workers that no provider creates.
pub const OWN: &str = "own";

impl World {
    pub(super) fn set_up(&mut self) {
        for _ in 0..self.peers {
            self.add_host(None, &PoolSettings { labels: Labels::from_iter([OWN]), ..pool("default", 1) });
        }
        self.step();
        assert!(self.log.apply(RaiseRelease { to: Release::current() }));
        assert!(self.log.apply(worker_token(REUSABLE_TOKEN, OWN, true)));
        // Otherwise too few histories have a worker of this kind that vanishes.
        (0..2).for_each(|_| self.add_host(Some(REUSABLE_TOKEN), &pool(OWN, 1)));
        POOLS.into_iter().for_each(|pool| self.set_pool(pool));
    }

    pub(super) fn disturb(&mut self) {
        match self.draw.within(0..=399) {
            0..12 => (0..self.draw.within(1..=5)).for_each(|_| self.submit()),
            12..16 => {
                let pool = self.draw.pick(&POOLS);
                if self.draw.one_in(3) {
                    self.log.apply(RemovePool { name: pool.to_owned(), is_forced: false });
                }
                self.set_pool(pool);
            }
            16 => {
                let mut policy = Policy::default();
                policy.cluster.jobs_at_once = self.draw.pick(&[None, Some(2), Some(5)]);
                assert!(self.log.apply(PutPolicy { policy: policy.into() }));
            }
            17 => self.add_host(Some(REUSABLE_TOKEN), &pool(OWN, 1)),
            18 => {
                let token = self.new_number();
                // The token is refused if a wrong clock has passed its end.
                self.log.apply(worker_token(token, OWN, false));
                self.add_host(Some(token), &pool(OWN, 1));
            }
            19 => self.log.reload(),
            20..22 => _ = self.depose("between rounds"),
            22..43 => self.disturb_host(),
            43 => {
                let pool = self.draw.pick(&POOLS);
                self.provider.change_architecture(pool);
            }
            44..52 => self.start_copy(),
            52 => self.take_peers_away(),
            53 => self.set_clocks_wrong(),
            54..57 => self.fill_disks(),
            _ => {}
        }
    }

    /// Stands for a matrix whose jobs fill the disks of the nodes that they run on.
    fn fill_disks(&mut self) {
        for host in self.hosts.values_mut() {
            let is_filled = self.draw.one_in(2) && host.fill_disk(self.now, self.draw.within(1..=LEASE));
            self.log.note_if(is_filled, "disk filled");
        }
    }

    fn add_host(&mut self, token: Option<u64>, offer: &PoolSettings) {
        let number = self.new_number();
        self.hosts.insert(name(number), Host::new(number, name(number), token, offer));
    }

    fn submit(&mut self) {
        let label = self.draw.pick(&["cloud", "cloud", POOLS[0], POOLS[1], OWN]);
        let new = match self.draw.within(0..=11) {
            0 => job_requiring(label, "name == ''"),
            1 | 2 => job_requiring(label, &format!("arch != {}", self.draw.pick(&ARCHITECTURES))),
            _ => return self.submit_for(label),
        };

        let id = u128::from(self.new_number());
        self.queue(id, new, Steps::Check);
    }

    pub(super) fn queue(&mut self, id: u128, new: NewJob, steps: Steps) {
        self.log.ledger.add_job(job(id, 0), &new, steps);
        if self.log.apply(submit(run(id, vec![new]))) {
            self.log.open_jobs.insert(job(id, 0));
        }
    }

    fn set_pool(&mut self, name: &str) {
        let is_single_job = self.draw.one_in(3);
        let max = self.draw.pick(&[0, 1, 2, 4, 6]);
        let settings = PoolSettings {
            min: self.draw.pick(&[0, 0, 1, 2]).min(max),
            max,
            is_single_job,
            cooldown_seconds: self.draw.pick(&[0, 5, 20]),
            idle_seconds: self.draw.pick(&[1, 10, 60]),
            start_seconds: self.draw.pick(&[25, 80]),
            ..pool(name, if is_single_job { 1 } else { self.draw.pick(&[1, 3]) })
        };
        assert!(self.log.apply(PutPool(settings.into())));
        // Setting a pool makes it forget its failures.
        self.stalls.remove(name);
    }

    fn disturb_host(&mut self) {
        let at = self.draw.within(0..=self.hosts.len() as u64 - 1) as usize;
        let host = self.hosts.values_mut().nth(at).expect("it is there");
        let node = host.facts.node;
        let name = host.facts.name.clone();
        match self.draw.within(0..=if node.0 <= self.peers { 2 } else { 8 }) {
            0 | 1 => host.cut_until = self.now + self.draw.within(1..=3 * LEASE),
            2 if self.draw.one_in(2) => {
                host.restore();
                self.log.note("restored");
            }
            2 => {
                host.facts.boot.0 += 1;
                self.log.note("restarted");
            }
            3 => {
                self.destroy(&name);
                self.log.note("vanished");
            }
            // The machine stays at its provider.
            4 => _ = self.hosts.remove(&name),
            5 => _ = self.log.apply(RemoveMember { node, name }),
            8 if self.log.state.machine_of(node).is_some() => {
                host.flaw = Some(Flaw::NoOffer);
                self.log.note("became unfit");
            }
            choice => _ = self.log.apply(SetDrain { node, drain: choice == 6, until: None, boot: None }),
        }
    }
}
