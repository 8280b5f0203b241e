//! Histories in which no machine of a pool can take its jobs for an hour.

use domain::{Labels, PoolSettings};
use state_machine::{CancelRun, PutPolicy, PutPool};

use super::host::{FLAWS, Flaw};
use super::ledger::Steps;
use super::{ARCHITECTURES, POOLS, World};
use crate::scheduling::for_seeds;
use crate::support::workers::{job_for, job_requiring, pool};

const TROUBLE_SECONDS: u64 = 3600;
const MAX_MACHINES: u32 = 4;
/// Pauses that double from 5 seconds allow this many rounds in an hour.
const MAX_ROUNDS: usize = 10;
/// One machine shows what the pool's are. It checks again after 15, 30 and 60 minutes.
const MAX_PROBES: usize = 4;
const LABEL: &str = "troubled";

/// Why machines take no job.
#[derive(Debug, Clone, Copy)]
enum Cause {
    Flaw(Flaw),
    OtherArchitecture,
}

impl World {
    /// Leaves one pool with jobs. Its new label keeps the earlier machines from them.
    fn begin_trouble(&mut self, cause: Cause) {
        for (id, _) in self.log.state.jobs.clone().iter() {
            self.log.apply(CancelRun { run: id.run, force: true });
        }
        assert!(self.log.apply(PutPolicy { policy: Default::default() }));
        assert!(self.log.apply(PutPool(PoolSettings { max: 0, ..pool(POOLS[1], 1) }.into())));
        let settings = PoolSettings {
            max: MAX_MACHINES,
            labels: Labels::from_iter([LABEL]),
            is_single_job: self.draw.one_in(2),
            idle_seconds: self.draw.pick(&[1, 10, 60]),
            start_seconds: 80,
            ..pool(POOLS[0], 1)
        };
        assert!(self.log.apply(PutPool(settings.into())));
        let (flaw, job) = match cause {
            Cause::Flaw(flaw) => (Some(flaw), job_for(LABEL)),
            Cause::OtherArchitecture => {
                let present = ARCHITECTURES[self.provider.architecture(POOLS[0])];
                (None, job_requiring(LABEL, &format!("arch != {present}")))
            }
        };
        self.provider.lasting_flaw = Some(flaw);
        for _ in 0..2 * MAX_MACHINES {
            let id = self.new_number().into();
            self.queue(id, job.clone(), Steps::Check);
        }
        self.provider.bought = 0;
        self.faults_end = self.now + TROUBLE_SECONDS;
    }
}

#[test]
fn lasting_trouble_costs_few_machines_and_ends_without_help() {
    let causes = Vec::from_iter(FLAWS.map(Cause::Flaw).into_iter().chain([Cause::OtherArchitecture]));
    for_seeds(70, |seed| {
        let cause = causes[seed as usize % causes.len()];
        let mut world = World::disturbed(seed, 100);
        world.begin_trouble(cause);
        while world.now < world.faults_end {
            world.step();
        }
        assert!(world.log.seen.contains_key("stalled pool named"), "health was never asked");
        let bought = world.provider.bought;
        println!("seed {seed}: {bought} machines in vain for {cause:?}");
        // The faults of provider and leader can cost a second machine in each round or probe.
        let bound = match cause {
            Cause::Flaw(_) => MAX_MACHINES as usize + 2 * MAX_ROUNDS,
            Cause::OtherArchitecture => 2 * MAX_PROBES,
        };
        assert!((1..=bound).contains(&bought), "{bought} machines in vain for {cause:?}");

        world.provider.lasting_flaw = Some(None);
        world.provider.change_architecture(POOLS[0]);
        world.step_until("the jobs have run", World::has_served_all);
    });
}
