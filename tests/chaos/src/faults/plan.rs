//! Plans the faults of a seed. Pure. Which node a fault affects may depend on who leads at that time, so the
//! plan contains only a random number that decides it.

use std::time::Duration;

use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::{Class, Lane};

/// A planned fault.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Planned {
    pub class: Class,
    /// When it starts, counted from the start of the faults.
    pub at: Duration,
    pub lasts: Duration,
    /// A random number that selects the affected node.
    pub whom: u64,
    /// How severe the fault is, 0 to 1.
    pub strength: f64,
}

/// Returns the faults of one lane within `length`, in order and without overlaps. No class is repeated before
/// every class has had its turn.
#[must_use]
pub fn plan(seed: u64, lane: Lane, classes: &[Class], length: Duration) -> Vec<Planned> {
    // Each lane has its own random numbers, so that a change of the classes in one lane does not affect the
    // others.
    let mut rng = SmallRng::seed_from_u64(seed.wrapping_mul(4).wrapping_add(lane as u64));
    let mut deck: Vec<Class> = classes.iter().copied().filter(|class| class.lane() == lane).collect();
    // Some seeds leave time to work between faults, others hardly any.
    let pace = [1, 2, 4][(seed % 3) as usize];
    let mut planned = Vec::new();
    let mut at = Duration::from_millis(rng.random_range(500..2_500));
    while !deck.is_empty() {
        deck.shuffle(&mut rng);
        for class in &deck {
            let lasts = Duration::from_millis(rng.random_range(class.lasts()));
            let fault = Planned {
                class: *class,
                at,
                lasts,
                whom: rng.random(),
                strength: rng.random_range(0.0..1.0),
            };
            let rest = Duration::from_millis(rng.random_range(500..3_000) * pace);
            if at + lasts > length {
                return planned;
            }
            planned.push(fault);
            at += lasts + rest;
        }
    }
    planned
}

#[cfg(test)]
mod tests {
    use super::*;

    const LENGTH: Duration = Duration::from_secs(400);

    #[test]
    fn plan_depends_only_on_the_seed() {
        for lane in Lane::ALL {
            let of = |seed| plan(seed, lane, &Class::ALL, LENGTH);
            assert_eq!(of(7), of(7));
            assert_ne!(of(7), of(8));
        }
    }

    #[test]
    fn faults_of_a_lane_do_not_overlap_and_include_every_class() {
        for seed in 0..50 {
            for lane in Lane::ALL {
                let planned = plan(seed, lane, &Class::ALL, LENGTH);
                for two in planned.windows(2) {
                    assert!(two[0].at + two[0].lasts < two[1].at);
                }
                assert!(planned.iter().all(|fault| fault.at + fault.lasts <= LENGTH));
                for class in Class::ALL.iter().filter(|class| class.lane() == lane) {
                    assert!(
                        planned.iter().any(|fault| fault.class == *class),
                        "seed {seed} has no {class:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn plan_without_a_class_of_the_lane_is_empty() {
        assert_eq!(plan(1, Lane::Network, &[Class::Kill], LENGTH), []);
    }
}
