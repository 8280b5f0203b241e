//! How the jobs on one node share its CPUs. They share by weight, and may use what the others leave idle.

use std::collections::BTreeMap;

use domain::JobId;

/// A part of a job that has a constant demand.
#[derive(Clone, Copy)]
pub struct Phase {
    /// The work that is left, in milliseconds of one CPU.
    pub cpu_millis: f64,
    /// How many CPUs the phase can keep busy.
    pub width: f64,
}

#[derive(Clone, Copy)]
pub struct Work {
    pub serial: Phase,
    pub parallel: Phase,
}

impl Work {
    pub fn cpu_millis(&self) -> f64 {
        self.serial.cpu_millis + self.parallel.cpu_millis
    }

    pub fn millis_alone(&self, cpus: u32) -> u64 {
        let millis = |phase: Phase| phase.cpu_millis / phase.width.min(f64::from(cpus));
        (millis(self.serial) + millis(self.parallel)) as u64
    }

    fn phase(&self) -> Phase {
        if self.serial.cpu_millis > 0.0 { self.serial } else { self.parallel }
    }

    /// Returns the CPU time that the current phase could use.
    fn spend(&mut self, cpu_millis: f64) -> f64 {
        let phase = if self.serial.cpu_millis > 0.0 { &mut self.serial } else { &mut self.parallel };
        let spent = cpu_millis.min(phase.cpu_millis);
        phase.cpu_millis -= spent;
        spent
    }
}

struct RunningJob {
    work: Work,
    weight: f64,
}

impl RunningJob {
    fn cpus(&self, cpus_per_weight: f64) -> f64 {
        self.work.phase().width.min(self.weight * cpus_per_weight)
    }

    fn width_per_weight(&self) -> f64 {
        self.work.phase().width / self.weight
    }
}

pub struct Host {
    cpus: f64,
    jobs: BTreeMap<JobId, RunningJob>,
}

impl Host {
    pub fn new(cpus: u32) -> Self {
        Self { cpus: f64::from(cpus), jobs: BTreeMap::new() }
    }

    pub fn start(&mut self, id: JobId, work: Work, weight: u32) {
        self.jobs.insert(id, RunningJob { work, weight: f64::from(weight) });
    }

    pub fn remove(&mut self, id: JobId) {
        self.jobs.remove(&id);
    }

    /// Returns how many CPUs a job gets for each unit of its weight, if it can use them.
    fn cpus_per_weight(&self) -> f64 {
        let mut jobs = Vec::from_iter(self.jobs.values());
        jobs.sort_by(|one, other| one.width_per_weight().total_cmp(&other.width_per_weight()));
        let mut left = self.cpus;
        let mut weights: f64 = jobs.iter().map(|job| job.weight).sum();
        for job in jobs {
            if job.width_per_weight() > left / weights {
                return left / weights;
            }
            left -= job.work.phase().width;
            weights -= job.weight;
        }
        f64::INFINITY
    }

    pub fn is_mostly_idle(&self) -> bool {
        self.jobs.values().map(|job| job.work.phase().width).sum::<f64>() < self.cpus / 2.0
    }

    /// Returns the time until the next phase ends. None if the node has no job.
    pub fn millis_to_next_change(&self) -> Option<u64> {
        let share = self.cpus_per_weight();
        self.jobs.values().map(|job| (job.work.phase().cpu_millis / job.cpus(share)).ceil() as u64).min()
    }

    /// Lets time pass, at most until the next change. Returns the CPU time that was used.
    pub fn advance(&mut self, millis: u64) -> f64 {
        let share = self.cpus_per_weight();
        self.jobs.values_mut().map(|job| job.work.spend(job.cpus(share) * millis as f64)).sum()
    }

    pub fn finished_job(&self) -> Option<JobId> {
        self.jobs.iter().find(|(_, job)| job.work.cpu_millis() <= 0.0).map(|(id, _)| *id)
    }
}

#[test]
fn jobs_use_idle_cpus_and_slow_each_other_down() {
    let work = Work {
        serial: Phase { cpu_millis: 1000.0, width: 1.0 },
        parallel: Phase { cpu_millis: 8000.0, width: 8.0 },
    };
    assert_eq!(work.millis_alone(32), 2000);
    for (jobs, expected_millis) in [(1_u16, 2000), (4, 2000), (16, 5000), (64, 18_000)] {
        let mut host = Host::new(32);
        (0..jobs).for_each(|index| host.start(crate::support::job(1, index), work, 1000));
        let mut millis = 0;
        let mut used = 0.0;
        while host.finished_job().is_none() {
            let step = host.millis_to_next_change().unwrap();
            used += host.advance(step);
            millis += step;
        }
        assert_eq!(millis, expected_millis, "with {jobs} jobs");
        assert_eq!(used as u64, 9000 * u64::from(jobs));
    }
}
